# What a recipe with `defaults: 3` inherits. Never change a value here.
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 1
    train_videos: 480
    test_videos: 160
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.0
    training_actions: 1.0
frames:
  window: 4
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
  base: sgmg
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
  epochs: 5
  losses:
    reference: 5.0
    focal: 2.0
    dice: 10.0
    no_object: 0.1
    encoder_reference: 50.0
    encoder_reference_streams: long
    mask_stride: 4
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
  epochs: 4
  losses:
    reference: 2.0
    box: 5.0
    giou: 2.0
    focal: 2.0
    dice: 5.0
    encoder_reference: 50.0
    encoder_reference_streams: long
sgmg:
  d_model: 64
  num_heads: 4
  ffn_dim: 128
  dropout: 0.0
  encoder_layers: 2
  decoder_layers: 2
  num_queries: 5
  feature_levels: 2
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
light:
  d_model: 32
  num_heads: 2
  ffn_dim: 64
  dropout: 0.0
  encoder_layers: 1
  decoder_layers: 1
  num_queries: 4
  kernel_dim: 8
  alignment: 120.0
  epochs: 8
  losses:
    reference: 0.1
    focal: 10.0
    dice: 5.0
    objectness: 5.0
train:
  start_from:
  start_without: []
  datasets: [moving_shapes]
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
      drawn_for: frame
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
  checkpoint_blocks: false
  seed: 0
  validation_fraction: 0.1
  validation_every: 5
  on_error: stop
  losses:
    intersection: 0.8
    intersection_form: hard
    ambiguous_short: union
    consistency: 0.5
    auxiliary: true
  consistency:
    levels: [2]
    distance: cosine
    occlusion: true
    stop_gradient: none
zero_shot:
  prompt: short
  clipseg: CIDAS/clipseg-rd64-refined@999e0328d9e10b484360c477313983f9afdd7050
  detector:
    IDEA-Research/grounding-dino-tiny@a2bb814dd30d776dcf7e30523b00659f4f141c71
  sam2: facebook/sam2.1-hiera-tiny@de431c4043854a71d8101e17995dfe596bf101a5
  sam3: facebook/sam3@3c879f39826c281e95690f02c7821c4de09afae7
  sampled_frames: 8
  threshold: 0.3
  max_objects: 10
evaluate:
  rule: long
  candidates: long_short
  chooser:
  precision: auto
  batch_size: 8
  order: window
  threshold: 0.5
  chunk: 24
  trivial: true
  pictures: 12
  on_error: stop
