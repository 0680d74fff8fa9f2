"""Refer-DAVIS17: DAVIS 2017 and the text files of its expressions.

Layout: https://davischallenge.org/davis2017/code.html (unsupervised, 480p) and the expressions of
Khoreva et al., ACCV 2018; see docs/reference/datasets.md.

The sentences number the objects of 2017, in DAVIS/Annotations. The published score uses the later
unsupervised annotation (arXiv 1905.00737), whose objects may differ.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import ClassVar

import numpy as np

from losh.core.media.decoding import damaged, read_indices, split_objects
from losh.core.media.images import VOID
from losh.core.media.masks import Rle, encode_mask
from losh.core.runtime.files import is_dir
from losh.data.datasets.formats import complete_names, names_in, read_text
from losh.data.datasets.reader import DatasetReader, Expression, Layout, PublishedFile, Video
from losh.errors import UserError

ENCODINGS = {
    "annot1": "utf-8-sig",
    "annot1_full_video": "utf-8-sig",
    "annot2": "latin-1",
    "annot2_full_video": "latin-1",
}
"""Expression set (annotator; first frame or full video seen) -> published encoding of its file."""
SPELLING = {"clasic-car": "classic-car", "dog-scale": "dogs-scale", "motor-bike": "motorbike"}
"""Mistakes of the published text files -> the videos' names."""
LINE = re.compile(r"(?P<video>\S+)\s+(?P<object>\d+)\s+(?P<text>.*)")
QUOTES = '"“”'
DAVIS = "https://data.vision.ee.ethz.ch/csergi/share/davis"
KHOREVA = "https://www.mpi-inf.mpg.de"


class Reader(DatasetReader):
    """Refer-DAVIS17: every frame annotated; four sets of expressions."""

    protocol = "davis"
    page = "refer_davis17"
    counts: ClassVar = {"train videos": 60, "valid videos": 30}
    layout = Layout(
        parts={
            name: (f"{folder}/{path}", path)
            for name, (folder, path) in {
                "frames": ("DAVIS", "JPEGImages/480p"),
                "masks": ("DAVIS", "Annotations_unsupervised/480p"),
                "objects": ("DAVIS", "Annotations/480p"),
                "train": ("DAVIS", "ImageSets/2017/train.txt"),
                "valid": ("DAVIS", "ImageSets/2017/val.txt"),
                **{name: ("davis_text_annotations", f"Davis17_{name}.txt") for name in ENCODINGS},
            }.items()
        },
        groups=(("frames", "masks", "valid", *ENCODINGS), ("frames", "masks", "train", *ENCODINGS)),
    )
    files = (
        PublishedFile(
            "DAVIS-2017-Unsupervised-trainval-480p.zip",
            "https://davischallenge.org/davis2017/code.html",
            ("frames", "masks", "train", "valid"),
            f"{DAVIS}/DAVIS-2017-Unsupervised-trainval-480p.zip",
        ),
        PublishedFile(
            "davis_text_annotations.zip",
            f"{KHOREVA}/departments/computer-vision-and-machine-learning/research/"
            "video-segmentation/video-object-segmentation-with-language-referring-expressions",
            tuple(ENCODINGS),
            f"{KHOREVA}/fileadmin/inf/d2/khoreva/davis_text_annotations.zip",
        ),
        PublishedFile(
            "DAVIS-2017-trainval-480p.zip",
            "https://davischallenge.org/davis2017/code.html",
            ("objects",),
            f"{DAVIS}/DAVIS-2017-trainval-480p.zip",
            optional=True,
        ),
    )

    @cached_property
    def splits(self) -> dict[str, str]:
        """Video -> split (train, or valid for DAVIS' val), of the existing lists."""
        return {
            video: split
            for split in ("train", "valid")
            if split in self.parts
            for video in read_text(self.parts[split]).split()
        }

    def videos(self) -> list[Video]:
        """Return the listed videos, sorted by (split, video)."""
        videos = [self._video(video, split) for video, split in self.splits.items()]
        return sorted(videos, key=lambda video: (video.split, video.video))

    def expressions(self) -> list[Expression]:
        """Return the expressions of listed videos, set by set; ids count within video and set."""
        return [
            expression
            for name in ENCODINGS
            for expression in self._read_set(name)
            if expression.split
        ]

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return object id -> mask of a frame; void pixels, if any, are the mask of id VOID."""
        return self._read_masks(video, video.mask_files[frame])

    def benchmark_codes(self, video: Video, frame: int) -> dict[str, Rle] | None:
        """Return the unsupervised annotation, where `masks` are those of 2017."""
        if not video.other_files:
            return None
        masks = self._read_masks(video, video.other_files[frame])
        return {name: encode_mask(mask) for name, mask in masks.items()}

    def numbered_masks(self, video: Video) -> list[Sequence[Path]]:
        """Return the masks of both annotations."""
        return [video.mask_files, video.other_files]

    def _read_masks(self, video: Video, file: Path) -> dict[str, np.ndarray]:
        indices = read_indices(file)
        void = indices == VOID
        objects = split_objects(indices, self._objects.get(video.video, ()))
        return objects | {str(VOID): void} if void.any() else objects

    @cached_property
    def _objects(self) -> dict[str, set[str]]:
        objects: dict[str, set[str]] = {}
        for expression in self.expressions():
            objects.setdefault(expression.video, set()).add(expression.instance)
        return objects

    def _read_set(self, name: str) -> Iterator[Expression]:
        path = self.parts[name]
        counted: Counter[str] = Counter()
        # Not splitlines(): Latin-1 text may contain characters that it takes for line ends.
        for number, line in enumerate(read_text(path, ENCODINGS[name]).split("\n"), start=1):
            if not line.strip():
                continue
            match = LINE.fullmatch(line.strip())
            if match is None:
                raise damaged(
                    f'{path}:{number} is not `video object "expression"` ({line.strip()[:60]!r})'
                )
            video = SPELLING.get(match["video"], match["video"])
            if {"train", "valid"} <= self.parts.keys() and video not in self.splits:
                raise UserError(
                    f"{path}:{number} names the video {video}, which ImageSets/2017 does not have",
                    "Correct the name",
                )
            yield Expression(
                self.splits.get(video, ""),
                video,
                str(counted[video]),
                str(int(match["object"])),
                match["text"].strip().strip(QUOTES).strip(),  # those within the text stay
                "",
                name,
            )
            counted[video] += 1

    def _video(self, video: str, split: str) -> Video:
        media, masks = self.parts["frames"] / video, self.parts["masks"] / video
        # DAVIS counts its frames from 0 and annotates all of them: a gap is a missing file.
        stems = (
            PurePosixPath(name).stem
            for name in names_in(media) + names_in(masks)
            if name.endswith((".jpg", ".png"))
        )
        names = complete_names(stems, first=0)
        files = tuple(masks / f"{name}.png" for name in names)
        found = Video(video, split, media, names, tuple(range(len(names))), ".jpg", files)
        if "objects" in self.parts and is_dir(folder := self.parts["objects"] / video):
            of_2017 = tuple(folder / file.name for file in files)
            return replace(found, mask_files=of_2017, other_files=files)
        return found
