"""Stopped trainings in scratch/train: why a new training does not resume one of them."""

import json
from pathlib import Path
from typing import Any

from losh.core.runtime.files import write_json
from losh.core.runtime.stage import locked

STATE = "state.pt"
LAST = "last.safetensors"
"""A training that has it is finished."""
INPUTS = "inputs.json"
SHOWN = 5
"""Differences that a note names."""


def note_start(work: Path, inputs: dict[str, Any]) -> None:
    """Record what a training is made of; if it starts over after a stop, say what differs.

    Of the trainings that were stopped since the last one finished, the most alike is named.

    Args:
        work: the training's folder.
        inputs: its `training_inputs`.
    """
    write_json(work / INPUTS, inputs)
    if (work / STATE).exists():
        return
    finished = max(map(_changed, work.parent.glob(f"*/{LAST}")), default=0.0)
    states = sorted(work.parent.glob(f"*/{STATE}"), key=_changed, reverse=True)
    stopped = {
        state.parent: _differences(state.with_name(INPUTS), inputs)
        for state in states
        if _changed(state) > finished and _is_stopped(state.parent)
    }
    if stopped:
        folder, differences = min(stopped.items(), key=lambda item: len(item[1]))
        more = f"; and {len(differences) - SHOWN} more" if len(differences) > SHOWN else ""
        print(
            "train: starts over, because a stopped training differs: "
            f"{'; '.join(differences[:SHOWN])}{more}. It is kept in {folder}, and resumes if "
            "that is undone"
        )


def _changed(file: Path) -> float:
    try:
        return file.stat().st_mtime
    except OSError:  # another experiment has just removed it
        return 0.0


def _is_stopped(folder: Path) -> bool:
    with locked(folder) as is_free:
        return is_free and not (folder / LAST).exists()


def _differences(record: Path, now: dict[str, Any]) -> list[str]:
    try:
        before = json.loads(record.read_text(encoding="utf-8"))
    except (OSError, ValueError):  # earlier releases wrote none
        return ["the code changed"]
    changes = _changed_keys(before["parameters"], now["parameters"])
    others = [part for part in now if part != "parameters" and before.get(part) != now[part]]
    return changes + [f"the {part} changed" for part in others]


def _changed_keys(before: dict[str, Any], now: dict[str, Any], prefix: str = "") -> list[str]:
    """Describe the values that differ. A key that one side lacks follows from another's change."""
    changes = []
    for key in filter(before.__contains__, now):
        old, new = before[key], now[key]
        if isinstance(old, dict) and isinstance(new, dict):
            changes += _changed_keys(old, new, f"{prefix}{key}.")
        elif old != new:
            changes.append(f"{prefix}{key} was {json.dumps(old)} and is {json.dumps(new)}")
    return changes
