"""Outputs never overwrite the clip or each other, and mistakes are found before any work."""

from collections.abc import Callable
from pathlib import Path

import cv2
import numpy as np
import pytest
from fixtures.tiny_training import tiny_params
from video_tool.predict.made_clips import picture, write_clip

from losh.errors import UserError
from losh.video_tool.commands.flow import show_flow
from losh.video_tool.predict.outputs import OutputPaths, mask_folder, write_masks

OUT = Path("o.mp4")


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The current folder, with the clips in.mp4 and frames/."""
    monkeypatch.chdir(tmp_path)
    write_clip(tmp_path / "in.mp4", [picture(32, 48, t) for t in range(3)])
    (tmp_path / "frames").mkdir()
    for t in range(3):
        cv2.imwrite(f"frames/{t:05d}.png", picture(32, 48, t))
    return tmp_path


def write_black(path: Path, sentences: int = 1, frames: int = 2) -> None:
    """Write black masks as the command does."""
    with mask_folder(path, "--masks") as folder:
        for t in range(frames):
            write_masks(folder, f"{t:05d}", np.zeros((sentences, 8, 8), bool))


def contents(root: Path) -> dict[str, bytes | None]:
    return {
        str(path.relative_to(root)): path.read_bytes() if path.is_file() else None
        for path in sorted(root.rglob("*"))
    }


def link(name: str, to: str) -> Callable[[], None]:
    return lambda: Path(name).symlink_to(to)


def clip_of_masks() -> None:
    """A clip whose images are links to earlier masks."""
    write_black(Path("before"))
    Path("links").mkdir()
    for path in Path("before").iterdir():
        Path("links", path.name).symlink_to(path.absolute())


def other_files() -> None:
    write_black(Path("m"))
    Path("m/notes.txt").write_text("mine")


@pytest.mark.parametrize(
    ("clip", "outputs", "prepare"),
    [
        ("frames", {"masks": "frames"}, None),
        ("frames", {"masks": "."}, None),
        ("frames", {"masks": "link"}, link("link", "frames")),
        ("link", {"masks": "frames"}, link("link", "frames")),
        ("links", {"masks": "before"}, clip_of_masks),
        ("before/00000.png", {"masks": "before"}, clip_of_masks),
        ("in.mp4", {"overlay": "frames/../in.mp4"}, None),
        ("in.mp4", {"overlay": "link.mp4"}, link("link.mp4", "in.mp4")),
        ("link.mp4", {"overlay": "in.mp4"}, link("link.mp4", "in.mp4")),
        ("in.mp4", {"masks": "m"}, other_files),
        ("in.mp4", {"masks": "in.mp4"}, None),
        ("in.mp4", {"overlay": "frames"}, None),
        ("in.mp4", {"overlay": "o.gif"}, None),
        ("in.mp4", {"rle": "o.json", "scores": "./a/../o.json"}, None),
        ("in.mp4", {"rle": "m/o.json", "masks": "m"}, None),
        ("in.mp4", {"overlay": "/proc/x/o.mp4"}, None),
        ("in.mp4", {"masks": "/proc/x/m"}, None),
        ("in.mp4", {"rle": "frames/00000.png/o.json"}, None),
        ("in.mp4", {"overlay": "x" * 252 + ".mp4"}, None),
        ("in.mp4", {"overlay": "x" * 250 + ".mp4"}, None),  # its manifest's name is too long
        ("in.mp4", {}, None),
    ],
)
def test_a_harmful_or_impossible_output_is_refused_even_to_overwrite(here, clip, outputs, prepare):
    if prepare:
        prepare()
    before = contents(here)
    files = OutputPaths(**{key: Path(value) for key, value in outputs.items()}, overwrite=True)
    with pytest.raises(UserError) as caught:
        files.check(Path(clip))
    assert "\n" not in str(caught.value)
    assert not outputs or any(str(Path(path)) in str(caught.value) for path in outputs.values())
    assert contents(here) == before


def test_an_existing_output_is_kept_unless_told(here):
    write_black(Path("m"), 2)
    cv2.imwrite("m/2/00001.png", np.zeros((8, 8), np.uint8))  # corrected in another program
    OUT.write_text("earlier")
    Path("mine.json").write_text('{"clip": "in.mp4", "frames": []}')
    video = write_clip(here / "holiday.mp4", [picture(32, 48, 0)])
    for files in (
        {"overlay": OUT},
        {"overlay": video},
        {"masks": Path("m")},
        {"rle": Path("mine.json")},
    ):
        with pytest.raises(UserError, match="--overwrite"):
            OutputPaths(**files).check(Path("in.mp4"))
        OutputPaths(**files, overwrite=True).check(Path("in.mp4"))
    assert OUT.read_text() == "earlier" and len(contents(Path("m"))) == 6


def test_masks_are_plain_pngs_and_replace_what_a_link_leads_to(here):
    write_black(Path("m"), frames=4)
    Path("link").symlink_to("m")
    write_black(Path("link"), frames=2)
    assert Path("link").is_symlink()
    assert [path.name for path in sorted(Path("m").iterdir())] == ["00000.png", "00001.png"]
    assert cv2.imread("m/00001.png", cv2.IMREAD_UNCHANGED).shape == (8, 8)


def test_the_flow_of_a_clip_spares_the_clip(here):
    before = contents(here)
    with pytest.raises(UserError, match=r"in\.mp4"):
        show_flow(Path("in.mp4"), Path("in.mp4"), tiny_params().flow)
    assert contents(here) == before
