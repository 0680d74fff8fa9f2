"""JHMDB-Sentences: videos of one person with one description each; three frames are scored.

Layout and quirks: http://jhmdb.is.tue.mpg.de,
https://kgavrilyuk.github.io/publication/actor_action/; see docs/reference/datasets.md.
"""

import hashlib
import random
from collections import Counter
from collections.abc import Iterator
from functools import cached_property, lru_cache
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Any

import numpy as np
import scipy.io

from losh.core.media.decoding import (
    as_rows_first,
    damaged,
    decode_video,
    image_size,
    video_size,
)
from losh.core.media.pictures import read_image
from losh.core.runtime.files import exists, is_dir, is_file
from losh.core.runtime.user_files import parse_json
from losh.data.clips.pairing import source_of
from losh.data.datasets.formats import complete_names, names_in, read_csv, read_text
from losh.data.datasets.published.a2d_sentences import SENTENCES, SENTENCES_PAGE
from losh.data.datasets.reader import DatasetReader, Expression, Layout, PublishedFile, Video
from losh.errors import UserError, reason

if TYPE_CHECKING:  # else a new key of a dataset would discard all frames
    from losh.core.params import PublishedParams

SPLIT = "test"
PERSON = "1"
"""The one instance of a video; the publication gives it no id."""
SCORED_FRAMES = 3
SAMPLES = "jhmdb_sentences_samples_metadata.json"
PAGE = "http://jhmdb.is.tue.mpg.de"
FILES = "http://files.is.tue.mpg.de/jhmdb"
FOLDS = 4
"""One in so many source videos of the dev half is for validation."""
SPLITS = {
    "published": {"fit": SPLIT, "validation": SPLIT, "test": SPLIT},
    "halves": {"fit": "train", "validation": "train", "test": SPLIT},
    "swapped": {"test": "train", "fit": SPLIT, "validation": SPLIT},
    "dev": {"fit": "train", "validation": "val"},
}
"""The parameter `split` -> part of the source videos (`part_of`) -> the split that it becomes."""


def part_of(source: str) -> str:
    """Return `test` for half of the source videos; the dev half is `fit` or `validation` (ours)."""
    digest = hashlib.sha256(source.encode()).digest()
    if digest[0] % 2:
        return "test"
    return "fit" if digest[1] % FOLDS else "validation"


class Reader(DatasetReader):
    """JHMDB-Sentences, from PNGs or AVIs.

    `record["frames"]`: video -> 0-based frames that are scored; `record["split"]`: a key of SPLITS.
    """

    protocol = "a2d"
    page = "jhmdb_sentences"
    layout = Layout(
        parts={
            "frames": ("Rename_Images", "videos", "ReCompress_Videos"),
            "masks": ("puppet_mask",),
            "text": ("jhmdb_annotation.txt",),
            "samples": (SAMPLES,),
        },
        groups=(("frames", "masks", "text"),),
        variants=("Rename_Images", "videos"),
    )
    files = (
        PublishedFile(
            "Rename_Images.tar.gz",
            PAGE,
            ("frames",),
            f"{FILES}/Rename_Images.tar.gz",
            "23726fbac4bc69a726dc3daf2e7ab4c1",
        ),
        PublishedFile(
            "puppet_mask.zip",
            PAGE,
            ("masks",),
            f"{FILES}/puppet_mask.zip",
            "eebf6c6c71faa16709b709b758710d17",
        ),
        PublishedFile(
            "jhmdb_annotation.txt", SENTENCES_PAGE, ("text",), f"{SENTENCES}/jhmdb_annotation.txt"
        ),
        PublishedFile(
            SAMPLES,
            "https://github.com/mttr2021/MTTR (datasets/jhmdb_sentences)",
            ("samples",),
            optional=True,
        ),
    )

    @property
    def splits(self) -> dict[str, str]:
        """The parts in use, each with its split."""
        return SPLITS[(self.record or {}).get("split", "published")]

    @property
    def counts(self) -> dict[str, int]:
        return dict.fromkeys(("videos", "expressions"), 928 if "test" in self.splits else 461)

    @cached_property
    def folders(self) -> dict[str, str]:
        """Video -> `class/video`, of videos whose frames exist."""
        frames = self.parts["frames"]
        return {
            video: f"{label}/{video}"
            for label in names_in(frames)
            for video in (name.removesuffix(".avi") for name in names_in(frames / label))
        }

    def videos(self) -> list[Video]:
        """Return the described videos."""
        return [self.clip(video) for video in sorted({e.video for e in self.expressions()})]

    def expressions(self) -> list[Expression]:
        """Return the descriptions."""
        counted: Counter[str] = Counter()
        expressions = []
        for _, row in read_csv(self.parts["text"], ("video_id", "query")):
            video = row["video_id"]
            split = self.splits.get(part_of(source_of(video)))
            if split is None:
                continue
            expressions.append(Expression(split, video, str(counted[video]), PERSON, row["query"]))
            counted[video] += 1
        return expressions

    def frames(self, video: Video) -> Iterator[tuple[np.ndarray, str]]:
        """Yield the published PNGs or the AVI's frames, decoded."""
        if video.suffix:
            yield from ((read_image(path), str(path)) for path in video.frame_files)
            return
        frames = list(decode_video(video.media))
        if len(frames) < (video.masked or 0):
            raise damaged(f"{video.media} ends early: {len(frames)} of {video.masked} frames")
        yield from ((frame, str(video.media)) for frame in frames)

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return the person's mask: `part_mask` numbers body parts, 0 is the background."""
        path = video.mask_files[0]
        parts = read_part_mask(path)
        if frame >= parts.shape[2]:
            raise damaged(f"{path} has masks of {parts.shape[2]} frames, none of frame {frame + 1}")
        height, width = (
            image_size(video.frame_files[frame]) if video.suffix else video_size(video.media)
        )
        return {PERSON: as_rows_first(parts[:, :, frame] != 0, height, width, path)}

    def choose(self, params: "PublishedParams") -> dict[str, Any]:
        """Return the record: the scored frames, and for a training the split and its frames."""
        record = self.choose_frames(params.seed, params.require_sample_list)
        if params.split == "published":
            return record
        frames = {}
        for video, scored in record["frames"].items():
            split = SPLITS[params.split].get(part_of(source_of(video)))
            if split == "train":
                count, usable = params.train_frames, self.usable_frames(video)
                frames[video] = sorted({usable * (2 * i + 1) // (2 * count) for i in range(count)})
            elif split is not None:
                frames[video] = scored
        return record | {"split": params.split, "frames": frames}

    def usable_frames(self, name: str) -> int:
        """Count a clip's frames that have a mask and a picture."""
        video = self.clip(name)
        masked = video.masked or read_part_mask(video.mask_files[0]).shape[2]
        return min(masked, len(video.frame_names)) if video.suffix else masked

    def choose_frames(self, seed: int, must_be_published: bool) -> dict[str, Any]:
        """Return the reader's record: the published frames, or else frames drawn with the seed."""
        if "samples" in self.parts:
            return {"origin": "published", "frames": self._published_frames()}
        if must_be_published:
            raise UserError(
                f"{self.root} has no {SAMPLES}, and datasets.{self.name}.require_sample_list asks "
                "for the published test set",
                "Put that file there (docs/reference/datasets.md says where it is from), or set "
                "the parameter to false to have frames drawn",
            )
        frames = {
            video.video: self._draw(video, seed) for video in self.videos() if exists(video.media)
        }
        return {"origin": f"drawn with seed {seed}", "frames": frames}

    def _draw(self, video: Video, seed: int) -> list[int]:
        """Draw three 0-based frames with a mask and a picture.

        The draw depends only on seed and video name, so a subset gets the same frames.
        """
        usable = range(self.usable_frames(video.video))
        digest = hashlib.sha256(f"{seed}:{video.video}".encode()).digest()
        generator = random.Random(int.from_bytes(digest[:8]))
        return sorted(generator.sample(usable, min(SCORED_FRAMES, len(usable))))

    def _published_frames(self) -> dict[str, list[int]]:
        path = self.parts["samples"]
        frames: dict[str, list[int]] = {
            video.video: [] for video in self.videos() if exists(video.media)
        }
        try:
            # Rows are [video, frame path, mask path, frames, query]; the paths begin with
            # ./jhmdb_sentences/ wherever the data lie.
            for video, frame_path, *_ in parse_json(read_text(path), path):
                if video in frames:
                    frames[video].append(int(PurePosixPath(frame_path).stem) - 1)
        except (ValueError, TypeError) as error:
            raise UserError(
                f"{path} is not the published list of samples ({error})",
                "Remove it to have frames drawn with the seed",
            ) from None
        return {video: sorted(numbers) for video, numbers in frames.items()}

    def clip(self, video: str) -> Video:
        """Return one clip by its name."""
        scored = (self.record or {}).get("frames", {}).get(video, ())
        folder = self.folders.get(video, video)
        media = self.parts["frames"] / folder
        avi = self.parts["frames"] / f"{folder}.avi"
        is_avi = is_file(avi) and not is_dir(media)
        mask = self.parts["masks"] / folder / "puppet_mask.mat"
        stems = (name.removesuffix(".png") for name in names_in(media) if name.endswith(".png"))
        return Video(
            video,
            self.splits[part_of(source_of(video))],
            avi if is_avi else media,
            complete_names(stems, first=1),  # JHMDB counts its frames from 1, without gaps
            tuple(sorted(scored)),
            "" if is_avi else ".png",
            mask_files=(mask,),
            masks_in_one_file=True,
            masked=count_masks(mask),
            sources=(source_of(video),),
        )


@lru_cache(maxsize=2)
def read_part_mask(path: Path) -> np.ndarray:
    """Read `part_mask` of a puppet_mask.mat as [rows, columns, T]."""
    try:
        mask = scipy.io.loadmat(path, variable_names=["part_mask"])["part_mask"]
    except Exception as error:  # a cut file makes scipy and zlib raise nearly anything
        raise damaged(
            f"{path} is missing, truncated or without part_mask ({reason(error)})"
        ) from None
    return mask[:, :, None] if mask.ndim == 2 else mask  # MATLAB drops a last axis of one frame


def count_masks(path: Path) -> int | None:
    """Return T of `part_mask` from the file's header; None where the header cannot be read."""
    try:
        shapes = {name: shape for name, shape, _ in scipy.io.whosmat(path)}
        return (*shapes["part_mask"], 1)[2]
    except Exception:  # as in read_part_mask, which explains it
        return None
