"""Make a folder of MovingShapes clips, for the walk-through of docs/reference/own_data.md.

    python scripts/tutorials/make_own_data.py FOLDER [--clips 10]

Every form that such a folder may have is in it: video files and a folder of frames, masks as
indexed PNGs and as COCO run lengths. Every frame has its masks; every fifth clip is for testing.
"""

import argparse
from pathlib import Path

import numpy as np
from PIL import Image
from pycocotools import mask as coco_mask

from losh.core.runtime.files import write_csv, write_json
from losh.data.moving_shapes.generate import clip_seed, write_video
from losh.data.moving_shapes.render import render_clip
from losh.errors import UserError, friendly

SEED = 2
"""Another than the default dataset's: none of its clips is among these."""
COLOURS = [(0, 0, 0), (230, 60, 60), (60, 200, 80), (70, 110, 240), (240, 200, 60), (200, 80, 220)]


def write_indexed(folder: Path, masks: np.ndarray) -> None:
    """Write masks bool [T, n, H, W] as one indexed PNG a frame: the value k + 1 is object k."""
    folder.mkdir(parents=True)
    for t, objects in enumerate(masks):
        values = (objects * np.arange(1, len(objects) + 1)[:, None, None]).max(axis=0)
        picture = Image.fromarray(values.astype(np.uint8), "P")
        picture.putpalette([channel for colour in COLOURS for channel in colour])
        picture.save(folder / f"{t}.png")


def write_runs(path: Path, masks: np.ndarray) -> None:
    """Write masks bool [T, n, H, W] as frame -> object -> COCO's run lengths, in one JSON."""
    frames: dict[str, dict] = {}
    for t, objects in enumerate(masks):
        codes = [coco_mask.encode(np.asfortranarray(mask.astype(np.uint8))) for mask in objects]
        frames[str(t)] = {
            str(k): {"size": code["size"], "counts": code["counts"].decode()}
            for k, code in enumerate(codes, start=1)
        }
    write_json(path, frames)


@friendly
def main() -> None:
    """Write the whole folder."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--clips", type=int, default=10)
    parser.add_argument("--frames", type=int, default=16, help="of a clip")
    parser.add_argument("--height", type=int, default=96, help="px")
    parser.add_argument("--width", type=int, default=128, help="px")
    options = parser.parse_args()
    root = options.folder
    if root.exists():
        raise UserError(f"{root} is there already", "Remove it, or name another folder")
    rows = []
    for index in range(options.clips):
        name, split = f"clip_{index}", "test" if index % 5 == 4 else "train"
        seed = clip_seed(SEED, split, index)
        clip = render_clip(seed, options.frames, options.height, options.width)
        (root / "videos").mkdir(parents=True, exist_ok=True)
        if index % 5 == 1:
            (root / "videos" / name).mkdir()
            for t, frame in enumerate(clip.frames):  # 0.png, ..., 10.png
                Image.fromarray(frame).save(root / "videos" / name / f"{t}.png")
        else:
            write_video(root / "videos" / f"{name}.mp4", clip.frames)
        if index % 5 == 2:
            write_runs(root / "masks" / f"{name}.json", clip.masks)
        else:
            write_indexed(root / "masks" / name, clip.masks)
        rows += [
            (name, expression.text, k, split)
            for k, shape in enumerate(clip.scene.shapes, start=1)
            for expression in clip.expressions
            if expression.instance == shape.instance
        ]
    write_csv(root / "expressions.csv", rows, ("video", "expression", "object", "split"))
    print(f"wrote {root}: {options.clips} videos, {len(rows)} expressions")


if __name__ == "__main__":
    main()
