# SgMg alone on generated clips whose sentences name no colour: makes `embedded_no_colours`.
#   losh recipe moving_shapes_pretrain_no_colours && dvc repro
base: moving_shapes_pretrain
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 100 # shares no clip with another seed's
    train_videos: 1280
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.0
    training_actions: 0.6
    recoloured: 0.0
    unnamed_colours: [red, green, blue, yellow, purple, orange]
    motion_words: true
