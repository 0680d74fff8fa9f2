"""What `train.start_from` means."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.layout import PACKAGE
from losh.core.runtime.unrecorded import unrecorded

RELEASED = (".pth", ".pt", ".tar", ".ckpt")
"""Endings of released checkpoints."""
EMBEDDED_START = PACKAGE / "train" / "embedded_start.safetensors"
"""SgMg alone, as the recipe moving_shapes_pretrain trains it."""
EMBEDDED_RECIPES = {
    "embedded": "moving_shapes_pretrain",
    "embedded_three_colours": "moving_shapes_pretrain_three_colours",
}
"""The starts in the package, each with the recipe that trains it. A name's weights never change."""


@dataclass(frozen=True)
class Start:
    """Nothing, our small SgMg, a model file, released checkpoint or zero-shot model, or masks."""

    name: str | None
    """As in params.yaml."""

    @property
    def is_embedded(self) -> bool:
        """Whether it is one of `EMBEDDED_RECIPES`."""
        return self.name in EMBEDDED_RECIPES

    @property
    def zero_shot(self) -> str | None:
        """The model of `MODELS` that runs in place of a training, or None."""
        return self.name if self.name in MODELS else None

    @property
    def source(self) -> Path | None:
        """The file that is named; None for nothing and for a zero-shot model."""
        if self.name is None or self.zero_shot:
            return None
        if self.is_embedded:
            return EMBEDDED_START.with_stem(f"{self.name}_start")
        return resolve_in_repo(Path(self.name))

    @property
    def masks(self) -> Path | None:
        """Another method's masks (folder, zip or JSON), scored in place of a model; else None."""
        path = self.source
        return (
            path if path and (path.is_dir() or path.suffix.lower() in (".zip", ".json")) else None
        )

    @property
    def file(self) -> Path | None:
        """The model file: `source`, or what the stage check writes beside a released checkpoint."""
        path = None if self.masks else self.source
        return path.with_suffix(".safetensors") if path and is_released(path) else path


def is_released(path: Path) -> bool:
    """Whether a file has a released checkpoint's ending, and is not a model file of that name."""
    if path.suffix not in RELEASED:
        return False
    with suppress(OSError), unrecorded(), path.open("rb") as file:
        return file.read(10)[8:] != b'{"'  # safetensors: a length of eight bytes, then JSON
    return True
