"""The flow that stage compute_flow keeps in scratch/, so that no frame pair is computed twice."""

import io
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import h5py
import numpy as np

from losh.core.media.stores import UNREADABLE, FrameStore
from losh.core.params import FlowParams
from losh.core.params.flow import is_checkpoint_name
from losh.core.reuse.cache_key import say_reused
from losh.core.reuse.video_cache import link_item, note_settings, prune_items, settings_mark
from losh.core.runtime.files import fingerprint, quoted, read_json, resolve_in_repo, sha256_of
from losh.errors import UserError

Pair = tuple[int, int]
"""(source, target): 0-based frame indices; the field is defined on the source's pixels."""


@dataclass(frozen=True)
class Task:
    """The frame pairs of one video, and the file that gets their flow."""

    video: str
    pairs: list[Pair]
    target: Path
    """The .h5 in scratch. A .json beside it is written last, and marks the video as finished."""
    marks: dict[Pair, str] = field(default_factory=dict)
    """Each pair's fingerprint: of its two frames, the settings and weights, and the code."""
    kept: dict[Pair, Path] = field(default_factory=dict)
    """The pairs that another .h5 of this video in scratch has already, each with that file."""

    @property
    def lacking(self) -> list[Pair]:
        """The pairs that must be computed."""
        return [pair for pair in self.pairs if pair not in self.kept]

    def kept_fields(self) -> dict[Pair, np.ndarray]:
        """Read the flow of the `kept` pairs in both directions: int16 [2, h, w] each."""
        fields = {}
        for path in set(self.kept.values()):
            with h5py.File(io.BytesIO(path.read_bytes())) as file:
                for i, (a, b) in enumerate(file["pairs"][:].tolist()):
                    if self.kept.get((min(a, b), max(a, b))) == path:
                        fields[a, b] = file["flow"][i]
        return fields


def _with_weights(recipe: dict[str, Any], params: FlowParams) -> dict[str, Any]:
    """Add the digest of the file `flow.checkpoint`, unless the method's `identity` has it."""
    if not (recipe and params.has_weights):
        return recipe
    path = resolve_in_repo(Path(name := params.checkpoint))
    if is_checkpoint_name(name) or not path.is_file():
        return recipe
    digest = sha256_of(path)
    return recipe if digest in recipe.values() else recipe | {"the file of weights": digest}


class FlowCache:
    """Finds which of a dataset's frame pairs earlier runs have computed.

    Args:
        folder: scratch/compute_flow/<name>.
        pairs_of: video -> the frame pairs that need flow.
        recipe: the method, its settings and the digest of its weights.

    Attributes:
        version: changes with the recipe and the weights.
        tasks: one for each video.
        missing: the tasks of the videos that are not finished.
        rows: finished video -> its row of index.json, with its skipped pairs and fingerprints.
    """

    def __init__(
        self,
        folder: Path,
        frames: FrameStore,
        pairs_of: dict[str, list[Pair]],
        params: FlowParams,
        recipe: dict[str, Any],
    ) -> None:
        self.folder, self.tasks, name = folder, list[Task](), frames.root.name
        settings = settings_mark("compute_flow", params, name)
        recipe = _with_weights(recipe, params)
        self.version, shared = fingerprint(recipe), fingerprint(settings, recipe)
        for video, pairs in pairs_of.items():
            sums = frames.frame_checksums(video)
            marks = {pair: fingerprint(shared, pair, [sums.get(t) for t in pair]) for pair in pairs}
            target = folder / f"{quoted(video)}.{settings}.{fingerprint([*marks.values()])}.h5"
            self.tasks.append(Task(video, pairs, target, marks))
        self.rows = self._finished(allow_skipped=params.on_error == "skip")
        self.missing = self._with_kept([task for task in self.tasks if task.video not in self.rows])
        total = sum(len(task.pairs) for task in self.tasks)
        if reused := total - sum(len(task.lacking) for task in self.missing):
            say_reused(f"compute_flow@{name}", f"{reused} of {total} frame pairs")
        if total:
            note_settings(folder, params, bool(reused), recipe)

    def link_into(self, out: Path, added: Collection[Path] = ()) -> None:
        """Make the videos' files the stage's output, and remove outdated flow from scratch."""
        out.mkdir(parents=True, exist_ok=True)
        for stale in [out / "index.json", *{*out.absolute().glob("*.h5")}.difference(added)]:
            # The index is removed first and written last: without it the folder is incomplete.
            stale.unlink(missing_ok=True)
        for task in self.tasks:
            link_item(task.target, out / f"{quoted(task.video)}.h5")
        if self.tasks:  # a run that needs no flow removes none
            kept = {p.name for t in self.tasks for p in (t.target, t.target.with_suffix(".json"))}
            prune_items(self.folder, kept)

    def _finished(self, allow_skipped: bool) -> dict[str, dict[str, Any]]:
        """Return the rows of the finished videos."""
        # One listing instead of many exists(): a network file system may cache a file's absence.
        present = {path.name for path in self.folder.iterdir()}
        rows = {
            task.video: read_json(task.target.with_suffix(".json"), "dvc repro")
            for task in self.tasks
            if {task.target.name, task.target.with_suffix(".json").name} <= present
        }
        return {video: row for video, row in rows.items() if allow_skipped or not row["skipped"]}

    def _with_kept(self, tasks: list[Task]) -> list[Task]:
        """Fill in each task's `kept` from earlier runs, such as one of another `frames.window`."""
        earlier: dict[str, list[Path]] = {}
        for path in sorted(self.folder.glob("*.h5")):
            earlier.setdefault(path.stem.rpartition(".")[0], []).append(path)
        filled = []
        for task in tasks:
            files: dict[str, Path] = {}
            for path in earlier.get(task.target.stem.rpartition(".")[0], ()):
                with suppress(UserError, *UNREADABLE):  # a damaged file's pairs are computed again
                    row = read_json(path.with_suffix(".json"), "dvc repro")
                    if sha256_of(path) == row["sha256"]:
                        files |= dict.fromkeys(row["marks"], path)
            kept = {pair: files[mark] for pair, mark in task.marks.items() if mark in files}
            filled.append(replace(task, kept=kept))
        return filled
