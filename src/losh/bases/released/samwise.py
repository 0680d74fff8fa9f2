"""The released checkpoints of SAMWISE, with SAM 2's and fairseq's names of the frozen weights."""

import math
import re
from typing import Any

import torch
from torch import Tensor

from losh.bases.released.reading import (
    DROPOUT,
    HEADS,
    ReleasedFormat,
    Shapes,
    Weights,
    roberta_config,
)
from losh.errors import UserError

TEXT = "text_encoder.model.encoder.sentence_encoder."
_ADAPTER, _CME = "cmt_adapters.#.", "conditional_memory_encoder."
_DECODER, _PROMPTS = "sam.sam_mask_decoder.", "sam.sam_prompt_encoder."
_MASKS = "sam.memory_encoder.mask_downsampler.encoder."
NAMES = [
    ("text_encoder.model.embeddings.word_embeddings.", f"{TEXT}embed_tokens."),
    ("text_encoder.model.embeddings.position_embeddings.", f"{TEXT}embed_positions."),
    ("text_encoder.model.embeddings.LayerNorm.", f"{TEXT}layernorm_embedding."),
    ("text_encoder.model.encoder.layer.", f"{TEXT}layers."),
    ("backbone.hiera.patch_embed.projection.", "sam.image_encoder.trunk.patch_embed.proj."),
    ("backbone.hiera.", "sam.image_encoder.trunk."),
    ("backbone.laterals.#.", "sam.image_encoder.neck.convs.#.conv."),
    ("backbone.skips.#.", f"{_DECODER}conv_s#."),
    ("backbone.decoder.position.", f"{_PROMPTS}pe_layer."),
    ("backbone.decoder.no_point.", f"{_PROMPTS}not_a_point_embed."),
    ("backbone.decoder.no_mask.", f"{_PROMPTS}no_mask_embed."),
    ("backbone.decoder.upscale.0.", f"{_DECODER}output_upscaling.0."),
    ("backbone.decoder.upscale_norm.", f"{_DECODER}output_upscaling.1."),
    ("backbone.decoder.upscale.1.", f"{_DECODER}output_upscaling.3."),
    ("backbone.decoder.kernel.", f"{_DECODER}output_hypernetworks_mlps.0."),
    ("backbone.decoder.pointer.", "sam.obj_ptr_proj."),
    ("backbone.decoder.", _DECODER),
    ("backbone.object_score.token.", f"{_DECODER}obj_score_token."),
    ("backbone.object_score.head.", f"{_DECODER}pred_obj_score_head."),
    ("backbone.object_score.absent", "sam.no_obj_ptr"),
    ("backbone.memory.no_memory", "sam.no_mem_embed"),
    ("backbone.memory.time", "sam.maskmem_tpos_enc"),
    ("backbone.memory.layers.#.cross_attn.", "sam.memory_attention.layers.#.cross_attn_image."),
    *(
        (f"backbone.memory.encoder.mask_downsampler.layers.{i}.{part}.", f"{_MASKS}{3 * i + j}.")
        for i in range(4)
        for j, part in enumerate(("conv", "layer_norm"))
    ),
    ("backbone.memory.encoder.mask_downsampler.final_conv.", f"{_MASKS}12."),
    ("backbone.memory.encoder.feature_projection.", "sam.memory_encoder.pix_feat_proj."),
    ("backbone.memory.encoder.memory_fuser.", "sam.memory_encoder.fuser."),
    ("backbone.memory.encoder.projection.", "sam.memory_encoder.out_proj."),
    ("backbone.memory.", "sam.memory_attention."),
    *((f"prompt.{2 * i}.", f"{_PROMPTS}project_text.layers.{i}.") for i in range(3)),
    *(
        (f"adapters.#.{way}.{part}.", f"{_ADAPTER}proj_vis_{way}.{i}.")
        for way in ("down", "up")
        for i, part in enumerate(("conv", "norm"))
    ),
    ("adapters.#.text_down.", f"{_ADAPTER}proj_text_down.0."),
    ("adapters.#.text_up.", f"{_ADAPTER}proj_text_up.0."),
    ("adapters.#.to_words.", f"{_ADAPTER}ca_V2T.multihead_attn."),
    ("adapters.#.to_pixels.", f"{_ADAPTER}ca_T2V.multihead_attn."),
    ("hsa.#.place", f"{_ADAPTER}spatial_pos_embed"),
    ("hsa.#.norm.", f"{_ADAPTER}norm_pre_HSA."),
    ("hsa.#.attention.", f"{_ADAPTER}hsa.self_attn."),
    ("hsa.#.linear.", f"{_ADAPTER}hsa.linear."),
    ("correction_head.token.", f"{_CME}decision_token."),
    ("correction_head.head.", f"{_CME}decision_class_head."),
    ("correction_head.layer.norm2.", f"{_CME}transformerBlock.norm3."),
    ("correction_head.layer.", f"{_CME}transformerBlock."),
]
_INNER = [
    (r"\.attention\.self\.(\w)\w+\.", r".self_attn.\1_proj."),
    (r"\.attention\.output\.dense\.", ".self_attn.out_proj."),
    (r"\.attention\.output\.LayerNorm\.", ".self_attn_layer_norm."),
    (r"\.intermediate\.dense\.", ".fc1."),
    (r"\.output\.dense\.", ".fc2."),
    (r"\.output\.LayerNorm\.", ".final_layer_norm."),
    (r"(?<=mlp)\.proj_out\.", ".layers.1."),
    (r"(mlps\.0|ptr_proj|score_head)\.layers\.0\.", r"\1.layers.1."),
    (r"\.proj_in\.", ".layers.0."),
    (r"\.proj_out\.", ".layers.2."),
    (r"\.o_proj\.", ".out_proj."),
    (r"\.layer_norm", ".norm"),
    (r"\.norms\.(\d)", lambda found: f".norm{int(found[1]) + 1}"),
    (r"\.positional_embedding$", ".positional_encoding_gaussian_matrix"),
    (r"\.scale$", ".gamma"),
    (r"\.depthwise_conv", ".dwconv"),
    (r"\.pointwise_conv", ".pwconv"),
]
"""Applied in turn after `NAMES`: from transformers' names inside a layer to the released ones."""
_UNREAD = re.compile(
    r"text_encoder\.(_float_tensor|model\.encoder\.lm_head\.)|.*\.(version|_float_tensor)$"
    r"|sam\.(no_mem_pos_enc|mask_downsample\.)|.*\.(point_embeddings|mask_downscaling)\."
    r"|.*\.(iou_prediction_head|output_hypernetworks_mlps\.[123]|transformerBlock\.norm2)\."
)
"""Weights that the release saves and never reads."""
_TYPES = "base.text_encoder.model.embeddings.token_type_embeddings.weight"
_TRAINED = "base.correction_head.is_trained"
_SIZES = {96: "sam2_t", 112: "sam2_b", 144: "sam2_l"}
_FUSION = {"fusion_stages": [1, 2, 3], "fusion_stages_txt": [4, 8, 12], "motion_prompt": False}
"""Options of the release that no shape shows, with the only values that are built."""


class SamwiseFormat(ReleasedFormat):
    """See ReleasedFormat."""

    def released_name(self, name: str) -> str:
        if name in (_TYPES, _TRAINED):  # `read` adds them, and `written` takes them out
            return name
        theirs = super().released_name(name)
        for pattern, replacement in _INNER:
            theirs = re.sub(pattern, replacement, theirs)  # type: ignore[call-overload]
        return theirs

    def read(self, state: Weights, options: object) -> Weights:
        """See ReleasedFormat. Every file has a correction head, also where none was trained."""
        for key, built in _FUSION.items():
            if (value := getattr(options, key, built)) != built:
                raise UserError(
                    f"the checkpoint is SAMWISE with --{key} {value}, which is not read",
                    "Take one that was trained with the published options",
                )
        has_hsa = "cmt_adapters.0.spatial_pos_embed" in state
        corrects = (
            getattr(options, "use_cme_head", has_hsa) and f"{_CME}decision_token.weight" in state
        )
        kept = {
            name: x
            for name, x in state.items()
            if not _UNREAD.match(name) and (corrects or not name.startswith(_CME))
        }
        width = Shapes(state, self).of(f"{TEXT}embed_tokens.weight")[1]
        kept[_TYPES] = torch.zeros(1, width)  # fairseq's RoBERTa has no token types
        return kept | ({_TRAINED: torch.tensor(True)} if corrects else {})

    def written(self, state: Weights) -> Weights:
        if not state.pop(_TRAINED, True):
            state = {name: x for name, x in state.items() if not name.startswith(_CME)}
        places = f"{TEXT}embed_positions.weight"
        state[places] = state[places] + state.pop(_TYPES)[0]
        return state

    def backbone_section(self, shapes: Shapes) -> dict[str, Any]:
        width = shapes.of("sam.image_encoder.trunk.patch_embed.proj.weight")[0]
        return {"name": _SIZES.get(width, "sam2_b"), "checkpoint": None}

    def text_config(self, shapes: Shapes) -> dict[str, Any]:
        vocabulary, width = shapes.of(f"{TEXT}embed_tokens.weight")
        inner, places = (
            shapes.of(f"{TEXT}{x}.weight")[0] for x in ("layers.0.fc1", "embed_positions")
        )
        return roberta_config(vocabulary, width, shapes.count(f"{TEXT}layers."), inner, places, 1)


def samwise_section(shapes: Shapes) -> dict[str, Any]:
    """Return SAMWISE's own section of params.yaml."""
    places: list[Tensor | None] = [
        shapes.state.get(f"cmt_adapters.{i}.spatial_pos_embed") for i in range(3)
    ]
    windows = [math.isqrt(x.shape[-2]) for x in places if x is not None]
    return {
        "d_model": 256,
        "num_heads": HEADS,
        "ffn_dim": 128,
        "dropout": DROPOUT,
        "encoder_layers": 1,
        "adapter_dim": shapes.of("cmt_adapters.0.proj_text_down.0.weight")[0],
        "hsa_windows": windows if len(windows) == len(places) else None,
        "correction_head": _TRAINED in shapes.state,
        "object_score": "sam.no_obj_ptr" in shapes.state,
        "side": 1024,
        "chunk": 8,
        "losses": {"focal": 1.0, "dice": 1.0, "correction": 1.0},
    }


SAMWISE = SamwiseFormat(
    "samwise",
    "SAMWISE",
    "cmt_adapters.0.proj_text_down.0.weight",
    TEXT,
    NAMES,
    samwise_section,
    input=(8, 1020, 1024),
)
