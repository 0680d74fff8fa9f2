"""Stage find_candidates: the video tool's candidate objects, for runs with a zero-shot model."""

from pathlib import Path

from losh.core.params import Params
from losh.core.runtime.files import write_json
from losh.model_kinds import kind_of


def write_candidates(name: str, params: Params, scratch: Path, root: Path = Path("data")) -> None:
    """Write data/candidates/<name>."""
    kind_of(params).part("candidates", _nothing)(name, params, root, scratch)


def _nothing(name: str, params: Params, root: Path, scratch: Path) -> None:
    """Write the stage's output for a run without a zero-shot model."""
    write_json(root / "candidates" / name / "index.json", {"model": None})
    print(f"find_candidates: nothing to do for {name}, as this run has no zero-shot model")
