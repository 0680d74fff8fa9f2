"""LoSh: long-short referring video object segmentation as a workflow of DVC stages.

To put LoSh on your own network: `losh.nn` and `shorten`.
To train ours in your own loop: `build_network`, `TrainingClips` and `build_criterion`
(docs/reference/python.md). To mask a video: `losh.load(FILE).segment(frames, "the red car")`.
What these need is imported when it is first asked for, so that `import losh` takes no time.
"""

import sys
from importlib import import_module
from typing import TYPE_CHECKING, Any

if sys.version_info < (3, 14):  # DVC starts a stage with any `python` on PATH
    sys.exit(
        f"error: {sys.executable} is older than Python 3.14. Put LoSh's environment first on PATH, "
        "as `source .venv/bin/activate` does (docs/install.md)"
    )

if TYPE_CHECKING:
    from losh.api.networks import (
        build_criterion,
        build_network,
        load_network,
        load_params,
        save_network,
    )
    from losh.api.own_clips import ClipMaker
    from losh.api.prepared import TrainingClips
    from losh.api.scoring import predict_masks, score
    from losh.api.texts import shorten
    from losh.core.params import Params
    from losh.data.clips.dataset import LoadedClip
    from losh.networks.losh.losh import LoSh
    from losh.networks.losh.structures import LoShOutput
    from losh.train.criterion import Criterion
    from losh.train.step import TrainingBatch, TrainingStep
    from losh.video_tool.predict.masked import Instance, MaskedFrame
    from losh.video_tool.predict.model import Model, load
    from losh.video_tool.predict.settings import Settings
    from losh.video_tool.pretrained.prompts import Prompt

__version__ = "0.21.0"
__all__ = [
    "ClipMaker",
    "Criterion",
    "Instance",
    "LoSh",
    "LoShOutput",
    "LoadedClip",
    "MaskedFrame",
    "Model",
    "Params",
    "Prompt",
    "Settings",
    "TrainingBatch",
    "TrainingClips",
    "TrainingStep",
    "__version__",
    "build_criterion",
    "build_network",
    "load",
    "load_network",
    "load_params",
    "predict_masks",
    "save_network",
    "score",
    "shorten",
]

_PLACES = {
    "Params": "losh.core.params",
    "LoadedClip": "losh.data.clips.dataset",
    "LoSh": "losh.networks.losh.losh",
    "LoShOutput": "losh.networks.losh.structures",
    "Criterion": "losh.train.criterion",
    "TrainingBatch": "losh.train.step",
    "TrainingStep": "losh.train.step",
    "TrainingClips": "losh.api.prepared",
    "ClipMaker": "losh.api.own_clips",
    "predict_masks": "losh.api.scoring",
    "score": "losh.api.scoring",
    "shorten": "losh.api.texts",
    "build_criterion": "losh.api.networks",
    "build_network": "losh.api.networks",
    "load_network": "losh.api.networks",
    "load_params": "losh.api.networks",
    "save_network": "losh.api.networks",
    "Instance": "losh.video_tool.predict.masked",
    "MaskedFrame": "losh.video_tool.predict.masked",
    "Model": "losh.video_tool.predict.model",
    "Prompt": "losh.video_tool.pretrained.prompts",
    "Settings": "losh.video_tool.predict.settings",
    "load": "losh.video_tool.predict.model",
}


def __getattr__(name: str) -> Any:
    if name == "nn":
        return import_module(f"{__name__}.{name}")
    if name not in _PLACES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_PLACES[name]), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
