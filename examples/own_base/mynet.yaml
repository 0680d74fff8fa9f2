# LoSh on the network of examples/own_base, from random weights.
base: moving_shapes_losh # the recipe of the data and of all other values
model:
  base: mynet # the folder in src/losh/bases, and the section below
  cross_attention_blocks: 1 # at most encoder_layers
mynet:
  d_model: 32 # the channels of the tokens that `fuse` returns
  num_heads: 2
  encoder_layers: 1
  num_queries: 2 # LoSh itself needs only the three keys above
train:
  start_from: null
  epochs: 6
  learning_rate: 3.0e-3
  backbone_learning_rate: 3.0e-3
  text_encoder_learning_rate: 3.0e-3
  backbone_frozen_stages: 0
  losses:
    consistency: 1.0 # this network's own losses are far smaller than SgMg's
  consistency:
    levels: [0] # of the backbone's maps, 0 the finest
