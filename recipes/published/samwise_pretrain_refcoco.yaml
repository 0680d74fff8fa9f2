# SAMWISE alone, pretraining on RefCOCO, RefCOCO+ and RefCOCOg.
#   losh recipe samwise_pretrain_refcoco && dvc repro
# Published: 75.6, 65.8, 66.8 on these three; the authors' README names neither score nor split.
# GPUs: their number is not published. Batch norm is that of all 32 pictures if each GPU takes its
# share in one pass.
# Not run by us: we had neither the datasets, nor SAM 2's original weights, nor the GPUs.
# Keep data/model/model.safetensors in checkpoints/, and name it in the fine-tunings' start_from.
base: samwise_youtube_vos_to_davis
datasets:
  refcoco:
    kind: refcoco
  refcoco_plus:
    kind: refcoco_plus
  refcocog:
    kind: refcocog
frames:
  window: 1
samwise:
  hsa_windows: null
  correction_head: false
  object_score: false
train:
  start_from: null
  datasets: [refcoco, refcoco_plus, refcocog]
  epochs: 6
  batch_size: 32
  micro_batch: null
  learning_rate: 1.0e-4
  clip_norm: 0.1
  augmentation:
    clips: windows
evaluate:
  short_side: null
  long_side: null
  published_j_and_f: null
