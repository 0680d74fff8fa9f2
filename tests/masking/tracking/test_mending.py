"""Tracks are written a letter per frame: the object that is masked, or - for none."""

import numpy as np
import pytest

from losh.core.media.masks import encode
from losh.masking.tracking.mending import complete, mend
from losh.networks.pretrained.prompts import Prompt, Sighting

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
def test_mending(case, way):
    *rows, cost = CASES[case]
    track, given, seen, expected = ([MASKS[name] for name in row[::way]] for row in rows)
    prompts, visited = [Prompt(t, mask=mask) for t, mask in enumerate(given) if mask][::way], []

    def follow(prompts, numbers):
        assert prompts[0].frame == numbers[0]
        for t in numbers:
            visited.append(t)
            yield t, seen[t]

    assert mend(track, prompts, follow) == expected
    assert len(visited) == cost


def span(left, right):
    return encode(np.isin(np.arange(20), range(left, right))[None])


SPANS = {"w": span(0, 10), "p": span(0, 5), "x": span(4, 10), "-": None}
PARTS = {  # whole, part or another: the track, the sharp outline in frame 3, the result, its cost
    "a part is completed both ways": ("wwppppw", "w", "wwwwwww", 7),
    "but not across an absence": ("p-ppppp", "w", "p-wwwww", 7),
    "a whole track costs nothing": ("wwwwwww", "w", "wwwwwww", 0),
    "the close-up does not bear the box out": ("ppppppp", "p", "ppppppp", 0),
    "the close-up shows something else": ("ppppppp", "x", "ppppppp", 0),
}


@pytest.mark.parametrize("case", PARTS)
def test_completing(case):
    *rows, cost = PARTS[case]
    track, (sharp,), expected = ([SPANS[name] for name in row] for row in rows)
    prompts, visited = [Sighting(3, mask=SPANS["w"], detected=(0, 0, 10, 1))], []

    def follow(prompts, numbers):
        for t in numbers:
            visited.append(t)
            yield t, prompts[0].mask

    assert complete(track, prompts, follow, lambda _: sharp) == expected
    assert len(visited) == cost
