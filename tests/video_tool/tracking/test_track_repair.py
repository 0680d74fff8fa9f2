"""Tracks are written a letter per frame: the object that is masked, or - for none."""

import numpy as np
import pytest

from losh.core.media.masks import encode
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking.track_repair import repair_track

MASKS = {name: encode(np.arange(2)[None] == i) for i, name in enumerate("ab")} | {"-": None}
CASES = {  # the track, the prompts, what tracking from a later prompt sees, the result, its cost
    "a sound track costs nothing": ("aaaaaaa", "a--a--a", "bbbbbbb", "aaaaaaa", 0),
    "a jump is undone on both sides": ("aabbbbb", "a---a--", "aaaaaaa", "aaaaaaa", 7),
    "a jump that ends by itself": ("aabbaaa", "a--a---", "aaaaaaa", "aaaaaaa", 5),
    "a look-alike does not take over": ("aaaaaaa", "a--a-b-", "bbbbbbb", "aaaaaaa", 3),
    "a return before the key frame": ("a-----a", "a-----a", "bbb-aaa", "a---aaa", 4),
    "only the gap is filled": ("aaa---a", "a-----a", "bbbaaaa", "aaaaaaa", 4),
}


@pytest.mark.parametrize("way", [1, -1])
@pytest.mark.parametrize("case", CASES)
def test_repair(case, way):
    *rows, cost = CASES[case]
    track, given, seen, expected = ([MASKS[name] for name in row[::way]] for row in rows)
    prompts, visited = [Prompt(t, mask=mask) for t, mask in enumerate(given) if mask][::way], []

    def follow(prompts, numbers):
        assert prompts[0].frame == numbers[0]
        for t in numbers:
            visited.append(t)
            yield t, seen[t]

    assert repair_track(track, prompts, follow) == expected
    assert len(visited) == cost
