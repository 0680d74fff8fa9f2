"""The flow that stage compute_flow keeps in scratch/, so that no frame pair is computed twice."""

import io
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import h5py
import numpy as np

from losh.core.media.stores import FrameStore
from losh.core.params import FlowParams
from losh.core.params.flow import is_checkpoint_name
from losh.core.reuse.video_cache import VideoCache, note_settings, settings_mark
from losh.core.runtime.files import is_file, quoted, resolve_in_repo
from losh.core.runtime.hashes import fingerprint, sha256_of

Pair = tuple[int, int]
"""(source, target): 0-based frame indices; the field is defined on the source's pixels."""


@dataclass(frozen=True)
class Task:
    """The frame pairs of one video, and the file that gets their flow."""

    video: str
    pairs: list[Pair]
    target: Path
    """The .h5 in scratch."""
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
    if is_checkpoint_name(name) or not is_file(path):
        return recipe
    digest = sha256_of(path)
    return recipe if digest in recipe.values() else recipe | {"the file of weights": digest}


class FlowCache(VideoCache):
    """Finds which of a dataset's frame pairs earlier runs have computed.

    Args:
        out: data/flow/<name>.
        folder: scratch/compute_flow/<name>.
        pairs_of: video -> the frame pairs that need flow.
        recipe: the method, its settings and the digest of its weights.

    Attributes:
        version: changes with the recipe and the weights.
        tasks: one for each video.
        missing: the tasks of the videos that are not finished.
        total: the number of frame pairs.
    """

    def __init__(
        self,
        out: Path,
        folder: Path,
        frames: FrameStore,
        pairs_of: dict[str, list[Pair]],
        params: FlowParams,
        recipe: dict[str, Any],
    ) -> None:
        self.tasks, name = list[Task](), frames.root.name
        settings = settings_mark("compute_flow", params, name)
        super().__init__("compute_flow", name, out, folder, settings)
        recipe = _with_weights(recipe, params)
        self.version, shared = fingerprint(recipe), fingerprint(settings, recipe)
        for video, pairs in pairs_of.items():
            sums = frames.frame_checksums(video)
            marks = {pair: fingerprint(shared, pair, [sums.get(t) for t in pair]) for pair in pairs}
            target = folder / f"{quoted(video)}.{settings}.{fingerprint([*marks.values()])}.h5"
            self.tasks.append(Task(video, pairs, target, marks))
        may_skip = params.on_error == "skip"
        self.missing = self._with_kept(
            task
            for task in self.tasks
            if not self.is_finished(task.target)
            or (self.rows[task.target]["skipped"] and not may_skip)
        )
        self.total = sum(len(task.pairs) for task in self.tasks)
        if self.total:
            is_reused = self.total > sum(len(task.lacking) for task in self.missing)
            note_settings(folder, params, is_reused, recipe)

    def _with_kept(self, tasks: Iterable[Task]) -> list[Task]:
        """Fill in each task's `kept` from earlier runs, such as one of another `frames.window`."""
        earlier: dict[str, list[Path]] = {}
        for path in sorted(self.folder.glob("*.h5")):
            earlier.setdefault(path.stem.rpartition(".")[0], []).append(path)
        filled = []
        for task in tasks:
            files: dict[str, Path] = {}
            for path in earlier.get(task.target.stem.rpartition(".")[0], ()):
                if self.is_finished(path):
                    files |= dict.fromkeys(self.rows[path]["marks"], path)
            kept = {pair: files[mark] for pair, mark in task.marks.items() if mark in files}
            filled.append(replace(task, kept=kept))
        return filled
