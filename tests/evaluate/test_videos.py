"""Whole-video protocols on stored datasets with given masks: scores, submissions, and stored videos
that cannot be read.
"""

import io
import zipfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

import numpy as np
import pandas as pd
import pytest
import torch
from fixtures.dataset_fixtures import (
    MAKERS,
    make_refer_davis17,
    make_refer_youtube_vos,
    write_palette,
)
from fixtures.drawn_clip import QUERIES, draw_clip
from fixtures.fixed_tracker import FixedTracker
from fixtures.literal_davis import literal_f
from fixtures.mevis_fixture import BOTH, make_mevis
from fixtures.own_folder_fixture import ROWS, clip_of, make_own_folder, write_rows
from fixtures.tiny_training import TINY_FRAMES, tiny_params
from PIL import Image

from losh.core.media.stores import FrameStore
from losh.core.params import FolderParams, PublishedParams
from losh.core.runtime.distributed import Processes
from losh.core.runtime.files import add_to_zip
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.errors import UserError
from losh.evaluate.evaluation import predict_dataset
from losh.evaluate.mask_files import mask_png
from losh.evaluate.protocols import protocol_of
from losh.evaluate.request import Request
from losh.evaluate.setup import Setup
from losh.evaluate.videos import (
    merge_submissions,
    score_davis,
    score_own_videos,
    score_youtube_vos,
)
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job
from losh.inference.segmenter import Segmenter
from losh.networks.found_file import ModelFile

Prepare = Callable[..., tuple[Setup, pd.DataFrame]]


@pytest.fixture
def setup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Prepare:
    """Store a release; return (Setup, expressions that are not for training). The tracker
    predicts `predict(sentence)`.
    """

    def prepare(root: Path, kind: str, predict: Callable, on_error: str = "stop", damage=None):
        monkeypatch.setenv("LOSH_D", str(root))
        own = kind == "folder"
        given = FolderParams(kind=kind) if own else PublishedParams(kind=kind, source=str(root))
        download("d", given, tmp_path / "raw")
        extract_frames(tmp_path / "raw", tmp_path / "frames", TINY_FRAMES, tmp_path / "scratch")

        params = tiny_params().evaluate.model_copy(update={"on_error": on_error})
        store, processes = FrameStore(tmp_path / "frames"), Processes(0, 1, torch.device("cpu"))
        if damage:
            damage(store)
        (tmp_path / "evaluate").mkdir(exist_ok=True)
        data = Setup(store, tmp_path, params, processes, tmp_path / "evaluate")
        table = pd.read_csv(tmp_path / "raw" / "expressions.csv", dtype=str, keep_default_na=False)
        model = Segmenter(FixedTracker(predict))
        job = Job(ModelFile(Path(), {}, ""), params, store, tmp_path, load=lambda: model)
        kept, protocol = FinishedParts(Path(mkdtemp(dir=tmp_path))), protocol_of(store.index)
        setup = replace(data, masks=predict_dataset(data, Request(job), protocol, table, kept))
        return setup, table[table["split"] != "train"]

    return prepare


def box(top: int, left: int, height: int, width: int) -> np.ndarray:
    mask = np.zeros((48, 64), bool)
    mask[top : top + height, left : left + width] = True
    return mask


ONE, TWO, VOID_AREA = box(10, 10, 20, 20), box(34, 40, 10, 10), box(10, 30, 20, 10)
PREDICTED = box(8, 10, 22, 30)
"""Object 1's prediction: the object (400 px), the void right of it (200) and two rows of 30 above
both, of which none is void.
"""


def davis_with_void(root: Path, void: np.ndarray) -> Path:
    make_refer_davis17(root, train=0, val=1, num_frames=2)
    for path in (root / "DAVIS/Annotations_unsupervised/480p/motorbike").iterdir():
        write_palette(path, np.where(void, 255, ONE + 2 * TWO).astype(np.uint8))
    return root


def predict_boxes(sentence: str) -> np.ndarray:
    return PREDICTED if "red" in sentence else TWO


def test_void_counts_for_nobody_in_j_and_f_of_both_protocols(
    setup: Prepare, tmp_path: Path
) -> None:
    context, expressions = setup(
        davis_with_void(tmp_path / "d", VOID_AREA), "refer_davis17", predict_boxes
    )
    metrics = score_davis(context, expressions).metrics
    j = 400 / 460  # without void 400 / 660
    f = literal_f(PREDICTED & ~VOID_AREA, ONE)
    assert f > literal_f(PREDICTED, ONE) + 0.1, "the example shows F too"
    for protocol in ("davis_unsupervised", "per_expression"):
        assert len(metrics[protocol]) == 5  # four sets, and their mean
        for scores in metrics[protocol].values():
            assert scores["j"] == pytest.approx((j + 1) / 2)
            assert scores["f"] == pytest.approx((f + 1) / 2)


def cut(store: FrameStore, video: str) -> None:
    """Cut the stored zip of a video."""
    path = store.root / f"{video}.zip"
    data = path.read_bytes()
    path.unlink()  # a hard link of scratch's
    path.write_bytes(data[: len(data) // 2])


def damage_mask(store: FrameStore, video: str) -> None:
    """Change a byte of the last frame's stored masks."""
    path = store.root / f"{video}.zip"
    with zipfile.ZipFile(path) as archive:
        data = archive.read(sorted(archive.namelist())[-1])
    whole = path.read_bytes()
    path.unlink()
    path.write_bytes(whole.replace(data, b"?" + data[1:]))


@pytest.mark.parametrize("damage", [cut, damage_mask])
def test_a_stored_video_that_cannot_be_read_is_skipped_and_counted(damage, setup, tmp_path) -> None:
    root = make_refer_youtube_vos(tmp_path / "y", valid_masks="palette", valid_ids=True)
    context, expressions = setup(
        root, "refer_youtube_vos", lambda _: ONE, "skip", lambda x: damage(x, "valid000000")
    )
    result = score_youtube_vos(context, expressions)
    assert len(result.rows) + len(result.skipped) == len(expressions) == 8
    assert all("valid000000" in why and "\n" not in why for why in result.skipped)
    with zipfile.ZipFile(context.out / "submission.zip") as archive:
        assert {name.split("/")[1] for name in archive.namelist()} == {"valid000001"}
    context.params = context.params.model_copy(update={"on_error": "stop"})
    with pytest.raises(UserError, match=r"valid000000\.zip"):
        score_youtube_vos(context, expressions)


def test_davis_counts_each_set_of_a_video_that_cannot_be_read(setup, tmp_path) -> None:
    root = MAKERS["refer_davis17"](tmp_path / "d")
    context, expressions = setup(
        root, "refer_davis17", lambda _: ONE, "skip", lambda x: cut(x, "camel")
    )
    result = score_davis(context, expressions)
    assert len(result.rows) + len(result.skipped) == len(expressions) == 24
    assert len(result.skipped) == 8 and result.metrics["per_expression"]["mean"]
    for video in ("motorbike", "blackswan"):
        cut(context.store, video)
    context.store = FrameStore(context.store.root)
    nothing = score_davis(context, expressions)
    assert len(nothing.skipped) == 24 and nothing.metrics == {}


def test_mevis_scores_unions_and_sentences_without_objects_and_submits_valid(
    setup, tmp_path, capsys
) -> None:
    root = make_mevis(tmp_path / "m", train=0, valid_u=1, num_frames=1, empty=True)
    both = draw_clip(0, 1).objects[0] > 0
    context, expressions = setup(
        root, "mevis", lambda sentence: both if sentence == BOTH else np.zeros_like(both)
    )
    result = score_youtube_vos(context, expressions)
    js = {row.expression_id: row.j for row in result.rows if row.video == "validu000000"}
    # Two shapes that were not found, their union twice in the same words, and nobody.
    assert js == {"0": 0, "1": 0, "2": 1, "3": 1, "4": 1}
    # Nobody was rightly not found; of the four others two were found.
    assert result.metrics == dict.fromkeys(("j", "f", "j_and_f", "t_iou", "v_iou"), 0.6) | {
        "n_acc": 1,
        "t_acc": 0.5,
    }
    assert "5 of 10 expressions have public masks" in capsys.readouterr().out
    with zipfile.ZipFile(context.out / "submission.zip") as archive:
        assert archive.namelist() == [f"valid000000/{e}/00000.png" for e in range(5)]


def test_long_rvos_scores_when_an_object_is_found(setup, tmp_path) -> None:
    """Object 1 is there in four frames of seven and is masked, half of it, in all; 2 never is."""
    root = MAKERS["long_rvos"](tmp_path / "l", train=0, valid=2, test=0)
    first = draw_clip(0, 7).objects[0] == 1
    half = first & (np.cumsum(first.ravel()).reshape(first.shape) <= first.sum() // 2)
    context, expressions = setup(
        root, "long_rvos", lambda text: half if text == QUERIES[1] else np.zeros_like(first)
    )
    first_video = expressions["video"] == expressions["video"].min()
    result = score_youtube_vos(context, expressions[first_video])
    one, two = sorted(result.rows, key=lambda row: row.expression_id)
    assert one.t_iou == 4 / 7 and one.v_iou == pytest.approx(one.j) and 0.1 < one.j < 0.3
    assert two.t_iou == two.v_iou == two.j == 0
    assert result.metrics["t_iou"] == 2 / 7
    expressions["split"] = expressions["split"].where(first_video, "test")
    by_split = score_youtube_vos(context, expressions).metrics
    assert by_split.keys() == {"valid", "test"} and by_split["valid"] == result.metrics


def test_own_videos_have_j_and_f_and_the_ious_of_frames_that_show_the_object(setup, tmp_path):
    root = make_own_folder(tmp_path / "own")
    write_rows(root, ROWS[0], "walk,the red square,1,test,", "walk,the green disc,2,test,")
    truth = clip_of("walk").objects.copy()
    truth[1][truth[1] == 1] = 0  # the square is not seen in frame 1
    truth[:, :6] = 255  # void
    for t, values in enumerate(truth):
        write_palette(root / f"masks/walk/{t:05d}.png", values)
    square, everything = truth[0] == 1, np.ones((48, 64), bool)
    context, expressions = setup(
        root, "folder", lambda text: square if "red" in text else everything
    )
    metrics = score_own_videos(context, expressions).metrics

    seen = truth != 255
    areas = [
        [
            ((guess & seen[t] & true).sum(), (guess & seen[t] | true).sum())
            for t, true in enumerate(of)
        ]
        for guess, of in ((square, truth == 1), (everything, truth == 2))
    ]
    ious = [[inside / union for inside, union in row] for row in areas]
    assert metrics["j"] == pytest.approx(np.mean(ious)) and ious[0][1] == 0
    shown = [areas[0][t] for t in (0, 2, 3)] + areas[1]
    assert metrics["mean_iou"] == pytest.approx(np.mean([a / u for a, u in shown]))
    assert metrics["overall_iou"] == pytest.approx(np.divide(*np.sum(shown, axis=0)))


def test_a_submission_has_the_servers_layout_however_processes_share_it(tmp_path) -> None:
    entries = [("vid1", "0", "00000"), ("vid1", "0", "00005"), ("vid2", "1", "00000")]
    masks = np.random.default_rng(0).random((3, 20, 30)) < 0.5
    written = []
    for shares in ([[2, 1], [0]], [[], [1, 2, 0]]):
        parts = [tmp_path / "part0.zip", tmp_path / "part1.zip"]
        for part, share in zip(parts, shares, strict=True):
            with zipfile.ZipFile(part, "w") as archive:
                for i in share:
                    name = f"Annotations/{'/'.join(entries[i])}.png"
                    add_to_zip(archive, name, mask_png(masks[i]))
        merge_submissions(parts, tmp_path / "submission.zip")
        written.append((tmp_path / "submission.zip").read_bytes())
    assert written[0] == written[1]
    with zipfile.ZipFile(tmp_path / "submission.zip") as archive:
        names = [f"Annotations/{'/'.join(entry)}.png" for entry in entries]
        assert archive.namelist() == names
        for name, mask in zip(names, masks, strict=True):
            image = Image.open(io.BytesIO(archive.read(name)))
            assert (image.format, image.mode) == ("PNG", "L")
            assert (np.asarray(image) == np.where(mask, 255, 0)).all()
