"""The released checkpoints of MTTR (with LoSh), ReferFormer and SgMg.

Each has the names of its weights, and the sizes that their shapes show. Sizes that no shape shows
are the published ones.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from torch import Tensor

from losh.bases.deformable.heads import parameter_count
from losh.errors import UserError
from losh.networks.backbones.video_swin import PRESETS

HEADS, POINTS, DROPOUT = 8, 4, 0.1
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
RESNETS = {6: "resnet50", 23: "resnet101"}  # by the number of blocks of their third stage


@dataclass(frozen=True)
class ReleasedFormat:
    """The released checkpoints of one base pipeline; defaults are of ReferFormer and SgMg."""

    base: str
    """The pipeline's name in params.yaml."""
    title: str
    """The system's name, for messages."""
    mark: str
    """A weight that only these checkpoints have."""
    text: str
    """Prefix of the text encoder's names."""
    renames: list[tuple[str, str]]
    """(start of our name after `base.`, start of theirs); `#` is a number, `#+1` the next one."""
    pipeline: Callable[[Shapes], dict[str, Any]]
    """The pipeline's section of params.yaml, for a checkpoint with these shapes."""
    weights_key: str = "model"
    """Where the weights are in the file's dict."""
    backbone: str = "backbone.0.body."
    """Prefix of the backbone's names."""
    short_stream: bool = False
    """True if the released model is LoSh with both streams, False if a base pipeline alone."""
    drop_path: float = 0.2
    """Published; no weight shows it."""
    input: tuple[int, int, int] = (5, 360, 640)
    """Window (frames), short and long side (px), unless the file or the dataset tells others."""
    resnets: bool = True
    """True if ResNets are among its backbones."""

    def released_name(self, name: str) -> str:
        """Return the released name of one of our parameters.

        Raises:
            UserError: the format cannot hold it: cross-attention and the motion branch.
        """
        for ours, theirs in self.renames:
            match = re.match(re.escape(f"base.{ours}").replace(r"\#", r"(\d+)"), name)
            if match and not name.startswith("base.backbone.motion."):
                for number in match.groups():
                    theirs = theirs.replace("#+1", str(int(number) + 1)).replace("#", number)
                return theirs + name[match.end() :]
        raise UserError(
            f"the released format cannot hold {name}",
            "Export a model trained with model.cross_attention: false and "
            "model.backbone.motion_channels: 0",
        )


class Shapes:
    """Sizes of a checkpoint's weights, by their released names."""

    def __init__(self, state: dict[str, Tensor], form: ReleasedFormat) -> None:
        self.state, self.format = state, form

    def of(self, name: str) -> tuple[int, ...]:
        """Return a weight's shape.

        Raises:
            UserError: it is missing, but every checkpoint of the format has it.
        """
        if name not in self.state:
            raise UserError(
                f"the checkpoint does not fit {self.format.title} (1 keys): missing {name}",
                "Give a file of the released code",
            )
        return tuple(self.state[name].shape)

    def count(self, prefix: str) -> int:
        """Count the numbered parts whose names begin with `prefix`."""
        named = [name for name in self.state if name.startswith(prefix)]
        return len({name.removeprefix(prefix).split(".")[0] for name in named})

    def backbone(self) -> dict[str, Any]:
        """Return the `backbone` section of params.yaml; a published backbone goes by its name."""
        prefix = self.format.backbone
        blocks = self.count(f"{prefix}layer3.")
        if self.format.resnets and blocks in RESNETS:
            return {"name": RESNETS[blocks], "checkpoint": None}
        stages = self.count(f"{prefix}layers.")
        width = self.of(f"{prefix}patch_embed.norm.weight")[0]
        depths = [self.count(f"{prefix}layers.{i}.blocks.") for i in range(stages)]
        positions = [f"{prefix}layers.{i}.blocks.0.attn.relative_position_" for i in range(stages)]
        heads = [self.of(f"{name}bias_table")[1] for name in positions]
        rows, cells = (self.of(positions[0] + name)[0] for name in ("bias_table", "index"))
        window = window_of(rows, cells)
        published = {
            (x.embed_dim, *x.depths[:stages], *x.num_heads[:stages], *x.window_size): x.name
            for x in PRESETS.values()
        }
        return {
            "name": published.get((width, *depths, *heads, *window), "video_swin"),
            "checkpoint": None,
            "embed_dim": width,
            "depths": depths,
            "num_heads": heads,
            "window_size": window,
            "drop_path": self.format.drop_path,
        }

    def text_encoder(self) -> dict[str, Any]:
        """Return Hugging Face's configuration of a RoBERTa with these weights."""
        text = self.format.text
        vocabulary, width = self.of(f"{text}embeddings.word_embeddings.weight")
        return {
            "model_type": "roberta",
            "vocab_size": vocabulary,
            "hidden_size": width,
            "num_hidden_layers": self.count(f"{text}encoder.layer."),
            "num_attention_heads": max(1, width // 64),  # as in every published RoBERTa
            "intermediate_size": self.of(f"{text}encoder.layer.0.intermediate.dense.weight")[0],
            "max_position_embeddings": self.of(f"{text}embeddings.position_embeddings.weight")[0],
            "type_vocab_size": self.of(f"{text}embeddings.token_type_embeddings.weight")[0],
            "layer_norm_eps": 1e-5,
        }

    def transformer(self, queries: str) -> dict[str, Any]:
        """Return what the sections of all three have; `queries` names the queries' embedding."""
        num_queries, width = self.of(queries)
        return {
            "d_model": width,
            "num_heads": HEADS,
            "ffn_dim": self.of("transformer.encoder.layers.0.linear1.weight")[0],
            "dropout": DROPOUT,
            "encoder_layers": self.count("transformer.encoder.layers."),
            "decoder_layers": self.count("transformer.decoder.layers."),
            "num_queries": num_queries,
        }


def window_of(rows: int, cells: int) -> list[int]:
    """Return the window [a, b, b] of this many cells whose bias table has this many rows."""
    windows = ([a, b, b] for a in range(1, 33) for b in range(1, 17) if a * b * b == cells)
    fitting = (w for w in windows if (2 * w[0] - 1) * (2 * w[1] - 1) ** 2 == rows)
    return next(fitting, [8, 7, 7])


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
}
"""By the base pipeline's name."""
