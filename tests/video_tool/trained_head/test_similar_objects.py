"""The recipe my_videos with real weights: a sentence picks among like things in real frames.

No training sentence has an ordinal, a denial, a count or a motion.
"""

import numpy as np
import pytest
from fixtures.real_weights import DEFAULT, needing
from fixtures.study import my_videos, run_study, write_folder
from fixtures.tiny_training import ROOT

import losh
from losh.networks.pretrained.frozen.named import frozen_weights
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.zero_shot.model import download_size

pytestmark = [pytest.mark.integration, pytest.mark.weekly]

SIDE = 256


def painted(image, discs):
    """Paint shaded discs (column, row, radius) into a frame; return it and their numbers."""
    frame, objects = image.copy(), np.zeros(image.shape[:2], np.uint8)
    rows, columns = np.indices(objects.shape)
    for number, (x, y, radius) in enumerate(discs, 1):
        away = np.hypot(columns - x, rows - y) / radius
        frame[away < 1] = (1 - 0.5 * away[away < 1, None] ** 2) * (60, 230, 200)
        objects[away < 1] = number
    return frame, objects


def scattered(rng):
    """Return four discs, of which the first is the largest and touches the second."""
    x, y, turn = *rng.uniform(65, 190, 2), rng.uniform(0, 2 * np.pi)
    discs = [(x, y, 25), (x + 43 * np.cos(turn), y + 43 * np.sin(turn), 20)]
    while len(discs) < 4:
        x, y = rng.uniform(20, SIDE - 20, 2)
        if all(np.hypot(x - u, y - v) > 50 for u, v, _ in discs):
            discs.append((x, y, rng.uniform(14, 21)))
    return discs


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    """The model, and a clip with five discs: 2 touches 3, 1 is the largest, and 5 moves down."""
    root, rng = tmp_path_factory.mktemp("study"), np.random.default_rng(0)
    changes = {"train__short_side": 192, "train__epochs": 1, "zero_shot__key_frames": 1}
    params = my_videos(root, **changes, train__steps_per_epoch=250)
    with needing(*DEFAULT, params.model.backbone.checkpoint):
        download_size("losh_sam2", params.zero_shot)
        assert all(weights.folder for weights in frozen_weights(params.model))
    clip = open_clip(ROOT / "examples/people.mp4")
    images = [frame.image[:SIDE, 300 : 300 + SIDE] for frame in clip.frames()]
    clips = {f"c{i}": [[x] for x in painted(images[i], scattered(rng))] for i in range(13)}
    rows = [f"c{i},the largest spore,{'train' if i else 'valid'},1" for i in range(13)]
    write_folder(root / "clips", clips, [*rows, "c1,all the spores,train,1+2+3+4"])
    run_study(root, params)
    still = [(35, 190, 26), (80, 90, 19), (116, 94, 19), (165, 200, 18)]
    frames = [painted(images[15], [*still, (220, 40 + 14 * t, 18)]) for t in range(8)]
    return losh.load(root / "data/model/model.safetensors"), *map(
        np.stack, zip(*frames, strict=True)
    )


MEANT = {
    "the second spore from the left": [2],
    "the third spore from the right": [3],
    "the biggest spore": [1],
    "all spores except the leftmost": [2, 3, 4, 5],
    "the two rightmost spores": [4, 5],
    "the spores": [1, 2, 3, 4, 5],
    "the spore that moves": [5],
    "the spore moving down": [5],
    "the spores that do not move": [1, 2, 3, 4],
}


def covered(masks, objects):
    """Return the objects that lie in the masks; each must do so wholly or not at all."""
    shares = np.array([masks[objects == number].mean() for number in range(6)])
    assert (abs(shares - 0.5) > 0.3).all(), shares
    return np.flatnonzero(shares > 0.5).tolist()


def test_each_sentence_picks_its_objects(scene):
    model, frames, objects = scene
    masks = model.segment(frames, [*MEANT])
    assert {text: covered(one, objects) for text, one in zip(MEANT, masks, strict=True)} == MEANT


def test_a_denied_place_is_not_chosen(scene):
    model, frames, objects = scene
    masks = model.segment(frames, "the spore that is not on the left")
    assert covered(masks, objects) in ([3], [4], [5])


def test_each_object_is_a_candidate_through_the_whole_clip(scene):
    model, frames, objects = scene
    [ranking] = model.candidates(frames, "the largest spore")
    picked = np.array([f.masks for f in model.track(frames, [[x] for x in ranking.options[:5]])])
    assert sorted(covered(picked[:, i], objects) for i in range(5)) == [[1], [2], [3], [4], [5]]


def test_a_frame_without_them_gets_an_empty_mask(scene):
    frame = next(iter(open_clip(ROOT / "examples/people.mp4").frames())).image
    model, frames, _ = scene
    clip = np.stack([*frames[:3], frame[:SIDE, 300 : 300 + SIDE]])
    assert model.segment(clip, "the spores").any((1, 2)).tolist() == [True] * 3 + [False]
