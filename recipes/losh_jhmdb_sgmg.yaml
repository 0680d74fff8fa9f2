# LoSh on a small SgMg, trained end to end on half of JHMDB, on a CPU.
#   losh recipe losh_jhmdb_sgmg && dvc repro
# Published: none (ours). Not comparable with published JHMDB scores, which never train on it.
# GPUs: none needed. Make choices with losh_jhmdb_sgmg_dev, which never reads the test half.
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
  cross_attention_blocks: 1
  cross_attention_start: aligned
  cross_attention_levels: [1] # the finest level has four fifths of the tokens
sgmg:
  encoder_layers: 1
  feature_levels: 2 # ResNet's last stage is not used
  points: 2
  epochs: 3
  losses:
    reference: 6.0
    encoder_reference: 150.0 # the sentence is learned late without a large weight
    encoder_reference_streams: both
train:
  datasets: [jhmdb_sentences]
  short_side: 128
  long_side: 384
  learning_rate: 2.0e-3
  muon_learning_rate: 4.0e-3
  backbone_learning_rate: 3.0e-4
  backbone_frozen_stages: 2
  validation_fraction: 0.0
  augmentation:
    pairs:
      probability: 0.8 # without single clips, masks stop at the middle of the frame
      same_action: 0.5
      aspect: 0.75
  losses:
    ambiguous_short: skip # SgMg's query masks one object, so it cannot take a union
    consistency: 40.0
  consistency:
    levels: [2] # the finest that is trained
