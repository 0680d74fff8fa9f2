"""Join two training clips of JHMDB-Sentences side by side as they are loaded (ours).

The pairs follow the rules of the dataset `jhmdb_pairs`, but only the single clips, their flow and
their cached features are stored. Every epoch therefore has new pairs at no cost.
"""

import math
from dataclasses import replace
from functools import cached_property

import numpy as np
import torch
import torch.nn.functional as F

from losh.data.clips.augmentation import AugmentedClips, RandomStream
from losh.data.clips.dataset import FLOW_STRIDE, ClipRequest, LoadedClip
from losh.data.clips.pairing import OTHER, SAME, Clip, action_of, kind_of, look_different, source_of
from losh.data.clips.samples import Sample
from losh.networks.pretrained.frozen.recipe import ALIGNED_STRIDE, STRIDE

_KEPT = 0.95
"""Least share of the mask's pixels in a narrowed clip, of what the best place keeps."""
_WAYS = ("forward", "backward")
_FEATURE_STRIDES = STRIDE, ALIGNED_STRIDE


class PairedClips(AugmentedClips):
    """Augmented clips, of which `params.pairs` gives some a second clip on their left or right.

    Each of the two is augmented by itself. A clip without a fitting partner stays alone.
    """

    def _augmented(self, request: ClipRequest) -> LoadedClip:
        """Return the clip or the pair that the request's seed draws."""
        first = super()._augmented(request)
        rng = np.random.default_rng((*request.seed, RandomStream.PAIRING))
        if rng.random() >= self.params.pairs.probability:
            return first
        index = self._draw_partner(first.samples[0], rng)
        if index is None:
            return first
        second = super()._augmented(ClipRequest(index, (*request.seed, RandomStream.PARTNER)))
        # A crop that misses its object is replaced by another clip, which may not fit.
        if second.samples[0].video != self.groups[index][0].video:
            return first
        alike = not look_different(_described(first.samples[0]), _described(second.samples[0]))
        if (aspect := self.params.pairs.aspect) is not None:
            first, second = (_narrowed(clip, aspect, rng) for clip in (first, second))
        return _join(first, second, alike) if rng.random() < 0.5 else _join(second, first, alike)

    @cached_property
    def _videos(self) -> dict[str, dict[str, tuple[Clip, list[int]]]]:
        """Dataset -> video that may be paired -> its description, and the indices of its groups."""
        videos: dict[str, dict[str, tuple[Clip, list[int]]]] = {}
        for index, (sample, *_) in enumerate(self.groups):
            clip = _described(sample)
            is_jhmdb = self.frames[sample.dataset].index["kind"] == "jhmdb_sentences"
            if is_jhmdb and not clip.names_a_side:
                of_dataset = videos.setdefault(sample.dataset, {})
                of_dataset.setdefault(sample.video, (clip, []))[1].append(index)
        return videos

    def _draw_partner(self, sample: Sample, rng: np.random.Generator) -> int | None:
        """Draw the index of a group that the sample's sentence does not fit, nor the reverse."""
        videos = self._videos.get(sample.dataset, {})
        if sample.video not in videos:
            return None
        own = videos[sample.video][0]
        for kind in (SAME, OTHER) if rng.random() < self.params.pairs.same_action else (OTHER,):
            if partners := [found for clip, found in videos.values() if kind_of(own, clip) == kind]:
                return int(rng.choice(partners[rng.integers(len(partners))]))
        return None


def _described(sample: Sample) -> Clip:
    return Clip(sample.video, action_of(sample.video), source_of(sample.video), sample.long)


def _cell_width(clip: LoadedClip) -> int:
    """Return the step in px at which a clip can be cut: of its flow, or of its cached features."""
    return max([FLOW_STRIDE, *_FEATURE_STRIDES[: len(clip.features)]])


def _columns(clip: LoadedClip, start: int, stop: int) -> LoadedClip:
    """Cut a clip to the pixel columns from `start` to `stop`, both multiples of `_cell_width`."""

    def cells(stride: int) -> slice:
        return slice(start // stride, stop // stride)

    parts = zip(clip.features, _FEATURE_STRIDES, strict=False)
    return replace(
        clip,
        frames=clip.frames[:, :, start:stop],
        masks=clip.masks[..., start:stop],
        flow=clip.flow and clip.flow | {w: clip.flow[w][..., cells(FLOW_STRIDE)] for w in _WAYS},
        features=tuple(x[:, :, cells(stride)] for x, stride in parts),
    )


def _narrowed(clip: LoadedClip, aspect: float, rng: np.random.Generator) -> LoadedClip:
    """Cut a clip to `aspect` times its height, at a random place that keeps most of its masks."""
    (height, width), step = clip.frames.shape[1:3], _cell_width(clip)
    asked = max(1, round(aspect * height / FLOW_STRIDE)) * FLOW_STRIDE
    strip = math.ceil(asked / step) * step
    if strip >= width:
        return clip
    kept = clip.masks.sum((0, 1, 2)).unfold(0, strip, step).sum(1).numpy()
    start = step * int(rng.choice(np.flatnonzero(kept >= _KEPT * kept.max())))
    return _columns(clip, start, start + strip)


def _join(left: LoadedClip, right: LoadedClip, alike: bool) -> LoadedClip:
    """Put two clips side by side, with the expressions and instances of both.

    The left one loses some columns, so that the seam lies between two cells of flow and features.
    The lower one is padded with black. Boxes follow from the masks.

    Args:
        alike: whether each clip's short text may fit the other's person too.
    """
    step = _cell_width(left)
    left = _columns(left, 0, left.frames.shape[2] // step * step)
    own, other = left.masks, right.masks
    masks = _side_by_side(
        torch.cat([own, own.new_zeros(len(other), *own.shape[1:])]),
        torch.cat([other.new_zeros(len(own), *other.shape[1:]), other]),
        axis=3,
    )
    of_left, of_right = left.referred, [len(own) + i for i in right.referred]
    rivals = [of_right] * len(of_left) + [of_left] * len(of_right)
    return LoadedClip(
        samples=left.samples + right.samples,
        frames=_side_by_side(left.frames, right.frames, axis=2),
        masks=masks,
        referred=of_left + of_right,
        visible=torch.cat([left.visible, right.visible]),
        flow=_join_flow(left.flow, right.flow) if left.flow and right.flow else None,
        long=left.long + right.long,
        short=left.short + right.short,
        rows=[list(range(len(masks))) for _ in rivals],
        alike=[sorted(set(others)) if alike else [] for others in rivals],
        features=tuple(
            _side_by_side(*both, axis=2) for both in zip(left.features, right.features, strict=True)
        ),
    )


def _join_flow(left: dict[str, np.ndarray], right: dict[str, np.ndarray]) -> dict[str, np.ndarray]:
    """Join two `LoadedClip.flow`. A neighbour counts only if both have it."""
    joined = {"neighbour": left["neighbour"], "valid": left["valid"] & right["valid"]}
    for way in _WAYS:
        fields = torch.from_numpy(left[way]), torch.from_numpy(right[way])
        joined[way] = _side_by_side(*fields, axis=4).numpy()
    return joined


def _side_by_side(left: torch.Tensor, right: torch.Tensor, axis: int) -> torch.Tensor:
    """Concatenate along the columns, `axis`. The axis before it, the rows, is padded with zeros."""
    rows = max(x.shape[axis - 1] for x in (left, right))
    later = (0, 0) * (left.ndim - axis)
    return torch.cat([F.pad(x, (*later, 0, rows - x.shape[axis - 1])) for x in (left, right)], axis)
