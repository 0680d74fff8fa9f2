# As moving_shapes_pretrain, but no sentence names a motion: a start that leans on no action.
#   losh recipe moving_shapes_pretrain_no_motions && dvc repro
base: moving_shapes_pretrain
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 100 # shares no clip with another seed's
    train_videos: 960
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.0
    training_actions: 0.9
    recoloured: 0.0
    unnamed_colours: []
    motion_words: false
