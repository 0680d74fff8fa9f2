# What a recipe with `defaults: 1` inherits. Never change a value here.
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 1
    train_videos: 640
    test_videos: 40
    num_frames: 16
    height: 96
    width: 128
frames:
  window: 6
  short_side: null
  jpeg_quality: 95
  on_error: stop
flow:
  model: raft_small
  checkpoint: embedded
  short_side: 120
  iterations: 2
  stored_stride: 4
  batch_size: 8
  on_error: stop
short_text:
  mode: subject_with_position
  prefer_published: false
  overrides: null
  on_error: stop
model:
  base: mttr
  backbone:
    name: video_swin
    checkpoint: embedded
    embed_dim: 32
    depths: [1, 1, 4]
    num_heads: [2, 4, 8]
    window_size: [2, 6, 8]
    drop_path: 0.0
  text_encoder: embedded
  d_model: 128
  num_heads: 4
  ffn_dim: 256
  dropout: 0.0
  encoder_layers: 2
  decoder_layers: 2
  num_queries: 8
  kernel_dim: 8
  short_stream: true
  cross_attention: true
  cross_attention_blocks: 2
  cross_attention_place: inside
train:
  datasets: [moving_shapes]
  sampling_weights: null
  epochs: 5
  batch_size: 4
  expressions_per_window: 4
  short_side: 96
  long_side: 576
  flip: 0.5
  learning_rate: 8.0e-4
  backbone_learning_rate: 3.0e-4
  text_encoder_learning_rate: 0.0
  weight_decay: 1.0e-4
  clip_norm: 0.1
  warmup_steps: 50
  schedule: cosine
  milestones: [2, 3]
  gamma: 0.1
  precision: auto
  compile: false
  seed: 0
  validation_fraction: 0.1
  validation_every: 2
  on_error: stop
  losses:
    reference: 5.0
    focal: 2.0
    dice: 10.0
    intersection: 0.8
    intersection_form: hard
    consistency: 0.5
    no_object: 0.1
    auxiliary: true
    encoder_reference: 50.0
    mask_stride: 2
  consistency:
    levels: [2]
    distance: cosine
    occlusion: true
    stop_gradient: none
evaluate:
  checkpoint: null
  rule: mean
  batch_size: 8
  threshold: 0.5
  chunk: 24
  trivial: true
  pictures: 12
  on_error: stop
