# LoSh over objects: the chooser of losh_sam2, trained on RefCOCO, RefCOCO+ and RefCOCOg.
#   losh recipe losh_objects && dvc repro
# Published: none (ours).
# GPUs: none needed. Scores and times: docs/results.md; the model: docs/chooser.md.
datasets:
  refcoco:
    kind: refcoco
    without_picture: boxes
  refcoco_plus:
    kind: refcoco_plus
    without_picture: boxes
  refcocog:
    kind: refcocog
    without_picture: boxes
frames:
  window: 1
  on_error: stop
model:
  base: objects
  text_encoder: sentence-transformers/all-MiniLM-L6-v2@1110a243fdf4706b3f48f1d95db1a4f5529b4d41
  short_stream: true
  cross_attention: true
  cross_attention_blocks: 1
objects:
  d_model: 96
  num_heads: 3
  ffn_dim: 128
  dropout: 0.0
  encoder_layers: 3
  decoder_layers: 2
  num_queries: 10
  crop_side: 160
  pictures: 1.0
  picture_repeats: 3
  layouts: 1.0
  generated: 0.5
  absent: 0.08
  noise: 0.6
  epochs: 2
  losses:
    reference: 1.0
    count: 0.5
train:
  datasets: [refcoco, refcoco_plus, refcocog]
  batch_size: 256
  flip: 0.5
  learning_rate: 2.0e-3
  weight_decay: 0.05
  clip_norm: 1.0
  warmup_steps: 100
  precision: fp32
  cache_precision: bf16 # on a CPU without bfloat16, fp32 is faster
  validation_fraction: 0.01
  validation_every: 1
  losses:
    intersection: 0.8
    intersection_form: soft
    ambiguous_short: union
    consistency: 0.0 # there are no frames
zero_shot:
  max_objects: 8
  detection_side: 384
