"""Frozen transformers encoders (DINOv2, SigLIP), and the reader of their cached features."""
