"""A training's folder in scratch/train: its cache key, lock, checkpoint and model files."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

from losh.core.params import Params
from losh.core.reuse.cache_key import CacheKey, cache_key, may_reuse, must_recompute, say_reused
from losh.core.reuse.cache_users import note_experiment
from losh.core.runtime.distributed import Processes
from losh.core.runtime.files import exists, is_file, link, read_json, resolve_in_repo
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.locks import keep_newest, locked, prune
from losh.core.runtime.ranks import require_shared_folder
from losh.errors import UserError
from losh.train.continuation import continue_earlier
from losh.train.saved_runs import BEST, LAST, MICRO_BATCH, STATE, Run, refuse_unattended_start
from losh.train.start_weights import start_file
from losh.train.trainer import TrainingState

KEPT = 4
"""Folders of finished trainings that stay in scratch/train: those that changed last."""
_SAME_WEIGHTS = {"checkpoint_blocks", "on_error"}
"""Keys of `train` that change no finished step. A training that ran out of memory, or met a loss
that is not finite, resumes with another value."""


class RunFolder:
    """Decides whether a training starts, resumes or is reused, and holds its files.

    Args:
        root: the folder data/.

    Raises:
        UserError: a job would start over unattended.
    """

    def __init__(self, params: Params, root: Path, scratch: Path) -> None:
        self._options, self._run = params.train, planned_run(params, root, scratch)
        self.path = self._run.folder
        self.checkpoint, self.best, self.last = (self.path / name for name in (STATE, BEST, LAST))

    @property
    def code_changes(self) -> list[dict[str, Any]]:
        """The edits across which the user has resumed the training."""
        return self._run.code_changes

    def epoch_file(self, epoch: int) -> Path:
        """Return the model file of an epoch that `train.keep_every` keeps."""
        return self.path / f"epoch_{epoch}.safetensors"

    @contextmanager
    def opened(self, processes: Processes) -> Iterator[None]:
        """Lock the folder. Another experiment with the same key waits, then reuses the result."""
        require_shared_folder(self.path, processes)
        with locked(self.path, wait=True) if processes.is_main else nullcontext():
            if processes.is_main:
                self._prepare()
            processes.wait()
            yield

    def _prepare(self) -> None:
        """Remove old finished trainings, and files that must not be reused; write the records."""
        run = self._run
        # Trainings that this one may continue count as new. This one is locked, and stays.
        for other in reversed([one for one in run.similar() if run.may_follow(one)]):
            with suppress(OSError):
                os.utime(other.folder)
        finished = {path.parent for path in self.path.parent.glob(f"*/{LAST}")} - {self.path}
        keep_newest(finished, KEPT - 1 if run.is_finished else KEPT)
        if run.is_finished and must_recompute():
            self.checkpoint.unlink(missing_ok=True)
        if run.saved:
            run.code_changes = Run.read(self.path).code_changes
        else:
            prune(self.path, keep=set() if run.is_finished else {MICRO_BATCH, "text_features.pt"})
        for part in self.path.glob(".part-*"):  # of a save that was killed
            part.unlink(missing_ok=True)
        run.write()
        note_experiment(self.path.name)

    def find_checkpoint(self, steps_per_epoch: int) -> None:
        """Take the checkpoint of a shorter training, or of one before an accepted edit, if any."""
        if may_reuse():
            continue_earlier(self._run, self._options, steps_per_epoch)
        for change in self.code_changes:
            files = ", ".join(change["files"])
            print(f"train: up to step {change['step']} it ran before an edit of {files}")

    def accept(self, state: TrainingState, processes: Processes) -> None:
        """Check the state of the loaded checkpoint, and report a reuse.

        Raises:
            UserError: that training skipped steps, and train.on_error is `stop`.
        """
        if state.skipped and self._options.on_error == "stop":
            raise UserError(
                f"train.on_error is stop, but the same training in {self.path} skipped "
                f"{state.skipped} step(s) whose loss was not finite",
                "Lower train.learning_rate, set train.on_error to skip, or remove that folder",
            )
        if processes.is_main and state.epoch == self._options.epochs:
            again = "To recompute: `LOSH_REUSE=0 dvc repro -f -s train`"
            say_reused("train", f"the finished training in {self.path}. {again}")

    def export(self, state: TrainingState, out: Path) -> None:
        """Link the best, the last and the kept model files into `out`."""
        link(self.last if state.best_epoch == state.epoch else self.best, out / "model.safetensors")
        link(self.last, out / LAST)
        self._run.mark_abandoned()
        for stale in out.glob("epoch_*.safetensors"):  # a Slurm job runs without DVC's removal
            stale.unlink()
        lacking = []
        for epoch in self._options.kept_epochs:
            if (file := self.epoch_file(epoch)).exists():
                link(file, out / file.name)
            else:
                lacking.append(epoch)
        if lacking:
            print(
                f"note: the epochs {lacking} were trained before train.keep_every asked for them. "
                "`LOSH_REUSE=0 dvc repro -f -s train` trains again"
            )


def planned_run(params: Params, root: Path = Path("data"), scratch: Path = SCRATCH) -> Run:
    """Return the training of these parameters, data and code, without making its folder.

    Raises:
        UserError: a job would start over unattended.
    """
    key = cache_key("train", sections=params.by_section())
    inputs = json.loads(json.dumps(run_inputs(params, root, key), default=str))
    # An experiment's copy of the repository is temporary, so the folder is in the original.
    folder = resolve_in_repo(scratch / "train") / fingerprint(inputs)
    run = Run(folder, inputs, key.files, os.environ.get("SLURM_JOB_ID"), readers=key.readers)
    refuse_unattended_start(run)
    return run


def run_inputs(params: Params, root: Path, key: CacheKey) -> dict[str, Any]:
    """Return the cache key with the data and the initial weights, by names that a user knows."""
    sections, exempt = params.by_section(), key.exempt & _SAME_WEIGHTS
    ours = {name: sections[name] for name in ("model", params.model.base)}
    ours["train"] = {name: value for name, value in sections["train"].items() if name not in exempt}
    named = (params.model.backbone.checkpoint, params.model.text_encoder)
    paths = [resolve_in_repo(Path(name)) for name in named if name is not None]
    paths += filter(None, [start_file(params)])
    files = [content_digest(path) for path in paths if exists(path)]
    inputs = root / "inputs" / "train.json"
    checked = read_json(inputs, "dvc repro check") if is_file(inputs) else {}
    files += [digest for part in ("files", "models") for digest in checked.get(part, {}).values()]
    return {
        "parameters": key.params | ours,
        "data": read_json(root / "train_data.json", "dvc repro train_data"),
        "weights to start from": sorted(set(files)),
        "code": fingerprint(key.files),
        "versions of libraries": key.libraries,
    }
