"""Refer-YouTube-VOS: masks in train, and in valid as its authors released it.

Layout: https://youtube-vos.org/dataset/rvos/ and https://github.com/skynbe/Refer-Youtube-VOS; see
docs/reference/datasets.md.
"""

from collections.abc import Sequence
from functools import cached_property
from pathlib import Path
from typing import Any, ClassVar

import numpy as np

from losh.core.media.decoding import read_indices, split_objects
from losh.core.runtime.files import exists
from losh.data.datasets.formats import names_in, read_videos
from losh.data.datasets.reader import Layout, MetaExpressionsReader, PublishedFile, Video
from losh.errors import UserError

SPLITS = ("train", "valid")
PAGE = "https://youtube-vos.org/dataset/rvos/"
CHALLENGE = "valid/meta_expressions_challenge.json"
"""The table of the validation set with masks: its 202 videos alone, and with `obj_id`."""


class Reader(MetaExpressionsReader):
    """Refer-YouTube-VOS: every fifth frame; in train each has its masks."""

    protocol = "youtube_vos"
    page = "refer_youtube_vos"
    counts: ClassVar = {"train videos": 3471, "valid videos": 202}
    layout = Layout(
        parts={
            "train_frames": ("train/JPEGImages",),
            "train_masks": ("train/Annotations",),
            "train_text": ("meta_expressions/train/meta_expressions.json",),
            "valid_frames": ("valid/JPEGImages",),
            "valid_masks": ("valid/Annotations",),
            "valid_text": ("meta_expressions/valid/meta_expressions.json", CHALLENGE),
            "test_text": ("meta_expressions/test/meta_expressions.json",),
        },
        groups=(("train_frames", "train_masks", "train_text"), ("valid_frames", "valid_text")),
        variants=(CHALLENGE,),
    )
    files = (
        PublishedFile("train.zip", PAGE, ("train_frames", "train_masks")),
        PublishedFile("valid.zip", PAGE, ("valid_frames",)),
        PublishedFile("meta_expressions.zip", PAGE, ("train_text", "valid_text")),
        PublishedFile("meta_expressions_test.zip", PAGE, ("test_text",), optional=True),
        PublishedFile(
            "the validation set with masks, as valid",
            "https://github.com/skynbe/Refer-Youtube-VOS/issues/7",
            ("valid_masks",),
            optional=True,
        ),
    )

    @cached_property
    def tables(self) -> dict[str, dict[str, Any]]:
        """As in the base class; a sentence's object is its `obj_id`.

        Raises:
            UserError: see `_without_test`.
        """
        paths = {
            split: self.parts[f"{split}_text"] for split in SPLITS if f"{split}_text" in self.parts
        }
        if exists(self.root / CHALLENGE):  # the masks' folders follow its ids
            paths["valid"] = self.root / CHALLENGE
        tables = {split: read_videos(path, _has_object) for split, path in paths.items()}
        if "valid" in tables:
            tables["valid"] = self._without_test(tables["valid"])
        return tables

    def _without_test(self, table: dict[str, Any]) -> dict[str, Any]:
        """Drop the test videos, which the competition's table of valid lists too.

        Test's table was withdrawn. Without it, the folders of frames tell which videos are valid's.

        Raises:
            UserError: there are frames of more videos than valid has.
        """
        if "test_text" in self.parts:
            hidden = read_videos(self.parts["test_text"], _has_object)
            return {video: entry for video, entry in table.items() if video not in hidden}
        folder = self.root / self.layout.parts["valid_frames"][0]
        count = self.counts["valid videos"]
        existing = set(names_in(folder)) & table.keys()
        if len(existing) > count:
            raise UserError(
                f"{folder} has {len(existing)} videos, not {count}: it is YouTube-VOS 2019's "
                "validation set, which includes Refer-YouTube-VOS's test videos",
                f"Replace {folder.parent} by the valid.zip of {PAGE}, or by the validation set "
                "with masks (docs/reference/datasets.md#refer-youtube-vos)",
            )
        whole = len(existing) == count
        return {video: entry for video, entry in table.items() if video in existing or not whole}

    @cached_property
    def _has_first_masks(self) -> bool:
        """Whether valid's masks are YouTube-VOS 2019's, of each object's first frame alone."""
        masks = frames = 0
        for video, entry in self.tables.get("valid", {}).items():
            names = names_in(self._mask_folder("valid", video))
            if count := sum(name.endswith(".png") for name in names):
                masks, frames = masks + count, frames + len(entry["frames"])
        return masks < frames / 2

    def notes(self, videos: Sequence[Video]) -> list[str]:
        """Say why valid will get no score, if so."""
        valid = {video.video for video in videos if video.split == "valid"}
        masked = {video.video for video in videos if video.annotated} & valid
        if not valid or any(one.instance for one in self.expressions() if one.video in masked):
            return []
        why = "valid has no masks"
        if self._has_first_masks:
            why = "valid is YouTube-VOS 2019's download, whose masks of first frames are not read"
        elif masked:
            why = f"valid's sentences have no obj_id without {CHALLENGE}"
        return [
            f"{why}, so evaluate writes a submission and no score. For a score, take the "
            "validation set with masks (docs/reference/datasets.md#refer-youtube-vos)"
        ]

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance id -> mask of a frame."""
        name, folder = video.frame_names[frame], self._mask_folder(video.split, video.video)
        if folders := self._subfolders(video.split, video.video):
            return {key: read_indices(folder / key / f"{name}.png") != 0 for key in folders}
        expressions = self.tables[video.split][video.video]["expressions"]
        referred = {
            self.instance_of(video.split, video.video, key, entry)
            for key, entry in expressions.items()
        }
        return split_objects(read_indices(folder / f"{name}.png"), referred - {""})

    def numbered_masks(self, video: Video) -> list[Sequence[Path]]:
        """Return the palette masks; those in a folder per instance have 0 and 255."""
        return [] if self._subfolders(video.split, video.video) else [video.mask_files]

    def instance_of(self, split: str, video: str, key: str, entry: dict[str, Any]) -> str:
        """Return the referred instance.

        It is the expression itself where expressions have folders of masks, else obj_id, else
        unknown.
        """
        folders = self._subfolders(split, video)
        if folders and set(folders) != self._objects(split, video):
            return key if key in folders else ""
        return str(entry.get("obj_id", "")).strip()

    def _objects(self, split: str, video: str) -> set[str]:
        entries = self.tables[split][video]["expressions"].values()
        return {str(entry.get("obj_id", "")).strip() for entry in entries}

    def _subfolders(self, split: str, video: str) -> list[str]:
        """Return the instances with a folder of masks; empty for palette masks.

        Valid's masks have the form of a submission: Annotations/<video>/<expression>/<frame>.png,
        0 and 255. Expressions count from 0 and objects from 1, so folders by object are told apart.
        """
        if split != "valid":
            return []
        existing = set(names_in(self._mask_folder(split, video)))
        objects = self._objects(split, video)
        if existing == objects:
            return sorted(objects)
        return [key for key in self.tables[split][video]["expressions"] if key in existing]

    def describe_video(self, split: str, video: str, frame_names: tuple[str, ...]) -> Video:
        """Return a listed video; in valid, the frames of which a mask exists are annotated."""
        keys = self._subfolders(split, video)
        masks = self._mask_folder(split, video)
        folders = [masks / key for key in keys] or [masks]
        has_masks = f"{split}_masks" in self.parts and (
            split == "train" or not self._has_first_masks
        )
        if split == "train" or not has_masks:
            annotated = tuple(range(len(frame_names))) if has_masks else ()
        else:
            existing = {name for folder in folders for name in names_in(folder)}
            annotated = tuple(t for t, name in enumerate(frame_names) if f"{name}.png" in existing)
        # The first folder's files come first: one for each annotated frame.
        files = [folder / f"{frame_names[t]}.png" for folder in folders for t in annotated]
        media = self.root / self.layout.parts[f"{split}_frames"][0] / video
        sentences, partial = len(self.tables[split][video]["expressions"]), ""
        if has_masks and len(annotated) < len(frame_names):
            partial = f"{masks}: masks of {len(annotated)} of {len(frame_names)} frames"
        elif 0 < len(keys) < sentences and set(keys) != self._objects(split, video):
            partial = f"{masks}: masks of {len(keys)} of {sentences} expressions"
        return Video(
            video, split, media, frame_names, annotated, ".jpg", tuple(files), partial=partial
        )

    def _mask_folder(self, split: str, video: str) -> Path:
        return self.root / self.layout.parts[f"{split}_masks"][0] / video


def _has_object(entry: dict[str, Any]) -> bool:
    return str(entry.get("obj_id", 0)).isdigit()  # valid.json has none
