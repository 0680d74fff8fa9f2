"""The SgMg base pipeline (Spectrum-guided Multi-granularity, arXiv 2307.13537).

ReferFormer's encoder and decoder, with the words fused under spectral guidance. A query's own
convolutions give patch masks (its Conditional Patch Kernel), and the chosen query's patch mask is
refined (its Multi-granularity Segmentation Optimizer).

M frames, N queries, C channels. A patch mask holds a patch of 4 x 4 mask logits in the 16 channels
of a cell.
"""

from collections.abc import Sequence

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.deformable.objective import Grid, OneObject
from losh.bases.deformable.pipeline import DeformablePipeline
from losh.bases.sgmg.parameters import Losses, Parameters
from losh.core.params import ModelParams
from losh.networks.constants import kept_by_shape
from losh.networks.losh.contract import StraightToOriginal
from losh.networks.losh.layers import TextProjection
from losh.networks.losh.losses import Loss, matched_pairs
from losh.networks.losh.structures import (
    Indices,
    InputFormat,
    LayerPred,
    Targets,
    TextFeats,
    VideoFeats,
)
from losh.networks.losh.text_encoder import TextEncoder

PATCH = 4
"""Rows and columns of logits in a cell: channel 4 dy + dx is row dy and column dx (pixel
shuffle)."""
PATCH_CHANNELS = PATCH**2
LOW, FULL = Grid(first=1, stride=2), Grid(first=0, stride=1)


class SgMg(DeformablePipeline):
    """SgMg; see RVOSPipeline for the arguments."""

    params: Parameters
    mask_stride = 8

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        super().__init__(params, model, text_encoder, (PATCH_CHANNELS, PATCH_CHANNELS))
        width, text_width = params.d_model, self.text_encoder.width
        self.before_words, self.after_words = (
            nn.ModuleList(LowFrequencyModulation(width) for _ in range(params.feature_levels))
            for _ in range(2)
        )
        self.word_projection = TextProjection(text_width, width, params.dropout)
        self.sentence_projection = TextProjection(text_width, width, params.dropout)
        self.refiner = MaskRefiner(self.backbone.channels[:2])
        self.min_side = params.min_side

    @staticmethod
    def input_format(training: bool) -> InputFormat:
        """See RVOSPipeline (released behaviour)."""
        return InputFormat(multiple=32 if training else 16)

    def encode_text(self, text: TextFeats) -> TextFeats:
        """See RVOSPipeline: words and sentence have a projection each."""
        words = self.word_projection(text.words)
        return TextFeats(words, text.pad, self.sentence_projection(text.sentence))

    def fused(self, maps: list[Tensor], text: TextFeats) -> list[Tensor]:
        """See DeformablePipeline: attention to the words between two modulations."""
        maps = _modulated(self.before_words, maps)
        return _modulated(self.after_words, [self.fusion(x, text) for x in maps])

    def mask_features(self, memory: list[Tensor], video: VideoFeats, text: TextFeats) -> Tensor:
        """See DeformablePipeline: the sum of the maps."""
        return summed(memory)

    def refine(self, pred: LayerPred, rows: Tensor, queries: Tensor, video: VideoFeats) -> Tensor:
        """See RVOSPipeline: from stride 2 to the input's own size."""
        masks = pred.masks[rows, :, queries]  # [P, K, h, w]
        fine, coarse = (x[rows].flatten(0, 1) for x in video.levels[:2])
        refined = self.refiner(patches_of(masks.flatten(0, 1)), fine, coarse)
        return masks_of(refined).unflatten(0, masks.shape[:2]).float()

    def objective(self) -> SgMgObjective:
        return SgMgObjective(self.params.losses)

    def mask_rule(self, protocol: str) -> StraightToOriginal:
        """See RVOSPipeline; one rule for all protocols."""
        return StraightToOriginal(stride=1)


class SgMgObjective(OneObject):
    """One object per expression, its mask compared twice.

    It is compared as refined, pixel by pixel, and as matched, at every second pixel (`focal_low`,
    `dice_low`).
    """

    stacks = True

    def __init__(self, params: Losses) -> None:
        super().__init__(params, matched=LOW, final=FULL)

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        rows, queries = matched_pairs(indices, pred.scores.device)
        low = self.clip_terms(pred.masks[rows, :, queries], targets, LOW)
        return super().losses(pred, masks, targets, indices, size) | {
            f"{name}_low": self.weighted(f"{name}_low", value) for name, value in low.items()
        }


class MaskRefiner(nn.Module):
    """Refine the chosen query's patch mask from stride 8 to 4, with the two finest levels."""

    def __init__(self, channels: Sequence[int]) -> None:
        super().__init__()
        fine, coarse = channels
        self.coarse = self._block(coarse)
        self.fine = self._block(fine)

    @staticmethod
    def _block(channels: int) -> nn.Sequential:
        return nn.Sequential(
            nn.ReLU(),
            nn.Conv2d(PATCH_CHANNELS + channels, PATCH_CHANNELS, 3, padding=1),
            nn.ReLU(),
            nn.Conv2d(PATCH_CHANNELS, PATCH_CHANNELS, 3, padding=1),
        )

    def forward(self, patches: Tensor, fine: Tensor, coarse: Tensor) -> Tensor:
        """Refine patches [M, 16, h, w] with the backbone's levels -> [M, 16, h', w'].

        The levels are [M, Cf, h', w'] and [M, Cc, h, w].
        """
        # In the other memory format, a CPU reorders the input and output of every convolution.
        patches, fine, coarse = (
            x.contiguous(memory_format=torch.channels_last) for x in (patches, fine, coarse)
        )
        patches = patches + self.coarse(torch.cat([patches, coarse], 1))
        patches = F.interpolate(patches, size=fine.shape[-2:], mode="bilinear", align_corners=False)
        return patches + self.fine(torch.cat([patches, fine], 1))


def summed(levels: Sequence[Tensor]) -> Tensor:
    """Add up memory maps [M, C, h_i, w_i], finest first, resized to the finest (bicubic)."""
    height, width = levels[0].shape[-2:]
    dtype = torch.promote_types(levels[0].dtype, torch.float32)
    # Two matrix products equal F.interpolate, whose backward pass on CUDA has one thread per pixel
    # loop over all frames and channels.
    with torch.autocast(levels[0].device.type, enabled=False):
        total = levels[0].to(dtype)
        for level in levels[1:]:
            x = level.to(dtype)
            rows = _bicubic(x, x.shape[-2], height, dtype)
            columns = _bicubic(x, x.shape[-1], width, dtype)
            total = total + rows @ (x @ columns.T)
    return total.to(levels[0].dtype)


@kept_by_shape
def _bicubic(device: torch.device, old: int, new: int, dtype: torch.dtype) -> Tensor:
    """Return the matrix [new, old] that resizes one axis."""
    identity = torch.eye(old, dtype=dtype, device=device)[None, None]
    return F.interpolate(identity, size=(new, old), mode="bicubic", align_corners=False)[0, 0]


def patches_of(masks: Tensor) -> Tensor:
    """Return masks [..., 4 h, 4 w] as patch masks [..., 16, h, w].

    torch's pixel_unshuffle and pixel_shuffle fail on an empty batch.
    """
    height, width = masks.shape[-2] // PATCH, masks.shape[-1] // PATCH
    cells = masks.unflatten(-1, (width, PATCH)).unflatten(-3, (height, PATCH))
    return cells.movedim((-3, -1), (-4, -3)).flatten(-4, -3)  # [..., h, 4, w, 4] first


def masks_of(patches: Tensor) -> Tensor:
    """Return patch masks [..., 16, h, w] as masks [..., 4 h, 4 w]."""
    cells = patches.unflatten(-3, (PATCH, PATCH))
    return cells.movedim((-4, -3), (-3, -1)).flatten(-4, -3).flatten(-2)


SIGMA = 7.0
"""Width of the Gaussian in cells of the finest level; published."""


@kept_by_shape
def gaussian(device: torch.device, shape: tuple[int, int]) -> Tensor:
    """Make the Gaussian [1, 1, h, w], 1 at (h // 2, w // 2).

    That is the HIGHEST frequency of a spectrum that is not shifted.
    """
    rows, columns = (
        torch.arange(side, device=device, dtype=torch.float32) - side // 2 for side in shape
    )
    return torch.exp(-(rows[:, None] ** 2 + columns**2) / (2 * SIGMA**2))[None, None]


class LowFrequencyModulation(nn.Module):
    """x + F^-1(convolutions(F(x) * (1 - strength * Gaussian))); the map's edges give the strength.

    Always float32: a spectrum's values grow with the number of cells, beyond half precision.
    """

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.laplace = nn.Conv2d(channels, channels, 3)
        self.strength = nn.Sequential(
            nn.Linear(channels, channels, bias=False),
            nn.ReLU(),
            nn.Linear(channels, 1, bias=False),
            nn.Sigmoid(),
        )
        self.mix = nn.Sequential(
            nn.Conv2d(2 * channels, 2 * channels, 1),
            nn.ReLU(),
            nn.Conv2d(2 * channels, 2 * channels, 1),
        )

    def forward(self, x: Tensor, damping: Tensor | None = None) -> tuple[Tensor, Tensor]:
        """Enhance a map [M, C, h, w]. It needs 3 x 3 cells, since `laplace` does not pad.

        Also returns the Gaussian [1, 1, h, w], which is the next modulation's `damping`. None: a
        new one.
        """
        shape = (x.shape[-2], x.shape[-1])
        if damping is None:
            damping = gaussian(x, shape)
        elif damping.shape[-2:] != x.shape[-2:]:
            damping = F.interpolate(damping, size=shape, mode="bilinear", align_corners=False)
        with torch.autocast(x.device.type, enabled=False):
            x = x.float()
            # The mean of a convolution is the convolution of the means that its taps see.
            edges = self.laplace(_tap_means(x, shape[0]) @ (x @ _tap_means(x, shape[1]).T))
            strength = self.strength(edges.flatten(1))[..., None, None]  # [M, 1, 1, 1]
            # [M, 2 C, h, w]: the real parts, then the imaginary ones
            spectrum = torch.view_as_real(torch.fft.fft2(x)).movedim(-1, 1).flatten(1, 2)
            real, imaginary = self.mix(spectrum * (1 - strength * damping)).chunk(2, 1)
            return x + torch.fft.ifft2(torch.complex(real, imaginary)).real, damping


@kept_by_shape
def _tap_means(device: torch.device, side: int) -> Tensor:
    """Return the matrix [3, side] that averages what each tap of an unpadded convolution reads."""
    cells = torch.arange(side, device=device) - torch.arange(3, device=device)[:, None]
    return ((cells >= 0) & (cells < side - 2)) / (side - 2)


def _modulated(modulations: nn.ModuleList, maps: list[Tensor]) -> list[Tensor]:
    """Apply each map's modulation. One Gaussian, made for the finest map, goes through all."""
    results, damping = [], None
    for x, modulation in zip(maps, modulations, strict=True):
        x, damping = modulation(x, damping)
        results.append(x)
    return results


Pipeline = SgMg
