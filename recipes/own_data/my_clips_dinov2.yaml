# LoSh on your own data, with the small SgMg and frozen DINOv2 that we measured on JHMDB.
#   losh recipe my_clips_dinov2 && dvc repro
# Published: none (ours). The folder's layout: docs/reference/own_data.md.
# GPUs: none needed.
# Run by us on JHMDB as a folder, and on eight videos of a larynx: docs/results.md.
base: losh_jhmdb_dinov2
datasets:
  my_clips:
    kind: folder
frames:
  short_side: 320 # larger videos would only take longer to store and to load
flow:
  model: dis # needs no download, and is quicker than RAFT on a CPU
train:
  datasets: [my_clips]
  min_steps_per_epoch: 230 # about an epoch of losh_jhmdb_dinov2
  augmentation:
    pairs:
      probability: 0.0 # it joins only clips of JHMDB
