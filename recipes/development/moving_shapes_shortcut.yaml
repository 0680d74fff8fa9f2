# The default of 0.8.0: add LoSh to the start `embedded`, on clips with a planted shortcut.
#   losh recipe moving_shapes_shortcut && dvc repro
# The control: dvc exp run -S model.short_stream=false -S train.losses.consistency=0
base: moving_shapes
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 1
    train_videos: 84
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.0
    training_actions: 1.0 # in training the action alone finds the object; in the test it does not
    colour_words: true
flow:
  short_side: 96
model:
  cross_attention_start: aligned
sgmg:
  epochs: 1
  losses:
    encoder_reference_streams: both
train:
  start_from: embedded
  learning_rate: 5.0e-4
  backbone_learning_rate: 6.0e-4
  warmup_steps: 10
  validation_fraction: 0.025 # one epoch leaves nothing to choose, and training needs the clips
  losses:
    consistency: 20.0 # about 3 % of the backbone's gradient
  consistency:
    levels: [1] # the finest that is trained
evaluate:
  untrained: true
