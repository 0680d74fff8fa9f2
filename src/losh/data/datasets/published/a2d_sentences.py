"""A2D-Sentences; the generated MovingShapes have the same layout.

Layout and quirks: https://kgavrilyuk.github.io/publication/actor_action/ and the A2D release's
README; see docs/reference/datasets.md.
"""

import io
from collections import Counter
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

import h5py
import numpy as np

from losh.core.media.decoding import as_rows_first, damaged, decode_video, read_bytes, video_size
from losh.core.runtime.limits import check_size
from losh.data.datasets.formats import names_in, read_csv, read_rows, read_text
from losh.data.datasets.reader import (
    UNNAMED,
    DatasetReader,
    Expression,
    Layout,
    PublishedFile,
    Video,
)
from losh.errors import UserError, reason

SUBSETS = {"0": "train", "1": "test"}
COPIED_INSTANCE = "1 (copy)"
"""A mistake of the annotation (video T6bNPuKV-wY): a second description of instance 1."""
A2D_PAGE = "https://web.eecs.umich.edu/~jjcorso/r/a2d/"
SENTENCES_PAGE = "https://kgavrilyuk.github.io/publication/actor_action/"
SENTENCES = "https://kgavrilyuk.github.io/actor_action"


class Reader(DatasetReader):
    """A2D-Sentences: short clips, 3 to 5 annotated frames each, one description per actor."""

    protocol = "a2d"
    page = "a2d_sentences"
    layout = Layout(
        parts={
            "videoset": ("Release/videoset.csv", "videoset.csv"),
            "clips": ("Release/clips320H", "Release/CLIPS320", "clips320H", "CLIPS320"),
            "text": ("text_annotations/a2d_annotation.txt", "a2d_annotation.txt"),
            "masks": (
                "text_annotations/a2d_annotation_with_instances",
                "a2d_annotation_with_instances",
            ),
            "missed": ("text_annotations/a2d_missed_videos.txt", "a2d_missed_videos.txt"),
        },
        groups=(("videoset", "clips", "text", "masks"),),
    )
    files = (
        PublishedFile(
            "A2D_main_1_0.tar.bz",
            A2D_PAGE,
            ("videoset", "clips"),
            "https://web.eecs.umich.edu/~jjcorso/bigshare/A2D_main_1_0.tar.bz",
        ),
        PublishedFile(
            "a2d_annotation.txt", SENTENCES_PAGE, ("text",), f"{SENTENCES}/a2d_annotation.txt"
        ),
        PublishedFile("a2d_annotation_with_instances.zip", SENTENCES_PAGE, ("masks",)),
        PublishedFile(
            "a2d_missed_videos.txt",
            SENTENCES_PAGE,
            ("missed",),
            f"{SENTENCES}/a2d_missed_videos.txt",
        ),
    )

    @property
    def counts(self) -> dict[str, int]:
        """Published counts, without one faulty row of 6,655 and without unused videos."""
        if self.kind == "moving_shapes":  # it has only the layout
            return {}
        return {"videos": 3782 - len(self.unused), "expressions": 6654, "annotated frames": 11860}

    @cached_property
    def unused(self) -> frozenset[str]:
        """Videos of the release that nobody described: the publication leaves them out."""
        missed = self.parts.get("missed")
        return frozenset(read_text(missed).split()) if missed else frozenset()

    @cached_property
    def splits(self) -> dict[str, str]:
        """Video -> split, without the videos that nobody described."""
        return {video: SUBSETS[row[8]] for video, row in self._videoset.items()}

    @cached_property
    def _videoset(self) -> dict[str, list[str]]:
        path = self.parts["videoset"]
        rows: dict[str, list[str]] = {}
        for number, row in read_rows(path):
            if len(row) < 9 or row[8].strip() not in SUBSETS:
                raise UserError(
                    f"{path}:{number} is not a row of A2D's videoset",
                    "It has nine columns, the last of which is 0 or 1",
                )
            if row[0].strip() not in self.unused:
                rows[row[0].strip()] = [cell.strip() for cell in row]
        return rows

    def videos(self) -> list[Video]:
        """Return the listed videos, sorted by (split, video)."""
        described = {expression.video for expression in self.expressions()}
        videos = [self._video(video, video in described) for video in self.splits]
        return sorted(videos, key=lambda video: (video.split, video.video))

    def expressions(self) -> list[Expression]:
        """Return the descriptions; `expression_id` counts within a video."""
        counted: Counter[str] = Counter()
        expressions = []
        for number, row in read_csv(self.parts["text"], ("video_id", "instance_id", "query")):
            video, instance = row["video_id"], row["instance_id"]
            if instance == COPIED_INSTANCE or video in self.unused:
                continue
            if not instance.isdigit():
                raise UserError(
                    f"{self.parts['text']}:{number} has the instance {instance!r}",
                    "An instance is a whole number",
                )
            expressions.append(
                Expression(
                    self.splits.get(video, ""),
                    video,
                    str(counted[video]),
                    str(int(instance)),
                    row["query"],
                    row.get("short_query", ""),
                    alike=row.get("alike", ""),  # MovingShapes
                    alike_subject=row.get("alike_subject", ""),
                )
            )
            counted[video] += 1
        return expressions

    def frames(self, video: Video) -> Iterator[tuple[np.ndarray, str]]:
        """Yield the decoded frames of the clip."""
        for frame in decode_video(video.media):
            yield frame, str(video.media)

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return instance id -> mask; the file's masks are transposed, as MATLAB wrote them.

        As in MTTR and LoSh, an id takes the mask at its first position. Other masks are objects
        that no sentence describes, and stay targets of the matching.
        """
        path = video.mask_files[video.annotated.index(frame)]
        instances, stacked = _read_h5(path)
        stacked = stacked[None] if stacked.ndim == 2 else stacked  # MATLAB drops an axis of one
        if stacked.ndim != 3 or len(stacked) < len(instances):
            raise damaged(
                f"{path} has {len(instances)} instances but masks of shape {stacked.shape}"
            )
        height, width = video_size(video.media)
        names = {instances.index(instance): instance for instance in instances}
        return {
            names.get(i, f"{UNNAMED}{i}"): as_rows_first(mask != 0, height, width, path)
            for i, mask in enumerate(stacked)
            if i in names or mask.any()
        }

    def _video(self, video: str, is_described: bool) -> Video:
        folder = self.parts["masks"] / video
        files = [
            name
            for name in names_in(folder)
            if len(name) == 8 and name.endswith(".h5") and name[:5].isdigit()
        ]
        # videoset.csv counts the frames of A2D's own annotation, of which these masks were made.
        listed, lacking, partial = self._videoset[video][7], "", ""
        if is_described and not files:
            lacking = f"{folder} has no masks, and a2d_missed_videos.txt does not name the video"
        elif is_described and listed.isdecimal() and len(files) < int(listed):
            partial = f"{folder}: masks of {len(files)} of {listed} annotated frames"
        return Video(
            video,
            self.splits[video],
            self.parts["clips"] / f"{video}.mp4",
            (),
            tuple(int(name[:5]) - 1 for name in files),  # published frame numbers begin at 1
            mask_files=tuple(folder / name for name in files),
            lacking=lacking,
            partial=partial,
        )


def _read_h5(path: Path) -> tuple[list[str], np.ndarray]:
    """Return the instance ids, and `reMask` as stored."""
    data = io.BytesIO(read_bytes(path))  # HDF5 locks a file that it opens, which some NFS refuse
    try:
        with h5py.File(data, "r") as file:
            ids = np.asarray(file["instance"]).reshape(-1)
            check_size(f"{path}: reMask", file["reMask"].nbytes)
            return [str(int(number)) for number in ids], np.asarray(file["reMask"])
    except KeyError as error:
        raise UserError(
            f"{path} lacks `instance` or `reMask` ({error.args[0]})",
            "Use the annotation with instances, not A2D's own",
        ) from None
    except (OSError, RuntimeError, ValueError, TypeError) as error:
        raise damaged(f"{path} is truncated or not an HDF5 file ({reason(error)})") from None
