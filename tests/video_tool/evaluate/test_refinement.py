"""Refinement reaches every protocol and the library. A tracker that paints stands in for SAM 2."""

import numpy as np
import pytest
from fixtures.dataset_fixtures import make_refer_davis17, make_refer_youtube_vos
from fixtures.refcoco_fixture import make_refcoco
from fixtures.tiny_training import store_dataset, tiny_params

import losh
from losh.core.media.masks import encode
from losh.core.params import PublishedParams, ZeroShotParams
from losh.core.runtime.files import quoted
from losh.evaluate.bootstrap import read_table
from losh.evaluate.evaluation import evaluate
from losh.video_tool.candidates.candidate import FoundObject
from losh.video_tool.refined import RefiningTracker

FULL = 0.0
"""The threshold at which the network masks every pixel."""


def refine_by(monkeypatch, paint):
    """Let refinement be `paint(mask)`; return a list that collects the settings that it gets."""
    settings = []

    def start(self, video, sentences):
        settings.append(self.params)
        for frame, objects in self.inner.start(video, sentences):
            yield (
                frame,
                [FoundObject.of(o.score, encode(paint(o.mask(video.size)))) for o in objects],
            )

    monkeypatch.setattr(RefiningTracker, "start", start)
    return settings


def scored(data, model, name="tiny", zero_shot=None, **changes):
    params = tiny_params().evaluate.model_copy(update=changes)
    evaluate(name, params, data, data / "metrics", model, zero_shot)
    return read_table(data / "evaluate" / name / "expressions.csv")


def test_the_prompts_are_the_masks_that_are_scored_without_it(copied_data, untrained, monkeypatch):
    settings, own = refine_by(monkeypatch, lambda mask: mask), ZeroShotParams(sam2="my/sam2")
    plain = scored(copied_data, untrained, threshold=0.49)
    assert not settings and plain["union"].nunique() > 2
    refined = scored(copied_data, untrained, zero_shot=own, threshold=0.49, refine="sam2")
    assert refined["union"].tolist() == pytest.approx(plain["union"].tolist(), abs=2)
    every_frame = own.model_copy(update={"sam2_step": 1, "cuts": False})  # frames lie far apart
    assert settings == [every_frame] * plain["video"].nunique()


def test_a_damaged_video_is_skipped_on_request(copied_data, untrained, monkeypatch):
    refine_by(monkeypatch, np.zeros_like)
    broken, whole = scored(copied_data, untrained)["video"].unique()
    (copied_data / "frames" / "tiny" / f"{quoted(broken)}.zip").unlink()
    table = scored(copied_data, untrained, refine="sam2", on_error="skip", threshold=FULL)
    assert {*table["video"]} == {whole} and not table["iou"].any()


@pytest.mark.parametrize(
    ("kind", "make", "options", "score"),
    [
        ("refer_davis17", make_refer_davis17, {"train": 0, "val": 1, "num_frames": 2}, "j"),
        (
            "refer_youtube_vos",
            make_refer_youtube_vos,
            {"valid_masks": "palette", "valid_ids": True},
            "j",
        ),
        ("refcoco", make_refcoco, {}, "iou"),
    ],
)
def test_the_refined_masks_are_scored(tmp_path, untrained, monkeypatch, kind, make, options, score):
    monkeypatch.setenv("LOSH_D", str(make(tmp_path / "source", **options)))
    store_dataset(tmp_path, tmp_path / "data", "d", PublishedParams(kind=kind))
    refine_by(monkeypatch, np.ones_like)  # at the threshold 1 the network masks nothing
    table = scored(tmp_path / "data", untrained, "d", refine="sam2", threshold=1.0)
    assert len(table) and (table[score] > 0).all()


def test_the_library_refines(untrained, monkeypatch):
    refine_by(monkeypatch, np.triu)
    model = losh.load(untrained, settings=losh.Settings(threshold=FULL, refine="sam2"))
    masks = model.segment(np.zeros((2, 64, 80, 3), np.uint8), "a dog", short="a dog")
    assert (masks == np.triu(np.ones((64, 80)))).all()
    assert model.unknown_words(["a disc"]) == ["disc"]
