"""Make the folder of the tutorial docs/video_tool/own_clips.md from the Vocalfolds dataset.

    git clone https://github.com/imesluh/vocalfolds
    python scripts/tutorials/make_larynx.py vocalfolds data/sources/my_clips

The dataset is by Laves, Bicker, Kahrs and Ortmaier (arXiv 1807.06081, CC BY 4.0). It labels
classes; each gets one sentence here.
"""

import argparse
import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

from losh.core.runtime.files import write_csv
from losh.errors import UserError, friendly

CLIPS = {
    "patient1/seq1": ("train", slice(0, 32)),
    "patient1/seq4": ("train", slice(0, 20)),
    "patient2/seq5": ("train", slice(0, 26)),
    "patient2/seq6": ("train", slice(0, 44)),
    "patient2/seq7": ("train", slice(72, 112)),
    "patient1/seq3": ("valid", slice(0, 16)),
    "patient1/seq2": ("test", slice(0, 34)),
    "patient2/seq8": ("test", slice(60, 100)),
}
"""A sequence -> its split, and which of its files are taken."""
SENTENCES = {
    1: "the vocal folds",
    3: "the glottal space",
    4: "the tumor",
    5: "the surgical tools",
    6: "the intubation tube",
}
VOID, OTHER_TISSUE = 0, 2
SIZE = (480, 480)


def write_clip(source: Path, sequence: str, out: Path) -> list[tuple[str, str, str, int]]:
    """Write a sequence's frames and masks into `out`, and return its rows of expressions.csv."""
    (split, part), name = CLIPS[sequence], sequence.replace("/", "_")
    files = sorted((source / "img" / sequence).glob("*.png"))[part]
    if not files:
        raise UserError(f"{source} has no frames in img/{sequence}", "Name a clone of vocalfolds")
    videos, masks, shares = out / "videos" / name, out / "masks" / name, []
    videos.mkdir(parents=True)
    masks.mkdir(parents=True)
    for file in files:
        number = int(file.name[:4])
        frame = Image.open(file).convert("RGB").resize(SIZE, Image.Resampling.LANCZOS)
        frame.save(videos / f"{number}.jpg", quality=92)
        classes = np.array(Image.open(source / "annot" / sequence / file.name), np.uint8)
        shares.append(np.bincount(classes.ravel(), minlength=256) / classes.size)
        objects = np.where(classes == VOID, 255, classes * (classes != OTHER_TISSUE))
        mask = Image.fromarray(objects.astype(np.uint8)).resize(SIZE, Image.Resampling.NEAREST)
        mask.save(masks / f"{number}.png")
    seen = (np.array(shares) > 0.001).mean(0)  # a class that is only glimpsed gets no sentence
    return [(name, text, split, k) for k, text in SENTENCES.items() if seen[k] >= 0.25]


def make_larynx(source: Path, folder: Path) -> None:
    """Write the whole folder, or nothing.

    Raises:
        UserError: `folder` exists, or `source` is not the dataset.
    """
    if folder.exists():
        raise UserError(f"{folder} exists", "Remove it, or name another folder")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
        out = Path(temporary) / folder.name
        rows = [row for sequence in CLIPS for row in write_clip(source, sequence, out)]
        write_csv(out / "expressions.csv", rows, ("video", "expression", "split", "object"))
        out.rename(folder)
    print(f"wrote {folder}: {len(CLIPS)} videos, {len(rows)} expressions")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("source", type=Path, help="a clone of imesluh/vocalfolds")
    parser.add_argument("folder", type=Path, help="the folder to write")
    friendly(make_larynx)(**vars(parser.parse_args()))
