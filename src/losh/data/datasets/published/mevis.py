"""MeViS: a sentence means all of the objects that it names.

Layout: https://github.com/henghuiding/MeViS; see docs/reference/datasets.md.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import Any, ClassVar

import numpy as np

from losh.core.media.decoding import NOTHING, damaged, image_size
from losh.core.media.masks import mask_of_code
from losh.core.runtime.files import exists
from losh.data.datasets.formats import MaskDict, read_videos
from losh.data.datasets.reader import (
    Expression,
    Layout,
    MetaExpressionsReader,
    PublishedFile,
    Video,
)
from losh.errors import UserError

PARTS = {
    "frames": ("JPEGImages",),
    "text": (
        "meta_expressions.json",
        "meta_expressions_v2.json",
        "meta_expressions_v2_release.json",
    ),
    "masks": ("mask_dict.json",),
}
"""Part -> its file in a split's folder, by the releases' names."""
NEEDED = {
    "train": ("frames", "text", "masks"),
    "valid_u": ("frames", "text", "masks"),
    "valid": ("frames", "text"),
}
"""Split -> its parts: the masks of `valid` are not public."""
RELEASES = {
    "v1": {"train": 23051, "valid_u": 793, "valid": 2236},
    "v2": {"train": 27502, "valid_u": 907, "valid": 2523},
}
"""Sentences of each split. Both releases have the same videos; their scores do not compare."""


class Reader(MetaExpressionsReader):
    """MeViS: several objects per sentence, masks as run-length codes."""

    protocol = "mevis"
    page = "mevis"
    counts: ClassVar = {"train videos": 1662, "valid_u videos": 50, "valid videos": 140}
    layout = Layout(
        parts={
            f"{split}_{part}": tuple(f"{split}/{name}" for name in PARTS[part])
            for split, parts in NEEDED.items()
            for part in parts
        },
        groups=tuple(tuple(f"{split}_{part}" for part in parts) for split, parts in NEEDED.items()),
    )
    files = tuple(
        PublishedFile(
            split,
            "https://github.com/henghuiding/MeViS",
            tuple(f"{split}_{part}" for part in parts),
        )
        for split, parts in NEEDED.items()
    )

    @cached_property
    def tables(self) -> dict[str, dict[str, Any]]:
        """As in the base class; a sentence's objects are its `anno_id`."""
        tables: dict[str, dict[str, Any]] = {}
        for split, needed in NEEDED.items():
            existing = [part for part in needed if f"{split}_{part}" in self.parts]
            if not existing:
                continue
            if existing != list(needed):
                lacking = next(part for part in needed if part not in existing)
                raise UserError(
                    f"{self.root} has {split}/{PARTS[existing[0]][0]}, but no "
                    f"{split}/{PARTS[lacking][0]}",
                    f"Fetch it, or take the split {split} away",
                )
            has_object = _has_objects if "masks" in needed else lambda _: True
            tables[split] = read_videos(self.parts[f"{split}_text"], has_object)
        return tables

    @property
    def release(self) -> str:
        """`v1` or `v2`, by the number of sentences in each split; `unknown` of any other."""
        counts = {
            split: sum(len(entry["expressions"]) for entry in table.values())
            for split, table in self.tables.items()
        }
        matching = (name for name, sizes in RELEASES.items() if counts.items() <= sizes.items())
        return next(matching, "unknown")

    def expressions(self) -> list[Expression]:
        """Return the expressions; as published, not those of a training video of one frame."""
        return [one for one in super().expressions() if one.video not in self._stills]

    def notes(self, videos: Sequence[Video]) -> list[str]:
        """Say which of several tables is read, and count the videos that lose their sentences."""
        notes = []
        for split in self.tables:
            taken, *others = (name for name in PARTS["text"] if exists(self.root / split / name))
            if others:
                notes.append(
                    f"{split}/{taken} is read, and not {' or '.join(others)} beside it. For that "
                    f"release, move {taken} out of the source, and use its own mask_dict.json"
                )
        if count := sum(video.video in self._stills for video in videos):
            how = "as in the released code, their sentences are left out"
            notes.append(f"{count} training video(s) have one frame; {how}")
        return notes

    @cached_property
    def _stills(self) -> set[str]:
        videos = self.tables.get("train", {})
        return {video for video, entry in videos.items() if len(entry["frames"]) < 2}

    def instance_of(self, split: str, video: str, key: str, entry: dict[str, Any]) -> str:
        """Return the sentence's objects as one instance; the masks of `valid` are not public."""
        return _instance(entry["anno_id"]) if "masks" in NEEDED[split] else ""

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance id -> mask of a frame: objects by their anno_id, and `video`'s unions.

        Objects that are not visible, and the instance of a sentence without objects, are empty.
        """
        size = image_size(video.frame_files[frame])
        sentences = self.tables[video.split][video.video]["expressions"].values()
        ids = _members([number for sentence in sentences for number in sentence["anno_id"]])
        objects = {number: self._mask(video, number, frame, size) for number in ids}
        unions = {
            name: np.logical_or.reduce([objects[member] for member in members])
            for name, members in video.unions.items()
        }
        has_empty = any(not sentence["anno_id"] for sentence in sentences)
        return objects | unions | ({NOTHING: np.zeros(size, bool)} if has_empty else {})

    @cached_property
    def _mask_dicts(self) -> dict[str, MaskDict]:
        return {
            split: MaskDict(self.parts[f"{split}_masks"])
            for split in self.tables
            if "masks" in NEEDED[split]
        }

    def describe_video(self, split: str, video: str, frame_names: tuple[str, ...]) -> Video:
        """Return a listed video, with the unions of objects that its sentences mean."""
        media = self.parts[f"{split}_frames"] / video
        if "masks" not in NEEDED[split]:
            return Video(video, split, media, frame_names, (), ".jpg")
        sentences = self.tables[split][video]["expressions"].values()
        groups = [sentence["anno_id"] for sentence in sentences]
        return Video(
            video,
            split,
            media,
            frame_names,
            tuple(range(len(frame_names))),
            ".jpg",
            mask_files=(self.parts[f"{split}_masks"], self.parts[f"{split}_text"]),
            masks_in_one_file=True,
            unions={_instance(ids): _members(ids) for ids in groups if len(set(ids)) > 1},
        )

    def _mask(self, video: Video, number: str, frame: int, size: tuple[int, int]) -> np.ndarray:
        """Return an object's mask of a frame, bool of `size`."""
        codes, frames = self._mask_dicts[video.split].codes(number), len(video.frame_names)
        what = f"{video.masks_at(frame)}: object {number}"
        if len(codes) != frames:
            raise damaged(f"{what} has {len(codes)} masks, but the video has {frames} frames")
        if codes[frame] is None:
            return np.zeros(size, bool)
        try:
            mask = mask_of_code(codes[frame])
        except ValueError as error:
            raise damaged(f"{what} {error}") from None
        if mask.shape != size:
            raise damaged(
                f"{what} has a mask of {mask.shape[0]} x {mask.shape[1]}, but the frame is "
                f"{size[0]} x {size[1]}"
            )
        return mask


def _has_objects(entry: dict[str, Any]) -> bool:
    ids = entry.get("anno_id")
    return isinstance(ids, list) and all(str(number).isdecimal() for number in ids)


def _members(ids: list[Any]) -> tuple[str, ...]:
    return tuple(sorted({str(number) for number in ids}, key=int))


def _instance(ids: list[Any]) -> str:
    """Return the instance that a sentence refers to: an object, several joined by +, or NOTHING."""
    return "+".join(_members(ids)) or NOTHING
