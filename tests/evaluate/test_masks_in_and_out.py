"""The scored masks are written in each benchmark's layout, and another method's are scored."""

import shutil
import zipfile
from pathlib import Path

import numpy as np
import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.scored_datasets import OUT, masks_as_model, score, take_dataset
from fixtures.tiny_training import tiny_params
from PIL import Image

import losh
from losh.checks import check
from losh.core.dotted import flat
from losh.core.media.stores import FrameStore
from losh.data.clips.samples import read_expressions
from losh.evaluate.bootstrap import paired_intervals, read_table
from losh.evaluate.mask_files import MaskFiles
from losh.experiments.shown_masks import written_masks
from losh.experiments.side_by_side import SideBySide

FIRST = "valid000000/0/00000.png"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(path, pixels):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Image.fromarray(pixels).save(path)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("kind", "name", "key"),
    [
        ("a2d_sentences", "a-0001=_x/0/00003.png", "mean_iou"),
        ("refcoco", "COCO_train2014_000000001001/9/00000.png", "val.overall_iou"),
        ("refer_youtube_vos", f"Annotations/{FIRST}", "j"),
        ("mevis", "validu000000/4/00001.png", "j"),
        ("refer_davis17", "annot2_full_video/motorbike/00001.png", "davis_unsupervised.mean.j"),
        ("folder", "ride/0/10.png", "j"),
    ],
)
def test_our_masks_read_back_give_the_same_scores(kind, name, key, untrained):
    take_dataset(kind)
    ours, table = flat(score(untrained)), read_table(OUT / "expressions.csv")
    assert 0 < ours[key] < 1
    had_zip = (OUT / "submission.zip").exists()
    with zipfile.ZipFile(shutil.copy(OUT / "masks.zip", "ours.zip")) as archive:
        assert name in archive.namelist()
        # A server gets nothing but masks, from whichever zip is uploaded.
        assert all(one.endswith(".png") for one in archive.namelist()) == had_zip
    read = flat(score(masks_as_model("ours.zip"), pictures=1))
    assert read.pop("given_masks") == "ours.zip"
    # Only a model's masks are submitted.
    assert bool(ours.pop("submission", "")) == (kind == "mevis")
    assert had_zip == (kind in ("refer_youtube_vos", "mevis"))
    assert read == {k: v for k, v in ours.items() if not k.endswith(("_queries", "_query"))}
    assert "ours.zip" in Path("metrics/main/d.json").read_text()
    assert not (OUT / "submission.zip").exists()
    paired = paired_intervals(table, read_table(OUT / "expressions.csv"), ours)
    assert paired == paired_intervals(table, table, ours)


@pytest.fixture
def truths():
    """Refer-YouTube-VOS, with its true masks in theirs/ as another method's."""
    take_dataset("refer_youtube_vos")
    store = FrameStore(Path("data/frames/d"))
    for row in read_expressions(Path("data/short_text/d.csv")).itertuples():
        for t, frame in enumerate(store.videos[row.video]["frame_names"]):
            mask = store.annotation(row.video, t).mask(row.instance)
            save(f"theirs/{row.video}/{row.expression_id}/{frame}.png", np.uint8(mask) * 255)
    return masks_as_model("theirs")


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (Path.unlink, "lacks 1 of 32 masks"),
        (lambda path: save(path, np.zeros((24, 32), np.uint8)), "32 x 24 px, but"),
        (lambda path: path.write_bytes(path.read_bytes()[:60]), "cannot be read"),
        (lambda path: save(path, np.indices((48, 64), np.uint8)[0]), "not a binary mask"),
    ],
)
def test_a_fault_is_named_or_counts_as_an_empty_mask(damage, words, truths):
    damage(Path("theirs", FIRST))
    with one_line_error(FIRST, words):
        score(truths)
    assert not Path("metrics").exists()
    rest = score(truths, on_error="skip")
    assert (rest["j_and_f"], rest["samples"], rest["skipped"]) == (round(31 / 32, 4), 8, 0)
    assert "1 of 32 masks count as empty" in Path("metrics/main/d.json").read_text()


def test_a_corrected_mask_is_scored_anew_after_a_stop(truths):
    last = max(Path("theirs").rglob("*.png"))
    data = last.read_bytes()
    last.write_bytes(b"")
    with one_line_error("cannot be read"):
        score(truths)
    last.write_bytes(data)
    save(Path("theirs", FIRST), np.zeros((48, 64), np.uint8))
    assert score(truths)["j"] == round(31 / 32, 4)


def test_masks_of_two_methods_are_not_mixed_but_a_dataset_may_have_its_folder(truths):
    for name in ("a", "b"):
        shutil.copytree("theirs", f"all/{name}")
    with one_line_error(f"a/{FIRST}", f"b/{FIRST}"):
        score(masks_as_model("all"))
    Path("all/b").rename("all/d")
    assert score(masks_as_model("all"))["j_and_f"] == 1


def test_only_one_of_several_datasets_may_be_left_out():
    take_dataset("a2d_sentences")
    save("theirs/other/0/1.png", np.zeros((4, 4), np.uint8))
    assert score(masks_as_model("theirs"), has_others=True)["samples"] == 0
    with one_line_error("names like other/0/1.png", "VIDEO/EXPRESSION/FRAME.png"):
        score(masks_as_model("theirs"))
    with one_line_error("holds no weights", "theirs"):
        losh.load(masks_as_model("theirs"))


def test_check_watches_the_masks_and_refuses_what_cannot_be_scored(monkeypatch):
    for name in ("watch_sources", "check_disk", "opencv_problem"):
        monkeypatch.setattr(check, name, lambda *_: None)

    def checked(path):
        changes = {"train__start_from": path, "train__epochs": None, "train__milestones": []}
        check.check_inputs(tiny_params(**changes))
        return Path("data/inputs/evaluate.json").read_text()

    Path("theirs").mkdir()
    with one_line_error("theirs holds no PNG"):
        checked("theirs")
    save(OUT / "0/0.png", np.zeros((4, 4), np.uint8))
    with one_line_error("DVC deletes"):
        checked(str(OUT))
    Path("theirs/video").symlink_to(OUT.rename("elsewhere").absolute())
    before = checked("theirs")
    save("elsewhere/0/0.png", np.ones((4, 4), np.uint8))
    assert checked("theirs") != before
    with one_line_error("evaluate.epoch is 3", "kept: 2"):
        check.check_inputs(tiny_params(evaluate__epoch=3, train__keep_every=2))


def test_the_usual_kinds_of_png_are_read():
    mask = np.eye(4, 6, dtype=bool)
    on, off = np.uint8(mask) * 255, np.zeros((4, 6), np.uint8)
    colours = [on, on, on], [off, off, on], [on, off, off, ~off], [off, off, off, on]
    for pixels in (mask, np.uint8(mask), np.uint16(mask) * 256, *map(np.dstack, colours)):
        save("theirs/v/0/0.PNG", pixels)
        assert (MaskFiles(Path("theirs")).mask("v/0/0.png", (4, 6)) == mask).all()


@pytest.mark.parametrize(
    ("palette", "index", "options"),
    [
        ([0, 0, 0, 128, 0, 0], 1, {}),
        ([0, 0, 0, 0, 0, 0], 1, {}),  # indices saved without colours
        ([68, 1, 84, 253, 231, 37], 1, {}),  # a colour map
        ([255, 255, 255, 0, 0, 0], 0, {}),  # as Pillow's `quantize` and PNG optimisers order it
        ([255, 0, 0, 9, 9, 9], 0, {"transparency": 1}),
    ],
)
def test_an_indexed_mask_is_not_inverted(palette, index, options):
    mask = np.eye(4, 6, dtype=bool)
    image = Image.fromarray(np.uint8(np.where(mask, index, 1 - index)))
    image.putpalette(palette)
    Path("theirs/v/0").mkdir(parents=True)
    image.save("theirs/v/0/0.png", **options)
    assert (MaskFiles(Path("theirs")).mask("v/0/0.png", (4, 6)) == mask).all()


def test_davis_takes_the_label_maps_of_released_codes():
    take_dataset("refer_davis17")
    store = FrameStore(Path("data/frames/d"))
    for number, t in np.ndindex(4, 2):
        masks = store.masks("motorbike", t)
        one, two = ("2", "1") if number == 1 else ("1", "2")
        save(f"theirs/anno_{number}/motorbike/{t:05d}.png", np.uint8(masks[one] + 2 * masks[two]))
    scores = score(masks_as_model("theirs"))
    assert scores["davis_unsupervised"]["mean"]["j_and_f"] == 1  # it forgives swapped objects
    assert scores["per_expression"]["annot1_full_video"]["j"] == 0
    assert scores["per_expression"]["mean"]["j"] == 0.75
    shutil.unpack_archive(OUT / "masks.zip", "written")
    without_maps = score(masks_as_model("written/expressions"))
    assert without_maps["per_expression"] == scores["per_expression"]
    assert "davis_unsupervised" not in without_maps
    save("theirs/anno_0/motorbike/00000.png", np.uint8(masks["1"]) * 255)
    with one_line_error("not a label map of 20"):
        score(masks_as_model("theirs"))


def test_samples_are_chosen_by_name_or_by_their_difference(truths):
    score(truths)
    shutil.copytree(OUT, "before")
    save(Path("theirs", FIRST), np.zeros((48, 64), np.uint8))
    score(truths)
    runs = {"now": OUT, "before": Path("before")}
    tables = (read_table(run / "expressions.csv") for run in runs.values())
    both = SideBySide(store := FrameStore(Path("data/frames/d")), [*tables])
    files = {x: written_masks(MaskFiles(run / "masks.zip"), store) for x, run in runs.items()}
    (differing,) = both.differing()
    assert (
        both.draw(differing, files).name == "valid000000/0" == both.draw(both.worst()[0], {}).name
    )
    names = "valid000000", "valid000000/0", FIRST, "valid00000", "valid000000/0/0"
    assert [sum(len(x.frames) for x in both.named(name)) for name in names] == [12, 3, 1, 0, 0]
    rows = both.draw(both.named(FIRST)[0], files).rows[1:]
    assert [(x, tiles[0][1]) for x, tiles in rows] == [("now", "IoU 0.00"), ("before", "IoU 1.00")]
