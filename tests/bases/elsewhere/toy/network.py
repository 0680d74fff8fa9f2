"""The toy pipeline: boxes, one target, a sigmoid score, and refinement from the finest features."""

from dataclasses import dataclass, replace

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.core.params import ModelParams
from losh.networks.backbones.backbone import Backbone
from losh.networks.losh.contract import Objective, RVOSPipeline, StraightToOriginal
from losh.networks.losh.losses import Loss, dice_loss, padded, resized
from losh.networks.losh.structures import (
    Indices,
    InputFormat,
    LayerPred,
    Targets,
    TextFeats,
    Tokens,
    VideoFeats,
)
from losh.networks.losh.text_encoder import TextEncoder

from .parameters import Losses, Parameters


@dataclass(frozen=True)
class OneTarget(Targets):
    """The referred instance alone, with its boxes."""

    boxes: Tensor
    """[K, 4] centre x, centre y, width, height as parts of the input."""


class ToyObjective(Objective):
    """One target per expression."""

    def __init__(self, weights: Losses) -> None:
        self.weights = weights

    def count(self, targets: list[Targets]) -> dict[str, float]:
        frames = float(sum(len(t.visible) for t in targets))
        return {"frames": frames, "pairs": frames}

    def prepare_targets(self, targets: list[Targets], size: tuple[int, int]) -> list[Targets]:
        prepared = []
        for target in targets:
            chosen = [target.referred] if target.referred >= 0 else []
            masks = padded(target.masks, size)[chosen]  # [0 or 1, K, H, W]
            boxes = masks.new_zeros(masks.shape[1], 4)
            for k in range(masks.shape[1]):
                if chosen and masks[0, k].any():
                    rows, columns = masks[0, k].nonzero(as_tuple=True)
                    x, y = columns.float() / size[1], rows.float() / size[0]
                    boxes[k] = torch.stack(
                        [x.mean(), y.mean(), x.max() - x.min(), y.max() - y.min()]
                    )
            prepared.append(OneTarget(masks, 0 if chosen else -1, target.visible, boxes))
        return prepared

    def comparison_size(self, size: tuple[int, int]) -> tuple[int, int]:
        return size[0] // 7, size[1] // 7

    def match_cost(
        self, pred: LayerPred, targets: list[Targets], size: tuple[int, int]
    ) -> list[Tensor]:
        costs = []
        for scores, boxes, target in zip(pred.scores, pred.boxes, targets, strict=True):
            apart = (boxes - target.boxes[:, None]).abs().sum(-1)  # [K, N]
            cost = apart.mean(0) - scores[..., 0].sigmoid().mean(0)
            costs.append(cost[:, None].expand(-1, len(target.masks)))
        return costs

    def losses(
        self,
        pred: LayerPred,
        masks: Tensor,
        targets: list[Targets],
        indices: list[Indices],
        size: tuple[int, int],
    ) -> dict[str, Loss]:
        positive = torch.zeros_like(pred.scores[..., 0])
        boxes, truths = pred.scores.new_zeros(()), []
        for b, (target, (query, instance)) in enumerate(zip(targets, indices, strict=True)):
            if len(query):
                positive[b, :, query[0]] = target.visible.float()
                boxes = boxes + (pred.boxes[b, :, query[0]] - target.boxes).abs().sum()
                truths.append(target.masks[instance])
        scores = F.binary_cross_entropy_with_logits(pred.scores[..., 0], positive, reduction="sum")
        sums = {"score": scores, "box": boxes}
        truth = torch.cat(truths).flatten(0, 1) if truths else masks.flatten(0, 1)
        whole = resized(masks.flatten(0, 1)[:, None], size)[:, 0]
        sums["dice"] = dice_loss(whole, truth) if truths else whole.sum() * 0
        return {name: Loss(x, "frames", getattr(self.weights, name)) for name, x in sums.items()}


class PatchBackbone(Backbone):
    """A backbone of the toy's own: strides of 7, 14 and 28 px, the first not a multiple of 4."""

    channels = (8, 10, 12)
    strides = (7, 14, 28)

    def __init__(self) -> None:
        super().__init__()
        steps = zip((3, *self.channels), self.channels, (7, 2, 2), strict=False)
        self.convs = nn.ModuleList(nn.Conv2d(a, b, k, stride=k) for a, b, k in steps)

    def forward(self, frames: Tensor) -> list[Tensor]:
        """Frames [B, T, 3, H, W] -> levels [B, T, C_i, H_i, W_i]."""
        x, levels = frames.flatten(0, 1), []
        for conv in self.convs:
            x = conv(x.relu() if levels else x)
            levels.append(x.unflatten(0, frames.shape[:2]))
        return levels

    def stage_modules(self) -> list[list[nn.Module]]:
        return [[conv] for conv in self.convs]


class ToyLayer(nn.Sequential):
    """An encoder layer."""

    def __init__(self, width: int) -> None:
        super().__init__(nn.LayerNorm(width), nn.Linear(width, width))

    def forward(self, x: Tensor, tokens: Tokens) -> Tensor:
        assert tokens.extra[0].shape[0] == x.shape[0]
        return x + super().forward(x)


class Toy(RVOSPipeline):
    """See `losh.networks.losh.contract.RVOSPipeline`."""

    min_side = 28

    def __init__(
        self, params: Parameters, model: ModelParams, text_encoder: TextEncoder | None = None
    ) -> None:
        super().__init__(params, model, text_encoder)
        width = params.d_model
        self.visual = nn.Conv2d(self.backbone.channels[-1], width, 1)
        self.words = nn.Linear(self.text_encoder.width, width)
        self.layers = nn.ModuleList(ToyLayer(width) for _ in range(params.encoder_layers))
        self.queries = nn.Embedding(params.num_queries, width)
        self.score, self.box = nn.Linear(width, 1), nn.Linear(width, 4)
        self.kernel = nn.Linear(width, self.backbone.channels[0])
        self.gain = nn.Parameter(torch.ones(()))  # refine's own weight

    def make_backbone(self, model: ModelParams) -> PatchBackbone:
        return PatchBackbone()

    def parameter_groups(self) -> dict[str, list[nn.Parameter]]:
        groups = super().parameter_groups()
        groups["words"] = list(self.words.parameters())
        mine = {id(parameter) for parameter in groups["words"]}
        return {**groups, "main": [p for p in groups["main"] if id(p) not in mine]}

    @staticmethod
    def input_format(training: bool) -> InputFormat:
        return InputFormat(mean=(0.5, 0.5, 0.5), std=(0.5, 0.5, 0.5), multiple=28)

    def encode_text(self, text: TextFeats) -> TextFeats:
        return replace(text, words=self.words(text.words))

    def fuse(self, video: VideoFeats, text: TextFeats) -> Tokens:
        frames, shape = video.levels[-1].shape[1], video.levels[-1].shape[-2:]
        visual = self.visual(video.levels[-1].flatten(0, 1)).flatten(2).transpose(1, 2)
        words = text.words.masked_fill(text.pad[..., None], 0).sum(1)
        x = visual * words.repeat_interleave(frames, 0)[:, None]
        pad = video.pads[-1].flatten(0, 1).flatten(1)
        ratios = (~pad).float().mean(1, keepdim=True)
        return Tokens(x, torch.zeros_like(x), pad, [tuple(shape)], (ratios,))

    @property
    def encoder_layers(self) -> nn.ModuleList:
        return self.layers

    def decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> list[LayerPred]:
        clips = video.pad.shape[0]
        assert video.clip_sizes.shape == (clips, 2)
        weights = (memory @ self.queries.weight.T).masked_fill(tokens.pad[..., None], -1e4)
        states = weights.softmax(1).transpose(1, 2) @ memory + self.queries.weight  # [M, N, D]
        masks = (states @ memory.transpose(1, 2)).unflatten(2, tokens.shapes[0])
        parts = (self.score(states), masks, self.box(states).sigmoid(), self.kernel(states))
        scores, masks, boxes, kernels = (x.float().unflatten(0, (clips, -1)) for x in parts)
        return [LayerPred(scores, masks, boxes, (kernels,))] * 2

    def refine(self, pred: LayerPred, rows: Tensor, queries: Tensor, video: VideoFeats) -> Tensor:
        finest = video.levels[0][rows].float()  # [P, K, C, h, w]
        detail = torch.einsum("pkc,pkchw->pkhw", pred.state[0][rows, :, queries], finest)
        return resized(pred.masks[rows, :, queries], finest.shape[-2:]) + self.gain * detail

    def referred_prob(self, pred: LayerPred) -> Tensor:
        return pred.scores[..., 0].sigmoid()

    def objective(self) -> ToyObjective:
        return ToyObjective(self.params.losses)

    def mask_rule(self, protocol: str) -> StraightToOriginal:
        return StraightToOriginal(self.backbone.strides[0])


Pipeline = Toy
