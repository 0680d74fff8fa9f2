"""A model on one dataset, and all that decides its masks. Only its `segmenter` imports a network.

The code, the model and the settings name a folder in scratch/, which no name of a file or dataset
enters. Each video's data name its files there, so an edit of one video leaves those of the others.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, ZeroShotParams
from losh.core.params.zero_shot_models import MODELS
from losh.core.reuse.cache_key import CacheKey, StartingCode, cache_key
from losh.core.reuse.code import TOOL, prediction_code
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.gpus import nvidia_driver
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.hub import PREFIX, model_identity, snapshot
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import asked_device, pick_device
from losh.errors import UserError
from losh.inference.options import Options
from losh.inference.segmenter import Segmenter
from losh.model_kinds import kind_of
from losh.networks.found_file import ModelFile
from losh.networks.losh.header import (
    CHOOSES_FOR,
    FALLBACK,
    TEXT_CONFIG,
    TOKENIZER,
    config_of,
    zero_shot_name,
)

if TYPE_CHECKING:
    import torch

OF_SCORES = {"trivial", "pictures", "write_masks"}
"""Keys of the section evaluate that change what is kept of a video's scores, and no mask."""
OF_NEITHER = {"on_error", "untrained", "epoch", "published_map", "published_j_and_f"}
"""The model's own digest stands for `epoch`. `cache_key` knows if new code reads the first two."""


@dataclass(frozen=True)
class Job:
    """What `predict` runs."""

    model: ModelFile
    params: EvaluateParams
    store: FrameStore
    root: Path
    """The folder data/."""
    device: "torch.device | None" = None
    """None: that of `pick_device`."""
    zero_shot: ZeroShotParams = field(default_factory=ZeroShotParams)
    scratch: Path = SCRATCH
    sections: dict[str, Any] | None = None
    """Parameters that name the model's code, where params.yaml is of another model."""
    code: StartingCode | None = None
    """The source as the process found it, if it may have been edited since."""
    part: str = ""
    """Names the part of the model that `load` gives."""
    load: Callable[[], Segmenter] | None = None
    """Returns the model, in place of its file."""

    @property
    def has_network(self) -> bool:
        """Whether a trained network finds the objects by itself."""
        config = self.model.config
        return "window" in config and not config.keys() & {FALLBACK, CHOOSES_FOR}

    @cached_property
    def options(self) -> Options:
        """How the model makes masks of this dataset."""
        name = self.store.root.name
        return Options.of(
            self.params,
            protocol=self.store.index["protocol"],
            own_text=not self.store.traits.is_benchmark,
            features=self.root / "features" / name,
            stored=self.root / "candidates" / name,
            scratch=self.scratch,
            zero_shot=lambda: self.zero_shot,
        )

    @cached_property
    def segmenter(self) -> Segmenter:
        """The model, which is loaded when it is first needed.

        Raises:
            UserError: it cannot be loaded, or its file or code have changed since they were found.
        """
        if self.load:
            return self.load()
        from losh.inference.factory import make_segmenter

        path = self.model.path
        loaded = make_segmenter(path, self.device or pick_device(), self.options)
        if ModelFile.of(path).digest != self.model.digest:
            raise UserError(f"{path} was replaced meanwhile", "Run the command again")
        if self.code:
            self.code.require_same(self.key)
        return loaded

    @cached_property
    def bases(self) -> list[str]:
        """The base pipelines of the model files that are run."""
        return [config.get("model", {}).get("base", "") for config in self._configs]

    @cached_property
    def key(self) -> CacheKey:
        """The key of the stage evaluate, without the code that only scores."""
        runs_tool = kind_of(self.model.path, self.options).runs_tool
        only = prediction_code([*self.bases, *[TOOL] * runs_tool])
        key = cache_key("evaluate", self.store.root.name, self.sections, self.bases, only)
        if self.code:
            self.code.require_same(key)
        return key

    def name(self) -> str:
        """Digest the code, the model, the settings and the kind of device."""
        return fingerprint(settings_digest(self.key, self.params), *self.inputs())

    def inputs(self) -> list[Any]:
        """Return JSON values of what decides the masks, besides the code and `params`."""
        config, index, settings = self.model.config, self.store.index, None
        names = [name for one in self._configs for name in _tokenizer_of(one)]
        if kind_of(self.model.path, self.params).runs_tool:
            settings = self.zero_shot.model_dump()
            model = zero_shot_name(config) or str(self.model.path)
            keys = MODELS.get("losh_sam2" if FALLBACK in config else model, ())
            names += filter(None, map(settings.get, (*keys, "sam2", "chooser")))
        return [
            (self.model.digest, [*map(content_digest, self._choosers)]),
            (settings, [*map(_version_of, names)], config.get("window"), self.part),
            (index["protocol"], index["kind"], self._arithmetic()),
        ]

    def _arithmetic(self) -> str:
        """Name the kind of device, its precision and TF32; without a GPU, import no torch."""
        device = self.device
        if device is None and (asked_device() == "mps" or nvidia_driver()):
            device = pick_device()
        if device is None or device.type == "cpu":
            return "cpu"
        from losh.core.runtime.compute import Compute

        return str(Compute.choose(self.params.precision, self.params.tf32, device))

    @property
    def _choosers(self) -> list[Path]:
        return [resolve_in_repo(Path(self.params.chooser))] if self.params.chooser else []

    @property
    def _configs(self) -> list[dict[str, Any]]:
        return [self.model.config, *map(config_of, self._choosers)]


def settings_digest(key: CacheKey, params: EvaluateParams) -> str:
    """Digest a key with those values of the section evaluate that its code can put into masks."""
    unread = (OF_SCORES | OF_NEITHER) - (key.readers.keys() - key.exempt)
    return key.digest(params.model_dump(exclude=unread))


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
