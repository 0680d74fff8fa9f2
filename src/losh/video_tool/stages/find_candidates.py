"""Stage find_candidates for a zero-shot model, and for the one of `train.fallback`."""

from losh.video_tool.trained_head.untrained import find_for as find_for
