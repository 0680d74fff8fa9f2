"""What the summary and the report say of data/evaluate/D/subjects.json."""

from pathlib import Path
from typing import Any

from losh.core.runtime.files import read_json
from losh.migrations.results import complete_subject
from losh.report.scores import SubjectTable
from losh.video_tool.trained_head.subjects import MARGIN

FEW, CLOSE = 3, 0.1
"""A choice is close if it rests on fewer paired clips, and on a smaller gain or loss in J&F."""


def read_subject_table(evaluated: Path) -> SubjectTable:
    """Make the table of a folder data/evaluate/D."""
    record = read_json(evaluated / "subjects.json", f"dvc repro evaluate@{evaluated.name}")
    subjects = record["subjects"]
    for one in subjects:
        complete_subject(one)
    splits = sorted({split for one in subjects for split in one["splits"]}, reverse=True)
    rows = [
        [
            one["name"],
            str(one["labelled_frames"]),
            *(_both(one["splits"].get(split)) for split in splits),
            *_choice_cells(one["choice"]),
        ]
        for one in subjects
    ]
    header = ["J&F by subject", "labelled", *splits, "gain", "answered by"]
    notes = _notes(subjects)
    if counts := record.get("compared_videos"):
        notes.append(
            f"losh_sam2 masked {counts[0]} of the {counts[1]} clips. Its scores and the "
            "pairs are of those. For all, set train.fallback_clips to null."
        )
    return SubjectTable(header, rows, notes + _advice(record["label"]))


def _both(scores: dict[str, float] | None) -> str:
    if not scores:
        return "-"
    head = scores.get("head")
    return f"{scores['untrained']:.2f} / {'-' if head is None else f'{head:.2f}'}"


def _choice_cells(choice: dict[str, Any] | None) -> list[str]:
    if choice is None:
        return ["-", "losh_sam2 (not in training)"]
    gain = choice.get("gain")
    return [
        "-" if gain is None else f"{gain:+.3f}",
        ("head" if choice["uses_head"] else "losh_sam2") + " *" * (not choice["held_out"]),
    ]


def _notes(subjects: list[dict[str, Any]]) -> list[str]:
    choices = {one["name"]: one["choice"] for one in subjects if one["choice"]}
    notes = [
        "Scores: losh_sam2 / the trained head. Labelled: training frames that show the subject.",
        f"Gain: the head's estimated lead outside test. It answers unless that is below {-MARGIN}.",
    ]
    if not all(choice["held_out"] for choice in choices.values()):
        notes.append("* No held-out clip has it, so the choice rests on an estimate.")
    if worse := [name for name, choice in choices.items() if not choice["uses_head"]]:
        which = "any subject" if len(worse) == len(choices) else ", ".join(worse)
        notes.append(f"Training did not help for {which}: losh_sam2 answers.")
    if close := [name for name, choice in choices.items() if _is_close(choice)]:
        notes.append(f"The choice is close for {', '.join(close)}: add clips to the split valid.")
    return notes


def _is_close(choice: dict[str, Any]) -> bool:
    """Whether a few more held-out clips could well turn the choice."""
    clips = choice.get("paired_clips") or 0
    return 0 < clips < FEW and abs(choice["gain"]) < CLOSE


def _advice(label: dict[str, list[dict[str, Any]]]) -> list[str]:
    subjects, clips = (", ".join(one["name"] for one in label[x]) for x in ("subjects", "clips"))
    notes = [f"More labels would help most for: {subjects}."] if subjects else []
    return notes + ([f"Label footage like that of: {clips}."] if clips else [])
