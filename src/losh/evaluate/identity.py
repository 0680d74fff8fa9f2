"""All that decides an evaluation's results: it names the finished videos in scratch/."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.code import TOOL
from losh.core.runtime.files import content_digest, read_json, resolve_in_repo
from losh.core.runtime.precision import pick_precision
from losh.evaluate.mask_files import masks_digest
from losh.evaluate.setup import DatasetSetup
from losh.networks.losh.checkpoint import read_model_file


def code_identity(setup: DatasetSetup, model: Path) -> list[str]:
    """Return the digest of the `cache_key`, with the base of each model file that is run."""
    configs = (read_model_file(file, weights=False)[0] for file in _model_files(setup, model))
    bases = [config.get("model", {}).get("base", "") for config in configs]
    key = cache_key("evaluate", setup.store.root.name, other_bases=[*bases, TOOL])
    return [key.digest(setup.params.model_dump(include=key.readers.keys() - key.exempt))]


def input_identity(setup: DatasetSetup, model: Path, masks: Path | None) -> list[Any]:
    """Return JSON values that change with the files, parameters and device."""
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
    return [
        (model, root, named),
        [content_digest(file) for file in files],
        (masks_digest(masks), setup.params.on_error) if masks else None,  # skip fills their gaps
        setup.params.model_dump(exclude={"on_error", "untrained"}),  # see `code_identity`
        (device.type, pick_precision(setup.params.precision, device)),
    ]


def _model_files(setup: DatasetSetup, model: Path) -> Iterator[Path]:
    chooser = [resolve_in_repo(Path(setup.params.chooser))] if setup.params.chooser else []
    return (file for file in (model, *chooser) if file.is_file())
