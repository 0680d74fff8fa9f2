"""The names of the zero-shot models, which the video tool runs."""

MODELS = {
    "clipseg": ("clipseg",),
    "grounded_sam2": ("sam2", "detector"),
    "losh_sam2": ("sam2", "class_detector", "phrase_detector", "matcher"),
    "sam3": ("sam3", "detector"),
}
"""What `train.start_from` and `--model` also take -> the parameters that name its weights."""
