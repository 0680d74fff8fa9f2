"""Pretrained networks of the tool: detectors, SAM 2 and SigLIP."""
