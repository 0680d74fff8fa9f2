# What a recipe with `defaults: 2` inherits. Never change a value here.
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 1
    train_videos: 640
    test_videos: 160
    num_frames: 16
    height: 96
    width: 128
frames:
  window: 6
  short_side:
  keep: windows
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
  overrides:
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
    motion_channels: 32
  text_encoder: embedded
  short_stream: true
  cross_attention: true
  cross_attention_blocks: 2
  cross_attention_place: inside
  cross_attention_levels:
mttr:
  d_model: 128
  num_heads: 4
  ffn_dim: 256
  dropout: 0.0
  encoder_layers: 2
  decoder_layers: 2
  num_queries: 8
  kernel_dim: 8
  epochs: 8
  losses:
    reference: 5.0
    focal: 2.0
    dice: 10.0
    no_object: 0.1
    encoder_reference: 50.0
    encoder_reference_streams: long
    mask_stride: 2
referformer:
  d_model: 64
  num_heads: 4
  ffn_dim: 128
  dropout: 0.0
  encoder_layers: 2
  decoder_layers: 2
  num_queries: 5
  feature_levels: 3
  points: 4
  mask_layers: 3
  mask_channels: 8
  epochs: 3
  losses:
    reference: 2.0
    box: 5.0
    giou: 2.0
    focal: 2.0
    dice: 5.0
    encoder_reference: 25.0
    encoder_reference_streams: long
sgmg:
  d_model: 64
  num_heads: 4
  ffn_dim: 128
  dropout: 0.0
  encoder_layers: 2
  decoder_layers: 2
  num_queries: 5
  feature_levels: 3
  points: 4
  epochs: 3
  losses:
    reference: 2.0
    box: 5.0
    giou: 2.0
    focal: 2.0
    dice: 5.0
    focal_low: 2.0
    dice_low: 5.0
    encoder_reference: 25.0
    encoder_reference_streams: long
train:
  start_from:
  start_without: []
  datasets: [moving_shapes]
  pseudo_clips: false
  sampling_weights:
  epochs:
  batch_size: 4
  last_batch: drop
  expressions_per_window: 4
  short_side: 96
  long_side: 576
  resize_filter: area
  flip: 0.5
  augmentation:
    clips: windows
    reach: 3
    reverse: 0.0
    short_sides: []
    long_side:
    crop:
      probability: 0.0
      short_sides: [400, 500, 600]
      sides: [384, 600]
      keeps: some
      final_short_sides: []
      final_long_side:
    colour:
      probability: 0.0
      brightness: 32.0
      contrast: 0.5
      saturation: 0.5
      hue: 18.0
      permutation: 0.0
      clip: never
      when: before_resizing
  learning_rate: 8.0e-4
  backbone_learning_rate: 3.0e-4
  backbone_frozen_stages: 1
  text_encoder_learning_rate: 0.0
  weight_decay: 1.0e-4
  clip_norm: 0.1
  warmup_steps: 50
  schedule: cosine
  milestones: [2, 3]
  gamma: 0.1
  precision: auto
  compile: false
  checkpoint_blocks: false
  seed: 0
  validation_fraction: 0.1
  validation_every: 2
  on_error: stop
  losses:
    intersection: 0.8
    intersection_form: hard
    consistency: 0.5
    auxiliary: true
  consistency:
    levels: [2]
    distance: cosine
    occlusion: true
    stop_gradient: none
evaluate:
  checkpoint:
  rule: long
  precision: auto
  batch_size: 8
  order: window
  threshold: 0.5
  chunk: 24
  trivial: true
  pictures: 12
  on_error: stop
