"""Long-RVOS: videos of a minute, in which objects leave and return.

Layout: https://github.com/iSEE-Laboratory/Long_RVOS; see docs/reference/datasets.md.
"""

from dataclasses import replace
from functools import cached_property
from typing import Any, ClassVar

import numpy as np

from losh.core.media.decoding import image_size, read_indices
from losh.core.runtime.files import exists, is_dir
from losh.data.datasets.formats import names_in, read_videos
from losh.data.datasets.reader import Layout, MetaExpressionsReader, PublishedFile, Video

SPLITS = ("train", "valid", "test")
PARTS = {"frames": "JPEGImages", "masks": "Annotations", "text": "meta_expressions.json"}


class Reader(MetaExpressionsReader):
    """Long-RVOS: one folder of 0/255 masks per object; a frame without a file does not show it."""

    protocol = "youtube_vos"
    page = "long_rvos"
    layout = Layout(
        parts={
            f"{split}_{part}": (f"{split}/{name}", f"long_rvos/{split}/{name}")
            for split in SPLITS
            for part, name in PARTS.items()
        },
        groups=tuple((f"{split}_frames", f"{split}_text") for split in SPLITS),
    )
    files: ClassVar = tuple(
        PublishedFile(
            f"{split}/{name}",
            "https://huggingface.co/datasets/iSEE-Laboratory/Long-RVOS",
            (f"{split}_{part}",),
            optional=(split, part) == ("test", "masks"),
        )
        for split in SPLITS
        for part, name in PARTS.items()
    )

    @cached_property
    def tables(self) -> dict[str, dict[str, Any]]:
        """As in the base class; a sentence's object is its `obj_id`."""
        return {
            split: read_videos(self.parts[f"{split}_text"], lambda _: True)
            for split in SPLITS
            if f"{split}_text" in self.parts
        }

    def instance_of(self, split: str, video: str, key: str, entry: dict[str, Any]) -> str:
        """Return the sentence's object."""
        return str(entry.get("obj_id", "")) if f"{split}_masks" in self.parts else ""

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance id -> mask of a frame."""
        (folder,), name = video.mask_files, f"{video.frame_names[frame]}.png"
        return {
            instance: read_indices(folder / instance / name) != 0
            if exists(folder / instance / name)
            else np.zeros(image_size(video.frame_files[frame]), bool)
            for instance in names_in(folder)
        }

    def describe_video(self, split: str, video: str, frame_names: tuple[str, ...]) -> Video:
        """Return a listed video; with masks, every frame is annotated."""
        frames = self.parts.get(f"{split}_frames", self.root / split / PARTS["frames"])
        listed = Video(video, split, frames / video, frame_names, (), ".jpg")
        masks = self.parts.get(f"{split}_masks")
        if masks is None:  # those of test may not be public
            return listed if split == "test" else replace(listed, partial=f"{video}: no masks")
        sentences = self.tables[split][video]["expressions"].values()
        folders = sorted({masks / video / str(entry.get("obj_id", "")) for entry in sentences})
        return replace(
            listed,
            annotated=tuple(range(len(frame_names))),
            mask_files=(masks / video,),
            masks_in_one_file=True,
            lacking=next((f"{path} is missing" for path in folders if not is_dir(path)), ""),
            partial=next((f"{path}: no masks" for path in folders if not names_in(path)), ""),
        )
