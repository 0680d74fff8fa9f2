"""Read the given masks of a user's videos: each sentence's own, or label maps by `object`.

What a file's values mean shows only in its whole video, and so all are read at once.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from losh.core.media.decoding import natural
from losh.core.media.images import VOID
from losh.core.media.masks import Rle, area, encode_mask, encode_runs, mask_iou, union
from losh.core.media.patches import encode_labels
from losh.core.media.soft_edges import SOFT
from losh.core.media.stores import Annotation, FrameStore
from losh.data.datasets.folder import object_name
from losh.errors import UserError, some_of
from losh.evaluate.mask_files import Closed, MaskFiles
from losh.evaluate.mask_folders import Key, expression_key, members_of, objects_of
from losh.evaluate.mask_layout import MaskLayout
from losh.evaluate.mask_pixels import COLOUR, THRESHOLD, is_soft
from losh.evaluate.moved_rows import fits_of, judge_order
from losh.evaluate.run_lengths import OF_PREDICT

_WHITE = object_name(VOID)
_Track = dict[int, Rle | UserError]
"""Annotated frame -> its mask, or why there is none."""


@dataclass
class _Folder:
    """The files of a folder in its video's annotated frames."""

    name: str
    frames: dict[int, dict[str, Rle]] = field(default_factory=dict)
    """Of those that can be read: value -> its pixels."""
    faults: dict[int, UserError] = field(default_factory=dict)
    soft: str = ""
    """The first file that looks like probabilities."""
    has_names: bool = False
    """Whether a JSON file names the objects."""
    has_void: bool = True
    """Whether the format lets 255 stand for pixels that are not scored."""

    @property
    def ids(self) -> set[str]:
        """The values besides 0."""
        return {name for codes in self.frames.values() for name in codes}


class OwnMasks:
    """The masks of all expressions of a layout.

    Attributes:
        tracks: by expression.
        notes: on how values were read, and on masks of other objects.

    Raises:
        UserError: the values of a folder could be misread, or the rows seem to have moved.
    """

    def __init__(self, files: MaskFiles, store: FrameStore, layout: MaskLayout) -> None:
        self._files, self._videos, self._layout = files, store.videos, layout
        folders = layout.folders
        self._truths = {
            video: {t: store.annotation(video, t) for t in store.videos[video]["annotated"]}
            for video in folders.rows
        }
        self.tracks, self.notes = dict[Key, _Track](), list[str]()
        maps = {video: self._read(video, video, True) for video in sorted(folders.maps)}
        self._are_labels = any(
            len(one.ids) > 1 or (one.ids and len({x.instance for x in folders.rows[video]}) > 1)
            for video, one in maps.items()
        )
        fits = {}
        for video, rows in folders.rows.items():
            if video in maps and self._is_label_map(maps[video], rows):
                self._take_labels(maps[video], rows)
            else:
                self._take_masks(video, rows)
            is_sure = video in folders.named - folders.numbered
            if not is_sure and len({row.instance for row in rows}) > 1:
                fits[video] = self._fits(video, rows)
        self.notes += judge_order(files.path, folders, fits)

    def _read(self, name: str, video: str, by_index: bool) -> _Folder:
        folder = _Folder(name)
        for t, truth in self._truths[video].items():
            file = self._layout.file(name, video, t)
            try:
                if (codes := self._files.objects(file, truth.size)) is not None:
                    folder.frames[t] = {name: code for name, code in codes.items() if area(code)}
                    folder.has_names, folder.has_void = True, False
                    continue
                values = self._files.values(file, truth.size, by_index)
            except Closed:
                raise
            except UserError as error:
                folder.faults[t] = error
                continue
            mask, most = values > 0, int(values.max())
            if (values[mask] == most).all():
                folder.frames[t] = {object_name(most): encode_mask(mask)} if most > 0 else {}
            else:
                found = encode_labels(np.where(mask, values, 0))
                folder.frames[t] = {object_name(value): code for value, code in found.items()}
                folder.soft = folder.soft or (file if is_soft(values) else "")
            folder.has_void &= not self._files.is_tiff(file)
        return folder

    def _is_label_map(self, folder: _Folder, rows: list[Any]) -> bool:
        """Whether the values in VIDEO/FRAME.png name objects; else they are one sentence's mask."""
        ids, video = folder.ids, rows[0].video
        if not ids:
            return False
        if len(ids) > 1 or folder.has_names or len({row.instance for row in rows}) > 1:
            return True
        if self._is_truth(folder, video):
            # Black and white masks of `losh predict` may be exact, also where `none` is right.
            return not (ids == {_WHITE} and self._files.is_ours(video))
        if not (self._are_labels and ids <= objects_of(self._videos[video])):
            return False
        # Among label maps, a lone id on its own object is a tracker that has lost the others.
        (value,), lead = ids, 0.0
        for t, codes in folder.frames.items():
            if mask := codes.get(value):
                true = self._truths[video][t].codes
                lead += mask_iou(mask, true.get(value)) - mask_iou(mask, true.get(rows[0].instance))
        return lead > 0

    def _objects(self, folder: _Folder, video: str) -> dict[str, str]:
        """Return each value's object, as the reader of a user's masks/ has it; void has none."""
        ids, known = folder.ids, objects_of(self._videos[video])
        if ids == {_WHITE} and len(known) == 1 and not folder.has_names:
            return {_WHITE: min(known)}
        if folder.has_void and _WHITE not in known and 1 < len(ids) < SOFT:
            ids -= {_WHITE} if max(map(int, ids - {_WHITE})) < VOID - 1 else set()
        return {name: name for name in ids}

    def _is_truth(self, folder: _Folder, video: str) -> bool:
        """Whether a folder's label maps are the labels themselves."""
        objects, known = self._objects(folder, video), objects_of(self._videos[video])
        return all(
            {objects[name]: code["counts"] for name, code in codes.items() if name in objects}
            == {
                n: x["counts"]
                for n, x in self._truths[video][t].codes.items()
                if n in known and area(x)
            }
            for t, codes in folder.frames.items()
        )

    def _take_labels(self, folder: _Folder, rows: list[Any]) -> None:
        video = rows[0].video
        objects, known = self._objects(folder, video), objects_of(self._videos[video])
        meant = [members_of(row, self._videos[video]) if known else None for row in rows]
        if not self._is_truth(folder, video):
            unknown = sorted({*objects.values()} - known, key=natural)
            needs_ids = folder.ids != {_WHITE} and any(one is not None for one in meant)
            if needs_ids and self._files.is_ours(video):
                what = f"{video} is of `losh predict`, which does not know your objects' ids"
                raise UserError(f"{self._files.path}: {what}", OF_PREDICT)
            if unknown:
                self._refuse_pictures(folder)
            if unknown and any(meant):
                what = f"{video} has the values {some_of([x.lstrip('0') for x in unknown])}"
                if len(unknown) == len(objects):
                    raise UserError(
                        f"{self._files.path}: {what}, but its objects are "
                        f"{some_of(sorted(known, key=natural))}",
                        "Give each object the id that it has in your labels, or save each "
                        "sentence's masks as VIDEO/SENTENCE/FRAME.png",
                    )
                self._note("ids that the labels lack count only for `all`", f": {what}")
        self._note("its files are read as label maps, by the column `object`")
        if len(objects) < len(folder.ids):
            self._note("pixels of 255 are read as no object")
        for row, members in zip(rows, meant, strict=True):
            values = [x for x, name in objects.items() if members is None or name in members]
            self.tracks[expression_key(row)] = self._track(video, [folder], values)

    def _take_masks(self, video: str, rows: list[Any]) -> None:
        of = self._layout.folders.of
        names = {name for row in rows for name in of[expression_key(row)]}
        read = {name: self._read(name, video, False) for name in sorted(names)}
        for row in rows:
            folders = [read[name] for name in of[expression_key(row)]]
            for folder in (one for one in folders if len(one.ids) > 1):
                self._refuse_pictures(folder)
                members = members_of(row, self._videos[video])
                if members is not None and not folder.ids <= {*members}:
                    values = some_of([x.lstrip("0") for x in sorted(folder.ids, key=natural)])
                    raise UserError(
                        f"{self._files.path}: {folder.name} is not a binary mask: its files have "
                        f"the values {values}",
                        "Save the sentence's object alone, or label maps as VIDEO/FRAME.png",
                    )
            self.tracks[expression_key(row)] = self._track(video, folders, None)

    def _refuse_pictures(self, folder: _Folder) -> None:
        """Refuse a folder whose several values are no ids."""
        if not folder.has_names and any(int(value) >= COLOUR for value in folder.ids):
            raise UserError(
                f"{self._files.path}: {folder.name} has colours, which name no objects",
                "Save indexed or grey PNGs with the objects' ids, or each sentence's masks alone",
            )
        if folder.soft:
            what = f"{folder.soft} is not a binary mask: it has greys between black and white"
            raise UserError(f"{self._files.path}: {what}", THRESHOLD)

    def _track(self, video: str, folders: list[_Folder], values: Iterable[str] | None) -> _Track:
        """Join the pixels of some values, or of all, in each annotated frame."""
        track, wanted = _Track(), None if values is None else {*values}
        for t, truth in self._truths[video].items():
            if faults := [one.faults[t] for one in folders if t in one.faults]:
                track[t] = faults[0]
                continue
            found = (pair for one in folders for pair in one.frames[t].items())
            codes = [code for value, code in found if wanted is None or value in wanted]
            track[t] = union(codes) if codes else _empty(truth)
        return track

    def _fits(self, video: str, rows: list[Any]) -> tuple[list[str], np.ndarray]:
        instances = sorted(objects_of(self._videos[video]) | {row.instance for row in rows})
        tracks, truths = [self.tracks[expression_key(row)] for row in rows], self._truths[video]
        masks = [
            [code if isinstance(code := track[t], dict) else _empty(truth) for track in tracks]
            for t, truth in truths.items()
        ]
        fits = fits_of(masks, [*truths.values()], instances)
        # A mask that is missing throughout says nothing, where an empty one says `none`.
        fits[[not any(isinstance(x, dict) for x in track.values()) for track in tracks]] = 0
        return instances, fits

    def _note(self, what: str, example: str = "") -> None:
        if not any(note.startswith(what) for note in self.notes):
            self.notes.append(what + example)


def _empty(truth: Annotation) -> Rle:
    return encode_runs([truth.size[0] * truth.size[1]], truth.size)
