"""What the formats of released checkpoints share: names of weights, and sizes read off shapes."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from torch import Tensor

from losh.errors import UserError
from losh.networks.backbones.video_swin import PRESETS

Weights = dict[str, Tensor]
HEADS, DROPOUT = 8, 0.1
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

    def read(self, state: Weights, options: object) -> Weights:
        """Return the weights of a file that our model holds; `options` are its saved `args`."""
        return {k: x for k, x in state.items() if k != f"{self.text}embeddings.position_ids"}

    def written(self, state: Weights) -> Weights:
        """Return what a released file holds of our weights, which have their `released_name`."""
        return state

    def backbone_section(self, shapes: Shapes) -> dict[str, Any]:
        """Return the `backbone` section of params.yaml."""
        return shapes.backbone()

    def text_config(self, shapes: Shapes) -> dict[str, Any]:
        """Return Hugging Face's configuration of the text encoder."""
        return shapes.text_encoder()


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
        inner = self.of(f"{text}encoder.layer.0.intermediate.dense.weight")[0]
        places, types = (
            self.of(f"{text}embeddings.{x}_embeddings.weight")[0]
            for x in ("position", "token_type")
        )
        layers = self.count(f"{text}encoder.layer.")
        return roberta_config(vocabulary, width, layers, inner, places, types)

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


def roberta_config(
    vocabulary: int, width: int, layers: int, inner: int, places: int, types: int
) -> dict[str, Any]:
    """Return Hugging Face's configuration of a RoBERTa of these sizes."""
    return {
        "model_type": "roberta",
        "vocab_size": vocabulary,
        "hidden_size": width,
        "num_hidden_layers": layers,
        "num_attention_heads": max(1, width // 64),  # as in every published RoBERTa
        "intermediate_size": inner,
        "max_position_embeddings": places,
        "type_vocab_size": types,
        "layer_norm_eps": 1e-5,
    }


def window_of(rows: int, cells: int) -> list[int]:
    """Return the window [a, b, b] of this many cells whose bias table has this many rows."""
    windows = ([a, b, b] for a in range(1, 33) for b in range(1, 17) if a * b * b == cells)
    fitting = (w for w in windows if (2 * w[0] - 1) * (2 * w[1] - 1) ** 2 == rows)
    return next(fitting, [8, 7, 7])
