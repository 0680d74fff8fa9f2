# LoSh on SAMWISE, fine-tuned on Refer-YouTube-VOS, also scored on Refer-DAVIS17.
#   losh recipe losh_samwise_youtube_vos_to_davis && dvc repro
# Published: none (ours). MEASURED
# GPUs: 4, with 1 clip on each; two streams need more memory than the base.
# Not run by us: we had neither the datasets, nor SAM 2's original weights, nor the GPUs.
# Form and weight of LoSh's parts are ours (docs/method.md).
# samwise_youtube_vos_to_davis also differs in nothing. The matched control is:
#   dvc exp run -n base -S model.short_stream=false -S train.losses.consistency=0
base: samwise_youtube_vos_to_davis
flow:
  model: raft
  checkpoint: things
  short_side: 320
  iterations: 20
  stored_stride: 4
  batch_size: 8
model:
  short_stream: true
  cross_attention: true
  cross_attention_blocks: 1
  cross_attention_place: inside
  cross_attention_levels: null
  cross_attention_start: zero # a frozen decoder reads these tokens
train:
  losses:
    intersection: 0.8
    consistency: 1.0
  consistency:
    levels: [2] # the features of the first adapter; those of SAM 2 are frozen
    distance: cosine
    occlusion: true
    stop_gradient: none
evaluate:
  published_j_and_f: null
