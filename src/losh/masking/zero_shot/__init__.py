"""Zero-shot models, which need no training: losh_sam2, SAM 3, Grounded SAM 2 and CLIPSeg."""

MODELS = {
    "clipseg": ("clipseg",),
    "grounded_sam2": ("sam2", "detector"),
    "losh_sam2": ("sam2", "class_detector", "phrase_detector", "matcher"),
    "sam3": ("sam3", "detector"),
}
"""What `train.start_from` and `--model` also take -> the parameters that name its weights."""
