# losh_sam2 on JHMDB-Sentences: no training.
#   losh recipe losh_sam2_jhmdb_sentences && dvc repro
# Published: none (ours). To compare, SgMg with Video-Swin-B: mAP 45.0, mean IoU 72.5.
# GPUs: none needed. Scores and times: docs/results.md.
datasets:
  jhmdb_sentences:
    kind: jhmdb_sentences
    source: null
    require_sample_list: true
frames:
  window: 1 # only the three scored frames of a clip
train:
  datasets: [jhmdb_sentences]
  start_from: losh_sam2
