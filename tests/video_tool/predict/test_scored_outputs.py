"""What `losh predict` writes is read as given masks by its sentences, or names the right output."""

from pathlib import Path

from fixtures.read_masks import read, refused
from fixtures.tiny_training import TINY_FRAMES
from video_tool.predict.made_clips import picture, write_clip

from losh.core.params import FolderParams
from losh.data.download import download
from losh.data.frames import extract_frames


def test_outputs_are_scored_after_the_rows_were_turned_round(command, monkeypatch):
    Path("clips").mkdir()
    write_clip(Path("clips/1.mp4"), [picture(48, 64, t) for t in range(3)])
    command("clips ring box --masks m/{video} --rle r/{video}.json --dataset own")
    command("clips box ring --label-images l/{video} --dataset other")
    header, *rows = Path("own/expressions.csv").read_text().replace("train", "test").splitlines()
    Path("own/expressions.csv").write_text("\n".join([header, *rows[::-1]]))
    monkeypatch.setenv("LOSH_D", str(Path("own").absolute()))
    download("d", FolderParams(kind="folder"), Path("data/raw/d"))
    extract_frames(Path("data/raw/d"), Path("data/frames/d"), TINY_FRAMES, Path("scratch"))
    assert read("m") == read("r") == (1, "")
    assert read("own/masks")[0] == 1
    for path in "l", "other", "other/masks":
        refused("--masks", path=path)
