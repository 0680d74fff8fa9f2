"""Track objects through one video as the section zero_shot says, shot by shot."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache, partial
from itertools import chain, islice

import numpy as np
import torch

from losh.core.media.masks import Rle
from losh.core.media.videos import Picture, Size, Video
from losh.core.params import ZeroShotParams
from losh.core.runtime.progress import Progress
from losh.networks.pretrained.computing import is_best
from losh.video_tool.pretrained.prompts import Outline, Prompt
from losh.video_tool.pretrained.sam2 import Sam2, Track, load_sam2
from losh.video_tool.tracking.clicks import apply_clicks
from losh.video_tool.tracking.correcting import Masks, correct
from losh.video_tool.tracking.image_operations import colour_histogram
from losh.video_tool.tracking.outlining import outline
from losh.video_tool.tracking.propagation import has_neighbours
from losh.video_tool.tracking.shot_boundaries import find_shots
from losh.video_tool.tracking.thresholds import CROSS_SHOT_SIMILARITY
from losh.video_tool.tracking.track import Scores, Tracking, images_of
from losh.video_tool.tracking.track_repair import repair_track

KEPT_FRAMES = 50 << 20
"""Bytes of the frames that are kept for further objects that start in them."""


@dataclass(frozen=True)
class Shot:
    """The frames between two cuts, as a video of their own."""

    whole: Video
    numbers: range
    scores: Scores = field(default_factory=dict)

    @property
    def count(self) -> int:
        """See Video."""
        return len(self.numbers)

    @property
    def size(self) -> Size:
        """That of the whole video."""
        return self.whole.size

    def frames(self, start: int = 0) -> Iterator[Picture]:
        """See Video."""
        return islice(self.whole.frames(self.numbers.start + start), self.count - start)

    def own(self, prompts: Sequence[Prompt]) -> list[Prompt]:
        """Return the prompts that lie in it, with frames counted from its first."""
        first = self.numbers.start
        return [replace(p, frame=p.frame - first) for p in prompts if p.frame in self.numbers]

    @property
    def part(self) -> slice:
        """Selects its frames from a list of all."""
        return slice(self.numbers.start, self.numbers.stop)


class ShotTracker:
    """Tracks and corrects objects, and remembers SAM 2's confidence in their masks.

    No track crosses a cut. A shot without a prompt gets the object only if SAM 2 finds something
    there that has its colours (ours).
    """

    def __init__(self, video: Video, params: ZeroShotParams, device: torch.device) -> None:
        self.video, self.params, self.device = video, params, device
        is_published = is_best(params, device)
        self.step = 1 if is_published else params.sam2_step
        self.side = None if is_published else params.sam2_track_side
        # To reach a frame, a video is decoded from the key frame before it.
        fit = max(1, KEPT_FRAMES // (3 * video.size[0] * video.size[1]))
        self._image = lru_cache(fit)(partial(_image, video))
        self._encoded = lru_cache(1)(lambda t: load_sam2(params, device).encode(self._image(t)))
        self._outlines: dict[tuple[int, str], tuple[Rle | None, float]] = {}

    @cached_property
    def shots(self) -> list[Shot]:
        """In order; one unless `zero_shot.cuts` is set."""
        parts = find_shots(self.video) if self.params.cuts else [range(self.video.count)]
        return [Shot(self.video, numbers) for numbers in parts]

    @property
    def sam(self) -> Sam2:
        """SAM 2 at the side at which it tracks."""
        sam = load_sam2(self.params, self.device)
        return sam.at_most(self.side or sam.side)

    def track(
        self, objects: Sequence[Sequence[Prompt]], repairs: bool = True
    ) -> list[list[Rle | None]]:
        """Return each object's mask in every frame; see `Tracking.track` and `repair_track`."""
        masks: list[list[Rle | None]] = [[None] * self.video.count for _ in objects]
        for shot in self.shots:
            given = {i: own for i, prompts in enumerate(objects) if (own := shot.own(prompts))}
            given |= self._reidentified(shot, masks, set(given), forwards=True)
            self._track(shot, given, masks, repairs)
        for shot in self.shots[-2::-1]:
            known = {i for i, of_object in enumerate(masks) if any(of_object[shot.part])}
            self._track(
                shot, self._reidentified(shot, masks, known, forwards=False), masks, repairs
            )
        return masks

    def correct(
        self, masks: Masks, clicks: Sequence[Prompt], keys: Sequence[Prompt]
    ) -> list[Rle | None]:
        """Return an object's masks after prompts, each within its own shot; see `correct`."""
        corrected = list(masks)
        for shot in self.shots:
            if own := shot.own(clicks):
                apply, again = partial(self._apply, shot), partial(self._retrack, shot)
                corrected[shot.part] = correct(masks[shot.part], own, apply, again, shot.own(keys))
                for t, pair in enumerate(zip(masks[shot.part], corrected[shot.part], strict=True)):
                    old, new = (one["counts"] if one else "" for one in pair)
                    if (t, old) in shot.scores:  # a mask that is joined to another keeps its score
                        shot.scores.setdefault((t, new), shot.scores[t, old])
        return corrected

    def confidences(self, masks: Masks) -> dict[int, float]:
        """Return by frame the confidence in those of an object's masks that were tracked here."""
        return {
            t: shot.scores[key]
            for shot in self.shots
            for t in shot.numbers
            if (mask := masks[t])
            and (key := (t - shot.numbers.start, mask["counts"])) in shot.scores
        }

    def outline(self, prompt: Prompt) -> Rle | None:
        """Return the mask of a box or a rough mask at full detail; see `outline`."""
        shot = next(shot for shot in self.shots if prompt.frame in shot.numbers)
        return self._outlined(shot, shot.own([prompt]))[0].mask

    def _outlined(self, shot: Shot, prompts: list[Prompt]) -> list[Prompt]:
        """Return an object's prompts, led by the sharp outline of the first."""
        first = prompts[0]
        if first.point and not first.by_user:
            return prompts
        t = shot.numbers[first.frame]
        if (key := (t, repr(first))) not in self._outlines:
            sam = load_sam2(self.params, self.device)
            if first.point:
                readings = sam.segment(self._encoded(t), first.point, several=True)
                self._outlines[key] = max(readings, key=lambda one: one[1], default=(None, 0.0))
            else:
                self._outlines[key] = outline(sam, self._image(t), first)
        mask, quality = self._outlines[key]
        if not mask:
            return prompts
        shot.scores[first.frame, mask["counts"]] = quality
        return [Outline(first.frame, mask=mask, by_user=first.by_user), *prompts]

    def _track(
        self,
        shot: Shot,
        given: dict[int, list[Prompt]],
        masks: list[list[Rle | None]],
        repairs: bool,
    ) -> None:
        if not given:
            return
        bar = Progress(given.values(), "outline closely", unit="object", leave=False)
        objects = [self._outlined(shot, prompts) for prompts in bar]
        touch = any(map(has_neighbours, chain(*objects)))  # a border between two needs the detail
        sam = load_sam2(self.params, self.device) if touch else self.sam
        tracks, retrack = self._tracking(sam, shot).track(objects), partial(self._retrack, shot)
        for i, prompts, own in zip(given, objects, tracks, strict=True):
            if prompts[0].mask:
                own[prompts[0].frame] = prompts[0].mask  # tracking gives it back coarser
            masks[i][shot.part] = repair_track(own, prompts, retrack) if repairs else own

    def _tracking(self, sam: Sam2, shot: Shot) -> Tracking:
        is_tight, distractor_aware = self.side is not None, bool(self.params.cuts)
        return Tracking(sam, shot, self.step, is_tight, distractor_aware, shot.scores)

    def _retrack(
        self, shot: Shot, prompts: Sequence[Prompt], numbers: range
    ) -> Iterator[tuple[int, Rle | None]]:
        return self._tracking(self.sam, shot).retrack(prompts, numbers)

    def _apply(self, shot: Shot, mask: Rle | None, clicks: Sequence[Prompt]) -> Rle | None:
        t, sam = clicks[0].frame, load_sam2(self.params, self.device)
        encoded = partial(self._encoded, shot.numbers[t])
        if new := apply_clicks(sam, self._image(shot.numbers[t]), mask, clicks, encoded):
            shot.scores[t, new["counts"]] = 1.0  # the user has seen to it
        return new

    def _reidentified(
        self, shot: Shot, masks: Sequence[Masks], known: set[int], forwards: bool
    ) -> dict[int, list[Prompt]]:
        """Return prompts for the objects that enter a shot from the frames before or after it."""
        numbers, found = shot.numbers, {}
        beside = range(numbers.start)[::-1] if forwards else range(numbers.stop, self.video.count)
        edge = numbers[0 if forwards else -1]
        encoded = lru_cache(2)(lambda t: self.sam.encode(self._image(t)))  # objects share both
        for i in sorted(set(range(len(masks))) - known):
            t, last = next(((t, mask) for t in beside if (mask := masks[i][t])), (0, None))
            if last is None:
                continue
            before, after = self._image(t), self._image(edge)
            probe = Track(self.sam, encoded(t), Outline(0, mask=last), 2)
            probe.advance(encoded(edge))
            if (
                probe.mask
                and colour_histogram(before, last) @ colour_histogram(after, probe.mask)
                > CROSS_SHOT_SIMILARITY
            ):
                found[i] = shot.own([Prompt(edge, mask=probe.mask)])
        return found


def _image(video: Video, t: int) -> np.ndarray:
    return next(images_of(video, range(t, t + 1)))
