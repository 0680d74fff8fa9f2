"""Join two training clips of JHMDB-Sentences side by side as they are loaded (ours).

The pairs follow the rules of the dataset `jhmdb_pairs`, but only the single clips and their flow
are stored. Every epoch therefore has new pairs at no cost.
"""

from dataclasses import replace
from functools import cached_property

import numpy as np
import torch
import torch.nn.functional as F

from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.dataset import FLOW_STRIDE, ClipRequest, LoadedClip
from losh.data.clips.pairing import OTHER, SAME, Clip, action_of, kind_of, look_different, source_of
from losh.data.clips.samples import Sample
from losh.errors import UserError

_PAIRING, _PARTNER = 3, 4
"""Random streams of the pair and of the second clip's augmentation, after those of one clip."""
_KEPT = 0.95
"""Least share of the mask's pixels in a narrowed clip, of what the best place keeps."""
_WAYS = ("forward", "backward")


class PairedClips(AugmentedClips):
    """Augmented clips, of which `params.pairs` gives some a second clip on their left or right.

    Each of the two is augmented by itself. A clip without a fitting partner stays alone.
    """

    def __getitem__(self, request: ClipRequest | int) -> LoadedClip | UserError:
        """Return the clip or the pair that the request's seed draws, or the error of reading it."""
        first = super().__getitem__(request)
        if isinstance(first, UserError) or not isinstance(request, ClipRequest):
            return first
        rng = np.random.default_rng((*request.seed, _PAIRING))
        if rng.random() >= self.params.pairs.probability:
            return first
        index = self._draw_partner(first.samples[0], rng)
        if index is None:
            return first
        second = super().__getitem__(ClipRequest(index, (*request.seed, _PARTNER)))
        if isinstance(second, UserError):
            return second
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


def _narrowed(clip: LoadedClip, aspect: float, rng: np.random.Generator) -> LoadedClip:
    """Cut a clip to `aspect` times its height, at a random place that keeps most of its masks."""
    height, width = clip.frames.shape[1:3]
    cells = max(1, round(aspect * height / FLOW_STRIDE))
    if cells * FLOW_STRIDE >= width:
        return clip
    kept = clip.masks.sum((0, 1, 2)).unfold(0, cells * FLOW_STRIDE, FLOW_STRIDE).sum(1).numpy()
    first = int(rng.choice(np.flatnonzero(kept >= _KEPT * kept.max())))
    columns = slice(first * FLOW_STRIDE, (first + cells) * FLOW_STRIDE)
    flow = clip.flow and clip.flow | {w: clip.flow[w][..., first : first + cells] for w in _WAYS}
    frames, masks = clip.frames[:, :, columns], clip.masks[..., columns]
    return replace(clip, frames=frames, masks=masks, flow=flow)


def _join(left: LoadedClip, right: LoadedClip, alike: bool) -> LoadedClip:
    """Put two clips side by side, with the expressions and instances of both.

    The left one loses up to three columns, so that the seam lies between two cells of the flow.
    The lower one is padded with black. Boxes follow from the masks.

    Args:
        alike: whether each clip's short text may fit the other's person too.
    """
    clips = left, right
    height = max(clip.frames.shape[1] for clip in clips)
    seam = left.frames.shape[2] // FLOW_STRIDE * FLOW_STRIDE
    frames = [F.pad(x.frames, (0, 0, 0, 0, 0, height - x.frames.shape[1])) for x in clips]
    own, other = (F.pad(x.masks, (0, 0, 0, height - x.masks.shape[2])) for x in clips)
    masks = torch.cat([F.pad(own[..., :seam], (0, other.shape[3])), F.pad(other, (seam, 0))])
    of_left, of_right = left.referred, [len(own) + i for i in right.referred]
    rivals = [of_right] * len(of_left) + [of_left] * len(of_right)
    return LoadedClip(
        samples=left.samples + right.samples,
        frames=torch.cat([frames[0][:, :, :seam], frames[1]], 2),
        masks=masks,
        referred=of_left + of_right,
        visible=torch.cat([left.visible, right.visible]),
        flow=_join_flow(left.flow, right.flow, seam) if left.flow and right.flow else None,
        long=left.long + right.long,
        short=left.short + right.short,
        rows=[list(range(len(masks))) for _ in rivals],
        alike=[sorted(set(others)) if alike else [] for others in rivals],
    )


def _join_flow(
    left: dict[str, np.ndarray], right: dict[str, np.ndarray], seam: int
) -> dict[str, np.ndarray]:
    """Join two `LoadedClip.flow` at the pixel column `seam`. Both must have a neighbour."""
    joined = {"neighbour": left["neighbour"], "valid": left["valid"] & right["valid"]}
    for way in _WAYS:
        fields = [torch.from_numpy(x) for x in (left[way][..., : seam // FLOW_STRIDE], right[way])]
        rows = max(x.shape[-2] for x in fields)
        padded = [F.pad(x, (0, 0, 0, rows - x.shape[-2])) for x in fields]
        joined[way] = torch.cat(padded, -1).numpy()
    return joined
