"""Zero-shot models, which need no training: losh_sam2, SAM 3, Grounded SAM 2 and CLIPSeg."""
