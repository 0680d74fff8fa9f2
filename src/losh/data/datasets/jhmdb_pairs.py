"""Two clips of JHMDB-Sentences side by side, so that the sentence decides (ours).

A pair is an ordinary video with two instances; no later stage learns where the seam is. See
docs/reference/datasets.md.
"""

import hashlib
import random
from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property
from itertools import islice
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.data.clips.pairing import OTHER, SAME, Clip, draw_pairs, source_of
from losh.data.datasets.published import jhmdb_sentences as jhmdb
from losh.data.datasets.reader import DatasetReader, Expression, Video
from losh.errors import UserError

if TYPE_CHECKING:  # else a new key of a dataset would discard all frames
    from losh.core.params import PairsParams


class Reader(DatasetReader):
    """Pairs of clips. `record["pairs"]`: name -> `split`, `kind`, `clips`, annotated `frames`."""

    protocol = "a2d"
    page = "jhmdb_pairs"
    layout = jhmdb.Reader.layout
    files = jhmdb.Reader.files

    @cached_property
    def singles(self) -> jhmdb.Reader:
        """The reader of the clips."""
        return jhmdb.Reader(self.name, "jhmdb_sentences", self.root)

    @cached_property
    def texts(self) -> dict[str, str]:
        """Clip -> its sentence."""
        return {expression.video: expression.text for expression in self.singles.expressions()}

    def videos(self) -> list[Video]:
        return [self._video(name, pair) for name, pair in sorted(self.record["pairs"].items())]

    def expressions(self) -> list[Expression]:
        """Return both sentences of each pair; their set is the pair's kind."""
        return [
            Expression(pair["split"], name, str(i), str(i + 1), self.texts[clip], "", pair["kind"])
            for name, pair in sorted(self.record["pairs"].items())
            for i, clip in enumerate(pair["clips"])
        ]

    def frames(self, video: Video) -> Iterator[tuple[np.ndarray, str]]:
        """Yield the joined frames, until the shorter clip ends."""
        clips = [list(self.singles.frames(clip)) for clip in self._clips(video.video)]
        for (left, name), (right, _) in zip(*clips, strict=False):
            yield np.hstack([left, right]), name

    def masks(self, video: Video, frame: int) -> dict[str, np.ndarray]:
        """Return the left person as instance 1, the right one as 2."""
        left, right = (self.singles.masks(c, frame)[jhmdb.PERSON] for c in self._clips(video.video))
        return {
            "1": np.hstack([left, np.zeros_like(right)]),
            "2": np.hstack([np.zeros_like(left), right]),
        }

    def presence(self) -> list[tuple[str, bool]]:
        """Count clips, not pairs: without a clip, other pairs are drawn."""
        parts = {clip: jhmdb.part_of(source_of(clip)) for clip in self.texts}
        pairs = self.record["pairs"].values()
        splits = {parts[clip]: pair["split"] for pair in pairs for clip in pair["clips"]}
        there = self.singles.folders
        return [(splits[part], clip in there) for clip, part in parts.items() if part in splits]

    def choose(self, params: "PairsParams") -> dict[str, Any]:
        """Draw the pairs and their annotated frames; return the record.

        Raises:
            UserError: the clips give fewer pairs than the parameters ask for.
        """
        splits = jhmdb.SPLITS[params.split]
        # Training pairs stay within a part, so `dev` trains on a subset of the pairs of `halves`.
        fit = round(params.train_pairs * (1 - 1 / jhmdb.FOLDS))
        training = {"fit": fit, "validation": params.train_pairs - fit, "test": params.train_pairs}
        groups = [([part], "train", training[part]) for part in splits if splits[part] == "train"]
        scored = [part for part in splits if splits[part] != "train"]
        groups.append((scored, splits[scored[0]], params.test_pairs))
        pairs = {}
        for parts, split, total in groups:
            key = "train_pairs" if split == "train" else "test_pairs"
            same = round(total * (params.same_action if split == "train" else 0.5))
            for kind, count in ((SAME, same), (OTHER, total - same)):
                drawn = list(islice(draw_pairs(self._clips_of(parts), kind, params.seed), count))
                if len(drawn) < count:
                    raise UserError(
                        f"the clips in {self.root} give {len(drawn)} of {count} {split} pairs of "
                        f"the kind {kind}",
                        f"Lower datasets.{self.name}.{key}, or add the missing clips",
                    )
                for left, right in drawn:
                    clips = [left.video, right.video]
                    name = f"pair_{hashlib.sha256('/'.join(clips).encode()).hexdigest()[:12]}"
                    frames = self._draw_frames(clips, params)
                    pairs[name] = {"split": split, "kind": kind, "clips": clips, "frames": frames}
        return {"pairs": pairs}

    def _clips_of(self, parts: list[str]) -> list[Clip]:
        """Return the clips at hand whose source videos lie in these parts (`part_of`)."""
        folders = self.singles.folders
        return [
            Clip(video, folders[video].partition("/")[0], source_of(video), text)
            for video, text in sorted(self.texts.items())
            if video in folders and jhmdb.part_of(source_of(video)) in parts
        ]

    def _draw_frames(self, clips: list[str], params: "PairsParams") -> list[int]:
        """Draw 0-based frames that have both masks and both neighbours."""
        inner = range(1, min(self.singles.usable_frames(clip) for clip in clips) - 1)
        generator = random.Random(f"{params.seed}/{'/'.join(clips)}")
        return sorted(generator.sample(inner, min(params.frames, len(inner))))

    def _clips(self, name: str) -> list[Video]:
        return [self.singles.clip(clip) for clip in self.record["pairs"][name]["clips"]]

    def _video(self, name: str, pair: dict[str, Any]) -> Video:
        left, right = self._clips(name)
        return replace(
            left,
            video=name,
            split=pair["split"],
            annotated=tuple(pair["frames"]),
            masked=min(left.masked or 0, right.masked or 0),
            sources=left.sources + right.sources,
            other_files=tuple(right.files),
        )
