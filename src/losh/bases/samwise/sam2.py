"""SAM 2 as SAMWISE's backbone: its image encoder stage by stage, with its decoder and memory.

Maps are channels-last here: [M, h, w, C].
"""

from itertools import accumulate
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.samwise.decoder import MaskDecoder, ObjectScore
from losh.bases.samwise.memory import Memory
from losh.core.params import BackboneParams
from losh.errors import UserError
from losh.networks.backbones.backbone import Backbone
from losh.networks.backbones.weights import checkpoint_identity
from losh.networks.constants import is_traced
from losh.networks.pretrained.hiera import trim_attention
from losh.networks.pretrained.weights import find_weights
from losh.networks.products import with_fast_products

_SIZES = {
    "sam2_t": (96, 1, [1, 2, 7, 2], [5, 7, 9], [8, 4, 14, 7], 7),
    "sam2_b": (112, 2, [2, 3, 16, 3], [12, 16, 20], [8, 4, 14, 7], 14),
    "sam2_l": (144, 2, [2, 6, 36, 4], [23, 33, 43], [8, 4, 16, 8], 7),
}
"""Hiera's first width and heads, depths, global blocks, windows, and side of the position table."""
TILE = 32
"""Pixels of an attention window in the first two stages."""
_AT_ONCE = 2**21
"""Most numbers of a stage's input that a CPU takes at once; more would leave its caches."""


class Sam2(Backbone):
    """The layers of transformers' `Sam2VideoModel` that SAMWISE reads.

    SAM 2.1's further weights, its occlusion embedding and the pointers' time codes, are left out.

    Args:
        object_score: keep the token and the head that say whether the object is visible.

    Raises:
        UserError: `params.checkpoint` cannot be loaded, or has another size than `params.name`.
    """

    def __init__(self, params: BackboneParams, object_score: bool) -> None:
        super().__init__()
        sam = _load(params) if params.checkpoint else _random(params.name)
        self.origin = checkpoint_identity(params.checkpoint)
        self.hiera, self.laterals = sam.vision_encoder.backbone, sam.vision_encoder.neck.convs
        trim_attention(self.hiera, pads_late=True)
        self.skips = nn.ModuleList([sam.mask_decoder.conv_s0, sam.mask_decoder.conv_s1])
        self.decoder, self.memory = MaskDecoder(sam), Memory(sam)
        self.object_score = ObjectScore(sam) if object_score else None
        self.widths: list[int] = self.hiera.config.embed_dim_per_stage
        self.strides = [4, 8, 8]
        self._edges = [0, *accumulate(self.hiera.config.blocks_per_stage)]
        with_fast_products(self, few_shapes=True).train()

    def first_stages(self, images: Tensor, pad: Tensor) -> tuple[Tensor, Tensor]:
        """Run Hiera's stages 1 and 2 on images [M, 3, H, W], which are zero in `pad` [M, H, W].

        Their attention stays within tiles. So a tile of nothing but padding is the same in all
        images, and a CPU runs it once (ours). A GPU would wait to learn which tiles these are.

        Returns:
            The decoder's skip map at stride 4, and the output of stage 2.
        """
        cells = self.hiera.patch_embed(images)
        cells = cells + self.hiera._get_pos_embed(cells.shape[1:3])
        if not images.is_cpu or is_traced(images):
            first = self.stage(0, cells)
            return self.skip(0, first), self.stage(1, first)
        tiles = _tiles(cells)
        reached = F.max_pool2d((~pad).any(0)[None].float(), 7, 4, 3)  # as the patch embedding
        shown = F.max_pool2d(reached, TILE // 4)[0] > 0
        own, shared = tiles[:, shown], tiles[0, ~shown]
        first = self.stage(0, torch.cat([own.flatten(0, 1), shared]))
        maps = []
        for x in (self.skip(0, first), self.stage(1, first)):
            whole = x.new_empty(*tiles.shape[:3], *x.shape[1:])
            of_own, whole[:, ~shown] = x.split([len(x) - len(shared), len(shared)])
            whole[:, shown] = of_own.unflatten(0, own.shape[:2])
            maps.append(whole.transpose(2, 3).flatten(3, 4).flatten(1, 2))
        return maps[0], maps[1]

    def stage(self, index: int, x: Tensor) -> Tensor:
        """Run the blocks of one of Hiera's four stages; all but the first halve the sides."""
        outputs = []
        for part in x.split(max(1, _AT_ONCE // x[0].numel())) if x.is_cpu else [x]:
            for block in self.hiera.blocks[self._edges[index] : self._edges[index + 1]]:
                part = block(part)
            outputs.append(part)
        return torch.cat(outputs) if len(outputs) > 1 else outputs[0]

    def skip(self, index: int, x: Tensor) -> Tensor:
        """Turn the output of stage 0 or 1 into the map that the mask decoder adds."""
        return self.skips[index](self.laterals[3 - index](x.movedim(3, 1))).movedim(1, 3)

    def neck(self, third: Tensor, fourth: Tensor) -> Tensor:
        """Join the outputs of the last two stages to the image embedding, [M, 256, h, w]."""
        coarse = F.interpolate(self.laterals[0](fourth.movedim(3, 1)), scale_factor=2)
        return self.laterals[1](third.movedim(3, 1)) + coarse

    def repeated_blocks(self) -> list[nn.Module]:
        return [*self.hiera.blocks, *self.memory.layers, self.memory.encoder]


def _tiles(cells: Tensor) -> Tensor:
    """[M, h, w, C] at stride 4 -> [M, rows, columns, 8, 8, C]."""
    return cells.unflatten(2, (-1, TILE // 4)).unflatten(1, (-1, TILE // 4)).transpose(2, 3)


def _hiera_sizes(name: str) -> dict[str, Any]:
    width, heads, depths, global_blocks, windows, table = _SIZES[name]
    return {
        "hidden_size": width,
        "embed_dim_per_stage": [width * 2**stage for stage in range(4)],
        "num_attention_heads_per_stage": [heads * 2**stage for stage in range(4)],
        "blocks_per_stage": depths,
        "global_attention_blocks": global_blocks,
        "window_size_per_stage": windows,
        "window_positional_embedding_background_size": [table, table],
    }


def _random(name: str) -> Any:
    import transformers  # takes seconds

    sizes = _hiera_sizes(name)
    vision = transformers.Sam2VisionConfig(
        backbone_config=transformers.Sam2HieraDetConfig(**sizes),
        backbone_channel_list=sizes["embed_dim_per_stage"][::-1],
    )
    return transformers.Sam2VideoModel(transformers.Sam2VideoConfig(vision_config=vision))


def _load(params: BackboneParams) -> Any:
    import transformers

    key = "model.backbone.checkpoint"
    weights = find_weights(str(params.checkpoint), key, with_digest=False)
    config = weights.load(transformers.Sam2VideoConfig)
    found = config.vision_config.backbone_config.to_dict()
    fitting = [x for x in _SIZES if all(found.get(k) == v for k, v in _hiera_sizes(x).items())]
    if params.name not in fitting:
        raise UserError(
            f"{key}: {params.checkpoint} is not SAM 2 of the size {params.name}",
            f"Set it to {params.own_weights}",
            *({"model.backbone.name": name} for name in fitting),
            {key: params.own_weights},
        )
    return weights.network(transformers.Sam2VideoModel, config=config)
