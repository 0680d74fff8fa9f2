"""The report: one self-contained page whose numbers are the metrics', whatever is missing."""

import base64
import json
import re
from pathlib import Path

import pytest
from report.made_by_hand import (
    NASTY,
    NO_SAMPLE,
    SCORES,
    Page,
    add_cases,
    add_plots,
    add_short_text,
    add_training,
    make_root,
    page_of,
    put,
)

from losh.core.configuration import load_params
from losh.report.page import write_report
from losh.report.scores import numbers

LOADS = {"src", "href", "xlink:href", "srcset", "poster", "data", "action", "background"}
"""Attributes that name what a browser fetches."""


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, str]:
    """A folder with all kinds of dataset and nothing missing, and its page."""
    root = tmp_path_factory.mktemp("whole")
    params = make_root(root, SCORES)
    for name in SCORES:
        add_plots(root, name)
    add_cases(root, "moving_shapes")
    add_short_text(root, "moving_shapes")
    add_training(root)
    put(root / "data/evaluate/folder/intervals.json", json.dumps({"j": {"low": 0.5, "high": 0.6}}))
    return root, page_of(root, params)


def test_it_needs_no_other_file_and_no_network(whole):
    text = whole[1]
    page = Page(text)
    assert "http" not in text and "//" not in re.sub(r"base64,[^\"]*", "", text)
    for tag, name, value in page.attributes:
        if name in LOADS:
            assert value.startswith(("data:", "#")), (tag, name, value[:80])
    assert "@import" not in text and set(re.findall(r"url\((.)", text)) <= {"#"}
    assert "script" not in page.tags and page.tags.count("img") == 2 + 7


@pytest.mark.parametrize("name", list(SCORES))
def test_every_score_of_every_dataset_is_on_it(name, tmp_path):
    page = Page(page_of(tmp_path, make_root(tmp_path, {name: SCORES[name]})))
    expected = {key: f"{value:.4f}" for key, value in numbers(SCORES[name]).items()}
    assert len(expected) >= 3
    kinds = SCORES[name].get("kinds", {})
    expected |= {f"kinds.{kind}.mean_iou": f"{v['mean_iou']:.4f}" for kind, v in kinds.items()}
    assert page.cells == expected
    words = " ".join(page.text)
    splits = [value for value in SCORES[name].values() if isinstance(value, dict)]
    for value in [SCORES[name], *splits, *kinds.values()]:
        if bounds := value.get("mean_iou_interval"):
            assert f"({bounds['low']:.4f}, {bounds['high']:.4f})" in words
    for trivial in [
        *SCORES[name].get("trivial", {}).values(),
        *(k["trivial"] for k in kinds.values()),
    ]:
        assert all(f"{value:.4f}" in page.text for value in trivial.values())
    assert f"{SCORES[name]['samples']} samples" in words


def test_pictures_are_the_very_files(whole):
    root, text = whole
    found = re.findall(r'src="data:image/jpeg;base64,([^"]+)"', text.partition("</header>")[2])
    folder = root / "data/evaluate/moving_shapes/cases"
    cases = json.loads((folder / "cases.json").read_text())
    assert [base64.b64decode(one) for one in found] == [
        (folder / tile["file"]).read_bytes() for case in cases for tile in case["tiles"]
    ]
    assert "IoU 0.123" in text and "place or relation" in text


def test_what_people_wrote_is_text_and_no_markup(whole):
    page = Page(whole[1])
    assert "b" not in page.tags and page.tags.count("table") == whole[1].count("</table>")
    assert page.text.count(NASTY) == 4  # the first screen, two cases, one short text
    assert "v<1>, frame 4, place or relation" in "".join(page.text)


def test_intervals_that_evaluation_wrote_are_beside_their_scores(whole):
    words = Page(whole[1]).text
    rows = [i for i, word in enumerate(words) if word == "J, region"]
    assert "(0.5000, 0.6000)" in {words[i + 2] for i in rows}


def test_the_same_inputs_give_the_same_bytes(whole):
    root, text = whole
    assert page_of(root, load_params(root / "params.yaml")) == text


def test_a_dataset_without_a_sample(tmp_path):
    params = make_root(tmp_path, {"refer_youtube_vos": NO_SAMPLE})
    (tmp_path / "metrics/plots/refer_youtube_vos").mkdir(parents=True)
    for name, head in (("precision", "threshold,precision"), ("iou_histogram", "iou,count")):
        (tmp_path / f"metrics/plots/refer_youtube_vos/{name}.csv").write_text(head + "\n")
    page = Page(page_of(tmp_path, params))
    words = " ".join(page.text)
    assert "0 samples, 3 skipped" in words and "No sample could be scored" in words
    assert page.tags.count("table") == 1 and "svg" not in page.tags
    assert "nothing was trained here" in words


def test_the_first_screen_has_each_text_with_its_mask_and_the_oracle_stands_apart(tmp_path):
    trivial = {"largest_object": {"mean_iou": 0.31}, "best_single_frame_guess": {"mean_iou": 0.93}}
    params = make_root(tmp_path, {"moving_shapes": SCORES["moving_shapes"] | {"trivial": trivial}})
    add_cases(tmp_path, "moving_shapes")
    put(tmp_path / "metrics/train/plots/steps/loss/total.tsv", "step\ttotal\n1\t3\n2\t1\n")
    header, _, rest = page_of(tmp_path, params).partition("</header>")
    assert {NASTY, "a <b>man</b>"} <= {*Page(header).text} and "mean IoU of 0.31" in header
    baselines, _, bounds = rest.partition("Upper bound for one frame")
    assert "0.9300" in bounds and "0.9300" not in baselines and ">step</text>" in rest


def test_two_runs_stand_side_by_side(tmp_path):
    params, out = make_root(tmp_path, SCORES), tmp_path / "page.html"
    write_report(params, out, tmp_path, side_by_side={"moving_shapes": [("<v>/0", "data:,")]})
    assert '<img src="data:," alt="both runs on &lt;v&gt;/0">' in out.read_text()


@pytest.mark.parametrize("name", ["long_interval", "low", "samples"])
def test_a_set_may_have_any_name(tmp_path, name):
    of_set = {"samples": 1, "mean_iou": 0.25, "mean_iou_interval": {"low": 0.125, "high": 0.375}}
    scores = SCORES["folder"] | {"sets": {name: of_set}}
    page = Page(page_of(tmp_path, make_root(tmp_path, {"folder": scores})))
    assert page.cells[f"sets.{name}.mean_iou"] == "0.2500" and "(0.1250, 0.3750)" in page.text


def test_equal_curves_are_one_line_with_both_names(tmp_path):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    for name, rate in (("backbone", 2), ("rest", 2), ("text", 3)):
        path = tmp_path / f"metrics/train/plots/metrics/rate/{name}.tsv"
        put(path, f"step\t{name}\n1\t{rate}\n2\t1\n")
    assert {"backbone = rest", "text"} <= {*Page(page_of(tmp_path, params)).text}
