# LoSh on a small SgMg, trained end to end on half of JHMDB, on a CPU.
#   losh recipe losh_jhmdb_sgmg && dvc repro
# Published: none (ours). Not comparable with published JHMDB scores, which never train on it.
# GPUs: none needed. Its settings are not tuned yet, and it has no recorded score.
# The control: dvc exp run -n base -S model.short_stream=false -S train.losses.consistency=0
datasets:
  jhmdb_sentences:
    kind: jhmdb_sentences
    source: null
    require_sample_list: true
    split: halves
    train_frames: 3
  jhmdb_pairs:
    kind: jhmdb_pairs
    seed: 0
    split: halves
    train_pairs: 0 # training joins its pairs as it loads the clips
    test_pairs: 600
    frames: 1
frames:
  window: 2 # the annotated frame and the one before; 3 adds the next
flow:
  checkpoint: things # RAFT-small's own weights, for real video
  short_side: 96
  iterations: 4
model:
  base: sgmg
  backbone:
    name: timm/resnet18.a1_in1k
    checkpoint: timm
    motion_channels: 0
  text_encoder: sentence-transformers/all-MiniLM-L6-v2
  cross_attention_start: aligned
  cross_attention_levels: [1, 2] # the finest level has three quarters of the tokens
sgmg:
  feature_levels: 3 # with ResNet's last stage
  epochs: 4
  losses:
    encoder_reference_streams: both
train:
  datasets: [jhmdb_sentences]
  short_side: 128
  long_side: 384
  learning_rate: 8.0e-4
  backbone_learning_rate: 1.0e-4
  validation_fraction: 0.0 # choices are made with the recipe losh_jhmdb_sgmg_dev
  augmentation:
    pairs:
      probability: 0.9
      same_action: 0.5
  losses:
    consistency: 40.0
  consistency:
    levels: [1] # the finest that is trained
