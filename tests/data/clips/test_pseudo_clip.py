"""Pseudo clips of a picture: copies move with their masks, and follow from a seed."""

import numpy as np
import pytest
from fixtures.drawn_clip import draw_clip

from losh.data.clips import augmentation as module
from losh.data.clips.augmentation import pseudo_clip, recoloured

CLIP = draw_clip(0, 1, (120, 160))
PICTURE = CLIP.frames[0]
MASKS = {str(one): CLIP.objects[0] == one for one in (1, 2)}


def made(seed: int, frames: int = 5) -> tuple:
    return pseudo_clip(PICTURE, MASKS, frames, np.random.default_rng(seed))


def test_the_picture_is_one_of_its_copies_at_any_place():
    assert made(0, 1)[1] == [MASKS]
    places = set()
    for seed in range(12):
        frames, masks = made(seed)
        [place] = [t for t, frame in enumerate(frames) if np.array_equal(frame, PICTURE)]
        assert len(frames) == len(masks) == 5 and masks[place] is MASKS
        places.add(place)
        assert all(map(np.array_equal, frames, made(seed)[0], strict=True)), (
            "it follows from the seed"
        )
    assert len(places) > 2


def test_masks_move_with_the_picture_and_the_rest_is_black(monkeypatch: pytest.MonkeyPatch):
    """The square stays red under its mask, and only there."""
    monkeypatch.setattr(module, "BLUR", 0)
    checked = 0
    for seed in range(10):
        for frame, masks in zip(*made(seed), strict=True):
            red = frame[..., 0].astype(int) - frame[..., 1] > 90
            mask = masks["1"]
            if mask.sum() > 300:
                assert (red & mask).sum() / (red | mask).sum() > 0.9, seed
                checked += 1
    assert checked > 30
    shift = np.array([[1, 0, 60], [0, 1, 0], [0, 0, 1.0]])
    monkeypatch.setattr(module, "random_homography", lambda *_: shift)
    everywhere = {"1": np.ones(PICTURE.shape[:2], bool)}
    frames, masks = pseudo_clip(PICTURE, everywhere, 2, np.random.default_rng(0))
    [copy] = [t for t in range(2) if not np.array_equal(frames[t], PICTURE)]
    assert not frames[copy][:, :60].any() and frames[copy][:, 61:].any(axis=-1).all()
    assert not masks[copy]["1"][:, :60].any() and masks[copy]["1"][:, 61:].all()


def test_colours_change_within_the_published_ranges():
    rng, grey = np.random.default_rng(0), np.full((4, 4, 3), 128, np.uint8)
    changes = [int(recoloured(grey, rng).max()) - 128 for _ in range(100)]
    assert -40 <= min(changes) < -30 and 30 < max(changes) <= 40
    assert 0 in changes, "now and then hue and saturation alone"
    assert recoloured(np.full((4, 4, 3), 250, np.uint8), rng).min() > 100, "nothing wraps"
