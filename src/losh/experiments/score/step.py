"""Run one step of `losh score` for another commit's command: `python -m` this, then a JSON file.

The file is replaced by the answer. The command may be of any later release, so keep this module's
name, what it reads, and the form of `_STEPS`, in which the command looks for a step.
"""

import json
import shutil
import sys
from contextlib import redirect_stdout, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pandas as pd

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams, FramesParams, ShortTextParams, ZeroShotParams
from losh.core.reuse.cache_key import may_reuse
from losh.core.reuse.run_record import AS_SHIPPED, RunRecord, edited_entries
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.progress import without_status
from losh.core.runtime.ranks import Rank
from losh.core.stage.startup import tune_process
from losh.data.frames import extract_frames
from losh.errors import UserError, friendly
from losh.evaluate.request import Request
from losh.evaluate.scored_folders import scored_folder
from losh.inference.finished_parts import FinishedParts
from losh.inference.job import Job
from losh.inference.predict import predict
from losh.networks.found_file import ModelFile
from losh.short_text.parse import parse_text


def _record(asked: dict[str, Any]) -> dict[str, Any]:
    found = RunRecord(asked["stages"], asked["params"]).differences()
    return {step: found.get(step, {}) | edited_entries(step) for step in AS_SHIPPED}


def _frames(asked: dict[str, Any]) -> dict[str, Any]:
    section = FramesParams.model_validate(asked["params"]["frames"] | asked["changed"])
    extract_frames(Path(asked["raw"]), Path(asked["out"]), section, Path(asked["scratch"]))
    return {}


def _texts(asked: dict[str, Any]) -> dict[str, Any]:
    section = ShortTextParams.model_validate(asked["params"]["short_text"])
    parse_text(Path(asked["expressions"]), Path(asked["out"]), section)
    return {}


def _masks(asked: dict[str, Any]) -> dict[str, Any]:
    root, params = Path(asked["root"]), asked["params"]
    job = Job(
        ModelFile.of(Path(asked["model"])),
        EvaluateParams.model_validate(params["evaluate"]),
        FrameStore(root / "frames" / asked["dataset"]),
        root,
        zero_shot=ZeroShotParams.model_validate(params.get("zero_shot") or {}),
        scratch=Path(asked["scratch"]),
    )
    table, kept = pd.DataFrame(asked["expressions"]), FinishedParts(Path(asked["folder"]))
    # The stage may have kept these masks, under a name that only this commit's code can tell.
    if may_reuse() and not any(Path(asked["folder"]).glob("*.json")):
        with suppress(OSError, UserError):
            own = scored_folder(job.scratch, Request(job, keeps=True).folder_name())
            shutil.copytree(own, asked["folder"], dirs_exist_ok=True)
    return asdict(predict(job, table, asked["form"], kept, Rank()))


_STEPS = {"record": _record, "frames": _frames, "texts": _texts, "masks": _masks}


@friendly
def _answer(file: Path) -> None:
    tune_process()
    keep_freed_memory()
    asked = json.loads(file.read_bytes())
    try:
        with redirect_stdout(sys.stderr), without_status():
            answer = _STEPS[asked["step"]](asked)
    except UserError as error:
        answer = {"error": str(error)}
    file.write_text(json.dumps(answer), encoding="ascii")


if __name__ == "__main__":
    _answer(Path(sys.argv[1]))
