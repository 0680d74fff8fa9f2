# LoSh on SAMWISE with SAM 2.1-tiny, on single frames of JHMDB's dev half, on a CPU.
#   losh recipe losh_jhmdb_samwise && dvc repro
# Published: none (ours). It has the data of losh_jhmdb_sgmg_dev, and reads no clip of the test half.
# GPUs: none needed. docs/results.md has its scores.
# The control: dvc exp run -n base -S model.short_stream=false -S train.losses.consistency=0
base: losh_jhmdb_sgmg_dev
flow:
  model: dis
model:
  base: samwise
  backbone:
    name: sam2_t
    checkpoint: facebook/sam2.1-hiera-tiny@de431c4043854a71d8101e17995dfe596bf101a5
    stages: null
  cross_attention_start: zero # a frozen decoder reads these tokens
  cross_attention_levels: null
samwise:
  d_model: 256
  num_heads: 8
  dropout: 0.0
  encoder_layers: 1
  adapter_dim: 128
  hsa_windows: null
  correction_head: false
  object_score: false
  side: null # a pair would leave two thirds of a square empty
  chunk: 1
  epochs: 2
  losses:
    focal: 1.0
    dice: 1.0
    correction: 1.0
train:
  learning_rate: 1.0e-3
  muon_learning_rate: null
  backbone_learning_rate: 0.0
  backbone_frozen_stages: 0
  text_encoder_learning_rate: 0.0
  weight_decay: 0.0
  clip_norm: 1.0
  warmup_steps: 20
  losses:
    consistency: 1.0
  consistency:
    levels: [2] # the first adapter's features; SAM 2's are frozen
