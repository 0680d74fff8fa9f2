"""A frozen encoder's files: where they are, what identifies them, and loading one tower."""

import re
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from losh.core.runtime.files import is_dir, resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.user_files import read_limited_json
from losh.errors import UserError
from losh.networks.pretrained import weights as pretrained

ADVICE = "Give a folder, or owner/name@COMMIT with the 40 digits of a commit on the hub"
TOWERS = {
    ("dinov2", "vision"): "Dinov2Model",
    ("siglip", "vision"): "SiglipVisionModel",
    ("siglip", "text"): "SiglipTextModel",
}
"""(model type, tower) -> transformers' class."""


@dataclass(frozen=True)
class Weights:
    """The files that a parameter names. Each member raises a UserError if they cannot be used."""

    name: str
    """A folder, or owner/name@commit."""
    kind: str
    """dinov2 or siglip."""
    key: str
    """The parameter, for errors."""

    @property
    def is_folder(self) -> bool:
        """Whether the name is that of a folder."""
        folder = resolve_in_repo(Path(self.name))
        return is_dir(folder)

    @cached_property
    def identity(self) -> str:
        """The pinned name, or the digest of a folder's contents."""
        if self.is_folder:
            return content_digest(resolve_in_repo(Path(self.name)))
        if not re.fullmatch(r"[\w.-]+/[\w.-]+@[0-9a-f]{40}", self.name):
            raise UserError(f"{self.key}: {self.name} is no folder and no pinned name", ADVICE)
        return self.name

    @cached_property
    def files(self) -> pretrained.Weights:
        """The files; those of the hub are fetched unless they are in its cache."""
        name = self.name if self.is_folder else self.identity
        return pretrained.find_weights(name, self.key, with_digest=False)

    @property
    def folder(self) -> Path:
        """The folder of the files."""
        return self.files.folder

    def config(self, tower: str) -> dict[str, Any]:
        """Return the sizes of the `vision` or `text` tower, without importing transformers."""
        config = read_config(self.folder)
        if config.get("model_type") != self.kind:
            raise UserError(f"{self.key}: {self.name} is not a {self.kind} model", ADVICE)
        # SigLIP's file leaves out what equals the base model's.
        usual = {"hidden_size": 768, "patch_size": 16, "max_position_embeddings": 64}
        return usual | config.get(f"{tower}_config", config)

    def load(self, tower: str) -> Any:
        """Load the `vision` or `text` tower: float32, in eval mode, without gradients."""
        import transformers

        kind = getattr(transformers, TOWERS[self.kind, tower])
        return self.files.network(kind, use_safetensors=True).requires_grad_(False)


def read_config(folder: Path) -> dict[str, Any]:
    """Return a model's config.json; empty if it cannot be read."""
    try:
        return dict(read_limited_json(folder / "config.json"))
    except OSError, ValueError, TypeError:
        return {}


def text_weights(name: str) -> Weights | None:
    """Return the weights of `model.text_encoder` if it is SigLIP; None for any other encoder."""
    weights = Weights(name, "siglip", "model.text_encoder")
    if weights.is_folder:
        return weights if read_config(weights.folder).get("model_type") == "siglip" else None
    return weights if "siglip" in name.lower() else None
