# SAMWISE alone, fine-tuned on MeViS.
#   losh recipe samwise_mevis && dvc repro
# Published: J&F 57.1 on valid_u, which is scored here, and 49.5 on the server's valid.
# GPUs: 4, with 1 clip on each. docs/datasets.md says what to set for 8.
# Not run by us: we had neither the dataset, nor SAM 2's original weights, nor the GPUs.
# It starts from the RefCOCO model, as samwise_youtube_vos_to_davis does.
base: samwise_youtube_vos_to_davis
datasets:
  mevis:
    kind: mevis
train:
  datasets: [mevis]
  epochs: 1
  augmentation:
    clips: sparse
    reach: 3
evaluate:
  published_j_and_f:
    mevis: 0.571
