"""The report shows where a video fails, beside its baselines, and says what is not comparable."""

import json
import re

import cv2
import numpy as np
import pandas as pd
import pytest
from report.made_by_hand import NASTY, SCORES, Page, add_cases, make_root, page_of, put

import losh
from losh.evaluate.overlays import TRUTH, draw_masks
from losh.report.comparability import OTHER_SAMPLES, RunData
from losh.report.precision import precision_lines

OUT = "data/evaluate/folder"


def add_table(root, **columns):
    usual = {"expression_set": "", "expression_id": "0", "frame": "", "text": "a man", "split": ""}
    put(root / OUT / "expressions.csv", pd.DataFrame(usual | columns).to_csv(index=False))


def test_videos_are_listed_worst_first_with_their_worst_sentence(tmp_path):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    videos, texts = ["nan", "'=b", "'=b", "007"], ["a", "b", NASTY, "c"]
    scores = {"j_and_f": [0.9, 0.5, 0.1, None], "j": [0.8, 0.4, 0.2, None], "f": [1, 0.6, 0, None]}
    add_table(tmp_path, video=videos, text=texts, **scores)
    words = Page(page_of(tmp_path, params)).text
    start = words.index("=b")
    assert words[start : start + 7] == ["=b", "2", "0.300", "0.300", "0.300", "0.100", NASTY]
    assert words[start + 7 : start + 10] == ["nan", "1", "0.900"] and "007" not in words


def test_thousands_of_videos_give_a_page_of_bounded_size(tmp_path):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    add_table(tmp_path, video=[f"v{i}" for i in range(5000)], iou=np.linspace(1, 0, 5000))
    text = page_of(tmp_path, params)
    assert re.findall(r">v(\d+)<", text) == [str(i) for i in range(4999, 4899, -1)]
    assert "worst 100 of 5000" in text and len(text) < 100_000


def test_a_whole_video_has_its_iou_over_time_and_its_worst_frame(tmp_path):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    add_cases(tmp_path, "folder")
    path = tmp_path / OUT / "cases/cases.json"
    case = json.loads(path.read_text())[1]
    moment = {"name": "moment", "file": "0-joint.jpg"}
    case["tiles"] = [
        moment | {"frame": t, "label": f"frame {t}", "iou": iou, "worst": t == 9}
        for t, iou in ((0, 0.75), (4, 0.5), (9, 0.25))
    ]
    case |= {"over_time": [[0, 0.75], [4, 0.5], [6, 1], [9, 0.25]], "absent": [6]}
    path.write_text(json.dumps([case]))
    header, _, rest = page_of(tmp_path, params).partition("</header>")
    words = " ".join(" ".join(Page(rest).text).split())
    assert "frame 9, the worst IoU 0.250" in words and words.count("the worst") == 1
    assert "IoU over time" in words and "object absent" in words
    assert NASTY in Page(header).text and Page(header).tags.count("img") == 3


def test_the_precision_plot_agrees_with_the_table():
    of_frames = {"j": 0.1, "precision_at_50": 0.077, "precision_at_60": 0.02}
    table = [(0.5, 0.077), (0.6, 0.02)]
    of_sentences, finer = [(0.5, 0.0), (0.55, 0.0), (0.6, 0.0)], [(0.5, 0.07702), (0.55, 0.05)]
    assert precision_lines(of_frames, of_sentences) == {"this run": table}
    assert precision_lines(of_frames, finer) == {"this run": finer}
    assert precision_lines({"j": 0.1}, of_sentences) == {"this run": of_sentences}
    by_split = {"test": of_frames, "valid": {"precision_at_50": 0.5}}
    assert precision_lines(by_split, finer) == {"test": table, "valid": [(0.5, 0.5)]}


@pytest.mark.parametrize("splits", [[], ["test", "valid"]])
def test_baselines_of_an_own_folder_are_columns_and_counts_are_no_scores(tmp_path, splits):
    trivial = {"largest_object": {"j_and_f": 0.375}, "random_object": {"j_and_f": 0.125}}
    part = {"j_and_f": 0.5, "trivial": trivial, "absent_samples": 3}
    scores = (dict.fromkeys(splits, part) or part) | {"samples": 9, "skipped": 0}
    text = page_of(tmp_path, make_root(tmp_path, {"folder": scores}))
    page = Page(text)
    assert set(page.cells) == ({f"{split}.j_and_f" for split in splits} or {"j_and_f"})
    assert page.text.count("0.3750") == page.text.count("0.1250") == len(page.cells)
    assert '"largest object", has a' in text and "of 0.38" in text


def test_the_two_scorings_of_absent_objects_are_not_compared_without_a_mark():
    old = {"scored_samples": {"test": "6 samples, aa"}, "left_out_frames": "3 annotated frame(s)"}
    new = {"scored_samples": {"test": "9 samples, bb"}, "absent_samples": 3}
    old, new, other = (RunData.of(x, {}) for x in (old, new, {"scored_samples": {"test": "c"}}))
    for ours, theirs in ((old, new), (new, old)):
        assert "object is absent" in ours.unlike(theirs)[OTHER_SAMPLES]
    assert "absent" not in new.unlike(other)[OTHER_SAMPLES] and not new.unlike(new)


@pytest.mark.parametrize("size", [(6, 6), (4, 200)])
def test_outlines_leave_a_small_or_thin_object_visible(size):
    frame, truth = np.full((360, 640, 3), 90, np.uint8), np.zeros((360, 640), bool)
    truth[100 : 100 + size[0], 100 : 100 + size[1]] = True
    missed, found = (draw_masks(frame, mask, truth) for mask in (None, truth))
    assert (missed[truth] == 90).all() and tuple(missed[99, 102]) == TRUTH
    inner = cv2.erode(truth.astype(np.uint8), np.ones((3, 3), np.uint8)) > 0
    assert (found[inner] == (164, 78, 78)).all(), "tinted, not painted over"


def test_no_column_of_the_top_table_is_hidden_on_a_phone(tmp_path, browser):
    scores = SCORES["folder"] | {"untrained": {"j_and_f": 0.25, "mean_iou": 0.125}}
    text = page_of(tmp_path, make_root(tmp_path, SCORES | {"folder": scores}))
    with browser.new_page(viewport={"width": 360, "height": 700}) as page:
        page.set_content(text)
        ends = page.locator(".main td").evaluate_all(
            "cells => cells.map(cell => cell.getBoundingClientRect().right)"
        )
        assert page.locator(".scroll").evaluate_all("all => all.every(x => x.scrollWidth <= 328)")
        assert max(ends) <= 360 and page.evaluate("document.documentElement.scrollWidth") == 360


def test_a_phone_shows_that_the_table_of_videos_goes_on(tmp_path, browser):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    add_table(tmp_path, video=[f"v{n}" for n in range(12)], text="a cat", iou=[0.5] * 12)
    with browser.new_page(viewport={"width": 360, "height": 700}) as page:
        page.set_content(page_of(tmp_path, params))
        table, shades = page.locator(".long"), []
        for top in 0, 10_000:
            table.evaluate(f"one => one.scrollTo(0, {top})")
            pixels = cv2.imdecode(np.frombuffer(table.screenshot(), np.uint8), cv2.IMREAD_GRAYSCALE)
            shades.append(np.median(pixels[-8:]))
    assert shades[0] < 220 < 250 < shades[1]


def test_a_row_of_the_videos_leads_to_its_worst_case(tmp_path, browser):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    add_cases(tmp_path, "folder")
    add_table(tmp_path, video=["other", "v<1>"], text=NASTY, iou=[0.9, 0.1226])
    assert "All 2, worst first" in page_of(tmp_path, params)
    with browser.new_page() as page:
        page.goto((tmp_path / "metrics/report/index.html").as_uri())
        assert page.locator(".videos a").all_inner_texts() == ["v<1>"]
        page.click(".videos a")
        assert page.locator("h4:text('worst') + article:target img").count() == 5


@pytest.mark.parametrize(
    ("texts", "ious"),
    [
        ([NASTY, "a cat"], [0.123, 0.0]),
        ([NASTY, NASTY], [0.123, 0.0]),
        ([NASTY, "a"], [0.1, 0.123]),
    ],
    ids=["another sentence", "the same words of another object", "a better frame"],
)
def test_a_row_of_the_videos_leads_to_no_case_but_its_worst(tmp_path, browser, texts, ious):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    add_cases(tmp_path, "folder")
    add_table(tmp_path, video="v<1>", text=texts, expression_id=["0", "1"], iou=ious)
    with browser.new_page() as page:
        page.set_content(page_of(tmp_path, params))
        assert page.locator(".videos tbody th").all_inner_texts() == ["v<1>"]
        assert not page.locator(".videos a").count()


def test_a_table_that_cannot_be_looked_at_is_not_taken_for_absent(tmp_path):
    params = make_root(tmp_path, {"folder": SCORES["folder"]})
    (tmp_path / OUT).mkdir(parents=True, exist_ok=True)
    (tmp_path / OUT / "expressions.csv").symlink_to("expressions.csv")
    with pytest.raises(OSError, match=r"expressions\.csv"):
        page_of(tmp_path, params)


def test_a_head_with_a_fallback_is_compared_with_losh_sam2_by_that_name(tmp_path):
    make_root(tmp_path, {"my_clips": SCORES["folder"] | {"untrained": {"j_and_f": 0.25}}})
    header = page_of(tmp_path, losh.load_params(recipe="my_videos")).partition("</header>")[0]
    assert "losh_sam2" in Page(header).text and "beside losh_sam2: my_clips" in header
    assert not re.search("(?i)without LoSh|before training|pretrained", header)
