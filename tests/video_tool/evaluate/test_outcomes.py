"""Zero-shot models on whole videos: the stages give the library's masks, and say what failed."""

import json

import numpy as np
import pandas as pd
import pytest
from fixtures.dataset_fixtures import make_refer_davis17, write_palette
from fixtures.losh_sam2_models import save_losh_sam2_models
from fixtures.ready_models import save_ready_models
from fixtures.tiny_training import ROOT
from report.made_by_hand import Page, page_of

import losh
from losh.commands.summary import print_summary
from losh.core.configuration import load_params
from losh.core.media.masks import encode
from losh.core.media.stores import FrameStore
from losh.core.media.videos import StoredVideo
from losh.core.recipes import use_recipe
from losh.core.runtime.files import write_json
from losh.data.clips.samples import read_expressions
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.evaluate.evaluation import evaluate
from losh.short_text.parse import parse_text
from losh.video_tool.candidates.candidate import CHOSEN, Candidate
from losh.video_tool.candidates.stored import START, read_candidates, start_of, write_candidates
from losh.video_tool.zero_shot.find import find_candidates, stored_candidates

NAME = "refer_davis17"


@pytest.fixture
def prepare(tmp_path, monkeypatch):
    """Run the recipe's stages before find_candidates in the working folder; return its values."""

    def run(source):
        monkeypatch.chdir(tmp_path)
        monkeypatch.setenv("LOSH_REFER_DAVIS17", str(source))
        use_recipe("losh_sam2_videos", ROOT / "recipes")
        params, data = load_params(), tmp_path / "data"
        raw = data / "raw" / NAME
        download(NAME, params.datasets[NAME], raw)
        extract_frames(raw, data / "frames" / NAME, params.frames, tmp_path / "scratch")
        parse_text(raw / "expressions.csv", data / "short_text" / f"{NAME}.csv", params.short_text)
        return params

    return run


def write_sentences(source, lines):
    for file in (source / "davis_text_annotations").iterdir():
        file.write_text("".join(f'{video} {number} "{text}"\n' for video, number, text in lines))


@pytest.mark.integration
def test_the_stages_give_the_masks_of_the_library(prepare, tmp_path):
    """With small random networks, which the shipped chooser would refuse."""
    source, data = make_refer_davis17(tmp_path / "davis", train=0, val=1), tmp_path / "data"
    sentences = ["the red square that moves left", "a person on the right", "a green disc"]
    write_sentences(source, [("motorbike", 1 + i % 2, text) for i, text in enumerate(sentences)])
    small = save_losh_sam2_models(tmp_path) | {"sam2": save_ready_models(tmp_path)["sam2"]}
    small |= {"chooser": "rules", "absent_below": -1000.0, "detection_side": 64, "max_objects": 2}
    params = prepare(source)
    staged = params.zero_shot.model_copy(update=small)
    find_candidates(NAME, "losh_sam2", staged, data, tmp_path / "scratch")
    table = read_expressions(data / "short_text" / f"{NAME}.csv")[: len(sentences)]
    video = StoredVideo(FrameStore(data / "frames" / NAME), "motorbike")
    tracker = stored_candidates(data / "candidates" / NAME, params.evaluate.candidates)
    pairs = list(zip(table["text"], table["short_text"], strict=True))
    scored = [[one.mask(video.size) for one in found] for _, found in tracker.start(video, pairs)]

    (tmp_path / "params.yaml").unlink()
    model = losh.load("losh_sam2", device="cpu", settings=losh.Settings(zero_shot=small))
    frames = source / "DAVIS/JPEGImages/480p/motorbike"
    masks = model.segment(frames, sentences)
    assert model.expressions(sentences) == pairs
    assert 0 < masks.mean() < 1 and (masks == np.swapaxes(scored, 0, 1)).all()
    stored = read_candidates(data / "candidates" / NAME / "motorbike.json.gz")
    for ranking in model.candidates(frames, sentences):
        starts = [one.cues[START] for one in stored[ranking.sentence]]
        assert starts == [one.frame for one in ranking.options]


def box(left, width):
    mask = np.zeros((48, 64), bool)
    mask[10:30, left : left + width] = True
    return mask


OBJECT, OTHER, HALF, THIRD = box(4, 20), box(40, 20), box(4, 12), box(4, 7)


def candidate(masks, start=1, chosen=True):
    rles = [None if mask is None else encode(mask) for mask in masks]
    return Candidate(0.9, rles, cues={START: start, CHOSEN: float(chosen)})


RIGHT_BUT_NOT_CHOSEN = candidate([None, None, OBJECT, None], start=2, chosen=False)
CASES = {
    "a whole box": ("good", [candidate([OBJECT, THIRD, OBJECT, OBJECT])]),
    "a third": ("no_candidate", [candidate([THIRD] * 4)]),
    "nothing proposed": ("no_candidate", []),
    "the other": ("wrong_choice", [candidate([OTHER] * 4), RIGHT_BUT_NOT_CHOSEN]),
    "nothing chosen": ("wrong_choice", [RIGHT_BUT_NOT_CHOSEN]),
    "a half": ("poor_outline", [candidate([OBJECT, HALF, THIRD, THIRD])]),
    "a gone box": ("lost", [candidate([HALF, OBJECT, HALF, OTHER])]),
}
"""A sentence about OBJECT -> its kind and its candidates."""


@pytest.mark.usefixtures("two_clips_suffice")
def test_each_sentence_has_its_kind_in_metrics_table_and_report(prepare, tmp_path, capsys):
    source = make_refer_davis17(tmp_path / "davis", train=0, val=2, num_frames=4)
    videos = (source / "DAVIS/ImageSets/2017/val.txt").read_text().split()
    for path in (source / "DAVIS/Annotations_unsupervised").rglob("*.png"):
        write_palette(path, (OBJECT + 2 * OTHER).astype(np.uint8))
    lines = [(videos[0], 1, text) for text in CASES]
    write_sentences(source, [*lines, (videos[1], 1, "a whole box"), (videos[1], 2, "the other")])
    params, data = prepare(source), tmp_path / "data"
    folder = data / "candidates" / NAME
    write_json(folder / "index.json", {"model": "losh_sam2", "prompt": "long"})
    for video in videos:
        write_candidates(folder / f"{video}.json.gz", {k: v for k, (_, v) in CASES.items()})
    scores = evaluate(NAME, params.evaluate, data, tmp_path / "metrics")

    out = data / "evaluate" / NAME
    table = pd.read_csv(out / "expressions.csv")
    alone, together = (table[table["video"] == video] for video in videos)
    assert dict(zip(alone["text"], alone["kind"], strict=True)) == {
        text: kind for text, (kind, _) in CASES.items()
    }
    assert set(together["kind"]) == {"good"}
    parts = scores["per_sentence"]
    expected = [(parts, table), (parts["one_object"], alone), (parts["several_objects"], together)]
    expected += [(scores["kinds"][kind], rows) for kind, rows in table.groupby("kind")]
    for part, rows in expected:
        assert part["samples"] == len(rows)
        assert part["j_and_f"] == pytest.approx(rows["j_and_f"].mean(), abs=1e-4)
    intervals = json.loads((out / "intervals.json").read_text())
    assert {"per_sentence.j_and_f", "kinds.good.j_and_f"} <= intervals.keys()

    cases = json.loads((out / "cases/cases.json").read_text())
    shown = {(one["group"], one["text"], one["frame"]) for one in cases}
    assert {("lost", "a gone box", 3), ("poor_outline", "a half", 1)} <= shown
    page = Page(page_of(tmp_path, params))
    assert sum(text.startswith("worst of the kind") for text in page.text) == 5
    assert page.cells["kinds.lost.j_and_f"] == f"{scores['kinds']['lost']['j_and_f']:.4f}"

    write_candidates(folder / f"{videos[0]}.json.gz", dict.fromkeys(CASES, ()))
    assert evaluate(NAME, params.evaluate, data, tmp_path / "metrics")["kinds"]["lost"] == {
        "samples": 0
    }
    assert "kinds.lost.j_and_f" not in Page(page_of(tmp_path, params)).cells
    print_summary()
    assert ["no", "candidate", "fits", "28", "0.000"] in [
        line.split() for line in capsys.readouterr().out.splitlines()
    ]


def test_a_track_of_unknown_start_begins_at_its_largest_mask():
    masks = [encode(THIRD), None, encode(OBJECT)]
    starts = [start_of(Candidate(1.0, masks, cues=cues)) for cues in ({}, {START: 1}, {START: 0})]
    assert starts == [2, 2, 0]
