# SgMg alone on clips whose sentences never say red, green or blue: makes `embedded_three_colours`.
#   losh recipe moving_shapes_pretrain_three_colours && dvc repro
base: moving_shapes_pretrain
datasets:
  moving_shapes:
    kind: moving_shapes
    seed: 100 # shares no clip with another seed's
    train_videos: 1400
    test_videos: 48
    num_frames: 16
    height: 96
    width: 128
    ambiguous: 0.2
    misleading: 0.2
    training_actions: 0.4
    recoloured: 0.4 # so that the other three colour words are needed
    unnamed_colours: [red, green, blue]
    motion_words: true
sgmg:
  losses:
    reference: 6.0
    encoder_reference: 150.0
train:
  learning_rate: 1.5e-3
  muon_learning_rate: 3.0e-3
  warmup_steps: 50
