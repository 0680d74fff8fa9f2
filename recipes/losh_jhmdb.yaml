# LoSh trained on real video, on a CPU: a light head on frozen DINOv2 and SigLIP, half of JHMDB.
#   losh recipe losh_jhmdb && dvc repro
# Published: none (ours). Not comparable with published JHMDB scores, which never train on it.
# GPUs: none needed. Scores and times: docs/results.md.
datasets:
  jhmdb_sentences:
    kind: jhmdb_sentences
    source: null
    require_sample_list: true
    split: halves
    train_frames: 1
  jhmdb_pairs:
    kind: jhmdb_pairs
    seed: 0
    split: halves
    train_pairs: 240
    same_action: 0.5
    test_pairs: 160
    frames: 1
frames:
  window: 2 # the annotated frame and the one before; 3 adds the next
flow:
  checkpoint: things # RAFT-small's own weights, for real video
  short_side: 96
  iterations: 4
model:
  base: light
  backbone:
    name: dinov2
    checkpoint: facebook/dinov2-small@ed25f3a31f01632728cabb09d1542f84ab7b0056
    aligned: google/siglip-base-patch16-224@7fd15f0689c79d79e38b1c2e2e2370a7bf2761ed
    aligned_side: 128
    feature_dropout: 0.2
    embed_dim: 64
    motion_channels: 0
  text_encoder: google/siglip-base-patch16-224@7fd15f0689c79d79e38b1c2e2e2370a7bf2761ed
  cross_attention_blocks: 1
light:
  d_model: 32
  num_heads: 2
  ffn_dim: 64
  dropout: 0.0
  encoder_layers: 1
  decoder_layers: 1
  num_queries: 4
  kernel_dim: 8
  alignment: 100.0
  epochs: 5
  losses:
    reference: 0.5
    focal: 10.0
    dice: 5.0
    objectness: 5.0
train:
  datasets: [jhmdb_sentences, jhmdb_pairs]
  batch_size: 8
  short_side: 192
  long_side: 512
  flip: 0.0 # features are cached
  learning_rate: 3.0e-3
  backbone_learning_rate: 3.0e-3 # of the adapter
  backbone_frozen_stages: 0
  weight_decay: 0.05
  clip_norm: 1.0
  warmup_steps: 20
  validation_fraction: 0.0 # choices are made with the recipe losh_jhmdb_dev
  consistency:
    levels: [0]
