"""Where memory runs out, a network inside one of the tool's trackers gets shorter chunks."""

import pytest
import torch

from losh.core.params import ZeroShotParams
from losh.inference.shorter_chunks import within_memory
from losh.video_tool.refined import RefiningTracker
from losh.video_tool.trained_head.model import HeadWithFallback
from losh.video_tool.trained_head.tiled_tracker import TiledTracker

COMMON = ZeroShotParams(), torch.device("cpu")


def wrapped(network):
    return RefiningTracker(HeadWithFallback(*COMMON, network=network), *COMMON)


def two_frames_fit(tracker):
    network = tracker.inner.network
    if network is None or network.chunk > 2:
        raise MemoryError
    return network.scale


def test_the_chunk_is_halved_until_it_fits():
    tracker = wrapped(TiledTracker(None, "davis", 8, scale=0.5))
    assert within_memory(two_frames_fit, tracker, 16) == (0.5, 2)


def test_without_a_network_the_error_stays():
    with pytest.raises(MemoryError):
        within_memory(two_frames_fit, wrapped(None), 16)
