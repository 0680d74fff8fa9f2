# Format 1. Its successor is losh_refer_youtube_vos.
base: a2d_sentences
datasets:
  refer_youtube_vos:
    kind: refer_youtube_vos
frames: {window: 12}
train:
  datasets: [refer_youtube_vos]
  epochs: 30
  batch_size: 4
  short_side: 360
  long_side: 640
  milestones: [20]
