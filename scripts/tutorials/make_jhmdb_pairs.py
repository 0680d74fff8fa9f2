"""Write JHMDB-Sentences as a folder of your own, to try the README's "What to try on your data".

    python scripts/tutorials/make_jhmdb_pairs.py JHMDB data/sources/my_clips

JHMDB holds the unpacked dataset (docs/reference/datasets.md). Each video is two clips side by side,
with a sentence for each person. Training pairs are of the dev half and differ in their action. Test
pairs are of the test half, and the column `set` says whether their action is the same.
"""

import argparse
import random
import tempfile
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import numpy as np
from PIL import Image

from losh.core.runtime.files import write_csv
from losh.data.clips.pairing import OTHER, SAME, Clip, draw_pairs, source_of
from losh.data.datasets.published.jhmdb_sentences import PERSON, Reader, part_of
from losh.errors import UserError, friendly

_SEED, _FRAMES, _WIDTH = 20, 5, 192
_MASKED = {"train": (1, 3), "test": (2,)}
"""A split -> the frames that get masks."""


def _other_actions(clips: list[Clip], rng: random.Random) -> Iterator[tuple[Clip, Clip]]:
    """Yield pairs of two actions, in which no clip comes twice."""
    rest = list(clips)
    rng.shuffle(rest)
    while rest:
        first = rest.pop()
        if second := next((clip for clip in rest if clip.action != first.action), None):
            rest.remove(second)
            yield first, second


def _cut(reader: Reader, clip: Clip) -> tuple[np.ndarray, np.ndarray]:
    """Return a few frames and masks of a clip, cut to `_WIDTH` px around its person."""
    video = reader.clip(clip.video)
    at = np.linspace(1, reader.usable_frames(clip.video) - 2, _FRAMES).astype(int)
    frames = np.stack([frame for frame, _ in reader.frames(video)])[at]
    masks = np.stack([reader.masks(video, t)[PERSON] for t in at])
    left = int(np.clip(np.nonzero(masks)[2].mean() - _WIDTH / 2, 0, frames.shape[2] - _WIDTH))
    return frames[:, :, left : left + _WIDTH], masks[:, :, left : left + _WIDTH]


def _write_pair(reader: Reader, pair: tuple[Clip, Clip], split: str, name: str, out: Path) -> None:
    (left, of_left), (right, of_right) = (_cut(reader, clip) for clip in pair)
    videos, masks = out / "videos" / name, out / "masks" / name
    videos.mkdir(parents=True)
    masks.mkdir(parents=True)
    for t in range(_FRAMES):
        Image.fromarray(np.hstack([left[t], right[t]])).save(videos / f"{t}.jpg", quality=95)
    for t in _MASKED[split]:
        objects = np.hstack([of_left[t], 2 * of_right[t]]).astype(np.uint8)
        Image.fromarray(objects).save(masks / f"{t}.png")


def make_jhmdb_pairs(source: Path, folder: Path) -> None:
    """Write the whole folder, or nothing.

    Raises:
        UserError: `folder` exists, or `source` is not the dataset.
    """
    if folder.exists():
        raise UserError(f"{folder} exists", "Remove it, or name another folder")
    reader, rng = Reader("jhmdb_sentences", "jhmdb_sentences", source), random.Random(_SEED)
    if missing := sorted({"frames", "masks", "text"} - reader.parts.keys()):
        what = f"{source} lacks JHMDB's {' and '.join(missing)}"
        raise UserError(
            what, "Name the folder with jhmdb_annotation.txt, puppet_mask and the frames"
        )
    texts = {one.video: one.text for one in reader.expressions()}
    clips = [
        Clip(name, place.partition("/")[0], source_of(name), texts[name])
        for name, place in reader.folders.items()
        if name in texts
    ]
    test = [clip for clip in clips if part_of(clip.source) == "test"]
    dev = [clip for clip in clips if part_of(clip.source) != "test"]
    drawn = {
        ("train", "train", ""): _other_actions(dev, rng),
        ("test", "test", OTHER): islice(_other_actions(test, rng), 150),
        ("test_same", "test", SAME): islice(draw_pairs(test, SAME, _SEED), 300),
    }
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
        out, rows = Path(temporary) / folder.name, []
        for (prefix, split, kind), pairs in drawn.items():
            for number, pair in enumerate(pairs):
                _write_pair(reader, pair, split, name := f"{prefix}_{number:03d}", out)
                rows += [(name, clip.text, split, k, kind) for k, clip in enumerate(pair, 1)]
        write_csv(out / "expressions.csv", rows, ("video", "expression", "split", "object", "set"))
        out.rename(folder)
    print(f"wrote {folder}: {len(rows) // 2} videos, {len(rows)} expressions")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("source", type=Path, help="the folder of JHMDB-Sentences")
    parser.add_argument("folder", type=Path, help="the folder to write")
    friendly(make_jhmdb_pairs)(**vars(parser.parse_args()))
