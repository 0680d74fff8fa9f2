# Format 1. Its successor is losh_a2d_to_jhmdb.
base: a2d_sentences
datasets:
  a2d_sentences:
    kind: a2d_sentences
  jhmdb_sentences:
    kind: jhmdb_sentences
    seed: 0
