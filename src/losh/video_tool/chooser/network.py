"""LoSh whose queries are a video's candidates (ours).

Objects and words are the tokens of one encoder, which runs on the long and on the short text, with
LoSh's cross-attention between its layers. It scores each object by class, place and motion. The
sentence also sets the weights of the appearance cues, which are added to these scores. So scenes
without a picture teach the first part, and a few pictures teach the weights. "Not in black" is a
negative weight.
"""

from dataclasses import dataclass

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.core.params import ModelParams, PipelineParams
from losh.networks.losh.layers import MLP, EncoderLayer
from losh.networks.losh.streams import TwoStreams
from losh.networks.losh.structures import Tensors, Tokens
from losh.video_tool.chooser import geometry
from losh.video_tool.chooser.appearance import CUES, MATCHES, PROBES
from losh.video_tool.chooser.inputs import FLAGS, Batch, Motion, Texts
from losh.video_tool.chooser.words import MOST_WORDS
from losh.video_tool.words.wording import PLACES

MENTIONED = 0.7
"""Cosine from which a word names a label."""
MASKED_LOGIT = -1e4
"""The logit of padding."""
PRIOR = 0.5
"""The weight of each cue before training."""
FIT = 64
"""Hidden channels of the head that judges whether an object's appearance fits at all."""


@dataclass(frozen=True)
class Prediction(Tensors):
    """One stream's logits, in float32."""

    choice: Tensor
    """[B, N]: which object is meant, if it is one."""
    members: Tensor
    """[B, N]: whether each object is meant, if they are several."""
    several: Tensor
    """[B]: whether the sentence means several."""
    present: Tensor
    """[B]: whether it means anything in the scene."""

    def if_present(self) -> Tensor:
        """Return the probability that each object is meant, given that some are: [B, N]."""
        several = self.several.sigmoid()[:, None]
        return (1 - several) * self.choice.softmax(1) + several * self.members.sigmoid()


class Base(nn.Module):
    """One stream: embeddings of objects and words, encoder layers, heads.

    Args:
        word_width, looks_width: channels of a word vector and of SigLIP's embedding.
    """

    centre: Tensor
    """The mean word vector, which says nothing."""
    probes: Tensor
    """The embeddings of `PROBES`, so that a prediction need not compute them."""

    def __init__(self, params: PipelineParams, word_width: int, image_width: int) -> None:
        super().__init__()
        width, cues = params.d_model, 2 * len(CUES)
        self.register_buffer("centre", torch.zeros(word_width))
        self.register_buffer("probes", torch.zeros(len(PROBES), image_width))
        self.vocabulary = nn.Sequential(
            nn.Linear(word_width, 2 * width), nn.GELU(), nn.Linear(2 * width, 3 * width)
        )
        self.order = nn.Parameter(0.1 * torch.randn(MOST_WORDS, width))
        self.word_facts = nn.Linear(2, width)
        self.sentence = nn.Linear(len(FLAGS), width)
        self.layout = nn.Linear(geometry.LAYOUT, width)
        self.relations = nn.Linear(geometry.NEIGHBOUR + 12, width)
        self.norm = nn.LayerNorm(width)
        self.encoder_layers = nn.ModuleList(
            EncoderLayer(params) for _ in range(params.encoder_layers)
        )
        self.objects = MLP(width, 2, params.decoder_layers)
        self.summary = MLP(width, 2, params.decoder_layers)
        self.gates = nn.Linear(width, 3 * cues + 1)
        self.fit = nn.Sequential(nn.Linear(width + cues + 2, FIT), nn.GELU(), nn.Linear(FIT, 1))
        nn.init.zeros_(self.gates.weight)
        nn.init.constant_(self.gates.bias, PRIOR)

    def tokens(self, batch: Batch, streams: list[Texts]) -> Tokens:
        """Make the encoder's input, stream after stream: the sentence, its objects, its words.

        No padding stands between them, so a batch is as long as its longest question.
        """
        centred = batch.vectors - self.centre
        as_word, as_previous, as_label = self.vocabulary(
            F.normalize(centred) * centred.shape[1] ** 0.5
        ).chunk(3, 1)
        layout, places, ranks = geometry.layout(batch)
        objects = self.layout(layout) + F.embedding(batch.labels, as_label)
        rows, pads = [], []
        for texts in streams:
            of_objects, of_words = self._matching_features(batch, texts, places, ranks)
            words = F.embedding(texts.words, as_word) + self.word_facts(of_words)
            words = words + F.embedding(F.pad(texts.words, (1, -1)), as_previous)
            words = words + self.order[: words.shape[1]]
            sentence = self.sentence(texts.embedded)[:, None]
            x = torch.cat([sentence, objects + self.relations(of_objects), words], 1)
            pad = F.pad(torch.cat([batch.labels, texts.words], 1) == 0, (1, 0))
            missing = max(0, 1 + batch.length - pad.shape[1])
            x, pad = F.pad(x, (0, 0, 0, missing)), F.pad(pad, (0, missing), value=True)
            order = pad.int().argsort(dim=1, stable=True)[:, : 1 + batch.length]
            rows.append(x.gather(1, order[..., None].expand(-1, -1, x.shape[2])))
            pads.append(pad.gather(1, order))
        x = self.norm(torch.cat(rows))
        return Tokens(x, x.new_zeros(len(x), 1, 1).expand_as(x), torch.cat(pads), [(1, x.shape[1])])

    @staticmethod
    def _matching_features(
        batch: Batch, texts: Texts, places: Tensor, ranks: Tensor
    ) -> tuple[Tensor, Tensor]:
        """Return what ties words to objects: features of the objects, and of the words.

        They include what the rules read outright: places, headings and rest.
        """
        labels, words, nouns = (
            F.embedding(rows, batch.vectors) for rows in (batch.labels, texts.words, texts.nouns)
        )
        cosines, asked = labels @ words.mT, labels @ nouns.mT  # [B, N, S], [B, N, 3]
        best = asked.amax(2)
        heading, still, negated, ordinal = map(
            texts.flag, ("heading", "still", "negated", "ordinal")
        )
        stated = texts.flag(*PLACES)[:, None]
        motion = dict(zip(Motion._fields, batch.motion.unbind(2), strict=True))
        of_objects = [
            2 * texts.named,
            4 * best - 1,
            4 * asked[..., 0] - 1,
            4 * (best - best.amax(1, keepdim=True)),
            4 * cosines.amax(2) - 1,
            2 * heading * motion["direction"],
            2 * heading * (5 * motion["across"]).tanh(),
            still * motion["log_speed"],
            negated.expand_as(best),
            1.5 * (stated.relu() * places).sum(2),
            1.5 * ((-stated).relu() * places).sum(2),
            3 * (stated[..., :4].abs() * (ranks + 1 == ordinal[..., None])).sum(2),
        ]
        beside = geometry.neighbour(batch, cosines.amax(2) > MENTIONED)
        of_words = torch.stack([cosines.amax(1), (words @ nouns.mT).amax(2)], 2)
        return torch.cat([torch.stack(of_objects, 2), beside], 2), 4 * of_words - 1

    def decode(self, memory: Tensor, batch: Batch, cues: Tensor) -> Prediction:
        """Score the objects from one stream's memory [B, S, D] and its cues [B, N, 12]."""
        pad = batch.labels == 0
        sentence, objects = memory[:, 0], memory[:, 1 : 1 + pad.shape[1]]
        gates, if_seen = self.gates(sentence).float().split([3 * cues.shape[2], 1], 1)
        for_choice, for_members, for_presence = gates[:, None].chunk(3, 2)
        # The level of SigLIP's match depends on the sentence; only presence reads it.
        is_match = torch.tensor([name in MATCHES for name in CUES] * 2, device=cues.device)
        best = cues.masked_fill(pad[..., None], MASKED_LOGIT).amax(1, keepdim=True)
        relative = torch.where(is_match, (cues - best).clamp(min=-3), cues)
        choice, members = self.objects(objects).float().unbind(2)
        choice = (choice + (for_choice * relative).sum(2)).masked_fill(pad, MASKED_LOGIT)
        members = (members + (for_members * relative).sum(2)).masked_fill(pad, MASKED_LOGIT)
        weights = choice.softmax(1).detach()[..., None]
        several, present = self.summary(sentence + (weights * objects).sum(1)).float().unbind(1)
        present = present + (for_presence * weights * cues).sum((1, 2)) + if_seen[:, 0] * batch.seen
        # One cue against an object may outweigh all in its favour, which no sum can say.
        evidence = torch.cat([(objects + sentence[:, None]) / 4, cues, batch.confidences], 2)
        present = present + (weights * self.fit(evidence).float()).sum((1, 2)) * batch.seen
        return Prediction(choice, members, several, present)


class ChooserNetwork(TwoStreams):
    """Both streams through one `Base`."""

    base: Base

    def __init__(
        self, model: ModelParams, params: PipelineParams, word_width: int, image_width: int
    ) -> None:
        super().__init__(Base(params, word_width, image_width), params, model)

    def forward(
        self, batch: Batch, long: Texts, short: Texts, joint: bool = True
    ) -> list[Prediction]:
        """Return the long stream's prediction, and the short one's where it is on and `joint`.

        With the short stream on, the long one also weighs the short text's appearance cues.
        """
        both = self.short_stream and joint
        tokens = self.base.tokens(batch, [long, short] if both or self.one_batch else [long])
        memories = self.encode(self.base.encoder_layers, tokens).split(len(batch.seen))
        of_long, of_short = batch.cues.chunk(2, 2)
        cues = [torch.cat([of_long, of_short * self.short_stream], 2)]
        cues += [torch.cat([torch.zeros_like(of_long), of_short], 2)] * both
        return [self.base.decode(x, batch, own) for x, own in zip(memories, cues, strict=False)]
