"""Members of the networks that programs and subclasses of earlier releases call or override.

0.9.0 had shortcuts past some methods. Our own networks no longer take them.
"""

from inspect import signature
from typing import Any

import torch.nn.functional as F
from torch import Tensor, nn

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


def _encode_as_before(
    model: Any, given: tuple[Any, ...], named: dict[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]] | None:
    """Give `LoSh.forward` the features of an earlier subclass's methods; a forward pre-hook."""
    base = model.base
    if _takes_features(base) and not base.has_own_encode_clips:
        return None
    if (given[3] if len(given) > 3 else named.get("video")) is not None:
        return None
    clips = given[0] if given else named["clips"]
    if base.has_own_encode_clips:
        vars(base).pop("select_frames", None)  # of a pass that failed
        video, selected = base.encode_clips(clips, None)

        def select_once(*_: object) -> VideoFeats:
            del base.select_frames
            return selected

        base.select_frames = select_once
    else:
        video = call_encode_video(base, clips)
    return given[:3], named | {"video": video}


class EarlierPipeline:
    """`RVOSPipeline`'s members of 0.9.0."""

    def wrapped_by(self, model: nn.Module) -> None:
        """Let the LoSh that is built on this pipeline call its overrides of earlier releases."""
        model.register_forward_pre_hook(_encode_as_before, with_kwargs=True)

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
