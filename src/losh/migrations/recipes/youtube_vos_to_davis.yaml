# Format 1. Its successor is losh_youtube_vos_to_davis.
base: refer_youtube_vos
datasets:
  refer_youtube_vos:
    kind: refer_youtube_vos
  refer_davis17:
    kind: refer_davis17
