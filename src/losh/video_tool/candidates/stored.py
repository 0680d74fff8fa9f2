"""The files of the stage find_candidates, and the tracker that chooses among their candidates."""

import gzip
import json
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Literal

from losh.core.media.masks import encode, mask_iou
from losh.core.media.videos import Picture, Video
from losh.core.params.zero_shot import ChoiceRule
from losh.core.runtime.files import atomic_write
from losh.errors import UserError
from losh.inference.interface import Tracker
from losh.video_tool.candidates.candidate import Candidate, Candidates, Expressions, FoundObject

STORED = "score", "masks", "fits", "cues"
"""The fields of a candidate that a file holds."""
START = "start"
"""The cue in which a stored candidate keeps its `frame`, counted among the video's frames."""


@dataclass(frozen=True)
class CandidateTracker:
    """A `Tracker` that chooses among candidates that have been followed before."""

    find: Callable[[Video, Expressions], Candidates]
    """Finds the candidates of a video, or reads them."""
    prompt: Literal["long", "short"]
    """Which expression they were looked for by."""
    rule: ChoiceRule
    chooser: Tracker | None = None
    """Its mask of the long expression says how well a candidate fits, in place of `fits`."""
    all_tracked: bool = True
    """False if the candidates that no rule chooses have masks in key frames only."""

    def start[F: Picture](
        self, video: Video[F], sentences: Expressions
    ) -> Generator[tuple[F, list[FoundObject]]]:
        """See Tracker.

        Raises:
            UserError: the rule needs masks of candidates that were not followed.
        """
        from losh.video_tool.candidates.rules import choose  # imports torch

        if not self.all_tracked and (self.rule == "union" or self.chooser is not None):
            raise UserError(
                "evaluate.chooser and evaluate.candidates: union need every candidate's masks",
                "Set zero_shot.track_all to true",
            )
        candidates = self.find(video, sentences)
        options = {pair: candidates[prompt_of(pair, self.prompt)] for pair in sentences}
        if self.chooser is not None and self.rule == "long_short":
            _compare(self.chooser, video, sentences, options)
        objects = [_objects(options[x], choose(options[x], x[0], self.rule)) for x in sentences]
        for frame, *found in zip(video.frames(), *objects, strict=False):
            yield frame, found


def _compare(
    chooser: Tracker,
    video: Video,
    sentences: Expressions,
    options: dict[tuple[str, str], list[Candidate]],
) -> None:
    """Set `fits` to the mean IoU, over the frames, of a candidate and the chooser's object."""
    for pair in sentences:
        for candidate in options[pair]:
            candidate.fits[pair[0]] = 0.0
    for t, (_, objects) in enumerate(chooser.start(video, sentences)):
        for pair, chosen in dict(zip(sentences, objects, strict=True)).items():
            for candidate in options[pair]:
                if (rle := candidate.masks[t]) and (other := encode(chosen.mask(rle["size"]))):
                    candidate.fits[pair[0]] += mask_iou(rle, other) / video.count


def _objects(options: list[Candidate], chosen: list[Candidate]) -> Iterator[FoundObject]:
    """Yield the union of the chosen candidates in each frame, with the first outlines there."""
    starts = [(start_of(one), one) for one in options]
    first = start_of(chosen[0]) if chosen else None
    for t in count():
        outlines = [mask for start, one in starts if start == t and (mask := one.masks[t])]
        yield replace(FoundObject.in_frame(chosen, t), starting=outlines, is_start=t == first)


def prompt_of(expressions: tuple[str, str], prompt: str) -> str:
    """Return the expression of a (long, short) pair by which objects are looked for."""
    return expressions[prompt == "short"]


def start_of(candidate: Candidate) -> int:
    """Return the frame in which a stored candidate's track starts.

    Where its file does not say so, or that frame has no mask, it is that of its largest mask.
    """
    start = candidate.cues.get(START)
    return int(start) if start is not None and candidate.masks[int(start)] else candidate.frame


def write_candidates(path: Path, candidates: Candidates) -> None:
    """Write a video's candidates as compressed JSON; equal ones give equal bytes."""
    values = {
        prompt: [{key: getattr(one, key) for key in STORED} for one in candidates[prompt]]
        for prompt in sorted(candidates)
    }
    with atomic_write(path) as part:
        part.write_bytes(gzip.compress(json.dumps(values).encode(), mtime=0))


def read_candidates(path: Path) -> Candidates:
    """Read what `write_candidates` wrote."""
    values = json.loads(gzip.decompress(path.read_bytes()))
    return {
        prompt: [Candidate(**candidate) for candidate in values_of_prompt]
        for prompt, values_of_prompt in values.items()
    }
