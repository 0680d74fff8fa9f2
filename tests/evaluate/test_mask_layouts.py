"""Each way to name another method's masks gives the plain one's scores, or is refused."""

import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from fixtures.dataset_fixtures import make_refer_davis17, one_line_error, write_palette
from fixtures.mevis_fixture import make_mevis
from fixtures.scored_datasets import masks_as_model, score, take_dataset
from fixtures.tiny_training import store_dataset
from PIL import Image

from losh.core.media.masks import encode_mask
from losh.core.media.stores import FrameStore
from losh.core.params import PublishedParams
from losh.data.clips.samples import read_expressions
from losh.evaluate.given_masks import GivenMasks
from losh.evaluate.mask_files import MaskFiles, MaskNames

SETS = ["annot1", "annot1_full_video", "annot2", "annot2_full_video"]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(path, pixels):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Image.fromarray(np.uint8(pixels)).save(path)


def masks():
    """Yield each sentence's mask of each frame, with an error of its own."""
    store, table = (
        FrameStore(Path("data/frames/d")),
        read_expressions(Path("data/short_text/d.csv")),
    )
    for row in table[table["split"] != "train"].itertuples():
        video = store.videos[row.video]
        for t in range(video["num_frames"]) if video["annotated"] else ():
            truth = store.annotation(
                row.video, t if t in video["annotated"] else video["annotated"][0]
            )
            mask = np.roll(truth.mask(row.instance), (row.Index % 5, t), (0, 1))
            yield row, t, MaskNames(store.index).mask(row, t), mask


def write(folder, name_of=None):
    for row, t, plain, mask in masks():
        save(f"{folder}/{name_of(row, t) if name_of else plain}", mask)
    return folder


def scores(path, **changes):
    return score(masks_as_model(path), **changes) | {"given_masks": None}


def sentence_number(row):
    return 4 * (int(row.instance) - 1) + SETS.index(row.expression_set)


@pytest.mark.parametrize(
    ("kind", "name_of", "note"),
    [
        ("a2d_sentences", lambda x, t: f"{x.video}/{x.expression_id}/{t:05d}.png", "from 0"),
        ("mevis", lambda x, t: f"{x.video}/{x.expression_id}/{t + 1}.png", "from 1"),
        ("refer_youtube_vos", lambda x, t: f"{x.video}/{int(x.expression_id) + 1}/{t}.png", "1, 2"),
        ("refer_davis17", lambda x, t: f"{x.video}/{sentence_number(x)}/{t:05d}.png", "4 x"),
    ],
)
def test_other_numbers_are_read_with_a_note(kind, name_of, note, capsys):
    take_dataset(kind)
    theirs = scores(write("theirs", name_of))
    assert note in theirs.pop("read_as") and theirs == scores(write("plain"))
    assert note in capsys.readouterr().out


@pytest.mark.parametrize(
    ("name_of", "words"),
    [
        (lambda x, t: f"{x.video}/{x.expression_id}/{t + 2:05d}.png", "may be of other frames"),
        (lambda x, t: f"{x.video}/{x.expression_id}/{t + x.Index % 2}.png", "of other frames"),
        (lambda x, t: f"{x.video}/{int(x.expression_id) + 2}/{t + 1}.png", "no sentence fits"),
    ],
)
def test_numbers_that_could_be_misread_are_refused_even_under_skip(name_of, words):
    take_dataset("a2d_sentences")
    with one_line_error(words):
        scores(write("theirs", name_of), on_error="skip")


@pytest.mark.parametrize("kind", ["a2d_sentences", "refer_davis17"])
def test_a_benchmarks_masks_are_checked_without_scoring(kind):
    take_dataset(kind)
    table = read_expressions(Path("data/short_text/d.csv"))
    store, params = FrameStore(Path("data/frames/d")), SimpleNamespace(on_error="stop")
    data = SimpleNamespace(store=store, params=params, expressions=lambda: table)
    given = GivenMasks(Path(write("theirs")), data)
    given.check(table)
    assert given.splits() == [*table["split"][table["split"] != "train"].unique()]
    shutil.rmtree(min(Path("theirs").glob("*/*")))
    with one_line_error("lacks", "--allow-missing"):
        GivenMasks(Path("theirs"), data).check(table)


def test_masks_between_the_named_frames_and_of_no_sentence_are_left_alone():
    take_dataset("refer_youtube_vos")
    expected = scores(write("theirs"))
    for name in ("0/00001.png", "0/overlay.png", "pictures/00000.png"):
        save(f"theirs/valid000000/{name}", np.ones((48, 64)))
    found = scores("theirs")
    assert "not read" in found.pop("read_as") and found == expected


def test_run_lengths_score_as_their_pictures():
    take_dataset("mevis")
    results = {}
    for row, t, _, mask in masks():
        entry = results.setdefault(row.video, {}).setdefault(row.expression_id, {"exp": row.text})
        entry.setdefault("frames", []).append(f"{t:05d}")
        entry.setdefault("prediction_masks", []).append(encode_mask(mask))
    Path("results.json").write_text(json.dumps(results))
    assert scores("results.json") == scores(write("plain"))
    for change, words in (
        (lambda: entry["prediction_masks"][0].update(counts="52"), "do not fill its frame"),
        (entry["frames"].pop, "a mask for each frame"),
    ):
        change()
        Path("results.json").write_text(json.dumps(results))
        with one_line_error("results.json", words):
            scores("results.json")
    Path("results.json").write_text(json.dumps(results)[:-9])
    with one_line_error("results.json", "not valid JSON"):
        scores("results.json")


def test_a_missing_frame_scores_as_an_empty_one():
    take_dataset("a2d_sentences")
    whole, file = scores(write("theirs")), Path("theirs/a-0001=_x/0/00003.png")
    save(file, np.zeros((48, 64)))
    empty = scores("theirs")
    file.unlink()
    gap = scores("theirs", on_error="skip")
    assert gap.pop("missing_masks").startswith("1 of") and gap == empty != whole


def test_mevis_gives_a_missing_video_zero_also_where_its_object_is_absent():
    store("mevis", make_mevis(Path("source").absolute(), train=0, valid_u=2, empty=True))
    shutil.rmtree(f"{write('theirs')}/validu000000")
    scores("theirs", on_error="skip")
    rows = read_expressions(Path("data/evaluate/d/expressions.csv"))
    assert set(rows["j_and_f"][rows["video"] == "validu000000"]) == {"0.000000"}


def test_a_model_that_skips_a_video_gets_a_subsets_scores(untrained):
    take_dataset("refer_youtube_vos")
    Path("data/frames/d/valid000000.zip").write_bytes(b"")
    assert score(untrained, on_error="skip")["subset"].startswith("4 sample(s) skipped, ")
    assert "subset" in Path("metrics/main/d.json").read_text()


def test_a_transparent_pixel_spoils_no_mask():
    mask = np.eye(4, 6, dtype=bool)
    alpha = np.full((4, 6), 255)
    alpha[0, 5] = 0
    for channels in (1, 3):
        save("theirs/v/0/0.png", np.dstack([*[mask * 255] * channels, alpha]))
        assert (MaskFiles(Path("theirs")).mask("v/0/0.png", (4, 6)) == mask).all()
    for pixels in ([mask * 0, alpha], [mask * 255, alpha * 0]):
        save("theirs/v/0/0.png", np.dstack(pixels))
        with one_line_error("alpha channel"):
            MaskFiles(Path("theirs")).mask("v/0/0.png", (4, 6))


def store(kind, source):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_D", str(source))
        store_dataset(Path.cwd(), Path("data"), "d", PublishedParams(kind=kind, source=str(source)))


def test_davis_sentences_meet_the_objects_of_2017_and_label_maps_the_unsupervised_ones(capsys):
    source = make_refer_davis17(Path("source").absolute(), train=0, val=1, num_frames=2)
    later = source / "DAVIS/Annotations_unsupervised"
    shutil.copytree(later, "of_2017")
    for file in later.rglob("*.png"):
        labels = np.asarray(Image.open(file))
        write_palette(file, np.uint8(labels > 0))  # one object carries the other
        for number in range(8):
            save(f"theirs/motorbike/{number}/{file.name}", labels == number // 4 + 1)
            save(f"theirs/anno_{number % 4}/motorbike/{file.name}", np.where(labels, 20, 3))
    store("refer_davis17", source)
    assumed = scores("theirs")
    assert "assumes" in assumed and assumed["without_object"] == "motorbike 2"
    assert "object 2 of motorbike has no pixel: '" in capsys.readouterr().out
    Path("of_2017").rename(source / "DAVIS/Annotations")
    store("refer_davis17", source)
    own = scores("theirs")
    assert own["per_sentence"]["j"] == 1 > assumed["per_sentence"]["j"]
    assert not {"assumes", "without_object"} & own.keys()
    assert own["davis_unsupervised"] == assumed["davis_unsupervised"]
    assert own["davis_unsupervised"]["mean"]["j_and_f"] == 1
