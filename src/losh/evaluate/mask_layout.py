"""Find out how another method has named its masks: its folders, and the number of its first frame.

One naming must explain the files of all videos. A file that it leaves over would otherwise hide
that masks are scored against the wrong sentence or frame.
"""

from typing import Any

import pandas as pd

from losh.core.dataset_traits import traits_of
from losh.errors import UserError
from losh.evaluate.mask_files import MaskFiles, MaskNames
from losh.evaluate.mask_folders import DAVIS_SETS, MaskFolders, expression_key


class MaskLayout:
    """The names that the given files have for a dataset's masks.

    Args:
        index: of the dataset's stored frames.
        table: all expressions of the videos that are judged, in the dataset's order.

    Attributes:
        folders: those of each expression.
        notes: where the files are not read by the dataset's own names.
        finds_any: whether any annotated frame has a file.

    Raises:
        UserError: no naming fits, or several do, and the masks might be misread.
    """

    def __init__(self, files: MaskFiles, index: dict[str, Any], table: pd.DataFrame) -> None:
        self._files, self._names, self._videos = files, MaskNames(index), index["videos"]
        self._is_own = traits_of(index["kind"]).has_own_labels
        self.folders = MaskFolders(files, index, table)
        self.notes = [*self.folders.notes]
        folders = {name: key[0] for key, names in self.folders.of.items() for name in names}
        if index["protocol"] == "davis":
            folders |= {self._map_folder(row): row.video for row in table.itertuples()}
        self._frames = self._frame_names(folders)
        self.finds_any = any(
            self._frames[1][name].keys() & self._videos[video]["annotated"]
            for name, video in folders.items()
        )

    def masks(self, row: Any, t: int) -> list[str]:
        """Return the files of an expression in frame `t`, which counts from 0.

        That is one, unless folders are named by object.
        """
        return [self.file(name, row.video, t) for name in self.folders.of[expression_key(row)]]

    def label_map(self, row: Any, t: int) -> str:
        """Return the name of DAVIS's label map of a row's expression set."""
        return self.file(self._map_folder(row), row.video, t)

    def file(self, folder: str, video: str, t: int) -> str:
        """Return the name of the file of a video's frame `t` in one of its folders."""
        first, stems = self._frames
        usual = self._names.frame(video, t) if first is None else f"{first + t:05d}"
        return f"{folder}/{stems[folder].get(t, usual)}.png"

    def _map_folder(self, row: Any) -> str:
        ours = f"{row.expression_set}/{row.video}"
        if row.expression_set not in DAVIS_SETS or self._files.stems(ours):
            return ours
        released = f"anno_{DAVIS_SETS.index(row.expression_set)}"
        return f"{released}/{row.video}" if self._files.subfolders(released) else ours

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
                else:
                    self._doubt_frames(folders, stems)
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

    def _doubt_frames(self, folders: dict[str, str], stems: dict[str, dict[int, str]]) -> None:
        """Refuse or note files that fit another numbering as well as the dataset's own."""
        wanted = {name: {*self._videos[video]["annotated"]} for name, video in folders.items()}
        given = [name for name in folders if stems[name]]
        found = sum(len(wanted[name] & stems[name].keys()) for name in given)
        for first in (0, 1):
            read = {name: self._read(name, folders[name], first) for name in given}
            moved = [name for name in given if read[name][0] != stems[name]]
            if not moved or any(left for _, left in read.values()):
                continue
            rival = sum(len(wanted[name] & read[name][0].keys()) for name in given)
            is_ours = self._files.recorded_object(moved[0]) or self._files.is_ours(moved[0])
            if rival < found or is_ours:
                continue
            video, row = folders[moved[0]], self._videos[folders[moved[0]]]
            start, end = (self._names.frame(video, t) for t in (0, row["num_frames"] - 1))
            if self._is_own and found == sum(len(wanted[name]) for name in given):
                raise UserError(
                    f"{self._files.path}: the files in {moved[0]} may be named as the frames, "
                    f"{start} to {end}, or count from {first}",
                    "Add a mask, even an empty one, for that video's first and last frame",
                )
            self.notes.append(
                f"its files are read by the frames' own names, but may also count from {first}"
            )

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
