"""All that decides an evaluation's results: it names the finished videos in scratch/."""

from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from typing import Any

from losh.core.runtime.files import content_digest, read_json, resolve_in_repo
from losh.core.runtime.layout import PACKAGE
from losh.core.runtime.machine import pick_precision
from losh.core.runtime.stage import library_versions, stage_digest
from losh.evaluate.mask_files import masks_digest
from losh.evaluate.setup import EvaluationSetup
from losh.networks.losh.checkpoint import read_model_file


def code_identity(setup: EvaluationSetup, model: Path) -> list[str]:
    """Return the `stage_digest` for the base of each model file that is run."""
    times = tuple(file.stat().st_mtime_ns for file in PACKAGE.rglob("[!.]*.py"))
    configs = (read_model_file(file, weights=False)[0] for file in _model_files(setup, model))
    bases = [config.get("model", {}).get("base", "") for config in configs]
    return [_code_digest(base, times) for base in bases or [""]]


@lru_cache(maxsize=8)
def _code_digest(base: str, times: tuple[int, ...]) -> str:
    """Follow the imports, which is slow, only when the source files' `times` have changed."""
    return stage_digest("evaluate", model={"base": base})


def input_identity(setup: EvaluationSetup, model: Path, masks: Path | None) -> list[Any]:
    """Return JSON values that change with the files, parameters, device and libraries."""
    root, name, device = setup.root, setup.store.root.name, setup.processes.device
    files = [
        *_model_files(setup, model),
        setup.store.root / "index.json",
        root / "short_text" / f"{name}.csv",
        root / "candidates" / name,
        root / "features" / name / "index.json",
    ]
    record = root / "inputs" / "evaluate.json"
    named = read_json(record, "dvc repro check") if record.is_file() else {}
    named.pop("code", None)  # it changes with comments too
    return [
        (model, root, named),
        [content_digest(file) for file in files],
        masks_digest(masks) if masks else None,
        setup.params.model_dump(exclude={"on_error", "untrained"}),  # they change no finished video
        (device.type, pick_precision(setup.params.precision, device)),
        library_versions("torch", "torchvision", "transformers", "timm", "numpy", "pillow"),
    ]


def _model_files(setup: EvaluationSetup, model: Path) -> Iterator[Path]:
    chooser = [resolve_in_repo(Path(setup.params.chooser))] if setup.params.chooser else []
    return (file for file in (model, *chooser) if file.is_file())
