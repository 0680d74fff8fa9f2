"""`losh demo` without a browser: the files and numbers that the page shows."""

import io
import json
import zipfile
from pathlib import Path

import av
import numpy as np
import pytest
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.ready_models import save_ready_models
from fixtures.repository import WHOLE_PARAMS
from PIL import Image

import losh
from losh.errors import UserError
from losh.video_tool.demo.masking import FORMATS, export, mask_clip, open_upload
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import Request, Session
from losh.video_tool.predict.settings import Settings

ROOT = Path(__file__).parents[3]
SENTENCE = "the large red square that moves left"


@pytest.fixture(scope="module")
def model(untrained: Path) -> losh.Model:
    return losh.load(untrained, device="cpu", settings=losh.Settings("mean", 0.49))


def test_the_page_gets_playable_videos_masks_and_numbers(model, clip, tmp_path):
    notes, table = mask_clip(model, open_upload(clip, 0.21, None), SENTENCE, "the square", tmp_path)
    assert notes[0] == "masked 6 frames"
    assert {path.name for path in tmp_path.iterdir()} == {"overlay.mp4", "streams.mp4", "masks.zip"}
    for name, width in (("overlay.mp4", 80), ("streams.mp4", 3 * 480)):
        with av.open(str(tmp_path / name)) as video:
            stream = video.streams.video[0]
            assert (stream.cctx.codec.name, stream.cctx.pix_fmt) == ("h264", "yuv420p")
            assert stream.cctx.width == width and sum(1 for _ in video.decode(stream)) == 6

    found = list(model.stream(clip, SENTENCE, short="the square", streams=True))
    with zipfile.ZipFile(tmp_path / "masks.zip") as archive:
        for t, masked in enumerate(found):
            png = np.asarray(Image.open(io.BytesIO(archive.read(f"png/{t:05d}.png"))))
            assert np.array_equal(png > 0, masked.masks[0])
        scores = json.loads(archive.read("scores.json"))
        assert scores["clip"] == "six.mp4", "no folder of this machine"
        assert scores["expressions"] == [{"sentence": SENTENCE, "short": "the square"}]
    assert table["seconds"].tolist() == pytest.approx([t / 25 for t in range(6) for _ in range(3)])
    assert set(table["stream"]) == {"long", "short", "joint"}
    wanted = [100 * masked.masks[0].mean() for masked in found]
    assert table[table["stream"] == "joint"]["covered"].tolist() == pytest.approx(wanted)


def test_every_format_is_exported_from_the_stored_masks(model, clip, tmp_path):
    video = open_upload(clip, 9, None)
    mask_clip(model, video, f"everything except {SENTENCE}", "the square", tmp_path)
    files = {label: export(video, tmp_path, label, True, "ours")[0] for label in FORMATS}
    assert all(file.stat().st_size for file in files.values())
    with zipfile.ZipFile(files["Cut-out, PNGs"]) as archive:
        alpha = [np.asarray(Image.open(archive.open(f"{t:05d}.png")))[..., 3] for t in range(6)]
    assert np.array_equal(np.array(alpha) > 0, model.segment(clip, SENTENCE, short="the square"))


def test_the_streams_are_those_of_the_joint_mask(model, clip):
    """Under the rule `mean` a pixel in both streams' masks is in the joint one, in neither not."""
    found = list(model.stream(clip, SENTENCE, short="the square", streams=True))
    long, short = np.stack([masked.streams[0] for masked in found], 1)
    joint = np.stack([masked.masks[0] for masked in found])
    assert not (long & short & ~joint).any() and not (joint & ~long & ~short).any()
    assert (long != short).any() and (long != joint).any() and (short != joint).any()


def test_a_model_of_others_masks_by_one_stream(clip, tmp_path, monkeypatch):
    raw = yaml.safe_load(WHOLE_PARAMS.read_text())
    raw["zero_shot"] |= save_ready_models(tmp_path / "ready")
    (tmp_path / "params.yaml").write_text(yaml.safe_dump(raw))
    monkeypatch.chdir(tmp_path)
    video = open_upload(clip, 9, None)
    _, table = mask_clip(losh.load("clipseg"), video, SENTENCE, "", tmp_path / "page")
    assert set(table["stream"]) == {"long"} and len(table) == 6
    said: list[str] = []
    files, model = OutputPaths(masks=tmp_path / "masks"), Path("clipseg")
    Session(model, Settings(threshold=0.1), said.append).predict(Request(clip, [SENTENCE], files))
    assert any("--threshold" in line for line in said), "it is not ignored in silence"


@pytest.mark.parametrize(
    ("sentence", "short", "seconds", "named"),
    [("", "", 9, "''"), (SENTENCE, "...", 9, "..."), (SENTENCE, "", 0.2, "0.2 s")],
)
def test_what_cannot_be_used_is_one_line(model, clip, tmp_path, sentence, short, seconds, named):
    """The last of six frames begins at 0.2 s."""
    with one_line_error(named):
        mask_clip(model, open_upload(clip, seconds, None), sentence, short, tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_frames_beyond_the_longest_side_are_refused(clip):
    with one_line_error("80 x 64"):
        open_upload(clip, 9, 79)


def test_a_file_that_is_no_video_gets_advice_that_the_page_takes(tmp_path):
    (path := tmp_path / "notes.mp4").write_text("no video")
    with pytest.raises(UserError, match=r"notes\.mp4.*\. Upload a video file$"):
        open_upload(path, 9, None)
