"""Stage find_candidates: the video tool's candidate objects, for runs with a zero-shot model."""

from pathlib import Path

from losh.core.params import Params
from losh.core.runtime.files import write_json


def write_candidates(name: str, params: Params, scratch: Path, root: Path = Path("data")) -> None:
    """Write data/candidates/<name> for `train.start_from` or `train.fallback`."""
    if params.zero_shot_model is None and params.fallback_model is None:
        write_no_candidates(root / "candidates" / name)
        return
    from losh.video_tool.trained_head.untrained import find_for

    find_for(name, params, root, scratch)


def write_no_candidates(folder: Path) -> None:
    """Write the stage's output for a run without a zero-shot model."""
    write_json(folder / "index.json", {"model": None})
    print("find_candidates: nothing to do, as this run has no zero-shot model")
