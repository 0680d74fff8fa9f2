"""Training and evaluation clips: samples, loading, augmentation, batches."""
