# The shipped params.yaml: add LoSh to the embedded SgMg, on a few generated clips.
#   losh recipe moving_shapes_quick && dvc repro
base: moving_shapes
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 1
    train_videos: 120
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.7 # the start has seen no such sentence
    training_actions: 0.0
flow:
  short_side: 96
sgmg:
  epochs: 1
  losses:
    encoder_reference_streams: both
train:
  start_from: embedded
  backbone_learning_rate: 6.0e-4
  warmup_steps: 10
evaluate:
  untrained: true
