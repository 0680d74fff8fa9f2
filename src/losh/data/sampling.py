"""Choose a share of the data by names, so that adding an item moves no other."""

import hashlib


def draw(name: str) -> float:
    """Return a number from 0 to 1 that depends on the name alone, to take a share of the data."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:8], "big") / 2**64
