"""SAMWISE: SAM 2 prompted by a sentence, whose words meet the pixels inside both encoders.

Cuttano et al., CVPR 2025 (arXiv 2411.17646). `encode_video` has all that reads no text, `fuse` the
rest of both encoders, and `decode` goes through the frames with SAM 2's memory.
"""

import math
from dataclasses import replace
from typing import Any, cast

import torch
from torch import Tensor, nn

from losh.bases.samwise.adapters import Adapter, CorrectionHead, HierarchicalSelectiveAttention
from losh.bases.samwise.decoder import Decoded
from losh.bases.samwise.memory import MemoryBank
from losh.bases.samwise.objective import IGNORED, ClipObjective, switch_labels
from losh.bases.samwise.parameters import Parameters
from losh.bases.samwise.sam2 import TILE, Sam2
from losh.bases.samwise.text import StagedText
from losh.core.params import ModelParams
from losh.networks.losh.contract import EnlargeAndCut, MaskRule, RVOSPipeline
from losh.networks.losh.layers import sine_position
from losh.networks.losh.losses import resized
from losh.networks.losh.structures import (
    FrameSizes,
    InputFormat,
    LayerPred,
    TextFeats,
    Tokens,
    VideoFeats,
)
from losh.networks.losh.text_encoder import TextEncoder

HIDDEN = -1024.0
"""Every logit of an object whose score is negative, outside of training (released behaviour)."""
FIRST_CORRECTION, CORRECTION_GAP = 5, 3
"""The first frame in which the correction head decides, and the frames between two switches."""
_SECONDS = {96: 9.0, 112: 14.0, 144: 29.0}
"""Of one core for a frame of 1024 x 1024 px and one text, by Hiera's first width. Base-plus was
timed; the others follow from their FLOPs."""


class Pipeline(RVOSPipeline):
    """See RVOSPipeline. Its levels are Hiera's first two stages, and the first adapter's pixels.

    Only the last of these is trained, so LoSh's consistency loss acts there (ours).
    """

    params: Parameters
    backbone: Sam2
    text_encoder: StagedText
    batches_sentences = True

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        super().__init__(params, model, text_encoder, Sam2(model.backbone, params.object_score))
        words, width, self.chunk = self.text_encoder.width, params.d_model, params.chunk
        self.adapters = nn.ModuleList(Adapter(n, words, params) for n in self.backbone.widths[1:])
        self.hsa = nn.ModuleList(
            HierarchicalSelectiveAttention(n, params) for n in params.hsa_windows or ()
        )
        self.prompt = nn.Sequential(
            nn.Linear(words, width),
            nn.ReLU(),
            nn.Linear(width, width),
            nn.ReLU(),
            nn.Linear(width, width),
        )
        self.correction_head = CorrectionHead(params) if params.correction_head else None

    @classmethod
    def make_text_encoder(
        cls, model: ModelParams, config: dict[str, Any] | None = None
    ) -> TextEncoder:
        return StagedText(config or model.text_encoder)

    def padded(self, input_format: InputFormat) -> InputFormat:
        """Pad to whole windows, and to the square, whose padding global attention reads."""
        windows = (n * 8 * 2**i for i, n in enumerate(self.params.hsa_windows or ()))
        side = self.params.side or 1
        return replace(input_format, multiple=math.lcm(TILE, *windows), min_side=side)

    @staticmethod
    def folds_text(protocol: str, training: bool) -> bool:
        return training and protocol != "refcoco"

    def cpu_seconds(self, size: tuple[int, int]) -> float:
        area = math.prod(max(n, self.params.side or 1) for n in size)
        return _SECONDS[self.backbone.widths[0]] * area / 1024**2

    def encode_video(
        self, frames: Tensor, pad: Tensor, features: tuple[Tensor, ...] = ()
    ) -> VideoFeats:
        """See RVOSPipeline. `extra` has the first adapter's pixels before their HSA."""
        maps = self.backbone.first_stages(frames.flatten(0, 1), pad.flatten(0, 1))
        skip, stage = (x.unflatten(0, frames.shape[:2]) for x in maps)
        pixels, mixed = self._pixels(0, stage)
        video = self._video_feats([x.movedim(4, 2) for x in (skip, stage, mixed)], pad)
        return replace(video, extra=[pixels])

    def _pixels(self, index: int, stage: Tensor) -> tuple[Tensor, Tensor]:
        """Return an adapter's view of a stage's output, before and after its HSA."""
        pixels = cast(Adapter, self.adapters[index]).down(stage)
        return pixels, self.hsa[index](pixels) if self.hsa else pixels

    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        """Return the neck's tokens. `extra` has the skip map at stride 8, and the prompt."""
        stage, mixed = (x.movedim(2, 4) for x in video.levels[1:])
        pixels, words = video.extra[0], text.words
        stages: list[Tensor] = []
        for i, adapter in enumerate(self.adapters):
            if i:
                stage = self.backbone.stage(i + 1, stages[-1]).unflatten(0, stage.shape[:2])
                words = self.text_encoder.stage(i, words, text.pad)
                pixels, mixed = self._pixels(i, stage)
            for_stage, for_words = adapter(pixels, mixed, words, text.pad)
            stages.append((stage + for_stage).flatten(0, 1))
            words = words + for_words
        image, skip = self.backbone.neck(*stages[1:]), self.backbone.skip(1, stages[0])
        prompt = self.prompt(words[:, 0]).repeat_interleave(stage.shape[1], 0)
        tokens = Tokens.of_map(image, video, skip.movedim(3, 1), prompt)
        code = sine_position(tokens.pad.view(-1, *tokens.shapes[0]), self.d_model)
        return replace(tokens, pos=code.flatten(2).transpose(1, 2))

    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        return [self._frames(memory, tokens, video, None)]

    def track(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, past: dict
    ) -> LayerPred:
        """See RVOSPipeline. A chunk of one frame has no memory (released behaviour)."""
        bank = past.setdefault("bank", MemoryBank()) if video.pad.shape[1] > 1 else None
        return self._frames(memory, tokens, video, bank)

    def _frames(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, earlier: MemoryBank | None
    ) -> LayerPred:
        """Decode K frames in turn, each with the memory of those before it."""
        by_row = tokens.maps(memory)[0], *tokens.extra
        inputs = [x.unflatten(0, video.pad.shape[:2]).unbind(1) for x in by_row]
        bank, decisions = earlier or MemoryBank(), []
        frames: list[Decoded] = []
        for k, (image, skip, prompt) in enumerate(zip(*inputs, strict=True)):
            skips = [video.levels[0][:, k], skip]
            frames.append(found := self._decoded(image, prompt, skips, bank))
            kept = resized(found.masks, video.size)
            if head := self._deciding_head(bank):
                with torch.no_grad():
                    fresh = self._decoded(image, prompt, skips, MemoryBank())
                logits = head(found.pointer.detach(), fresh.early)
                other = resized(fresh.masks, video.size)
                if self.training:
                    head.is_trained.fill_(True)
                    tracked, seen = ((x[:, 0] > 0) & ~video.pad[:, k] for x in (kept, other))
                    decisions.append((logits, switch_labels(tracked, seen, fresh.score[:, 0])))
                else:
                    kept = _corrected(kept, other, (logits.argmax(1) == 1) & head.is_trained, bank)
            if earlier or k + 1 < len(inputs[0]):
                self.backbone.memory.remember(image, kept, found.pointer, bank)
            bank.frame += 1
        masks = torch.stack([x.masks for x in frames], 1)
        scores = torch.stack([x.score for x in frames], 1)
        return LayerPred(scores[..., None], masks, state=_by_frame(decisions, len(frames)))

    def _decoded(
        self, image: Tensor, prompt: Tensor, skips: list[Tensor], bank: MemoryBank
    ) -> Decoded:
        sam = self.backbone
        found: Decoded = sam.decoder(sam.memory(image, bank), prompt, skips, sam.object_score)
        if self.training:
            return found
        return replace(found, masks=found.masks.where(found.score[..., None, None] > 0, HIDDEN))

    def _deciding_head(self, bank: MemoryBank) -> CorrectionHead | None:
        is_used = not self.training or self.params.losses.correction > 0
        return self.correction_head if is_used and bank.frame >= FIRST_CORRECTION else None

    def objective(self) -> ClipObjective:
        return ClipObjective(self.params.losses, pads=self.params.side is not None)

    def mask_rule(self, protocol: str) -> MaskRule:
        return EnlargeAndCut() if protocol == "refcoco" else EnlargeCutAndResize()


def _corrected(tracked: Tensor, fresh: Tensor, asked: Tensor, bank: MemoryBank) -> Tensor:
    """Return the logits to remember, [E, 1, H, W]; a switch that is `asked` [E] adds `fresh`'s."""
    switches = asked & (bank.frame - bank.switched >= CORRECTION_GAP)
    bank.switched = torch.where(switches, bank.frame, bank.switched)
    return torch.where(switches.view(-1, 1, 1, 1) & (fresh > 0), 10 * fresh, tracked)


def _by_frame(decisions: list[tuple[Tensor, Tensor]], frames: int) -> tuple[Tensor, ...]:
    """Stack the last frames' logits and labels as `LayerPred.state`, [E, K, 1, ...] each."""
    if not decisions:
        return ()
    logits, labels = decisions[0]
    before = [(torch.zeros_like(logits), torch.full_like(labels, IGNORED))]
    whole = before * (frames - len(decisions)) + decisions
    return tuple(torch.stack(x, 1)[:, :, None] for x in zip(*whole, strict=True))


class EnlargeCutAndResize(MaskRule):
    """Logits bilinear to the padded input, padding off, and bilinear to the original size."""

    def probabilities(self, logits: Tensor, sizes: FrameSizes) -> Tensor:
        """See MaskRule: [P, h, w] -> [P, H0, W0]."""
        height, width = sizes.clip
        inside = resized(logits[None], sizes.padded)[..., :height, :width]
        return resized(inside, sizes.original)[0].sigmoid()
