"""Marks an input size for which a frozen backbone has to run."""

from losh.core.media.resizing import InputSize


class UncachedSize(InputSize):
    """Another input size than the training's: no frames' features are cached for it."""
