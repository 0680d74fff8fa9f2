"""Members of the networks that programs and subclasses of earlier releases call or override.

0.9.0 had shortcuts past some methods. Our own networks no longer take them.
"""

from inspect import signature
from typing import Any

import torch.nn.functional as F
from torch import Tensor

from losh.networks.losh.structures import Clips, VideoFeats


def inherits(instance: object, owner: type, *methods: str) -> bool:
    """Return True if these methods of `instance` are those of `owner`, not a subclass's own."""
    return all(getattr(type(instance), name, None) is getattr(owner, name) for name in methods)


def skip_options(model: object, neighbour_levels: int | None) -> dict[str, int | None]:
    """Return no option for `LoSh.forward`: it skips nothing."""
    return {}


def call_encode_video(base: Any, clips: Clips) -> VideoFeats:
    """Call `base.encode_video`, whose overrides of earlier releases take no cached features."""
    if _takes_features(base):
        return base.encode_video(clips.frames, clips.pad, clips.features)
    if clips.features:
        return base.adapt(clips.features, clips.frames, clips.pad)
    return base.encode_video(clips.frames, clips.pad)


def _takes_features(base: Any) -> bool:
    try:
        signature(base.encode_video).bind(None, None, ())
    except TypeError:
        return False
    return True


class EarlierPipeline:
    """`RVOSPipeline`'s members of 0.9.0."""

    @property
    def needs_encode_clips(self) -> bool:
        """Whether it overrides `encode_clips`, or has an `encode_video` without cached features."""
        return self.has_own_encode_clips or not _takes_features(self)

    @property
    def has_own_encode_clips(self) -> bool:
        """Whether a subclass overrides `encode_clips`, which LoSh must then call."""
        return not inherits(self, EarlierPipeline, "encode_clips")

    @property
    def levels_read(self: Any) -> int:
        """How many of the backbone's levels the pipeline reads, from the finest."""
        if projections := getattr(self, "input_projections", None):
            return 1 + projections.num_backbone_levels
        return len(self.backbone.channels)

    def encode_clips(
        self: Any, clips: Clips, neighbour_levels: int | None = None
    ) -> tuple[VideoFeats, VideoFeats]:
        """Return the results of `encode_video` and of `select_frames`."""
        video = call_encode_video(self, clips)
        return video, self.select_frames(video, clips.annotated, clips.rows)


class EarlierCriterion:
    """`Criterion`'s member of 0.9.0."""

    @property
    def neighbour_levels(self: Any) -> int:
        """How many backbone levels the consistency loss reads, from the finest."""
        return max(self.consistency.levels) + 1 if self.weights.consistency else 0


class EarlierRefiner:
    """SgMg's refiner of 0.9.0, which split each block's first convolution into two terms."""

    @property
    def has_own_terms(self) -> bool:
        """Whether a subclass overrides `level_terms`, which must then be called."""
        return not inherits(self, EarlierRefiner, "level_terms")

    def level_terms(self: Any, fine: Tensor, coarse: Tensor) -> list[Tensor]:
        """Convolve each level with its part of a block's first layer: [M, 16, ., .] each."""
        return [
            F.conv2d(block[0](x), block[1].weight[:, -x.shape[1] :], block[1].bias, padding=1)
            for x, block in ((fine, self.fine), (coarse, self.coarse))
        ]

    def _from_terms(
        self: Any, patches: Tensor, fine: Tensor, coarse: Tensor, are_terms: bool
    ) -> Tensor:
        if not are_terms:
            fine, coarse = self.level_terms(fine, coarse)
        for term, block in ((coarse, self.coarse), (fine, self.fine)):
            patches = F.interpolate(patches, size=term.shape[-2:], mode="bilinear")
            weight = block[1].weight[:, : patches.shape[1]]
            patches = patches + block[2:](F.conv2d(block[0](patches), weight, padding=1) + term)
        return patches
