"""Read what compute_features wrote: frozen features by video and frame, and by sentence."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError, safe_open
from safetensors.torch import load_file
from torch import Tensor

from losh.core.runtime.files import exists, quoted, read_json
from losh.errors import UserError, first_line

VIDEOS = "videos"
SENTENCES = "sentences.safetensors"
SCENES = "scenes.json.gz"
"""Only a dataset of pictures that is cached for the chooser has this file."""


def video_file(root: Path, video: str) -> Path:
    """Return the file of a video in data/features/<name>."""
    return root / VIDEOS / f"{quoted(video)}.safetensors"


def _tile(file: Any, key: str, index: int, count: int) -> Tensor:
    if count == 1:
        return file.get_tensor(key)
    rows = file.get_slice(key).get_shape()[0] // count
    return file.get_slice(key)[index * rows : (index + 1) * rows]


class FeatureStore:
    """One dataset's features in data/features/<name>; empty where the stage has not run."""

    def __init__(self, root: Path) -> None:
        self.root, command = root, f"dvc repro -f -s compute_features@{root.name}"
        self.advice = f"Run `{command}`"
        path = root / "index.json"
        self.index: dict[str, Any] = read_json(path, command) if exists(path) else {}

    def serves(self, part: str, recipe: Any) -> bool:
        """Return True if the features of `frames` or `text` are here.

        Raises:
            UserError: they are of another recipe: other weights, or another size.
        """
        stored = self.index.get("recipes", {}).get(part)
        if stored not in (None, recipe):
            what = f"{self.root} holds features of other weights or sizes than the model's"
            raise UserError(what, "Run `dvc repro`")
        return stored is not None

    def has(self, video: str, scale: float | None = None) -> bool:
        """Whether a video's features are stored: of its tiles at a scale, or of whole frames."""
        return video in self.index["videos"] and self.index.get("scales", {}).get(video) == scale

    def window(
        self, video: str, frames: Sequence[int], tile: tuple[int, int] = (0, 1)
    ) -> tuple[Tensor, ...]:
        """Return the results of `FrameEncoders.encode` for T frames, each float16 [T, h, w, C].

        What no loss and no prediction reads is not stored, and is zero here. The tiles of a
        frame lie one below the other.

        Args:
            tile: read only this one of so many.

        Raises:
            UserError: the file is missing or damaged.
        """
        path, parts = video_file(self.root, video), []
        try:
            with safe_open(path, "pt") as file:
                names = set(file.keys())
                for part in sorted({name.partition("/")[0] for name in names}):
                    keys = [f"{part}/{t}" for t in frames]
                    found = {key: _tile(file, key, *tile) for key in names.intersection(keys)}
                    zero = torch.zeros_like(found[min(found)])
                    parts.append(torch.stack([found.get(key, zero) for key in keys]))
        except (OSError, SafetensorError, ValueError) as error:
            raise UserError(f"{path} cannot be read ({first_line(error)})", self.advice) from None
        return tuple(parts)

    def sentences(self) -> dict[str, Tensor]:
        """Return sentence -> the result of `TextTower.encode`.

        Raises:
            UserError: the file is missing or damaged.
        """
        path = self.root / SENTENCES
        try:
            stored = load_file(path)
        except (OSError, SafetensorError) as error:
            raise UserError(f"{path} cannot be read ({first_line(error)})", self.advice) from None
        return {text: stored[str(i)] for i, text in enumerate(self.index["sentences"])}
