"""Stage download: a dataset is generated, or found, unpacked and checked."""

from losh.data.download.prepare import download

__all__ = ["download"]
