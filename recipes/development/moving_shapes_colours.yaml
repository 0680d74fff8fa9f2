# As the default, for two epochs from an SgMg that has read no colour word.
#   losh recipe moving_shapes_colours && dvc repro
base: moving_shapes_shortcut
sgmg:
  epochs: 2
train:
  start_from: embedded_no_colours
