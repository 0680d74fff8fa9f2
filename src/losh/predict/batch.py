"""`losh predict` for many videos: one model, no work done twice, no stop at a broken video."""

import difflib
import hashlib
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from losh.core.runtime.files import atomic_write
from losh.core.tables import read_typed_table, tidy
from losh.data.download.check_folder import SPLIT_NAMES, SPLITS
from losh.data.download.folder_media import visible
from losh.data.exports.files import MOVIES
from losh.errors import UserError
from losh.predict.clips import IMAGES
from losh.predict.dataset import masks_of, name_of
from losh.predict.outputs import KINDS, OutputPaths
from losh.predict.ownership import is_own
from losh.predict.predict import Request, Session, Summary
from losh.predict.ranges import Range
from losh.predict.settings import check_model_file, check_sentences
from losh.predict.writers import Unwritable

NAME = "{video}"
"""In an output's path: the video's name."""
VIDEO_ENDINGS = (*MOVIES, ".gif", ".flv", ".3gp", ".ogv", ".m2ts", ".mxf", ".y4m")


@dataclass
class Outcome:
    """The videos of a folder by what became of them."""

    masked: list[str] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)
    """Their outputs were there already."""
    failed: list[str] = field(default_factory=list)


def videos_in(folder: Path) -> list[Path]:
    """Return a folder's video files and folders of images, but for earlier outputs.

    A folder with more images than video files is itself a clip, and has none.
    """
    paths = visible(folder)
    files = {path for path in paths if path.suffix.lower() in VIDEO_ENDINGS and not is_own(path)}
    if sum(map(_is_image, paths)) > len(files):
        return []
    return [p for p in paths if p in files or (any(map(_is_image, visible(p))) and not is_own(p))]


def _is_image(path: Path) -> bool:
    return path.suffix.lower() in IMAGES and path.is_file()


def predict_folder(
    session: Session,
    request: Request,
    table: Path | None,
    report: Callable[[Summary | UserError], None],
) -> Outcome:
    """Mask each video of the folder `request.path`.

    Args:
        table: has the sentences of each video; None: all get those of `request`.
        report: receives each video's summary, or the error that names it.

    Raises:
        UserError: the table or an option is wrong, or the disk takes no more.
    """
    if request.is_corrected:
        raise UserError("candidates and corrections are for one clip", "Name one video")
    for_video(request.files, NAME).check_names()
    check_model_file(session.model)
    Range.parse(request.start, request.end)
    wanted: list[tuple[str, Request | UserError]]
    if table is None:
        check_sentences(request.sentences, request.shorts)
        wanted = [(path.name, replace(request, path=path)) for path in videos_in(request.path)]
    else:
        wanted = list(_requests_of(table, request))
    outcome, names = Outcome(), dict[str, str]()
    for number, (label, one) in enumerate(wanted, 1):
        try:
            if isinstance(one, UserError):
                raise one
            name = name_of(one.path)
            if (other := names.setdefault(name.casefold(), label)) != label:
                raise UserError(f"its outputs would have the names of {other}'s", "Rename it")
            rate = one.rate if one.path.is_dir() else None
            one = replace(one, files=for_video(one.files, name), rate=rate)
            receipt = Receipt(session, one)
            if receipt.is_valid():
                outcome.skipped.append(label)
                continue
            session.say(f"video {number} of {len(wanted)}: {label}")
            summary = session.predict(one)
            receipt.write()
        except Unwritable:
            raise
        except (UserError, OSError) as error:
            outcome.failed.append(label)
            report(UserError(f"{label}: {error}"))
        else:
            outcome.masked.append(label)
            report(summary)
    return outcome


def for_video(files: OutputPaths, name: str) -> OutputPaths:
    """Return one video's outputs: its name replaces NAME, or is a folder within a folder."""
    paths = {}
    for option, path in files.requested().items():
        if option == "--dataset":
            continue
        if NAME not in str(path) and not KINDS[option].is_folder(path):
            example = path.with_suffix("") / f"{NAME}{path.suffix}"
            raise UserError(
                f"{option} {path} is one file for several videos", f"Give {option} '{example}'"
            )
        pattern = path if NAME in str(path) else path / NAME
        # A dot in the last folder's name would be taken for a file's ending.
        is_unclear = KINDS[option].or_folder and not pattern.suffix
        paths[KINDS[option].field] = Path(
            str(pattern).replace(NAME, name.replace(".", "_") if is_unclear else name)
        )
    return replace(files, **paths)  # type: ignore[arg-type]


def _requests_of(path: Path, request: Request) -> Iterator[tuple[str, Request | UserError]]:
    """Yield each video of a table with its request. A name is only looked up, never a path."""
    if not request.path.is_dir():
        raise UserError(f"{request.path} is not a folder", "--table needs the folder of the videos")
    if request.sentences or request.shorts:
        raise UserError("there are both sentences and --table", "Give one of them")
    files: dict[str, list[Path]] = {}
    for file in visible(request.path):
        for key in {tidy(file.name), tidy(name_of(file))}:
            files.setdefault(key, []).append(file)
    rows: dict[Path | str, list[dict[str, str]]] = {}
    for row in _read_table(path):
        found = files.get(row["video"], [])
        if len(found) > 1:  # walk.srt beside walk.mp4
            found = [p for p in found if p.is_dir() or p.suffix.lower() in VIDEO_ENDINGS] or found
        rows.setdefault(found[0] if len(found) == 1 else row["video"], []).append(row)
    for video, own in rows.items():
        splits = {row["split"] for row in own} - {""}
        if isinstance(video, str) and video in files:
            names = " or ".join(file.name for file in files[video])
            yield video, UserError(f"it may mean {names}", f"Give its ending in {path}")
        elif isinstance(video, str):
            hint = "".join(f" ({name}?)" for name in difflib.get_close_matches(video, files, n=1))
            yield video, UserError(f"it is not in {request.path}{hint}", f"Correct {path}")
        elif len(splits) > 1:
            both = " and ".join(sorted(splits))
            yield video.name, UserError(f"it is in {both}", f"Give it one split in {path}")
        else:
            shorts = {row["expression"]: row.get("short", "") for row in own}
            given = {"sentences": [*shorts], "shorts": [*shorts.values()], "split": "".join(splits)}
            yield video.name, replace(request, path=video, **given)  # type: ignore[arg-type]


def _read_table(path: Path) -> list[dict[str, str]]:
    """Return the rows of a table of sentences, which may be a dataset's expressions.csv."""
    optional = ("short", "split")
    table = read_typed_table(path, ("video", "expression"), optional)
    if (
        not table.header
        and (other := read_typed_table(path, ("video", "sentence"), optional)).header
    ):
        table = other
    rows, faults = [], [*table.faults]
    for line, row in table.records():
        row.setdefault("expression", row.get("sentence", ""))
        split = row.get("split", "")
        row["split"] = SPLIT_NAMES.get(split.lower(), "")
        if split and not row["split"]:
            faults.append((line, f"has an unknown split {split!r}; give {', '.join(SPLITS)}"))
        if not row["video"]:
            faults.append((line, "names no video"))
        rows.append(row)
    if not (rows or faults):
        faults.append((0, "has no row after its header"))
    if faults:
        (line, what), more = min(faults), len(faults) - 1
        raise UserError(f"{path}{f':{line}' * bool(line)}: {what}{f' ({more} more)' * bool(more)}")
    return rows


class Receipt:
    """A hidden file beside a video's first output: the digest of all that decided its masks."""

    def __init__(self, session: Session, request: Request) -> None:
        self.outputs = [
            masks_of(path, request.path) if option == "--dataset" else path
            for option, path in request.files.requested().items()
        ]
        self.path = self.outputs[0].with_name(f".{self.outputs[0].name}.done")
        # Where the files lie, and --overwrite, change no mask; a table's split may be left empty.
        asked = replace(request, path=Path(), files=OutputPaths(), split=request.split or "train")
        settings = session.settings
        params = settings.zero_shot_params() if session.is_zero_shot or settings.refine else None
        chooser = Path(params.chooser or "") if params else Path()
        inputs = [session.model, chooser, request.path, *visible(request.path)]
        stamps = [(p.name, p.stat().st_size, p.stat().st_mtime_ns) for p in inputs if p.is_file()]
        facts = asked, session.model.name, settings, params, stamps, [p.name for p in self.outputs]
        self.digest = hashlib.sha256(ascii(facts).encode()).hexdigest().encode()

    def is_valid(self) -> bool:
        """Whether all outputs exist, and were made of the same video, sentences and model."""
        is_there = all(os.path.exists(path) for path in (self.path, *self.outputs))
        return is_there and self.path.read_bytes() == self.digest

    def write(self) -> None:
        """Record that the outputs are complete."""
        with atomic_write(self.path) as part:
            part.write_bytes(self.digest)
