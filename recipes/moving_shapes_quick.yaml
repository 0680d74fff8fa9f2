# The shipped params.yaml: add LoSh to the embedded SgMg, on a few generated clips.
#   losh recipe moving_shapes_quick && dvc repro
base: moving_shapes
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 1
    train_videos: 72
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.0
    training_actions: 1.0
flow:
  short_side: 96
sgmg:
  epochs: 2
train:
  start_from: embedded
