"""Check a user's folder, for `losh check-data` and for the stage download."""

import difflib
import re
import zlib
from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from losh.core.media.decoding import NOTHING
from losh.core.media.images import VOID
from losh.core.runtime.files import exists, is_dir, is_file
from losh.core.runtime.limits import MAX_CHARACTERS, excerpt
from losh.core.tables import Table, read_text, read_typed_table, tidy
from losh.data.datasets.folder import ALL, CLASS, DENSE, MASKS, SPARSE, TABLE, VIDEOS, object_name
from losh.data.datasets.reader import Expression
from losh.data.download.folder_media import Fault, Inspected, label_files, visible
from losh.data.download.folder_scan import Scanned, scan_videos
from losh.data.download.split_leaks import (
    Pair,
    equal_videos,
    has_same_motion,
    kept_together,
    possible_leaks,
)
from losh.errors import UserError

REQUIRED = ("video", "expression", "split")
MADE_BY = "made_by"
"""The column that names the model of masks which no person drew or checked."""
RECORDING = "recording"
"""The column that names what a video was cut from."""
OPTIONAL = ("object", "short", MADE_BY, RECORDING)
_SET = "set"
"""The column that groups the scores. Tables may have had it before, so it is never a fault."""
SPLITS = ("train", "valid", "test")
SPLIT_NAMES = {split: split for split in SPLITS} | {
    "training": "train",
    "val": "valid",
    "validation": "valid",
    "testing": "test",
}
"""What people and tools call a split, in lower case -> the split."""
_TESTED = 0.2
"""The share of videos in the split test, where nothing says which (ours)."""
SPLIT_RULE = "names that begin with valid_ or test_ choose the split, or else a fifth is test"
_EVERY = re.compile(r"(all|every|each) ", re.IGNORECASE)
_ENDS = ("", ".json")
"""Of a video's masks, besides `label_files`."""
_VOID_NOTE = (
    "has pixels of 255 or below 0, which are no object and are not scored. If 255 is an object, "
    "save the masks as TIFF"
)
_JUMP_NOTE = (
    "gives objects other ids than the frame before, so a sentence about one of them jumps between "
    "objects. Give each object one id through its video, or only use the object `all`"
)
_LISTED = 12
"""Objects that a message names; also rows with a wrong video, and pairs of similar videos."""
_HINTED = 5
"""Wrong names of videos for which the closest is looked up, among all the folder's names."""


@dataclass(frozen=True)
class Row:
    """One row of the table."""

    line: int
    video: str
    """As it is written: with or without the file's suffix."""
    expression: str
    split: str
    object: str = ""
    """One, several, ALL or NOTHING; empty: the video's only object."""
    short: str = ""
    made_by: str = ""
    recording: str = ""
    expression_set: str = ""
    is_drawn: bool = False
    """Whether we chose the split, and not the user."""


@dataclass
class Checked:
    """The result of the check; the folder is usable if `faults` is empty."""

    faults: list[Fault] = field(default_factory=list)
    notes: list[Fault] = field(default_factory=list)
    """Things to know that are not faults."""
    cautions: list[Fault] = field(default_factory=list)
    """Those of the notes by which scores or their intervals may be too good."""
    videos: dict[str, Inspected] = field(default_factory=dict)
    splits: dict[str, str] = field(default_factory=dict)
    """Video -> its split."""
    recordings: dict[str, str] = field(default_factory=dict)
    """Video -> its recording, if a row names one."""
    expressions: list[Expression] = field(default_factory=list)

    def summary(self) -> str:
        """Return the line that the check ends with; it counts what is there if nothing is wrong."""
        if self.faults:
            return _number(len(self.faults), "fault")
        parts = [_counts(self.videos, self.expressions)]
        for split in SPLITS:
            videos = {name: v for name, v in self.videos.items() if self.splits[name] == split}
            if videos:
                expressions = [e for e in self.expressions if e.split == split]
                parts.append(f"{split}: {_counts(videos, expressions)}")
        return "; ".join([*parts, "0 faults"])

    def lines(self, root: str = "") -> list[str]:
        """Return all that the check has to say, faults first, the summary last."""
        faults = [fault.text(root) for fault in self.faults]
        return [*faults, *(f"note: {note.text(root)}" for note in self.notes), self.summary()]

    def record(self) -> dict[str, Any]:
        """Return what later stages read instead of looking again.

        The protocol is that of whole videos where every frame of every video has its mask.
        """
        dense = all(len(video.masks) == video.num_frames for video in self.videos.values())
        return {
            "protocol": DENSE if dense else SPARSE,
            "videos": {
                name: asdict(video) | {"split": self.splits[name]}
                for name, video in self.videos.items()
            },
            "expressions": [asdict(expression) for expression in self.expressions],
        }


def check_folder(root: Path, kept: Path | None = None) -> Checked:
    """Look through a whole folder; every video and every mask is decoded, on all cores.

    Args:
        kept: see `scan_videos`.

    Raises:
        UserError: `root` is not a folder. What is wrong within it is in the result's `faults`.
    """
    if not is_dir(root):
        raise UserError(
            f"{root} is not a folder" if root.exists() else f"{root} does not exist",
            "Give the folder that holds expressions.csv, videos/ and masks/ "
            "(docs/video_tool/own_clips.md)",
        )
    checked = Checked()
    media: dict[str, list[str]] = {}
    """Video -> its paths in videos/. It has its folder's name, or its file's without the suffix."""
    for path in visible(root / VIDEOS):
        media.setdefault(path.name if is_dir(path) else path.stem, []).append(path.name)
    has_table = exists(root / TABLE)
    rows = _read_rows(root, checked, _names_of(media)) if has_table else []
    if is_file(root / CLASS):
        listed = {row.video for row in rows}
        rest = [name for name, files in media.items() if not listed & {*map(tidy, (name, *files))}]
        rows += _rows_of_class(root, rest, checked)
    elif not has_table:
        what = f"is missing. If all masks show one class, it is enough to name that in {CLASS}"
        checked.faults.append(Fault(TABLE, 0, f"{what}: `echo nucleus > {CLASS}`"))
    named = _find_videos(rows, media, checked)
    _find_recordings(named, checked)
    paths = {video: f"{VIDEOS}/{media[video][0]}" for video in checked.splits}
    scanned = scan_videos(root, paths, kept)
    for video, one in scanned.items():
        checked.videos[video] = one.inspected
        checked.faults += one.faults
    if not checked.faults:
        _find_copies(scanned, {video for row, video in named if row.is_drawn}, checked)
    _find_objects([(row, video) for row, video in named if not scanned[video].faults], checked)
    if not checked.faults:
        checked.notes += [*_notes(root, media, scanned, checked), *_model_made(rows)]
    if not has_table and rows:  # what is said of a row is then about the class
        checked.faults, checked.notes = (
            [replace(one, file=CLASS) if one.file == TABLE else one for one in some]
            for some in (checked.faults, checked.notes)
        )
    checked.faults.sort(key=lambda fault: (fault.file != TABLE, fault))
    return checked


def _find_copies(scanned: dict[str, Scanned], drawn: set[str], checked: Checked) -> None:
    """Put the copies of a video into its split where that is `drawn`; report the others."""
    thumbnails = {video: one.thumbnails for video, one in scanned.items()}
    digests = {video: one.digest for video, one in scanned.items()}
    first, copies = checked.splits, set[Pair]()
    while True:  # a video that moves may leave further copies behind
        similar = possible_leaks(thumbnails, checked.splits)
        sure = {*equal_videos(digests, checked.splits)}
        sure |= {
            (one, other)
            for one, other in similar
            if (digests[one] and digests[one] == digests[other])
            or has_same_motion(thumbnails[one], thumbnails[other])
        }
        copies |= sure
        if (splits := kept_together(copies, first, drawn)) == checked.splits:
            break
        checked.splits = splits
    for video in (video for video in splits if splits[video] != first[video]):
        what = f"is put into {splits[video]}, where another video shows the same footage"
        checked.notes.append(Fault(checked.videos[video].media, 0, what))

    def named(pair: Pair, verb: str, advice: str) -> Fault:
        one, other = (checked.videos[video].media for video in pair)
        what = f"({splits[pair[0]]}) {verb} the same footage as {other} ({splits[pair[1]]})"
        return Fault(one, 0, f"{what}; {advice}")

    advice = "put both in one split, or remove one"
    checked.faults += [named(pair, "shows", advice) for pair in sorted(sure)]
    unsure = [pair for pair in similar if pair not in sure]
    checked.notes += (notes := [named(x, "may show", f"if so, {advice}") for x in unsure[:_LISTED]])
    checked.cautions += notes[:1]
    if len(unsure) > _LISTED:
        what = f"has {_number(len(unsure) - _LISTED, 'more such pair')}, as a fixed camera gives"
        checked.notes.append(Fault(VIDEOS, 0, what))


def _names_of(media: dict[str, list[str]]) -> dict[str, str]:
    """Return what a row may call a video -> the video."""
    # macOS writes names of files with letters and accents apart.
    return {tidy(name): video for video, files in media.items() for name in (*files, video)}


def _read_rows(root: Path, checked: Checked, videos: Collection[str] = ()) -> list[Row]:
    table = read_typed_table(root / TABLE, REQUIRED, OPTIONAL, [_SET], videos)
    checked.faults += [Fault(TABLE, *fault) for fault in table.faults]
    checked.notes += [Fault(TABLE, *note) for note in table.notes]
    known, sets = (*REQUIRED, *OPTIONAL), _sets_of(table)
    used = (*known, _SET) if table.columns.count(_SET) < 2 else known
    if others := [excerpt(name) for name in table.columns if name not in used]:
        what = f"has columns that are ignored: {', '.join(others)} (used: {', '.join(used)})"
        checked.notes.append(note := Fault(TABLE, 0, what))
        if difflib.get_close_matches(RECORDING, {*table.columns} - {*used}):
            checked.cautions.append(note)
    rows = []
    for line, cells in table.records():
        cells["split"] = SPLIT_NAMES.get(cells["split"].lower(), cells["split"])
        typed = {name: cells.get(name, "") for name in known}
        row = Row(line, **typed, expression_set=sets.get(line, ""), is_drawn=False)
        faults = [Fault(TABLE, line, what) for what in _faults_of(row)]
        checked.faults += faults
        rows += [] if faults else [row]
    if not rows and not checked.faults:
        checked.faults.append(Fault(TABLE, 0, "has no row after its header"))
    return rows


def _sets_of(table: Table) -> dict[int, str]:
    """Return each line's set, in its first spelling; none if the column only repeats the split."""
    if table.columns.count(_SET) != 1:
        return {}
    spellings: dict[str, str] = {}
    sets, is_split = {}, True
    for line, cells in table.records():
        name = cells[_SET].replace(".", "_")  # a dot separates the parts of a score's key
        sets[line] = spellings.setdefault(name.lower(), name)
        is_split &= not name or SPLIT_NAMES.get(name.lower()) == SPLIT_NAMES.get(
            cells["split"].lower()
        )
    return {} if is_split else sets


def _rows_of_class(root: Path, media: Collection[str], checked: Checked) -> list[Row]:
    """Return a row for all objects of each of these videos that has masks."""
    text, table = read_text(root / CLASS)
    lines = [line for line in (tidy(line).strip("\"',;") for line in text.splitlines()) if line]
    faults = [what for _, what in table.faults]
    if not faults and (len(lines) != 1 or not any(map(str.isalpha, lines[0]))):
        faults = [f"does not hold one name, such as nucleus; several classes need {TABLE}"]
    elif not faults and len(lines[0]) > MAX_CHARACTERS:
        faults = [f"has {len(lines[0]):,} characters; the limit is {MAX_CHARACTERS:,}"]
    names = [
        name
        for name in media
        if label_files(root, name) or any(exists(root / MASKS / f"{name}{end}") for end in _ENDS)
    ]
    if not (names or faults or (root / TABLE).exists()):
        faults = [f"has no video in {VIDEOS}/ with masks of its name in {MASKS}/"]
    checked.faults += [Fault(CLASS, 0, what) for what in faults]
    if faults or not names:
        return []
    splits, sentence = splits_of(names), sentence_for(lines[0])
    what = f'gives {_number(len(names), "video")} the sentence "{sentence}"; {SPLIT_RULE}'
    checked.notes.append(Fault(CLASS, 0, what))
    is_drawn = not _named_splits(names)
    return [Row(0, tidy(name), sentence, splits[name], ALL, is_drawn=is_drawn) for name in names]


def sentence_for(name: str) -> str:
    """Return the sentence that means all objects of a class."""
    return name if _EVERY.match(name) else f"every {re.sub(r'(?i)^(the|an?) ', '', name)}"


def _named_splits(names: Collection[str]) -> dict[str, str]:
    """Return each video's split by its name; nothing if no name holds a video out."""
    named = {name: SPLIT_NAMES.get(re.split(r"[\W_\d]", name.lower())[0]) for name in names}
    if {*named.values()} - {None, "train"}:
        return {name: split or "train" for name, split in named.items()}
    return {}


def splits_of(names: Collection[str]) -> dict[str, str]:
    """Return each video's split by SPLIT_RULE. Added videos move few of the others."""
    if named := _named_splits(names):
        return named
    drawn = sorted(names, key=lambda name: zlib.crc32(ascii(tidy(name)).encode()))
    tested = {*drawn[: round(_TESTED * len(drawn))]}
    return {name: "test" if name in tested else "train" for name in names}


def _faults_of(row: Row) -> Iterator[str]:
    for text in (row.expression, row.short) if row.short else (row.expression,):
        if not any(character.isalpha() for character in text):
            yield f"has an expression without a letter ({excerpt(text)})"
    if row.split not in SPLITS:
        yield f"has an unknown split {excerpt(row.split)}; it is one of {', '.join(SPLITS)}"


def _find_videos(
    rows: list[Row], media: dict[str, list[str]], checked: Checked
) -> list[tuple[Row, str]]:
    """Return the rows with the videos that they name; assign each video its first row's split."""
    names = _names_of(media)
    wrong = [row for row in rows if row.video not in names]
    for n, row in enumerate(wrong[:_LISTED]):
        close = difflib.get_close_matches(row.video, names, n=1) if n < _HINTED else []
        what = f"names the video {excerpt(row.video)}, not in {VIDEOS}/"
        checked.faults.append(Fault(TABLE, row.line, f"{what} ({close[0]}?)" if close else what))
    if rest := wrong[_LISTED:]:
        what = f"is the first of {_number(len(rest), 'more row')} with a video not in {VIDEOS}/"
        checked.faults.append(Fault(TABLE, rest[0].line, what))
    first: dict[str, Row] = {}
    named = []
    for row in rows:
        if not (video := names.get(row.video)):
            continue
        if len(media[video]) > 1:
            fault = f"may mean {' or '.join(media[video])}; rename one of them"
        elif (other := first.setdefault(video, row)).split != row.split:
            splits = f"in {row.split}, but line {other.line} in {other.split}"
            fault = f"puts the video {video!r} {splits}; a video has one split"
        else:
            named.append((row, video))
            continue
        checked.faults.append(Fault(TABLE, row.line, fault))
    checked.splits = {video: first[video].split for video in sorted(first)}
    return named


def _find_recordings(named: list[tuple[Row, str]], checked: Checked) -> None:
    """Give each video the recording that any of its rows names, in that name's first spelling."""
    of_video: dict[str, Row] = {}
    first: dict[str, Row] = {}
    faults: dict[tuple[str, ...], Fault] = {}  # one for each slip, however many rows repeat it
    for row, video in (one for one in named if one[0].recording):
        name, shown = row.recording.casefold(), excerpt(row.recording)
        if (other := of_video.setdefault(video, row)).recording.casefold() != name:
            what = f"gives the video {video!r} the recording {shown}, but line {other.line} "
            what += f"{excerpt(other.recording)}; a video has one recording"
            faults.setdefault((video,), Fault(TABLE, row.line, what))
        elif (other := first.setdefault(name, row)).split != row.split:
            what = f"puts the recording {shown} in {row.split}, but line {other.line} in "
            what += f"{other.split}; put all its videos in one split"
            faults.setdefault((name, row.split), Fault(TABLE, row.line, what))
        else:
            checked.recordings[video] = other.recording
    checked.faults += faults.values()


def _find_objects(named: list[tuple[Row, str]], checked: Checked) -> None:
    """Find each expression's object among its video's masks."""
    counted: Counter[str] = Counter()
    first: dict[tuple[str, ...], int] = {}
    blank: list[int] = []
    repeats: list[tuple[int, int]] = []
    for row, video in named:
        objects, fault = checked.videos[video].objects, ""
        cell = row.object
        if not cell and len(objects) != 1 and _EVERY.match(row.expression):
            cell, blank = ALL, [*blank, row.line]
        members = members_of(cell, objects)
        is_all = cell.lower() == ALL and len(members) > 1
        instance = ALL if is_all else "+".join(members) or NOTHING
        if not checked.videos[video].masks:
            fault = f"has a video without masks: no {MASKS}/{video}/, .png, .tif or .json"
        elif unknown := sorted({*members} - {*objects}):
            what = f"means object {excerpt(unknown[0])}" if row.object else "names no object"
            shown = ", ".join(objects[:_LISTED]) + ", ..." * (len(objects) > _LISTED)
            fault = f"{what}; the masks of {video!r} show {shown or 'none'}"
            fault += f" ({ALL} names every one)" * (len(objects) > 1)
        if fault:
            checked.faults.append(Fault(TABLE, row.line, fault))
            continue
        line = first.setdefault((video, instance, row.expression, row.expression_set), row.line)
        repeats += [(row.line, line)] if line != row.line else []
        split, number = checked.splits[video], str(counted[video])
        texts = row.expression, row.short, row.expression_set
        origin = {MADE_BY: row.made_by, RECORDING: checked.recordings.get(video, "")}
        checked.expressions.append(Expression(split, video, number, instance, *texts, **origin))
        counted[video] += 1
        if len(members) != 1:
            checked.videos[video].groups[instance] = members
    if repeats:
        what = f"repeats line {repeats[0][1]} ({_number(len(repeats), 'such row')})"
        what += ". Each counts as a sentence of its own; delete one that is a slip"
        checked.notes.append(Fault(TABLE, repeats[0][0], what))
    if blank:
        what = f"names no object, so all are taken ({_number(len(blank), 'such row')})"
        checked.notes.append(Fault(TABLE, blank[0], what))


def members_of(cell: str, objects: list[str]) -> list[str]:
    """Return the objects that a cell names, in the masks' order; an unknown name stays."""
    if not cell:
        return objects if len(objects) == 1 else [""]
    known = {str(VOID) if name == object_name(VOID) else tidy(name): name for name in objects}
    if cell in known:
        return [known[cell]]
    if cell.lower() in (NOTHING, ALL):
        return [*objects] if cell.lower() == ALL else []
    if re.fullmatch(r"\d+(\.\d+)?([eE]\+?\d+)?", cell) and float(cell).is_integer():
        number = f"{float(cell):.0f}"  # as spreadsheets write numbers
        return [known.get(number, number)]
    for between in (r" ?\+ ?", r" ?[+,;&|] ?| and ", " "):
        parts = re.split(between, cell.strip("[]"))
        names = {str(VOID) if name == object_name(VOID) else name for name in parts}
        if names <= known.keys():
            return [known[name] for name in known if name in names]
    return [cell]


def _notes(
    root: Path, media: dict[str, list[str]], scanned: dict[str, Scanned], checked: Checked
) -> Iterator[Fault]:
    """Yield what no row names, and what keeps a dataset from being one of whole videos."""
    unused = "has no masks, and is not used" if (root / CLASS).exists() else "is named by no row"
    for name in sorted(media.keys() - checked.videos.keys()):
        yield Fault(f"{VIDEOS}/{media[name][0]}", 0, unused)
    for path in visible(root / MASKS):
        if (path.name if path.is_dir() else path.stem) not in media:
            yield Fault(f"{MASKS}/{path.name}", 0, "belongs to no video")
    if {*checked.splits.values()} == {"train"}:
        yield Fault(TABLE, 0, "has no row of valid or test: nothing will be scored")
    for one in scanned.values():
        yield from (Fault(one.inspected.media, 0, note) for note in one.video_notes)
    sparse = {name: v for name, v in checked.videos.items() if len(v.masks) < v.num_frames}
    for name, video in checked.videos.items():
        if video.thin:
            what = f"has values that are only specks or lines ({', '.join(video.thin[:10])})"
            yield Fault(f"{MASKS}/{name}", 0, f"{what}: stray greys of scaled or compressed masks?")
    yield from _reading_notes(scanned)
    if 0 < len(sparse) < len(checked.videos):
        name, video = next(iter(sparse.items()))
        what = f"covers {len(video.masks)} of {video.num_frames} frames of {name!r}"
        what += "; J and F need all frames of all videos (docs/reference/own_data.md)"
        yield Fault(MASKS, 0, what)


def _reading_notes(scanned: dict[str, Scanned]) -> Iterator[Fault]:
    """Yield how pictures and label images are read: each note once, with its first file."""
    files: dict[str, list[str]] = {}
    for one in scanned.values():
        video = one.inspected
        first = "/".join([video.media, *video.frames[:1]])
        found = [(first, note) for note in one.picture_notes]
        for file, note in (*found, (video.void, _VOID_NOTE), (video.jump, _JUMP_NOTE)):
            if file:
                files.setdefault(note, []).append(file)
    for note, (file, *others) in files.items():
        yield Fault(file, 0, f"(and {_number(len(others), 'other video')}) " * bool(others) + note)


def _model_made(rows: list[Row]) -> Iterator[Fault]:
    """Yield a note on the sentences whose masks a model made."""
    if made := [row for row in rows if row.made_by]:
        models = ", ".join(sorted({row.made_by for row in made}))
        what = f"has {_number(len(made), 'sentence')} with model-made masks ({models})"
        if scored := sum(row.split != "train" for row in made):
            what += f"; {scored} of them are scored, which measures only agreement with that model"
        yield Fault(TABLE, 0, what)


def _counts(videos: dict[str, Inspected], expressions: list[Expression]) -> str:
    objects = {
        (e.video, name)
        for e in expressions
        for name in videos[e.video].groups.get(e.instance, [e.instance])
    }
    counts = {
        "video": len(videos),
        "expression": len(expressions),
        "object": len(objects),
    }
    if any(e.recording for e in expressions):
        counts[RECORDING] = len({e.recording or (e.video,) for e in expressions})
    return ", ".join(_number(count, what) for what, count in counts.items())


def _number(count: int, what: str) -> str:
    return f"{count:,} {what}" + ("" if count == 1 else "s")
