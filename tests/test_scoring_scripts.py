"""The scripts score_photos.py and benchmark_predict.py, with models whose masks are given."""

import gzip
import json
import runpy
import sys
from types import SimpleNamespace

import numpy as np
import pytest
from fixtures.dataset_fixtures import make_refer_davis17
from fixtures.painted_scenes import PAINTS, make_source
from fixtures.tiny_training import ROOT
from PIL import Image

import losh


def script(name):
    return SimpleNamespace(**runpy.run_path(str(ROOT / "scripts" / f"{name}.py")))


class ByPaint:
    """Masks the colour that a sentence names, and nothing for a sentence without one."""

    device = "cpu"

    def __init__(self):
        self.calls, self.params = 0, losh.Settings().zero_shot_params()

    def corrector(self):
        return self

    def segment(self, frames, sentences):
        self.calls += 1
        paints = [PAINTS.get(text.split()[1], (999,) * 3) for text in sentences]
        return np.stack([abs(frames.astype(int) - paint).sum(3) < 90 for paint in paints])


def test_photos_are_scored_by_their_boxes_and_only_once(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    source, model, main = (
        make_source(tmp_path / "source"),
        ByPaint(),
        script("scores/score_photos").main,
    )
    monkeypatch.setattr(losh, "load", lambda name: model)

    def run(*options):
        monkeypatch.setattr(sys, "argv", ["", str(source), "--out", "scores.json", *options])
        main()
        return json.loads((tmp_path / "scores.json").read_text())

    assert run("--photos", "3")["photos"] == model.calls == 3
    scores = run()
    # Each photo has three sentences of place and three of colour; one photo is blank.
    assert scores["photos"] == model.calls == 7 and scores["sentences"] == 42
    assert scores["box_accuracy"] == round(18 / 42, 4) and scores["empty"] == round(24 / 42, 4)
    assert (
        scores["box_accuracy_interval"]["low"] < 18 / 42 < scores["box_accuracy_interval"]["high"]
    )
    model.params = model.params.model_copy(update={"key_frames": 9})
    assert run() == scores and model.calls == 14
    with pytest.raises(SystemExit):
        run("--split", "test")


def test_the_benchmark_scores_sentences_and_a_box(tmp_path):
    benchmark = script("benchmarks/benchmark_predict")
    source = make_refer_davis17(tmp_path / "davis", train=0, val=2)
    (case,) = benchmark._davis(source, "blackswan", 4)
    labels = [np.array(Image.open(file)) for file in sorted(source.glob("*/Ann*/*/blackswan/*"))]

    def stream(clip, sentences):
        for one in labels[: clip.count]:
            yield SimpleNamespace(masks=np.stack([one == 1, one > 2]))

    def track(clip, prompts):
        assert clip.first == 1 and prompts == [losh.Prompt(1, box=(2, 2, 12, 12))]
        mask = np.zeros((1, *clip.size), bool)
        mask[:, 2:12, 2:12] = True
        return [SimpleNamespace(masks=mask)] * clip.count

    model = SimpleNamespace(stream=stream, track=track)
    row = benchmark.measure(model, case)
    assert row["frames"] == 4 and row["j_and_f"] == [1, 0]
    plain = {key: case[key] for key in ("clip", "count", "sentences")}
    assert benchmark.measure(model, plain)["frames_with_a_mask"] == [1, 0]
    boxes = {t: [x, 2, 10, 10] for t, x in {1: -1, 2: 2, 3: 4, 4: 9, 5: 2}.items()}
    text = json.dumps({"tracks": {"7": {"boxes": boxes}}})
    (source / "DAVIS/JPEGImages/480p/blackswan.tracks.json.gz").write_bytes(
        gzip.compress(text.encode())
    )
    boxed = {"clip": case["clip"], "count": 4, "track": ["7"]}
    assert benchmark.measure(model, boxed)["on_object"] == 0.75
