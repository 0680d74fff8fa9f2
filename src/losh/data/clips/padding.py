"""From loaded clips to a batch: padded as bytes in a loader's worker, normalised on the device."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import zip_longest
from typing import Any

import numpy as np
import torch
from torch import Tensor

from losh.data.clips.dataset import FLOW_STRIDE, LoadedClip
from losh.data.clips.samples import Sample
from losh.networks.constants import tensor_like
from losh.networks.losh.structures import (
    ClipFlow,
    Clips,
    FrameSizes,
    InputFormat,
    Targets,
    Tensors,
    size_of,
    stack_padded,
)


@dataclass
class Batch:
    """The input of a forward and backward pass, without the text features."""

    clips: Clips
    targets: list[Targets]
    """One per expression."""
    flow: ClipFlow | None
    long: list[str]
    """E expressions, clip by clip."""
    short: list[str]
    loaded: list[LoadedClip]

    def samples(self) -> list[tuple[LoadedClip, Sample]]:
        """Return each expression's clip and sample, in the order of `long`."""
        return [(clip, sample) for clip in self.loaded for sample in clip.samples]

    def sizes(self, clip: LoadedClip, original: tuple[int, int]) -> FrameSizes:
        """Return what `Predictor.masks` needs for a clip's masks of the `original` size."""
        padded = size_of(self.clips.frames.shape[-2:])
        return FrameSizes(padded, size_of(clip.frames.shape[1:3]), original)


@dataclass(frozen=True)
class PaddedClips(Tensors):
    """B clips with the same numbers of frames T and of annotated frames K, in few dense tensors."""

    frames: Tensor
    """uint8 [B, T, H, W, 3]."""
    sizes: Tensor
    """[B, 2]: each clip's height and width."""
    annotated: Tensor
    rows: Tensor | None
    """These two and `features` as in `Clips`."""
    features: tuple[Tensor, ...]
    masks: Tensor
    """bool [B, n, K, H, W]; a clip's own `masks` tell how many of the n are valid."""
    visible: Tensor
    """bool [E, K]."""
    void: list[Tensor | None]
    boxes: list[Tensor | None]
    """These two as in `Targets`, one per expression."""
    flow: ClipFlow | None
    loaded: list[LoadedClip]
    """The clips, whose frames and masks are views of the above, without their other arrays."""
    input_format: InputFormat

    @classmethod
    def of(cls, loaded: list[LoadedClip], input_format: InputFormat) -> PaddedClips:
        """Pad clips at the bottom and on the right, as the base pipeline's format says."""
        frames = padded_bytes([clip.frames for clip in loaded], input_format)
        most, size = max(len(clip.masks) for clip in loaded), frames.shape[2:4]
        masks = _dense([clip.masks for clip in loaded], (most, loaded[0].masks.shape[1], *size))
        counts = torch.tensor([len(clip.samples) for clip in loaded])
        given = [x for c in loaded for x in zip_longest(c.samples, c.void, c.boxes)]
        bare: dict[str, Any] = {"flow": None, "features": (), "void": (), "boxes": ()}
        return cls(
            frames,
            torch.tensor([clip.frames.shape[1:3] for clip in loaded]),
            torch.tensor([clip.samples[0].annotated for clip in loaded]),
            torch.repeat_interleave(counts) if counts.max() > 1 else None,
            tuple(map(stack_padded, zip(*(clip.features for clip in loaded), strict=True))),
            masks,
            torch.cat([clip.visible for clip in loaded]),
            [void for _, void, _ in given],
            [boxes for _, _, boxes in given],
            _padded_flow(loaded, size),
            [
                replace(clip, frames=_corner(x, clip.frames), masks=_corner(m, clip.masks), **bare)
                for clip, x, m in zip(loaded, frames, masks, strict=True)
            ],
            input_format,
        )

    def batch(self, device: torch.device) -> Batch:
        """Copy the clips to a device, and normalise their frames there."""
        there, targets = self.to(device), list[Targets]()
        for clip, dense in zip(self.loaded, there.masks, strict=True):
            masks = _corner(dense, clip.masks).contiguous()
            for rows, referred, alike in zip(clip.rows, clip.referred, clip.alike, strict=True):
                e, is_whole = len(targets), len(rows) == len(masks)
                one = Targets(
                    masks if is_whole else masks[tensor_like(rows, masks, torch.long)],
                    rows.index(referred),
                    self.visible[e],
                    alike=tuple(rows.index(i) for i in alike if i in rows),
                    void=there.void[e],
                    given_boxes=there.boxes[e],
                    visible_copy=None if device.type == "cpu" else there.visible[e],
                )
                targets.append(one)
        frames, pad = normalised(there.frames, there.sizes, self.input_format)
        return Batch(
            Clips(frames, pad, there.annotated, there.rows, there.features),
            targets,
            there.flow and self.flow and replace(there.flow, valid=self.flow.valid),
            [text for clip in self.loaded for text in clip.long],
            [text for clip in self.loaded for text in clip.short],
            self.loaded,
        )


@dataclass(frozen=True)
class PaddedStep(Tensors):
    """One process's clips of a step, in micro-batches. Iterating gives the clips."""

    parts: list[PaddedClips]

    def __iter__(self) -> Iterator[LoadedClip]:
        return (clip for part in self.parts for clip in part.loaded)


def padded_bytes(frames: list[Tensor], input_format: InputFormat) -> Tensor:
    """Pad clips [T, H_i, W_i, 3] to one size that the format allows: [B, T, H, W, 3]."""
    largest = [max(input_format.min_side, *(x.shape[axis] for x in frames)) for axis in (1, 2)]
    height, width = (-(-side // input_format.multiple) * input_format.multiple for side in largest)
    return _dense(frames, (len(frames[0]), height, width, 3))


def normalised(pixels: Tensor, sizes: Tensor, input_format: InputFormat) -> tuple[Tensor, Tensor]:
    """Turn `padded_bytes` of clips of `sizes` [B, 2] into the `frames` and `pad` of `Clips`."""
    frames = pixels.permute(0, 1, 4, 2, 3).contiguous().to(torch.float32, copy=True)
    mean, std = tensor_like([(*input_format.mean,), (*input_format.std,)], frames)[..., None, None]
    below, right = (
        tensor_like(range(cells), sizes) >= side[:, None]
        for cells, side in zip(pixels.shape[2:4], sizes.unbind(1), strict=True)
    )
    pad = (below[:, None, :, None] | right[:, None, None]).repeat(1, pixels.shape[1], 1, 1)
    return frames.div_(255).sub_(mean).div_(std).masked_fill_(pad[:, :, None], 0), pad


def _dense(parts: list[Tensor], shape: Sequence[int]) -> Tensor:
    """Stack tensors in one of [B, *shape], with zeros after each along all axes."""
    if len(parts) == 1 and parts[0].shape == shape:
        return parts[0][None]
    whole = parts[0].new_zeros(len(parts), *shape)
    for place, part in zip(whole, parts, strict=True):
        _corner(place, part).copy_(part[tuple(map(slice, shape))])
    return whole


def _corner(padded: Tensor, like: Tensor) -> Tensor:
    return padded[tuple(map(slice, like.shape))]


def _padded_flow(loaded: list[LoadedClip], size: Sequence[int]) -> ClipFlow | None:
    """Stack the clips' flow, padded with zeros or cut to the grid of an input of this size."""
    some = next((clip.flow for clip in loaded if clip.flow is not None), None)
    if some is None:
        return None
    # A clip without flow gets neighbours that are not valid.
    flows = [clip.flow or {key: np.zeros_like(x) for key, x in some.items()} for clip in loaded]
    of_clips = {key: [torch.from_numpy(flow[key]) for flow in flows] for key in some}
    shape = *some["forward"].shape[:-2], *(-(-side // FLOW_STRIDE) for side in size)
    forward, backward = (_dense(of_clips[key], shape) for key in ("forward", "backward"))
    neighbour, valid = (torch.stack(of_clips[key]) for key in ("neighbour", "valid"))
    return ClipFlow(forward, backward, neighbour, valid, pairs=valid.nonzero())
