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
zero_shot: # less work than the defaults, chosen on the dev half
  detection_side: 240 # the clips' own
  least_prominence: 0.25 # the actor is hardly ever a small figure beside a large one
  close_ups: true
  absent_below: -1000.0 # every sentence has its person
