"""Refer-YouTube-VOS: masks in train and, since 2026, perhaps in valid.

Layout: https://youtube-vos.org/dataset/rvos/ and https://github.com/skynbe/Refer-Youtube-VOS; see
docs/reference/datasets.md.
"""

from functools import cached_property
from pathlib import Path
from typing import Any, ClassVar

import numpy as np

from losh.core.media.decoding import read_indices, split_objects
from losh.data.datasets.formats import names_in, read_videos
from losh.data.datasets.reader import Layout, MetaExpressionsReader, PublishedFile, Video

SPLITS = ("train", "valid")
PAGE = "https://youtube-vos.org/dataset/rvos/"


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
            "valid_text": ("meta_expressions/valid/meta_expressions.json",),
            "test_text": ("meta_expressions/test/meta_expressions.json",),
        },
        groups=(("train_frames", "train_masks", "train_text"), ("valid_frames", "valid_text")),
    )
    files = (
        PublishedFile("train.zip", PAGE, ("train_frames", "train_masks")),
        PublishedFile("valid.zip", PAGE, ("valid_frames",)),
        PublishedFile("meta_expressions.zip", PAGE, ("train_text", "valid_text")),
        PublishedFile("meta_expressions_test.zip", PAGE, ("test_text",), optional=True),
        PublishedFile(
            "the validation masks, as valid/Annotations",
            "https://github.com/skynbe/Refer-Youtube-VOS (issue 7)",
            ("valid_masks",),
            optional=True,
        ),
    )

    @cached_property
    def tables(self) -> dict[str, dict[str, Any]]:
        """As in the base class; a sentence's object is its `obj_id`.

        The published valid.json lists the videos of the test set too: they are left out where
        test.json exists.
        """
        tables = {
            split: read_videos(self.parts[f"{split}_text"], _has_object)
            for split in SPLITS
            if f"{split}_text" in self.parts
        }
        if "valid" in tables and "test_text" in self.parts:
            hidden = read_videos(self.parts["test_text"], _has_object)
            tables["valid"] = {
                video: entry for video, entry in tables["valid"].items() if video not in hidden
            }
        return tables

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance id -> mask of a frame."""
        name, folder = video.frame_names[frame], self._mask_folder(video.split, video.video)
        if folders := self._expression_folders(video.split, video.video):
            return {key: read_indices(folder / key / f"{name}.png") != 0 for key in folders}
        expressions = self.tables[video.split][video.video]["expressions"]
        referred = {
            self.instance_of(video.split, video.video, key, entry)
            for key, entry in expressions.items()
        }
        return split_objects(read_indices(folder / f"{name}.png"), referred - {""})

    def instance_of(self, split: str, video: str, key: str, entry: dict[str, Any]) -> str:
        """Return the referred instance.

        It is the expression itself where it has a folder of masks, else obj_id, else unknown.
        """
        if folders := self._expression_folders(split, video):
            return key if key in folders else ""
        return str(entry.get("obj_id", "")).strip()

    def _expression_folders(self, split: str, video: str) -> list[str]:
        """Return the expressions with masks of their own; empty for palette masks.

        Valid's masks may have the form of a submission: Annotations/<video>/<expression>/
        <frame>.png, 0 and 255.
        """
        if split != "valid":
            return []
        existing = set(names_in(self._mask_folder(split, video)))
        return [key for key in self.tables[split][video]["expressions"] if key in existing]

    def describe_video(self, split: str, video: str, frame_names: tuple[str, ...]) -> Video:
        """Return a listed video; in valid, the frames of which a mask exists are annotated."""
        keys = self._expression_folders(split, video)
        masks = self._mask_folder(split, video)
        folders = [masks / key for key in keys] or [masks]
        if split == "train":
            annotated = tuple(range(len(frame_names))) if "train_masks" in self.parts else ()
        else:
            existing = {name for folder in folders for name in names_in(folder)}
            annotated = tuple(t for t, name in enumerate(frame_names) if f"{name}.png" in existing)
        # The first folder's files come first: one for each annotated frame.
        files = [folder / f"{frame_names[t]}.png" for folder in folders for t in annotated]
        media = self.root / self.layout.parts[f"{split}_frames"][0] / video
        sentences, partial = len(self.tables[split][video]["expressions"]), ""
        if f"{split}_masks" in self.parts and len(annotated) < len(frame_names):
            partial = f"{masks}: masks of {len(annotated)} of {len(frame_names)} frames"
        elif 0 < len(keys) < sentences:
            partial = f"{masks}: masks of {len(keys)} of {sentences} expressions"
        return Video(
            video, split, media, frame_names, annotated, ".jpg", tuple(files), partial=partial
        )

    def _mask_folder(self, split: str, video: str) -> Path:
        return self.root / self.layout.parts[f"{split}_masks"][0] / video


def _has_object(entry: dict[str, Any]) -> bool:
    return str(entry.get("obj_id", 0)).isdigit()  # valid.json has none
