"""What the frozen networks find in one picture, and SigLIP's embeddings of captions, as files."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from safetensors import safe_open
from safetensors.numpy import save

from losh.candidates.key_frames import FLOW_SIZE, KeyFrame
from losh.candidates.proposals import Proposer
from losh.media.stores import FrameStore
from losh.params import ZeroShotParams
from losh.pretrained.siglip import load_matcher
from losh.runtime.files import atomic_write
from losh.runtime.machine import pick_device, pick_precision

BATCH = 16
"""Captions embedded at once. Batches are filled up, so that rounding does not depend on them."""


@dataclass(frozen=True)
class Looker:
    """Writes one safetensors file per picture or caption; a worker process can be handed it."""

    params: ZeroShotParams
    side: int
    precision: str

    def pictures(self, frames: Path, tasks: Sequence[tuple[str, Path]]) -> list[None]:
        """Detect, outline and embed the objects of stored pictures, each a name and its file."""
        store, device = FrameStore(frames), pick_device()
        at_rest = np.zeros((*FLOW_SIZE[::-1], 2), np.float32)
        for name, target in tasks:
            image = store.frame(name, 0)
            with self._autocast(device):
                regions = Proposer({0: KeyFrame(image, at_rest)}, self.params, device).classed()
                matcher = load_matcher(self.params.matcher, device)
                looks = matcher.regions([(image, one.mask) for one in regions], self.side)
            rows = [{"label": r.label, "confidence": r.confidence, "mask": r.mask} for r in regions]
            _save(target, looks, {"regions": json.dumps(rows)})
        return [None] * len(tasks)

    def captions(self, tasks: Sequence[tuple[str, Path]]) -> None:
        """Embed at most `BATCH` captions, each a text and its file."""
        device, texts = pick_device(), [text for text, _ in tasks]
        with self._autocast(device):
            looks = load_matcher(self.params.matcher, device).captions((texts * BATCH)[:BATCH])
        for (_, target), vector in zip(tasks, looks, strict=False):
            _save(target, vector[None])

    def _autocast(self, device: torch.device) -> torch.autocast:
        dtype = pick_precision(self.precision, device)
        return torch.autocast(device.type, torch.bfloat16, enabled=dtype == torch.bfloat16)


def read_looks(path: Path) -> tuple[np.ndarray, list[dict[str, Any]]]:
    """Return a file's unit vectors, float16 [N, C], and for a picture its N regions."""
    with safe_open(path, "np") as file:
        return file.get_tensor("looks"), json.loads((file.metadata() or {}).get("regions", "[]"))


def _save(path: Path, looks: np.ndarray, metadata: dict[str, str] | None = None) -> None:
    with atomic_write(path) as part:
        part.write_bytes(save({"looks": looks.astype(np.float16)}, metadata))
