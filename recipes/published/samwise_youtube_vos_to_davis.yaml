# SAMWISE alone, fine-tuned on Refer-YouTube-VOS, also scored on Refer-DAVIS17.
#   losh recipe samwise_youtube_vos_to_davis && dvc repro
# Published: J&F 69.2, and 70.6 on Refer-DAVIS17 (SAM 2 base-plus).
# GPUs: 4, with 1 clip on each. docs/datasets.md says what to set for 8.
# Not run by us: we had neither the datasets, nor SAM 2's original weights, nor the GPUs.
# Save the authors' RefCOCO model (docs/reference/weights.md) as the file that `start_from` names,
# or name the model of samwise_pretrain_refcoco. docs/method.md says what differs from their training.
datasets:
  refer_youtube_vos:
    kind: refer_youtube_vos
  refer_davis17:
    kind: refer_davis17
frames:
  window: 8
  short_side: null
  keep: windows
  jpeg_quality: 95
short_text:
  mode: subject_with_position
  prefer_published: true
  overrides: null
model:
  base: samwise
  backbone:
    name: sam2_b
    checkpoint: facebook/sam2-hiera-base-plus # gives the object score, which the start lacks
    drop_path: 0.0
    motion_channels: 0
  text_encoder: roberta-base
  short_stream: false
  cross_attention: false
samwise:
  d_model: 256
  num_heads: 8
  dropout: 0.1
  encoder_layers: 1
  adapter_dim: 256
  hsa_windows: [8, 4, 2]
  correction_head: true
  object_score: true
  side: 1024
  chunk: 8
  epochs: null
  losses:
    focal: 1.0
    dice: 1.0
    correction: 1.0
train:
  start_from: checkpoints/samwise_pretrain_refcoco.pth
  start_without: []
  datasets: [refer_youtube_vos]
  sampling_weights: null
  epochs: 4
  batch_size: 4 # 1 on each of 4 GPUs
  micro_batch: 1
  last_batch: drop
  expressions_per_window: 1
  short_side: 1024 # the long side decides
  long_side: 1024
  resize_filter: pil_bilinear
  flip: 0.0
  augmentation:
    clips: local
    reverse: 0.0
    short_sides: []
    long_side: null
    mirror: before_resizing
    boxes: of_masks
    crop:
      probability: 0.0
    colour:
      probability: 0.0
      permutation: 0.0
  learning_rate: 1.0e-5
  backbone_learning_rate: 0.0
  backbone_frozen_stages: 0
  text_encoder_learning_rate: 0.0
  weight_decay: 0.0
  clip_norm: 1.0
  warmup_steps: 0
  schedule: steps
  milestones: [60000]
  gamma: 0.1
  precision: fp32
  tf32: true
  seed: 0
  validation_fraction: 0.0 # the last epoch is kept
  losses:
    intersection: 0.0
    intersection_form: hard
    ambiguous_short: released
    consistency: 0.0
    auxiliary: true
evaluate:
  rule: long
  precision: fp32
  tf32: true
  batch_size: 1
  order: file
  threshold: 0.5
  chunk: null
  short_side: 1020 # published inference gives a square frame 4 px less than training
  long_side: 1024
  published_j_and_f:
    refer_youtube_vos: 0.692
    refer_davis17: 0.706
