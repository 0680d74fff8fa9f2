"""Compare the files of a dataset with what was published."""

import math
import secrets
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from pathlib import Path
from typing import Any

import numpy as np

from losh.core.media.decoding import NOTHING, read_indices
from losh.core.media.images import decode_image
from losh.core.runtime.files import exists
from losh.core.runtime.parallel import map_items
from losh.core.runtime.progress import Progress
from losh.data.datasets.formats import names_in
from losh.data.datasets.reader import DatasetReader, Expression, Video
from losh.data.datasets.sources import MISSING
from losh.errors import UserError

SHOWN = 20
"""Names of a list that a report shows."""
FAULTS = {
    "missing": "videos that are missing",
    "unknown": "videos that expressions name and no table lists",
    "lacking": "files that are missing",
    "unreadable": "files that cannot be read",
    "partial": "videos with fewer masks than expected",
}
"""List of faults -> its title in the report."""
_MOST_OBJECTS = 32
"""More than a published video has, and less than the first object's colour as a grey level."""


@dataclass
class Report:
    """The outcome of the check; names are relative to the source, the same on every machine."""

    name: str
    verified: str
    """names or decode."""
    expected: dict[str, int]
    videos: list[Video]
    """Those that exist."""
    release: str = ""
    """Which of several releases it is (MeViS)."""
    found: dict[str, int] = field(default_factory=dict)
    faults: dict[str, list[str]] = field(default_factory=lambda: {what: [] for what in FAULTS})
    notes: list[str] = field(default_factory=list)
    """Oddities that are no faults, and how they are read."""

    missing: dict[str, dict[str, Any]] = field(default_factory=dict)
    """Split -> how many of its videos are `missing`, and how many are `listed` as published; or of
    what `of` names."""

    @property
    def complete(self) -> bool:
        """Whether all that was published exists and can be read."""
        whole = all(self.found.get(what, 0) >= count for what, count in self.expected.items())
        return whole and not any(self.faults.values())

    @property
    def state(self) -> str:
        """complete, a subset (fewer videos or masks), or damaged."""
        if self.complete:
            return "complete"
        damaged = self.faults["lacking"] or self.faults["unreadable"]
        return "damaged" if damaged else "a subset"

    def text(self) -> str:
        """Return the report for a person."""
        counts = [
            f"{self.found.get(what, 0):,} of {n:,} {what}" for what, n in self.expected.items()
        ]
        rest = [f"{n:,} {what}" for what, n in self.found.items() if what not in self.expected]
        lines = [
            f"{self.name}: {self.state}, {', '.join(counts + rest)} (checked: {self.verified})"
        ]
        if self.release:
            lines.append(f"release: {self.release}")
        for what, names in self.faults.items():
            if names:
                lines += [f"{FAULTS[what]}: {len(names):,}", *(f"  {n}" for n in names[:SHOWN])]
                lines += ["  ..."] if len(names) > SHOWN else []
        lines += [f"note: {note}" for note in self.notes]
        return "\n".join(lines) + "\n"

    def as_json(self) -> dict[str, Any]:
        """Return what dataset.json has of it."""
        return {
            "complete": self.complete,
            "expected": self.expected,
            "found": self.found,
            "faults": {what: len(names) for what, names in self.faults.items()},
            **({"release": self.release} if self.release else {}),
            **({MISSING: self.missing} if self.missing else {}),
        }


def validate(reader: DatasetReader, verify: str, scored_only: bool = False) -> Report:
    """Check a source folder.

    `verify` is `names` (that files exist and are not empty) or `decode` (every frame and mask is
    read as well, on all cores or a cluster). With `scored_only`, the split train is passed over.

    Raises:
        UserError: a table or masks that are not as published, or no video at all.
    """
    listed, expressions, expected = reader.videos(), reader.expressions(), dict(reader.counts)
    if scored_only:
        splits = {video.split for video in listed}
        listed = [video for video in listed if video.split != "train"]
        expressions = [one for one in expressions if one.split != "train"]
        for what in reader.counts:  # a count without a split's name includes train
            if (of := what.split()[0]) == "train" or ("train" in splits and of not in splits):
                del expected[what]
    videos = [video for video in listed if exists(video.media)]
    if not videos:
        what = f"{reader.root} has none of the {len(listed)} videos of {reader.kind}"
        if not listed:
            raise UserError(what, "Its tables list none")
        folder = listed[0].media.parent
        there = ", ".join(names_in(folder)[:5]) or "nothing"
        raise UserError(f"{what}: {folder} has {there}", f"It should have {listed[0].media.name}")
    report = Report(reader.name, verify, expected, videos, getattr(reader, "release", ""))
    names, listed_names = {v.video for v in videos}, {v.video for v in listed}
    described = [expression for expression in expressions if expression.video in names]
    noun = "images" if reader.protocol == "refcoco" else "videos"
    counts = Counter({noun: len(videos), "expressions": len(described)})
    counts["annotated frames"] = sum(len(video.annotated) for video in videos)
    counts.update(f"{video.split} {noun}" for video in videos)
    # Public for some videos of a split alone, if at all.
    counts.update("valid videos with masks" for v in videos if v.split == "valid" and v.annotated)
    # By split only where they are published so: A2D-Sentences counts both together.
    by_split = Counter(f"{expression.split} expressions" for expression in described)
    counts.update({what: count for what, count in by_split.items() if what in report.expected})
    counts.update("expressions without an object" for e in described if e.instance == NOTHING)
    report.found = dict(sorted(counts.items()))
    report.faults["missing"] = sorted(listed_names - names)
    report.missing = missing_by_split(reader, listed, names, expressions)
    report.faults["unknown"] = sorted({e.video for e in expressions} - listed_names)
    highest = max([_MOST_OBJECTS, *(int(e.instance) for e in described if e.instance.isdecimal())])
    decode = partial(_decode, reader, secrets.token_hex(8))
    with map_items(decode, videos if verify == "decode" else []) as decoded:
        for video in Progress(videos, desc=f"check {reader.name}", unit="video"):
            _check_files(reader, video, report.faults)
            for files in reader.numbered_masks(video):
                _require_numbers(reader.kind, files, highest)
            if verify == "decode":
                report.faults["unreadable"] += next(decoded)
    if counts["annotated frames"] >= report.expected.get("annotated frames", math.inf):
        report.faults["partial"] = []  # all that was published is there
    report.notes = [_relative(reader, note) for note in reader.notes(videos)]
    return report


def _require_numbers(kind: str, files: Sequence[Path], highest: int) -> None:
    """Refuse a video's masks if they mark pixels, but none with a number from 1 to `highest`."""
    values, last = set[int](), Path()
    for file in files:
        with suppress(UserError):  # a damaged file is another fault, which may be skipped
            indices = read_indices(file)
            if ((indices > 0) & (indices <= highest)).any():
                return
            values, last = values.union(np.unique(indices).tolist()), file
    if values - {0}:
        raise UserError(
            f"the masks in {last.resolve().parent} have the values "
            f"{', '.join(map(str, sorted(values)[:5]))}, but {kind} numbers its objects from 1: "
            "they were converted, or are of another dataset, such as DAVIS 2016",
            "Move their folder or archive out of the source, and use the published masks",
        )


def missing_by_split(
    reader: DatasetReader, listed: list[Video], there: set[str], expressions: Sequence[Expression]
) -> dict[str, dict[str, Any]]:
    """Return `Report.missing`. Where a split has masks, a video without them is missing too.

    So is a published video or sentence that a shortened table does not list.
    """
    masked = {video.split for video in listed if video.annotated}
    described = {expression.video for expression in expressions}
    presence = reader.presence() or [
        (video.split, video.video in there and (bool(video.annotated) or video.split not in masked))
        for video in listed
        if video.video in described
    ]
    found, in_tables = (
        Counter(s for s, is_there in presence if is_there),
        Counter(x.split for x in listed),
    )
    missing: dict[str, dict[str, Any]] = {}
    for split, count in sorted(Counter(split for split, _ in presence).items()):
        published = reader.counts.get(f"{split} videos", count)
        # A training video may have no sentence that is used. Refer-YouTube-VOS's table of valid
        # lists test's videos too.
        is_whole = split == "train" and in_tables[split] >= published
        count = min(count, published) if is_whole else published
        if found[split] < count:
            missing[split] = {"missing": count - found[split], "listed": count}
    sentences = {
        f"{split} expressions": n for split, n in Counter(x.split for x in expressions).items()
    }
    if "expressions" in reader.counts:  # of all splits, though only the scored ones may be wanted
        sentences["expressions"] = len(reader.expressions())
    for what, count in sentences.items():
        split, published = what.rpartition(" ")[0] or "published", reader.counts.get(what, 0)
        if count < published and split not in missing:
            missing[split] = {"missing": published - count, "listed": published, "of": "sentences"}
    return missing


def _check_files(reader: DatasetReader, video: Video, faults: dict[str, list[str]]) -> None:
    """Note each file of a video that is missing or empty."""
    media, frames = _relative(reader, str(video.media)), len(video.frame_names)
    for what, fault in (("lacking", video.lacking), ("partial", video.partial)):
        faults[what] += [_relative(reader, fault)] if fault else []
    if not video.frame_files:
        faults["lacking"].append(f"{media}: no frame")
    if video.suffix and video.masked is not None and video.masked > frames:
        faults["lacking"].append(f"{media}: {frames} frames, but masks of {video.masked}")
    if video.masked is not None and not video.annotated:
        faults["lacking"].append(f"{video.video}: no frame that is scored")
    for path in video.files:
        name = _relative(reader, str(path))
        try:
            if path.stat().st_size == 0:
                faults["unreadable"].append(f"{name}: empty")
        except PermissionError as error:
            faults["unreadable"].append(f"{name}: {error.strerror}")
        except OSError:
            faults["lacking"].append(name)


@lru_cache(maxsize=1)
def _opened(reader: DatasetReader, check: str) -> DatasetReader:
    """Return a worker's own copy, whose tables are read once per check."""
    return reader


def _decode(reader: DatasetReader, check: str, video: Video) -> list[str]:
    """Read every frame and mask of a video; return the messages of those that fail."""
    reader, faults = _opened(reader, check), list[str]()
    try:
        for frame, file in reader.frames(video):
            if isinstance(frame, bytes):
                decode_image(frame, file, video.advice)
    except UserError as error:
        faults.append(_relative(reader, str(error)))
    for t in video.annotated:
        try:
            reader.masks(video, t)
        except UserError as error:
            faults.append(_relative(reader, str(error)))
    return faults


def _relative(reader: DatasetReader, text: str) -> str:
    """Return a message without the machine's path."""
    return text.replace(f"{reader.root}/", "")
