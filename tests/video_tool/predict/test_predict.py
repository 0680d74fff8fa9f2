"""`losh predict`: the model file and the options decide, from any folder."""

import json
import os
import signal
import subprocess
import sys
import time
import zipfile
from functools import partial
from pathlib import Path

import av
import cv2
import numpy as np
import pandas as pd
import pytest
from fixtures.dataset_fixtures import make_refer_youtube_vos, one_line_error
from fixtures.small_models import save_untrained
from fixtures.tiny_training import store_dataset, tiny_params
from pycocotools import mask as coco_mask
from video_tool.predict.made_clips import picture, write_clip

from losh.core.media.stores import FrameStore
from losh.core.params import PublishedParams
from losh.evaluate.evaluation import evaluate
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import Request, Session
from losh.video_tool.predict.settings import Settings, check_sentences

ROOT = Path(__file__).parents[3]
MODEL = Path("model.safetensors")
RED = ["the red square"]


@pytest.fixture(autouse=True)
def here(place: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(place)
    monkeypatch.setenv("LOSH_DEVICE", "cpu")
    return place


@pytest.mark.parametrize(("rule", "chunk"), [("long", None), ("mean", 2)])
def test_the_masks_are_those_that_evaluate_scores(tmp_path, monkeypatch, rule, chunk):
    """Pixel for pixel, for every expression of a stored video: evaluate's submission holds the
    masks that it scores.
    """
    data, out = tmp_path / "data", tmp_path / "out"
    root = make_refer_youtube_vos(tmp_path / "y", valid_masks="palette", valid_ids=True)
    monkeypatch.setenv("LOSH_Y", str(root))
    store_dataset(tmp_path, data, "y", PublishedParams(kind="refer_youtube_vos"))
    table = pd.read_csv(data / "short_text/y.csv")
    # At this threshold the untrained model's masks are neither empty nor full.
    threshold = 0.49
    params = tiny_params(evaluate__pictures=0, evaluate__rule=rule).evaluate
    params = params.model_copy(update={"chunk": chunk, "threshold": threshold})
    evaluate("y", params, data, tmp_path / "metrics", MODEL)

    store = FrameStore(data / "frames/y")
    rows = [row for row in table.itertuples() if row.split != "train"]
    with zipfile.ZipFile(data / "evaluate/y/submission.zip") as archive:
        names = set(archive.namelist())
        covered = []
        for video in sorted({row.video for row in rows}):
            index, clip = store.videos[video], tmp_path / video
            clip.mkdir()
            for t in range(index["num_frames"]):
                cv2.imwrite(f"{clip}/{t:05d}.png", store.frame(video, t)[..., ::-1])
            own = [row for row in rows if row.video == video]
            files = OutputPaths(masks=out / video)
            settings = Settings(rule, threshold, chunk)
            texts, shorts = ([getattr(r, key) for r in own] for key in ("text", "short_text"))
            Session(MODEL, settings, print).predict(Request(clip, texts, files, shorts))
            for n, row in enumerate(own, 1):
                for t in range(index["num_frames"]):
                    frame = index["frame_names"][t] if index["frame_names"] else f"{t:05d}"
                    entry = f"Annotations/{video}/{row.expression_id}/{frame}.png"
                    scored = cv2.imdecode(np.frombuffer(archive.read(entry), np.uint8), -1)
                    folder = out / video / (str(n) if len(own) > 1 else "")
                    assert np.array_equal(cv2.imread(f"{folder}/{t:05d}.png", -1), scored)
                    covered.append((scored > 0).mean())
                    names.remove(entry)
    assert not names and 0 < np.mean(covered) < 1


def test_it_needs_no_params_file_and_says_what_the_weights_know(tmp_path):
    lines: list[str] = []
    files = OutputPaths(
        tmp_path / "o.mp4", tmp_path / "m", tmp_path / "m.json", tmp_path / "s.json"
    )
    request = Request(Path("clip"), [*RED, "a green disc"], files)
    summary = Session(MODEL, None, lines.append).predict(request)
    assert "MovingShapes" in lines[0] and '"disc"' in lines[1] and '"green"' not in lines[1]
    assert [line for line in lines if line.startswith("short expression: ")] == lines[2:]
    assert summary.frames == 6 and len(summary.covered) == 2
    masks, scores = (json.loads((tmp_path / name).read_text()) for name in ("m.json", "s.json"))
    assert [row["time"] for row in scores["frames"]] == [0.0, 0.1, 0.2, 0.3, 0.4, 0.5]
    for row, scored in zip(masks["frames"], scores["frames"], strict=True):
        for n, (code, covered) in enumerate(zip(row["masks"], scored["covered"], strict=True)):
            png = cv2.imread(str(tmp_path / "m" / str(n + 1) / f"{row['image']}.png"), -1)
            assert np.array_equal(coco_mask.decode(code) * 255, png)
            assert covered == pytest.approx((png > 0).mean(), abs=1e-6)
            assert 0 <= scored["scores"][n] <= 1
    with av.open(str(tmp_path / "o.mp4")) as video:
        assert sum(1 for _ in video.decode(video=0)) == 6
    # Its own outputs need no --overwrite.
    Session(MODEL, None, print).predict(Request(Path("clip"), RED, files))
    assert len(json.loads(files.rle.read_text())["expressions"]) == 1
    assert len(list(files.masks.rglob("*.png"))) == 6


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({"rate": 0.0}, "--rate"),
        ({"rate": float("nan")}, "--rate"),
        ({"shorts": [""]}, "short expression"),
        ({"sentences": ["one", "two"], "shorts": ["one"]}, "--short"),
        ({"sentences": ["12 ?!"]}, "12 ?!"),
        ({"sentences": [" "]}, "sentence"),
        ({"sentences": []}, "sentence"),
        ({"sentences": ["clip/001.png", *RED]}, "clip/001.png"),  # a shell's *.mp4
        ({"model": Path("clip")}, "clip"),
        ({"model": Path("none.safetensors")}, "none.safetensors"),
        ({"path": Path("none.mp4")}, "none.mp4"),
        ({"path": Path("empty")}, "empty"),
    ],
)
def test_a_mistake_is_one_line_and_leaves_nothing(here, changes, named):
    Path("empty").mkdir(exist_ok=True)
    before = sorted(here.rglob("*"))
    usual = {
        "path": Path("clip"),
        "sentences": RED,
        "files": OutputPaths(Path("o.mp4")),
        "model": MODEL,
    }
    given = usual | changes
    with one_line_error(named):
        check_sentences(given["sentences"], given.get("shorts"))  # as the command does
        Session(given.pop("model"), None, print).predict(Request(**given))
    assert sorted(here.rglob("*")) == before


@pytest.mark.integration
def test_ctrl_c_leaves_nothing(here, tmp_path):
    clip = write_clip(tmp_path / "in.mp4", [picture(64, 96, t) for t in range(400)], sound="aac")
    out = tmp_path / "out"
    out.mkdir()
    command = ["predict", str(clip), *RED, "-o", str(out / "o.mp4"), "--model", str(MODEL)]
    files = ["--masks", str(out / "m"), "--rle", str(out / "m.json"), "--short", "red"]
    process = subprocess.Popen(
        [sys.executable, "-m", "losh.cli", *command, *files],
        env={**os.environ, "PYTHONPATH": str(ROOT / "src"), "LOSH_DEVICE": "cpu"},
        stderr=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        # A shell's background jobs, and so their children, ignore it.
        preexec_fn=partial(signal.signal, signal.SIGINT, signal.SIG_DFL),
    )
    while process.poll() is None and not list(out.glob(".part-*/*.png")):
        time.sleep(0.05)
    process.send_signal(signal.SIGINT)
    _, errors = process.communicate()
    assert process.returncode == 130 and errors == ""
    assert list(out.iterdir()) == []


def test_a_model_without_cross_attention_says_that_short_changes_nothing(tmp_path):
    model, said = save_untrained(tmp_path / "m.safetensors", model__cross_attention=False), []
    files = OutputPaths(scores=tmp_path / "scores.json")
    Session(model, None, said.append).predict(Request(Path("clip"), RED, files, ["the square"]))
    assert "no cross-attention" in said[-1] and "--short changes nothing" in said[-1]
    assert not [line for line in said if line.startswith("short expression")]
