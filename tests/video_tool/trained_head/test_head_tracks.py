"""The head's objects keep their identity from frame to frame."""

import tracemalloc

import numpy as np
import pytest

from losh.core.media.masks import decode
from losh.video_tool.trained_head.instances import split_instances
from losh.video_tool.trained_head.tracks import FLOW_SIDE, Tracks


def tracked(frames, flow=0, finish=False):
    """Take each frame's objects as spans of columns; return each track's, None where it is lost."""
    tracks = Tracks(len(frames))
    for t, spans in enumerate(frames):
        labels = np.zeros((20, 200), np.int32)
        for number, (start, end) in enumerate(sorted(spans), 1):
            labels[5:15, start:end] = number
        tracks.add(t, labels, np.ones(labels.shape), np.tile([0, flow], (FLOW_SIDE, FLOW_SIDE, 1)))
    if finish:
        tracks.finish()

    def span(mask):
        columns = np.flatnonzero(decode(mask).any(0))
        return columns[0], columns[-1] + 1

    return [[mask and span(mask) for mask in one.masks] for one in tracks.candidates]


def test_a_newcomer_gets_a_track_of_its_own_and_a_missed_object_its_old_one():
    old, new = (100, 110), (10, 20)
    assert tracked([[old], [new], [old, new]]) == [[old, None, old], [None, new, new]]


def test_flow_keeps_objects_apart_that_take_each_others_place():
    frames = [[(x, x + 10), (x + 20, x + 30)] for x in (10, 30, 50)]
    assert tracked(frames, flow=20) == [[*one] for one in zip(*frames, strict=True)]


@pytest.mark.parametrize(("apart", "last"), [(3, [(10, 21), (21, 32)]), (1, [(10, 32)])])
def test_a_merger_is_cut_if_its_parts_were_long_apart(apart, last):
    tracks = tracked([[(10, 20), (22, 32)]] * apart + [[(10, 32)]])
    assert [one[-1] for one in tracks if one[-1]] == last


def test_a_fragment_returns_to_its_object_and_a_division_stays():
    whole, halves, apart = [(10, 32)], [(10, 22), (22, 32)], [(10, 20), (24, 32)]
    assert tracked([whole, halves] * 4, finish=True) == [whole * 8]
    assert len(tracked([whole] * 4 + [halves] * 4, finish=True)) == 2
    assert len(tracked([whole, apart] * 4, finish=True)) == 2


def test_a_lost_track_does_not_go_on_with_a_far_larger_object():
    assert len(tracked([[(10, 14)], [], [], [(16, 28)]])) == 2
    assert len(tracked([[(10, 14)], [], [], [(16, 21)]])) == 1


def test_a_crowd_is_split_and_tracked_without_a_whole_frame_for_each_object():
    mask = np.tile(np.pad(np.ones((12, 12), bool), (0, 8)), (16, 16))
    mask[5::20], mask[:, 5] = True, True  # all touch
    cores = np.tile(np.pad(np.ones((8, 8)), (2, 10)), (16, 16))
    tracks = Tracks(2)
    tracemalloc.start()
    for t in range(2):
        tracks.add(t, split_instances(mask, cores, None, 0), cores, np.zeros((8, 8, 2)))
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert [all(one.masks) for one in tracks.candidates] == [True] * 256
    assert peak < 256 * mask.size / 3
