# losh_sam2 on Refer-DAVIS17: no training.
#   losh recipe losh_sam2_refer_davis17 && dvc repro
# Published: none (ours). To compare, SgMg: J&F 63.3.
# GPUs: none needed.
# Not run by us on the whole dataset; docs/results.md scores a part.
datasets:
  refer_davis17:
    kind: refer_davis17
    source: null
train:
  datasets: [refer_davis17]
  start_from: losh_sam2
