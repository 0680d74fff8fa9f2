"""What an evaluation is asked to score: where its masks come from, and all that decides them."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from losh.core.params import ZeroShotParams
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.hub import PREFIX, model_identity, snapshot
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.precision import pick_precision
from losh.evaluate.identity import shared_identity
from losh.evaluate.mask_files import masks_digest
from losh.evaluate.protocols import protocol_of
from losh.evaluate.setup import DatasetSetup, Result
from losh.inference.factory import make_segmenter
from losh.inference.options import Options
from losh.inference.segmenter import Segmenter
from losh.model_kinds import kind_of
from losh.networks.losh.header import (
    FALLBACK,
    GIVEN_MASKS,
    TEXT_CONFIG,
    TOKENIZER,
    config_of,
    zero_shot_name,
)

Scored = tuple[DatasetSetup, Result]
"""The setup with the model that was scored, and its result."""


@dataclass(frozen=True)
class Request:
    """A model to score; see the arguments of `evaluate`."""

    model: Path
    """A model file, or the name of a zero-shot model."""
    config: dict[str, Any]
    """The model file's configuration."""
    zero_shot: ZeroShotParams = field(default_factory=ZeroShotParams)
    start: Path | None = None
    scratch: Path = SCRATCH
    has_others: bool = False
    keeps: bool = False
    whole_videos: bool = False
    """Score a user's folder by J and F even if only some frames have masks."""
    sections: dict[str, Any] | None = None
    """Parameters that name the model's code, where params.yaml is of another model."""
    part: str = ""
    """Names the part of the model that is scored alone, if any."""

    @property
    def masks(self) -> Path | None:
        """The path of another method's masks, if the model file names these instead of weights."""
        given = self.config.get(GIVEN_MASKS)
        return resolve_in_repo(Path(given["path"])) if given else None

    def segmenter(self, data: DatasetSetup) -> Segmenter:
        """Load the model."""
        options = Options.of(
            data.params,
            protocol=data.protocol,
            own_text=protocol_of(data.store.index).own_data,
            features=data.root / "features" / data.name,
            stored=data.root / "candidates" / data.name,
            scratch=self.scratch,
            zero_shot=lambda: self.zero_shot,
        )
        return make_segmenter(self.model, data.processes.device, options)

    def identity(self, data: DatasetSetup) -> list[Any]:
        """Return JSON values that change with the code, the model, the settings and the device."""
        params, device = data.params, data.processes.device
        files = [self.model, *([resolve_in_repo(Path(params.chooser))] if params.chooser else [])]
        configs = [self.config, *map(config_of, files[1:])]
        bases = [config.get("model", {}).get("base", "") for config in configs]
        shared = shared_identity(data.name, params, bases, self.sections)
        if self.masks:  # how their files are named is told from all videos and sentences together
            tables = data.store.root / "index.json", data.root / "short_text" / f"{data.name}.csv"
            fills_gaps = params.on_error == "skip"
            masks = masks_digest(self.masks, self.scratch)
            return [shared, masks, [*map(content_digest, tables)], fills_gaps]
        names = [name for config in configs for name in _tokenizer_of(config)]
        settings = None
        if kind_of(self.model, params).runs_tool:
            settings = self.zero_shot.model_dump()
            model = zero_shot_name(self.config) or str(self.model)
            keys = MODELS.get("losh_sam2" if FALLBACK in self.config else model, ())
            names += filter(None, map(settings.get, (*keys, "sam2", "chooser")))
        return [
            shared,
            [content_digest(file) if file.is_file() else str(file) for file in files],
            (settings, [*map(_version_of, names)], self.config.get("window"), self.part),
            (data.protocol, data.store.index["kind"]),
            (device.type, pick_precision(params.precision, device)),
        ]


def _tokenizer_of(config: dict[str, Any]) -> list[str]:
    """Return the name of a tokenizer that a model file loads and does not hold."""
    is_named = config.get(TEXT_CONFIG) and TOKENIZER not in config
    return [config["model"]["text_encoder"]] if is_named else []


def _version_of(name: str) -> str:
    """Return what a name of weights stands for on this machine; no weights are downloaded."""
    if resolve_in_repo(Path(name)).exists() or name.startswith(PREFIX):
        return model_identity(name)
    is_fixed = "@" in name or name in ("embedded", "rules")
    return name if is_fixed else (snapshot(name) or Path(name)).name
