"""LoSh: long-short referring video object segmentation as a workflow of DVC stages.

As a library: `losh.load(FILE).segment(frames, "the red car")` (docs/video_tool/own_video.md).
What that needs is imported when it is first asked for, so that `import losh` takes no time.
"""

import sys
from importlib import import_module
from typing import TYPE_CHECKING, Any

if sys.version_info < (3, 11):  # noqa: UP036  (DVC starts a stage with any `python` on PATH)
    sys.exit(
        f"error: {sys.executable} is older than Python 3.11. Put LoSh's environment first on PATH, "
        "as `source .venv/bin/activate` does (docs/install.md)"
    )

from losh.legacy.imports import keep_old_paths

if TYPE_CHECKING:
    from losh.video_tool.predict.masked import Instance, MaskedFrame
    from losh.video_tool.predict.model import Model, load
    from losh.video_tool.predict.settings import Settings
    from losh.video_tool.pretrained.prompts import Prompt

__version__ = "0.10.0"
__all__ = ["Instance", "MaskedFrame", "Model", "Prompt", "Settings", "__version__", "load"]

_PLACES = {
    "Instance": "losh.video_tool.predict.masked",
    "MaskedFrame": "losh.video_tool.predict.masked",
    "Model": "losh.video_tool.predict.model",
    "Prompt": "losh.video_tool.pretrained.prompts",
    "Settings": "losh.video_tool.predict.settings",
    "load": "losh.video_tool.predict.model",
}

keep_old_paths()


def __getattr__(name: str) -> Any:
    if name not in _PLACES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_PLACES[name]), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
