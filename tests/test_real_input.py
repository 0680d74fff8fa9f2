"""Real input: a clip and a dataset of DAVIS 2017, files as people have them."""

import shutil
from pathlib import Path

import cv2
import numpy as np
import pandas as pd
import pytest
from fixtures.literal_davis import literal_f, literal_j
from fixtures.ready_models import save_ready_models
from fixtures.tiny_training import SHARED, TINY_FLOW, store_dataset, tiny_params

import losh
from losh.cli import main
from losh.core.media.decoding import decode_video, read_indices
from losh.core.params import PublishedParams, ZeroShotParams
from losh.data.flow.raft import FlowEstimator
from losh.errors import UserError
from losh.evaluate.evaluation import evaluate
from losh.video_tool.predict.clips import open_clip
from losh.video_tool.zero_shot.find import find_candidates

CLIP = SHARED / "real_clip_judo"
CASES, DAVIS = SHARED / "field_cases", SHARED / "refer_davis17_mini"
needs_clip = pytest.mark.skipif(not CLIP.exists(), reason=f"the real clip is not at {CLIP}")

needs_cases = pytest.mark.skipif(not CASES.exists(), reason=f"the field cases are not at {CASES}")


@needs_clip
def test_a_real_clip_becomes_an_overlay(untrained, tmp_path, capsys):
    overlay, masks = tmp_path / "overlay.mp4", tmp_path / "masks"
    outputs = ["-o", str(overlay), "--masks", str(masks), "--model", str(untrained)]
    main(["predict", str(CLIP), "the man in white on the left", *outputs])
    output = capsys.readouterr().out
    assert "short expression: the man in white on the left" in output and "16 frames" in output
    assert int(cv2.VideoCapture(str(overlay)).get(cv2.CAP_PROP_FRAME_COUNT)) == 16
    # One of the frames is 853 wide: each mask has its own frame's size.
    for frame, mask in zip(sorted(CLIP.glob("*.jpg")), sorted(masks.glob("*.png")), strict=True):
        image = cv2.imread(str(mask), cv2.IMREAD_UNCHANGED)
        assert image.shape == cv2.imread(str(frame)).shape[:2] and set(np.unique(image)) <= {0, 255}


@pytest.mark.integration
@needs_clip
def test_the_flow_of_a_real_clip_is_shown(tmp_path, capsys):
    main(["flow", str(CLIP), "-o", str(tmp_path / "flow.mp4")])
    assert capsys.readouterr().out.startswith("15 pairs at ")
    assert int(cv2.VideoCapture(str(tmp_path / "flow.mp4")).get(cv2.CAP_PROP_FRAME_COUNT)) == 15


@pytest.mark.skipif(not DAVIS.exists(), reason=f"the real dataset is not at {DAVIS}")
@pytest.mark.integration
def test_a_real_dataset_is_scored_as_its_masks_are(untrained, tmp_path, monkeypatch):
    """From download to scores, on a few frames of a video in which the sentence must choose."""
    source, data = tmp_path / "source", tmp_path / "data"
    shutil.copytree(DAVIS / "davis_text_annotations", source / "davis_text_annotations")
    shutil.copytree(DAVIS / "DAVIS" / "ImageSets", source / "DAVIS" / "ImageSets")
    for folder in ("JPEGImages", "Annotations_unsupervised"):
        video = Path("DAVIS") / folder / "480p" / "dogs-jump"
        (source / video).mkdir(parents=True)
        for file in sorted((DAVIS / video).iterdir())[:3]:
            shutil.copy(file, source / video)
    monkeypatch.setenv("LOSH_DAVIS", str(source))
    store_dataset(tmp_path, data, "davis", PublishedParams(kind="refer_davis17"))
    params = tiny_params().evaluate
    evaluate("davis", params, data, tmp_path / "metrics", untrained)
    rows = pd.read_csv(data / "evaluate" / "davis" / "expressions.csv")
    assert len(rows) == 12 and set(rows["instance"]) == {1, 2, 3}
    images = source / "DAVIS" / "JPEGImages" / "480p" / "dogs-jump"
    truths = [read_indices(path) for path in sorted((source / video).iterdir())]
    for row in rows.iloc[[0, 4]].itertuples():
        masks = losh.load(untrained).segment(images, row.text, short=row.short_text)
        pairs = [(mask, truth == row.instance) for mask, truth in zip(masks, truths, strict=True)]
        assert 0 < row.j < 1
        assert row.j == pytest.approx(np.mean([literal_j(*pair) for pair in pairs]), abs=1e-5)
        assert row.f == pytest.approx(np.mean([literal_f(*pair) for pair in pairs]), abs=1e-5)
    ready = ZeroShotParams(sampled_frames=1, threshold=0.0, **save_ready_models(tmp_path / "ready"))
    find_candidates("davis", "grounded_sam2", ready, data, tmp_path / "scratch")
    scores = evaluate("davis", params, data, tmp_path / "metrics")
    assert 0 < scores["per_expression"]["mean"]["j_and_f"] < 1


@pytest.mark.integration
def test_real_video_needs_flow_of_the_original_weights():
    """How well each flow takes frame 11 to frame 10, in grey levels."""
    weights, video = SHARED / "weights" / "raft_small_real.safetensors", "JPEGImages/480p/parkour"
    if not (weights.exists() and DAVIS.exists()):
        pytest.skip(f"RAFT's original weights or real frames are not in {SHARED}")
    images = (cv2.imread(str(DAVIS / "DAVIS" / video / f"{t:05d}.jpg")) for t in (10, 11))
    before, after = (cv2.resize(image, (480, 272)) for image in images)
    errors = [np.abs(before.astype(float) - after).mean()]
    grid = np.stack(np.meshgrid(np.arange(480), np.arange(272))).astype(np.float32)
    for checkpoint in ("embedded", str(weights)):
        params = TINY_FLOW.model_copy(update={"checkpoint": checkpoint, "iterations": 12})
        flow = FlowEstimator(params).estimate(before[None, :, :, ::-1], after[None, :, :, ::-1])[0]
        warped = cv2.remap(after, *(grid + flow), cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
        errors.append(np.abs(before.astype(float) - warped).mean())
    nothing, embedded, original = errors
    assert original < 0.45 * nothing and original < 0.7 * embedded, errors


@needs_cases
@pytest.mark.parametrize(
    ("name", "frames", "note"),
    [
        ("plain.mp4", 30, ""),
        ("cover_art_first.mp4", 30, ""),
        ("trimmed_with_edit_list.mp4", 17, ""),
        ("hdr_pq.mp4", 5, "HDR"),
    ],
)
def test_a_video_is_the_one_that_players_show(name: str, frames: int, note: str):
    clip = open_clip(CASES / name)
    assert clip.count == len(list(clip.frames())) == len(list(decode_video(CASES / name))) == frames
    assert clip.size == (96, 128) and [note in line for line in clip.notes] == [True] * bool(note)


@needs_cases
def test_sound_with_a_cover_is_no_video():
    with pytest.raises(UserError, match="holds no video"):
        open_clip(CASES / "sound_with_cover_art.m4a")


@needs_cases
def test_sixteen_bits_are_scaled_and_too_many_pixels_refused(tmp_path: Path):
    shutil.copy(CASES / "grey_16_bit.png", tmp_path)
    clip = open_clip(tmp_path)
    assert next(clip.frames()).image.max() > 127 and "16 bits" in clip.notes[0]
    shutil.copy(CASES / "megapixels_190.png", tmp_path)
    with pytest.raises(UserError, match=r"megapixels_190\.png .* limit of 178 megapixels"):
        open_clip(tmp_path)


@needs_cases
def test_object_ids_may_have_16_bits():
    assert np.unique(read_indices(CASES / "masks" / "ids_16_bit.png")).max() > 255
