"""SAM 2's mask decoder with a sentence as its prompt, on the layers of transformers' model.

transformers' own forward pass always has the object score's token, and hides the first layer's
tokens, which the correction head reads.
"""

from dataclasses import dataclass
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.networks.constants import kept_by_shape

VISIBLE = 10.0
"""The logit of every object where there is no object score (released behaviour)."""


@dataclass(frozen=True)
class Decoded:
    """One frame's result for E sentences."""

    masks: Tensor
    """[E, 1, H / 4, W / 4] logits."""
    score: Tensor
    """[E, 1] logit of "the object is visible"."""
    pointer: Tensor
    """[E, 256] the object pointer."""
    early: Tensor
    """[E, 256] the mask token after the first layer."""


class ObjectScore(nn.Module):
    """SAM 2's token and head for "the object is visible", and the pointer of one that is not."""

    def __init__(self, sam: Any) -> None:
        super().__init__()
        self.token, self.head = (
            sam.mask_decoder.obj_score_token,
            sam.mask_decoder.pred_obj_score_head,
        )
        self.absent = sam.no_object_pointer


class MaskDecoder(nn.Module):
    """Predict the first of SAM 2's four masks."""

    def __init__(self, sam: Any) -> None:
        super().__init__()
        usual, prompts = sam.mask_decoder, sam.prompt_encoder
        self.position, self.transformer = sam.shared_image_embedding, usual.transformer
        self.iou_token, self.mask_tokens = usual.iou_token, usual.mask_tokens
        self.no_point, self.no_mask = prompts.not_a_point_embed, prompts.no_mask_embed
        self.upscale = nn.ModuleList([usual.upscale_conv1, usual.upscale_conv2])
        self.upscale_norm = usual.upscale_layer_norm
        self.kernel, self.pointer = usual.output_hypernetworks_mlps[0], sam.object_pointer_proj

    def forward(
        self, image: Tensor, prompt: Tensor, skips: list[Tensor], object_score: ObjectScore | None
    ) -> Decoded:
        """Decode an image embedding [E, 256, h, w] with a prompt [E, 256].

        Args:
            skips: the maps at strides 4 and 8, [E, C, ., .].
        """
        fixed = [self.iou_token, self.mask_tokens, self.no_point, self.no_point]
        fixed = [object_score.token, *fixed] if object_score else fixed
        first = torch.cat([table.weight for table in fixed]).expand(len(prompt), -1, -1)
        start, at = torch.cat([first, prompt[:, None]], 1)[:, None], 2 if object_score else 1
        cells = image.flatten(2).transpose(1, 2)[:, None] + self.no_mask.weight
        with torch.autocast(image.device.type, enabled=False):  # its angles need float32
            code = self.position(_centres(image, *image.shape[2:]))
        states, two_way = [start], self.transformer
        for layer in two_way.layers:
            tokens, cells, _ = layer(states[-1], cells, start, code, None)
            states.append(tokens)
        read, _ = two_way.final_attn_token_to_image(tokens + start, cells + code, cells)
        tokens = two_way.layer_norm_final_attn(tokens + read)[:, 0]

        pixels = cells[:, 0].transpose(1, 2).unflatten(2, image.shape[2:])
        pixels = F.gelu(self.upscale_norm(self.upscale[0](pixels) + skips[1]))
        pixels = F.gelu(self.upscale[1](pixels) + skips[0])
        masks = torch.einsum("ec,echw->ehw", self.kernel(tokens[:, at]), pixels)[:, None].float()
        score, pointer = masks.new_full((len(masks), 1), VISIBLE), self.pointer(tokens[:, at])
        if object_score:
            score = object_score.head(tokens[:, 0]).float()
            pointer = torch.where(score > 0, pointer, object_score.absent)
        return Decoded(masks, score, pointer, states[1][:, 0, at])


@kept_by_shape
def _centres(device: torch.device, height: int, width: int) -> Tensor:
    """Return (x, y) of each cell's centre as parts of the map, [h w, 2]."""
    rows, columns = ((torch.arange(n, device=device) + 0.5) / n for n in (height, width))
    return torch.cartesian_prod(rows, columns).flip(1)
