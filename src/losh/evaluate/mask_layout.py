"""Find out how another method has named its masks: its folders, and the number of its first frame.

One naming must explain the files of all videos. A file that it leaves over would otherwise hide
that masks are scored against the wrong sentence or frame.
"""

from collections.abc import Iterable
from typing import Any

import pandas as pd

from losh.errors import UserError
from losh.evaluate.mask_files import MaskFiles, MaskNames

_DAVIS_SETS = ("annot1", "annot1_full_video", "annot2", "annot2_full_video")
"""In the order of ReferFormer's table of sentences, which later methods use too."""
_Key = tuple[str, str, str]


def expression_key(row: Any) -> _Key:
    """Return what identifies the expression of a table's row or of a sample."""
    return row.video, row.expression_set, row.expression_id


class MaskLayout:
    """The names that the given files have for a dataset's masks.

    Args:
        index: of the dataset's stored frames.
        expressions: its whole table.

    Attributes:
        notes: where the files are not read by the dataset's own names.
        finds_any: whether any annotated frame has a file.

    Raises:
        UserError: no naming fits, and the masks might be misread.
    """

    def __init__(self, files: MaskFiles, index: dict[str, Any], expressions: pd.DataFrame) -> None:
        self._files, self._names, self._videos = files, MaskNames(index), index["videos"]
        self._is_davis, self.notes = index["protocol"] == "davis", list[str]()
        scored = expressions.loc[expressions["split"] != "train", "video"]
        scored = {video for video in scored if self._videos.get(video, {}).get("annotated")}
        table = expressions[expressions["video"].isin(scored)]
        self._folders = self._expression_folders(table)
        folders = {folder: video for (video, _, _), folder in self._folders.items()}
        if self._is_davis:
            folders |= {self._map_folder(row): row.video for row in table.itertuples()}
        self._frames = self._frame_names(folders)
        self.finds_any = any(
            self._frames[1][name].keys() & self._videos[video]["annotated"]
            for name, video in folders.items()
        )

    def mask(self, row: Any, t: int) -> str:
        """Return the name of an expression's mask in frame `t`, which counts from 0."""
        return self._file(self._folders[expression_key(row)], row.video, t)

    def label_map(self, row: Any, t: int) -> str:
        """Return the name of DAVIS's label map of a row's expression set."""
        return self._file(self._map_folder(row), row.video, t)

    def _file(self, folder: str, video: str, t: int) -> str:
        first, stems = self._frames
        usual = self._names.frame(video, t) if first is None else f"{first + t:05d}"
        return f"{folder}/{stems[folder].get(t, usual)}.png"

    def _map_folder(self, row: Any) -> str:
        ours = f"{row.expression_set}/{row.video}"
        if row.expression_set not in _DAVIS_SETS or self._files.stems(ours):
            return ours
        released = f"anno_{_DAVIS_SETS.index(row.expression_set)}"
        return f"{released}/{row.video}" if self._files.subfolders(released) else ours

    def _namings(self, table: pd.DataFrame) -> dict[str, dict[_Key, str]]:
        """Return each known way to name the expressions' folders, by the note that it needs."""
        keys = [expression_key(row) for row in table.itertuples()]

        def folders(names: Iterable[Any]) -> dict[_Key, str]:
            return {key: f"{key[0]}/{name}" for key, name in zip(keys, names, strict=True)}

        namings = {
            "": dict(zip(keys, map(self._names.expression, table.itertuples()), strict=True))
        }
        if self._is_davis and table["expression_set"].isin(_DAVIS_SETS).all():
            # That table sorts the objects' numbers as text.
            place = table.sort_values("instance").groupby(["video", "expression_set"]).cumcount()
            numbers = 4 * place[table.index] + table["expression_set"].map(_DAVIS_SETS.index)
            namings["its folders are read as sentence 4 x (object - 1) + set"] = folders(numbers)
        else:
            counted = folders(table.groupby("video").cumcount() + 1)
            namings["its folders 1, 2, ... are read as each video's sentences in order"] = counted
        return namings

    def _expression_folders(self, table: pd.DataFrame) -> dict[_Key, str]:
        below = {video: self._files.subfolders(video) for video in table["video"].unique()}
        present = {f"{video}/{name}" for video, names in below.items() for name in names}
        namings, counts = self._namings(table), table["video"].value_counts()
        note = min(namings, key=lambda one: len(present - {*namings[one].values()}))
        chosen = namings[note]
        if surplus := sorted(present - {*chosen.values()}):
            videos = {name.rpartition("/")[0] for name in surplus}
            lacking = [x for key, x in chosen.items() if key[0] in videos and x not in present]
            if lacking or note:
                example = namings[""][next(key for key in chosen if key[0] in videos)]
                raise UserError(
                    f"{self._files.path}: no sentence fits the folder {surplus[0]}, so the others "
                    "may be numbered in another way too",
                    f"Name the folders like {example}, by the expression_id in data/short_text",
                )
            note = f"{len(surplus)} folder(s) of no sentence are not read, such as {surplus[0]}"
        self.notes += filter(None, [note])
        # For a single sentence, `losh predict --masks` makes no further folder.
        flat = {video for video, names in below.items() if counts[video] == 1 and not names}
        flat = {video for video in flat if self._files.stems(video) and not self._is_davis}
        return {key: key[0] if key[0] in flat else folder for key, folder in chosen.items()}

    def _frame_names(self, folders: dict[str, str]) -> tuple[int | None, dict[str, dict[int, str]]]:
        """Return the first frame's number (None: the dataset's names), and each folder's frames.

        Args:
            folders: folder -> its video.
        """
        surplus = {}
        for first in (None, 0, 1):
            read = {name: self._read(name, video, first) for name, video in folders.items()}
            stems = {name: frames for name, (frames, _) in read.items()}
            left = {name: others for name, (_, others) in read.items() if others}
            is_whole = any(
                len(stems[n]) == self._videos[v]["num_frames"] for n, v in folders.items()
            )
            if not left and (first is None or is_whole):
                if first is not None:
                    self.notes.append(f"its frames are read as counted from {first}")
                return first, stems
            if first is None:
                surplus, by_name = left, stems
        for folder, others in surplus.items():
            video, row = folders[folder], self._videos[folders[folder]]
            ends = [self._names.frame(video, t) for t in (0, row["num_frames"] - 1)]
            # Refer-YouTube-VOS names every fifth frame, and methods may mask those between too.
            skips = (
                all(map(str.isdecimal, ends)) and int(ends[1]) - int(ends[0]) >= row["num_frames"]
            )
            if not (skips and by_name[folder].keys() >= {*row["annotated"]}):
                raise UserError(
                    f"{self._files.path} has {folder}/{others[0]}.png, but that video's frames "
                    f"are {ends[0]} to {ends[1]}, so its masks may be of other frames",
                    "Name each file after its frame, and remove those of no frame",
                )
        self.notes.append("masks between the dataset's frames are not read")
        return None, by_name

    def _read(self, folder: str, video: str, first: int | None) -> tuple[dict[int, str], list[str]]:
        """Return frame -> the stem of its file, and the numbered files that are of no frame."""
        count = self._videos[video]["num_frames"]
        names = [
            self._names.frame(video, t) if first is None else str(first + t) for t in range(count)
        ]
        known = {name.lstrip("0"): t for t, name in enumerate(names)}
        known |= {name: t for t, name in enumerate(names)} | ({video: 0} if count == 1 else {})
        frames, others = dict[int, str](), []
        for stem in sorted(self._files.stems(folder)):
            t = known.get(stem, known.get(stem.lstrip("0")))
            if t is not None and t not in frames:
                frames[t] = stem
            elif stem.isdecimal():
                others.append(stem)
        return frames, others
