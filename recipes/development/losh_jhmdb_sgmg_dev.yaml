# losh_jhmdb_sgmg for making choices: trained on 3/4 of the dev half, scored on its other videos.
#   losh recipe losh_jhmdb_sgmg_dev && dvc repro
# Published: none (ours). It reads no clip of the test half.
# GPUs: none needed. It shares the flow of its training clips with losh_jhmdb_sgmg.
base: losh_jhmdb_sgmg
datasets:
  jhmdb_sentences:
    kind: jhmdb_sentences
    source: null
    require_sample_list: true
    split: dev
    train_frames: 3
  jhmdb_pairs:
    kind: jhmdb_pairs
    seed: 0
    split: dev
    train_pairs: 0
    test_pairs: 260 # all 130 of the same action
    frames: 1
