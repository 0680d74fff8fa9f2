"""All that decides an evaluation's results: it names the scored videos in scratch/.

The code, the model and the parameters name a folder. Each video's data name its files there, so an
edit of one video leaves the scores of the others.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.code import TOOL
from losh.core.runtime.files import content_digest, fingerprint, quoted, read_json, resolve_in_repo
from losh.core.runtime.precision import pick_precision
from losh.evaluate.mask_files import masks_digest
from losh.evaluate.setup import DatasetSetup
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.pretrained.frozen.store import FeatureStore

_BY_VIDEO = ("videos", "objects", "scenes"), ("videos", "scales")
"""Keys whose values are by video, in the index of the frames and in that of the features."""
_OF_OTHERS = ("skipped", "clamped", "missing_videos", "protocols", "sentences", "sentences_sha256")
"""Keys that decide no scored video. A sentence's features follow from it and the recipe."""


def code_identity(setup: DatasetSetup, model: Path) -> list[str]:
    """Return the digest of the `cache_key`, with the base of each model file that is run."""
    configs = (read_model_file(file, weights=False)[0] for file in _model_files(setup, model))
    bases = [config.get("model", {}).get("base", "") for config in configs]
    key = cache_key("evaluate", setup.store.root.name, other_bases=[*bases, TOOL])
    return [key.digest(setup.params.model_dump(include=key.readers.keys() - key.exempt))]


def input_identity(setup: DatasetSetup, model: Path, masks: Path | None) -> list[Any]:
    """Return JSON values that change with the model, the parameters and the device."""
    root, name, device = setup.root, setup.store.root.name, setup.processes.device
    files = [*_model_files(setup, model)]
    if masks:  # how their files are named is told from all videos and sentences together
        files += [setup.store.root / "index.json", root / "short_text" / f"{name}.csv"]
    record = root / "inputs" / "evaluate.json"
    named = read_json(record, "dvc repro check") if record.is_file() else {}
    return [
        (model, root, name, named),
        [content_digest(file) for file in files],
        (masks_digest(masks), setup.params.on_error) if masks else None,  # skip fills their gaps
        setup.params.model_dump(exclude={"on_error", "untrained"}),  # see `code_identity`
        (device.type, pick_precision(setup.params.precision, device)),
    ]


class VideoIdentities:
    """Digests each video's frames, true masks, cached features and stored candidates."""

    def __init__(self, setup: DatasetSetup) -> None:
        name = setup.store.root.name
        self._candidates, self._known = setup.root / "candidates" / name, dict[str, str]()
        indices = setup.store.index, FeatureStore(setup.root / "features" / name).index
        shared, self._tables = list[Any](), list[dict[str, Any]]()
        for index, keys in zip(indices, _BY_VIDEO, strict=True):
            shared.append({key: x for key, x in index.items() if key not in (*keys, *_OF_OTHERS)})
            self._tables += [index.get(key, {}) for key in keys]
        self._shared = fingerprint(shared, content_digest(self._candidates / "index.json"))

    def __call__(self, video: str) -> str:
        if video not in self._known:
            rows = [table.get(video) for table in self._tables]
            found = content_digest(self._candidates / f"{quoted(video)}.json.gz")
            self._known[video] = fingerprint(self._shared, rows, found)
        return self._known[video]


def _model_files(setup: DatasetSetup, model: Path) -> Iterator[Path]:
    chooser = [resolve_in_repo(Path(setup.params.chooser))] if setup.params.chooser else []
    return (file for file in (model, *chooser) if file.is_file())
