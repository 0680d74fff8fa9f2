"""The released checkpoints of MTTR (with LoSh), ReferFormer and SgMg, and the list of all formats.

Each has the names of its weights, and the sizes that their shapes show. Sizes that no shape shows
are the published ones.
"""

from typing import Any

from losh.bases.deformable.heads import parameter_count
from losh.bases.released.reading import ReleasedFormat, Shapes
from losh.bases.released.samwise import SAMWISE

POINTS = 4
MTTR_LOSSES = {
    "reference": 2.0,
    "focal": 2.0,
    "dice": 5.0,
    "no_object": 0.1,
    "encoder_reference": 0.0,
    "mask_stride": 1,
}
ONE_OBJECT_LOSSES = {"reference": 2.0, "box": 5.0, "giou": 2.0, "focal": 2.0, "dice": 5.0}
SGMG_LOSSES = {**ONE_OBJECT_LOSSES, "focal_low": 2.0, "dice_low": 5.0}

MTTR_NAMES = [
    ("backbone.", "backbone."),
    ("text_encoder.model.", "transformer.text_encoder."),
    ("encoder.#.", "transformer.encoder.layers.#."),
    ("decoder.#.cross_attn.", "transformer.decoder.layers.#.multihead_attn."),
    ("decoder.#.", "transformer.decoder.layers.#."),
    ("decoder_norm.", "transformer.decoder.norm."),
    ("text_projection.fc.", "transformer.txt_proj.fc."),
    ("text_projection.norm.", "transformer.txt_proj.layer_norm."),
    ("queries.", "obj_queries."),
    ("video_projection.", "vid_embed_proj."),
    ("reference_head.", "is_referred_head."),
    ("kernel_head.0.", "instance_kernels_head.layers.0."),
    ("kernel_head.2.", "instance_kernels_head.layers.1."),
    ("spatial_decoder.convs.#.", "spatial_decoder.lay#+1."),
    ("spatial_decoder.norms.#.", "spatial_decoder.gn#+1."),
    ("spatial_decoder.adapters.#.", "spatial_decoder.adapter#+1."),
    ("spatial_decoder.out.", "spatial_decoder.out_lay."),
]
DEFORMABLE_NAMES = [
    ("backbone.", "backbone.0.body."),
    ("input_projections.levels.", "input_proj."),
    ("fusion.attention.", "fusion_module.multihead_attn."),
    ("level_embed", "transformer.level_embed"),
    ("encoder.layers.", "transformer.encoder.layers."),
    ("decoder.layers.", "transformer.decoder.layers."),
    ("queries.", "query_embed."),
    ("reference_points.", "transformer.reference_points."),
    ("class_heads.", "class_embed."),
    ("box_heads.", "bbox_embed."),
    ("controller.", "controller."),
]
REFERFORMER_NAMES = [
    *DEFORMABLE_NAMES,
    ("text_encoder.model.", "text_encoder."),
    ("text_projection.fc.", "resizer.fc."),
    ("text_projection.norm.", "resizer.layer_norm."),
    ("pixel_decoder.levels.#.lateral.", "pixel_decoder.adapter_#+1."),
    ("pixel_decoder.levels.#.lateral_norm.", "pixel_decoder.adapter_#+1.norm."),
    ("pixel_decoder.levels.#.block.cross_attn.", "pixel_decoder.cross_attn_#+1.multihead_attn."),
    ("pixel_decoder.levels.#.block.", "pixel_decoder.cross_attn_#+1."),
    ("pixel_decoder.levels.#.merge.", "pixel_decoder.layer_#+1."),
    ("pixel_decoder.levels.#.merge_norm.", "pixel_decoder.layer_#+1.norm."),
    ("pixel_decoder.out.", "pixel_decoder.mask_features."),
]
SGMG_NAMES = [
    *DEFORMABLE_NAMES,
    ("text_encoder.model.", "text_encoder.text_backbone."),
    ("word_projection.fc.", "text_proj.fc."),
    ("word_projection.norm.", "text_proj.layer_norm."),
    ("sentence_projection.fc.", "sentence_proj.fc."),
    ("sentence_projection.norm.", "sentence_proj.layer_norm."),
    ("before_words.#.laplace.", "input_fft.#.laplace."),
    ("before_words.#.strength.", "input_fft.#.fc."),
    ("before_words.#.mix.0.", "input_fft.#.conv1."),
    ("before_words.#.mix.2.", "input_fft.#.conv2."),
    ("after_words.#.laplace.", "input_fft_post.#.laplace."),
    ("after_words.#.strength.", "input_fft_post.#.fc."),
    ("after_words.#.mix.0.", "input_fft_post.#.conv1."),
    ("after_words.#.mix.2.", "input_fft_post.#.conv2."),
    ("refiner.coarse.1.", "mask_refine.conv1_1div8."),
    ("refiner.coarse.3.", "mask_refine.conv2_1div8."),
    ("refiner.fine.1.", "mask_refine.conv1_1div4."),
    ("refiner.fine.3.", "mask_refine.conv2_1div4."),
]


def mttr_section(shapes: Shapes) -> dict[str, Any]:
    """Return MTTR's own section of params.yaml."""
    kernel = shapes.of("spatial_decoder.out_lay.weight")[0]
    sizes = shapes.transformer("obj_queries.weight")
    return {**sizes, "kernel_dim": kernel, "losses": MTTR_LOSSES}


def deformable_section(shapes: Shapes) -> dict[str, Any]:
    """Return what the sections of ReferFormer and SgMg share."""
    levels = shapes.of("transformer.level_embed")[0]
    sizes = shapes.transformer("query_embed.weight")
    return {**sizes, "feature_levels": levels, "points": POINTS}


def referformer_section(shapes: Shapes) -> dict[str, Any]:
    """Return ReferFormer's own section of params.yaml; published mask networks have 3 layers."""
    sizes, numbers = deformable_section(shapes), shapes.of("controller.layers.2.weight")[0]
    fitting = (
        {"mask_layers": layers, "mask_channels": channels}
        for layers in (3, 2, 4, 5, 6, 7, 8)
        for channels in range(1, 257)
        if parameter_count(sizes["d_model"], [channels] * (layers - 1) + [1]) == numbers
    )
    masks = next(fitting, {"mask_layers": 3, "mask_channels": 8})
    return {**sizes, **masks, "losses": ONE_OBJECT_LOSSES}


def sgmg_section(shapes: Shapes) -> dict[str, Any]:
    """Return SgMg's own section of params.yaml."""
    return {**deformable_section(shapes), "losses": SGMG_LOSSES}


FORMATS = {
    "mttr": ReleasedFormat(
        "mttr",
        "LoSh on MTTR",
        mark="obj_queries.weight",
        text="transformer.text_encoder.",
        renames=MTTR_NAMES,
        pipeline=mttr_section,
        weights_key="model_state_dict",
        backbone="backbone.",
        short_stream=True,
        drop_path=0.1,
        input=(10, 320, 576),  # A2D-Sentences
        resnets=False,
    ),
    "referformer": ReleasedFormat(
        "referformer",
        "ReferFormer",
        "pixel_decoder.mask_features.weight",
        "text_encoder.",
        REFERFORMER_NAMES,
        referformer_section,
    ),
    "sgmg": ReleasedFormat(
        "sgmg",
        "SgMg",
        "mask_refine.conv1_1div8.weight",
        "text_encoder.text_backbone.",
        SGMG_NAMES,
        sgmg_section,
    ),
    "samwise": SAMWISE,
}
"""By the base pipeline's name."""
