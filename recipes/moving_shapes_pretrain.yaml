# SgMg alone on other generated clips: makes the embedded model from which `make run` starts.
#   losh recipe moving_shapes_pretrain && dvc repro
base: moving_shapes
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 100 # shares no clip with another seed's
    train_videos: 480
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.0
    training_actions: 1.0
model:
  short_stream: false
  cross_attention: false
train:
  validation_fraction: 0.0
  losses:
    intersection: 0.0
    consistency: 0.0
