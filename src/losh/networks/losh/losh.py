"""LoSh: a base pipeline run on the long and the short expression at once (arXiv 2306.08736)."""

from torch import Tensor, nn

from losh.core.params import ModelParams
from losh.errors import UserError
from losh.legacy.networks import call_encode_video
from losh.networks.losh.contract import RVOSPipeline
from losh.networks.losh.layers import recompute
from losh.networks.losh.streams import TwoStreams
from losh.networks.losh.structures import (
    Clips,
    LayerPred,
    LoShOutput,
    TextFeats,
    TextIds,
    Tokens,
    VideoFeats,
)
from losh.networks.losh.text_encoder import TextEncoder

Text = TextIds | TextFeats


class LoSh(TwoStreams):
    """Two streams through one base pipeline.

    They share visual encoder, text encoder, encoder layers, queries and heads.

    Args:
        base: the pipeline; LoSh uses only what RVOSPipeline declares.
        params: `short_stream` and `cross_attention*` of params.yaml's `model`.
    """

    base: RVOSPipeline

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
        neighbour_levels: int | None = None,
    ) -> LoShOutput:
        """Segment what the expressions refer to.

        Args:
            clips: B windows.
            long: B long expressions (E of them with `clips.rows`), as tokens or as the text
                encoder's features.
            short: as many short ones; None only where the short stream is switched off (else
                ValueError). Ignored where it is.
            video: `base.encode_video` of these clips, where it was already computed (several
                expressions on one video).
            joint: False: no predictions of the short stream. It then runs only as far as the long
                stream depends on it.
            last_only: only the last decoder layer's predictions.
            neighbour_levels: ignored; the output has all levels of all frames.

        Returns:
            Predictions of both streams in the K annotated frames, and the visual encoder's features
            of all T frames.

        Raises:
            UserError: the clips are smaller than the base pipeline takes.
        """
        smallest = min(clips.frames.shape[-2:])
        if smallest < self.base.min_side:
            raise UserError(
                f"the network's input has a side of {smallest} px, and this base pipeline takes at "
                f"least {self.base.min_side}",
                "Raise train.short_side, and train.long_side for wide clips",
            )
        if video is None and self.base.has_own_encode_clips:
            video, selected = self.base.encode_clips(clips, None)
        else:
            video = video or call_encode_video(self.base, clips)
            selected = self.base.select_frames(video, clips.annotated, clips.rows)
        texts = [self._text(long)]
        if self.short_stream and short is None:
            raise ValueError("the short stream is on: LoSh needs short expressions")
        if short is not None and self.short_stream and (joint or self.one_batch):
            texts.append(self._text(short))
        common = (video, clips.annotated, selected)
        if not self.one_batch:
            # One after the other: a doubled batch would round differently, and the long stream is
            # to be bit-equal to the pipeline alone.
            streams = [
                self._decode(*self._encode(selected, text), selected, text, last_only)
                for text in texts
            ]
            layers, encoder = zip(*streams, strict=True)
            short_layers = layers[1] if len(layers) > 1 else None
            return LoShOutput(layers[0], short_layers, *common, [*encoder])
        doubled, text = selected.repeat_batch(2), TextFeats.join(*texts)  # long rows first
        memory, tokens = self._encode(doubled, text)
        if not joint:
            memory, tokens = memory.chunk(2)[0], tokens.halves()[0]
            alone, outputs = self._decode(memory, tokens, selected, texts[0], last_only)
            return LoShOutput(alone, None, *common, [outputs])
        both, outputs = self._decode(memory, tokens, doubled, text, last_only)
        longs, shorts = zip(*(layer.halves() for layer in both), strict=True)
        by_stream = list(zip(*(x.chunk(2) for x in outputs), strict=True)) or [(), ()]
        return LoShOutput(list(longs), list(shorts), *common, by_stream)

    def _text(self, text: Text) -> TextFeats:
        features = self.text_encoder(text.ids, text.mask) if isinstance(text, TextIds) else text
        return self.base.encode_text(features)

    def _encode(self, video: VideoFeats, text: TextFeats) -> tuple[Tensor, Tokens]:
        """Encode one stream, or both as a doubled batch -> memory [M, S, D], encoder input."""
        tokens = self.base.fuse(video, text)
        return self.encode(self.base.encoder_layers, tokens), tokens

    def _decode(
        self, memory: Tensor, tokens: Tokens, video: VideoFeats, text: TextFeats, last_only: bool
    ) -> tuple[list[LayerPred], tuple[Tensor, ...]]:
        """Return each decoder layer's prediction (or the last alone), and the encoder's outputs.

        The latter are inputs of losses, which read all layers: none with `last_only`.
        """
        layers = self.base.decode(memory, tokens, video, text, last_only)
        if last_only:
            return layers, ()
        return layers, self.base.encoder_outputs(memory, tokens, video.pad.shape[0])
