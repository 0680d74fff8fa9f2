"""SigLIP's embeddings of a picture's regions and of captions, as files."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from safetensors.numpy import load_file, save

from losh.core.media.stores import FrameStore
from losh.core.params import ZeroShotParams
from losh.core.reuse.items import read_item, write_item
from losh.core.runtime.files import atomic_write
from losh.core.runtime.machine import pick_device
from losh.networks.pretrained.computing import compute_of
from losh.video_tool.pretrained.siglip import load_matcher

BATCH = 16
"""Captions embedded at once. Batches are filled up, so that rounding does not depend on them."""


@dataclass(frozen=True)
class Embedder:
    """Writes one safetensors file per picture or caption; a worker process can be handed it."""

    params: ZeroShotParams
    side: int

    def pictures(
        self, frames: Path, view: str, tasks: Sequence[tuple[str, Path, Path]]
    ) -> list[None]:
        """Embed one of `VIEWS` of stored pictures, each a name, its detections and its file."""
        store, device = FrameStore(frames), pick_device()
        for name, detections, target in tasks:
            image = store.frame(name, 0)
            masked = [(image, one["mask"]) for one in read_item(detections)]
            with compute_of(self.params, device).running():
                embeddings = load_matcher(self.params.matcher, device).regions(
                    masked, self.side, view
                )
            _save(target, embeddings)
        return [None] * len(tasks)

    def captions(self, tasks: Sequence[tuple[str, Path]]) -> None:
        """Embed at most `BATCH` captions, each a text and its file."""
        device, texts = pick_device(), [text for text, _ in tasks]
        with compute_of(self.params, device).running():
            embeddings = load_matcher(self.params.matcher, device).captions((texts * BATCH)[:BATCH])
        for (_, target), vector in zip(tasks, embeddings, strict=False):
            _save(target, vector[None])


def read_embeddings(path: Path) -> np.ndarray:
    """Return a file's unit vectors, float16 [N, C]."""
    return load_file(path)["looks"]


def _save(path: Path, embeddings: np.ndarray) -> None:
    with atomic_write(path) as part:
        part.write_bytes(save({"looks": embeddings.astype(np.float16)}))
    write_item(path, {})
