# Format 1. Its successor is losh_a2d_sentences.
datasets:
  a2d_sentences:
    kind: a2d_sentences
frames: {window: 10, short_side: null}
flow: {model: raft, checkpoint: things, short_side: 320, iterations: 20, stored_stride: 4, batch_size: 8}
model:
  backbone: {name: video_swin_t, checkpoint: torchvision, drop_path: 0.1}
  text_encoder: roberta-base
  d_model: 256
  num_heads: 8
  ffn_dim: 2048
  dropout: 0.1
  encoder_layers: 3
  decoder_layers: 3
  num_queries: 50
  kernel_dim: 8
train:
  datasets: [a2d_sentences]
  epochs: 70
  batch_size: 6
  expressions_per_window: 1
  short_side: 320
  long_side: 576
  learning_rate: 1.0e-4
  backbone_learning_rate: 1.0e-5
  warmup_steps: 0
  schedule: milestones
  milestones: [50]
  gamma: 0.1
  losses: {reference: 2.0, dice: 5.0, encoder_reference: 0.0, mask_stride: 1}
evaluate: {rule: long, batch_size: 6}
