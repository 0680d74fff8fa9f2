"""A tiny data/frames/<name> folder in the layout of docs/design.md, without any other stage."""

import zipfile
from pathlib import Path

import cv2
import numpy as np

from losh.core.runtime.files import add_to_zip, quoted, write_json
from losh.core.runtime.hashes import sha256_of

HEIGHT, WIDTH = 64, 80


def textured(seed: int, height: int, width: int) -> np.ndarray:
    """A smooth random picture, uint8 [height, width, 3]."""
    coarse = np.random.default_rng(seed).random((height // 6, width // 6, 3), np.float32)
    smooth = cv2.resize(coarse, (width, height), interpolation=cv2.INTER_CUBIC)
    return np.rint(smooth.clip(0, 1) * 255).astype(np.uint8)


def write_frames(root: Path, videos: dict[str, dict]) -> Path:
    """Write a frame folder: id -> {"split", "stored", "annotated", "seed", "edited"}."""
    root.mkdir(parents=True, exist_ok=True)
    rows = {}
    for video, given in videos.items():
        path = root / f"{quoted(video)}.zip"
        with zipfile.ZipFile(path, "w") as archive:
            for t in given["stored"]:
                image = textured(
                    given.get("seed", 0) + t + (99 if t == given.get("edited") else 0),
                    HEIGHT,
                    WIDTH,
                )
                add_to_zip(archive, f"frames/{t:06d}.jpg", cv2.imencode(".jpg", image)[1].tobytes())
        rows[video] = given | {"sha256": sha256_of(path)}
    write_json(root / "index.json", {"protocol": "a2d", "videos": rows})
    return root
