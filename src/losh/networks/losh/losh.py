"""LoSh: a base pipeline run on the long and the short expression at once (arXiv 2306.08736)."""

import warnings
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from losh.core.params import ModelParams
from losh.errors import UserError
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.layers import recompute
from losh.networks.losh.own_encoders import OwnTextEncoder
from losh.networks.losh.streams import TwoStreams
from losh.networks.losh.structures import (
    Clips,
    LayerPred,
    LoShOutput,
    Past,
    TextFeats,
    TextIds,
    Tokens,
    VideoFeats,
)
from losh.networks.losh.text_encoder import TextEncoder

Text = TextIds | TextFeats
_KINDS_OF_BLOCKS = 32
"""Of one class, each compiled by itself. Hiera alone has more than torch allows by default."""


class _Stream(NamedTuple):
    """What one text gives: a prediction per decoder layer, and the inputs of encoder losses."""

    layers: list[LayerPred]
    encoder: tuple[Tensor, ...]


class LoSh(TwoStreams):
    """Two streams through one base pipeline.

    They share visual encoder, text encoder, encoder layers, queries and heads.

    Args:
        base: the pipeline; LoSh uses only what RVOSPipeline declares.
        params: `short_stream` and `cross_attention*` of params.yaml's `model`.
    """

    base: RVOSPipeline
    config: dict[str, Any] | None = None
    """What `losh.save_network` writes beside the weights."""
    is_checkpointed = False

    def __init__(self, base: RVOSPipeline, params: ModelParams) -> None:
        super().__init__(base, base.params, params)

    @property
    def text_encoder(self) -> TextEncoder:
        """Return the base pipeline's text encoder."""
        return self.base.text_encoder

    def checkpoint_blocks(self) -> None:
        """Save memory in training, see RVOSPipeline."""
        self.base.checkpoint_blocks()
        recompute(self.cross_blocks)
        self.is_checkpointed = True

    def compile_blocks(self) -> None:
        """Compile the repeated blocks of backbone and encoder, for inputs of any size."""
        warnings.filterwarnings("ignore", "TensorFloat32 tensor cores")  # train.tf32 decides that
        limits = torch._dynamo.config
        limits.recompile_limit = max(limits.recompile_limit, _KINDS_OF_BLOCKS)
        for block in (*self.base.backbone.repeated_blocks(), *self.base.encoder_layers):
            block.compile(dynamic=True)

    def parameter_groups(self) -> dict[str, list[nn.Parameter]]:
        """Return all parameters by group, see RVOSPipeline; LoSh's own are in `main`."""
        groups = self.base.parameter_groups()
        own = [p for name, p in self.named_parameters() if not name.startswith("base.")]
        return {**groups, "main": [*groups.get("main", []), *own]}

    def forward(
        self,
        clips: Clips,
        long: Text,
        short: Text | None = None,
        video: VideoFeats | None = None,
        *,
        joint: bool = True,
        last_only: bool = False,
        past: Past | None = None,
    ) -> LoShOutput:
        """Segment what the expressions refer to, in the K annotated frames of B clips.

        Args:
            long: B sentences (E with `clips.rows`), as tokens or as the text encoder's features.
            short: as many short ones. Without the short stream they are ignored, and may be None.
                Without cross-attention too, outside of training: the long stream then runs alone.
            video: `base.encode_video` of these clips, if it is known already.
            joint: False: the short stream runs only as far as the long one depends on it.
            last_only: only the last decoder layer's predictions.
            past: with a base that has a `chunk`, what these texts remember of the video's earlier
                chunks. Give the same one for all, with empty dicts at first.
        """
        self._require_inputs(clips, short, joint)

        # One visual encoder and one text encoder serve both streams.
        video, selected = self._video(clips, video)
        texts = [self._text(long, clips)]
        if short is not None and self.short_stream and (joint or self.one_batch):
            texts.append(self._text(short, clips))

        # One transformer too. In its encoder, the long stream may attend to the short one.
        pasts = past or (None, None)
        if self.one_batch:
            streams = self._with_cross_attention(selected, texts, joint, last_only, pasts[0])
        else:
            streams = [self._alone(selected, x, last_only, pasts[i]) for i, x in enumerate(texts)]

        long_layers, *rest = (stream.layers for stream in streams)
        encoder = [stream.encoder for stream in streams]
        short_layers = rest[0] if rest else None
        return LoShOutput(
            long_layers, short_layers, video, clips.annotated, selected, encoder, texts, self.base
        )

    def _require_inputs(self, clips: Clips, short: Text | None, joint: bool) -> None:
        smallest = min(clips.frames.shape[-2:])
        if smallest < self.base.min_side:
            raise UserError(
                f"the network's input has a side of {smallest} px, and this base pipeline takes at "
                f"least {self.base.min_side}",
                "Raise train.short_side, and train.long_side for wide clips",
            )
        trains_short = self.short_stream and self.training and joint
        if short is None and (self.one_batch or trains_short):
            raise ValueError("the short stream is on: LoSh needs short expressions")

    def _with_cross_attention(
        self,
        video: VideoFeats,
        texts: list[TextFeats],
        joint: bool,
        last_only: bool,
        past: dict | None,
    ) -> list[_Stream]:
        """Run both streams as one doubled batch, long rows first."""
        doubled, text = video.repeat_batch(2), TextFeats.join(*texts)
        memory, tokens = self._encode(doubled, text)
        if not joint:
            long = memory.chunk(2)[0], tokens.halves()[0], video, texts[0]
            return [self._decode(*long, last_only, past)]
        both = self._decode(memory, tokens, doubled, text, last_only, past)
        layers, encoder = [x.halves() for x in both.layers], [x.chunk(2) for x in both.encoder]
        return [_Stream([x[i] for x in layers], tuple(x[i] for x in encoder)) for i in range(2)]

    def _alone(
        self, video: VideoFeats, text: TextFeats, last_only: bool, past: dict | None
    ) -> _Stream:
        """Run one stream. In a doubled batch it would not be bit-equal to the base alone."""
        return self._decode(*self._encode(video, text), video, text, last_only, past)

    def _video(self, clips: Clips, video: VideoFeats | None) -> tuple[VideoFeats, VideoFeats]:
        """Return the features of all frames, and those of each expression's annotated frames."""
        video = video or self.base.encode_video(clips.frames, clips.pad, clips.features)
        selected = self.base.project(video.select(clips.annotated))
        return video, selected if clips.rows is None else selected.pick(clips.rows)

    def _text(self, text: Text, clips: Clips) -> TextFeats:
        features = self.text_encoder(text.ids, text.mask) if isinstance(text, TextIds) else text
        if isinstance(self.text_encoder, OwnTextEncoder):  # it may give any types
            features = features.each(lambda x: x.to(clips.frames.dtype))
            features = replace(features, pad=features.pad.bool())
        return self.base.encode_text(features)

    def _encode(self, video: VideoFeats, text: TextFeats) -> tuple[Tensor, Tokens]:
        """Encode one stream, or both as a doubled batch -> memory [M, S, D], encoder input."""
        tokens = self.base.fuse(video, text)
        layers = [partial(self.base.call_encoder_layer, one) for one in self.base.encoder_layers]
        return self.encode(layers, tokens), tokens

    def _decode(
        self,
        memory: Tensor,
        tokens: Tokens,
        video: VideoFeats,
        text: TextFeats,
        last_only: bool,
        past: dict | None,
    ) -> _Stream:
        """Run the decoder and the heads. `last_only` serves no loss, and so has no `encoder`."""
        if past is not None:
            return _Stream([self.base.track(memory, tokens, video, text, past)], ())
        layers = self.base.decode(memory, tokens, video, text, last_only)
        if last_only:
            return _Stream(layers, ())
        return _Stream(layers, self.base.encoder_outputs(memory, tokens, video.pad.shape[0]))
