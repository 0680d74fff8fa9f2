# LoSh on SAMWISE, fine-tuned on MeViS.
#   losh recipe losh_samwise_mevis && dvc repro
# Published: none (ours). MEASURED
# GPUs: 4, with 1 clip on each; two streams need more memory than the base.
# Not run by us: we had neither the dataset, nor SAM 2's original weights, nor the GPUs.
# Form and weight of LoSh's parts are ours (docs/method.md). Most of MeViS's sentences need the
# motion, which a short text drops.
# samwise_mevis also differs in augmentation. The matched control is:
#   dvc exp run -n base -S model.short_stream=false -S train.losses.consistency=0
base: losh_samwise_youtube_vos_to_davis
datasets:
  mevis:
    kind: mevis
train:
  datasets: [mevis]
  epochs: 1
  augmentation:
    clips: sparse
    reach: 1 # the frames before and after are real neighbours, between which there is flow (ours)
