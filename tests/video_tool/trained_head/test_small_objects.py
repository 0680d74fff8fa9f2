"""The recipe my_videos with tiny encoders, on small things in frames far larger than its input."""

from contextlib import chdir
from dataclasses import replace

import cv2
import numpy as np
import pytest
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.study import my_videos, run_study, write_folder

import losh
from losh.core.media.patches import encode_labels
from losh.evaluate.instances import matches
from losh.video_tool.candidates.candidate import Ranking
from losh.video_tool.zero_shot.losh_sam2 import LoshSam2

pytestmark = pytest.mark.integration


def discs(seed, count=6):
    """Return a picture of count x count discs on a shaken grid, and their numbers."""
    rng, labels = np.random.default_rng(seed), np.zeros((32 * count, 32 * count), np.uint8)
    for number, place in enumerate(np.ndindex(count, count), 1):
        cv2.circle(labels, (32 * np.array(place) + rng.integers(9, 23, 2)).tolist(), 7, number, -1)
    return np.where(labels[..., None] > 0, np.uint8([220, 60, 40]), np.uint8(40)), labels


@pytest.fixture(scope="module")
def study(tmp_path_factory):
    root, splits = tmp_path_factory.mktemp("study"), ["train", "train", "valid", "test"]
    every = "+".join(map(str, range(1, 37)))
    rows = [f"c{i},all the spores,{split},{every}" for i, split in enumerate(splits)]
    write_folder(root / "clips", {f"c{i}": [[x] for x in discs(i)] for i in range(4)}, rows)
    tiny, folders = save_frozen_encoders(root), save_losh_sam2_models(root)
    folders |= {"sam2": folders["matcher"], "chooser": "rules"}
    params = my_videos(
        root,
        **{key: tiny[key] for key in ("model__backbone__checkpoint", "model__text_encoder")},
        **{f"zero_shot__{key}": value for key, value in folders.items()},
        model__backbone__layers=[1, 1],
        train__short_side=64,
        train__epochs=1,
        train__steps_per_epoch=80,
        train__batch_size=3,
        train__learning_rate=0.01,
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LoshSam2, "propose", lambda *x: [Ranking(s, [], False) for s, _ in x[2]])
        return root, run_study(root, params)


@pytest.fixture
def model(study):
    with chdir(study[0]):
        yield losh.load()


def counts(model, picture, labels):
    """Return how many objects are found, and how many of them are true."""
    [ranking] = model.candidates(picture[None], "all the spores")
    masks = [one.masks[0] for one in ranking.chosen]
    return len(masks), (matches(masks, [*encode_labels(labels).values()]) >= 0).sum()


def with_network(model, **changes):
    model.tracker = replace(model.tracker, network=replace(model.tracker.network, **changes))
    return model


def test_each_object_is_one_also_on_a_seam(study, model, capsys):
    assert study[1]["test"]["object_accuracy"] == 1 and study[1]["test"]["matched_objects"] == 36
    assert counts(model, *discs(7)) == (36, 36) and "--scale" not in capsys.readouterr().err
    assert counts(with_network(model, scale="whole"), *discs(7))[1] < 18


def test_a_wider_field_is_told_from_the_same_view_in_more_pixels(model, capsys):
    assert counts(model, *discs(7, 12)) == (144, 144)
    assert "at scale 1.15, in" in capsys.readouterr().err
    assert counts(model, *(x.repeat(3, 0).repeat(3, 1) for x in discs(7))) == (36, 36)
    assert "pass --scale 1.15" in capsys.readouterr().err


def test_a_model_without_its_scale_says_that_a_frame_shrinks_far(model, capsys):
    model = with_network(model, predictor=replace(model.tracker.network.predictor, scales=()))
    model.tracker.record.pop("footage")
    for count, is_noted in (3, False), (6, True), (6, False):
        counts(model, *discs(7, count))
        assert ("are shrunk" in capsys.readouterr().err) == is_noted
