"""From the network's logits to an answer: one object, several or none."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import batched

import numpy as np
import torch
from torch import Tensor
from torch.nn.utils.rnn import pad_sequence

from losh.networks.finite import require_finite
from losh.video_tool.chooser.inputs import Question, collate, size_of
from losh.video_tool.chooser.kinds import eligible_objects
from losh.video_tool.chooser.network import MASKED_LOGIT, ChooserNetwork, Prediction
from losh.video_tool.chooser.words import WordVectors
from losh.video_tool.words.noun_phrases import count_of

BATCH = 128
PRESENT = 0.4
"""Nothing fits below this probability of presence. It leaves 1 % of the val sentences empty."""
GAP = 0.1
"""Of "the two dogs", a third is left out if it is this much less likely than the second."""
JOINT_RULES = {
    "product": torch.mul,
    "intersection": torch.minimum,
    "mean": lambda a, b: (a + b) / 2,
}
"""`evaluate.rule` -> how the two streams' probabilities are combined."""


@dataclass(frozen=True)
class Answer:
    """What a sentence means among N objects."""

    if_present: np.ndarray
    """[N]: the probability that each is meant, given that some are."""
    present: float
    several: bool
    count: int = 0
    """How many the sentence asks for; 0 if it does not say."""

    @property
    def probabilities(self) -> np.ndarray:
        """[N]: the probability that each object is meant."""
        return self.present * self.if_present

    @property
    def best(self) -> int:
        """The likeliest object, even if nothing fits."""
        return int(self.if_present.argmax())

    @property
    def chosen(self) -> list[int]:
        """The objects that are meant."""
        if self.present < PRESENT:
            return []
        least, ranked = 0.5, np.sort(self.if_present)[::-1]
        # Without a gap the count decides nothing: one object may be two candidates.
        if 0 < self.count < len(ranked) and ranked[self.count - 1] - ranked[self.count] > GAP:
            least = max(least, ranked[self.count])
        members = np.flatnonzero(self.if_present > least).tolist() if self.several else []
        return members or [self.best]


@torch.inference_mode()
def answer(
    model: ChooserNetwork, vectors: WordVectors, questions: Sequence[Question], rule: str = "long"
) -> list[Answer]:
    """Answer questions, in float32 and in eval mode.

    Each is also asked flipped, where `Question.flip` allows it, and both answers are averaged.
    So neither side is favoured. Only `eligible_objects` are chosen.

    Args:
        rule: `long`, or one of `JOINT_RULES`.
    """
    model.eval()
    device, answers = model.base.centre.device, {}
    order = sorted(range(len(questions)), key=lambda i: size_of(questions[i]))
    for part in batched(order, BATCH, strict=False):
        asked = [questions[i] for i in part]
        flipped = [replace(q, objects=[replace(one) for one in q.objects]) for q in asked]
        for question in flipped:
            question.flip()
        inputs = [x.to(device) for x in collate(asked + flipped, vectors)]
        with torch.autocast(device.type, enabled=False):
            streams = model(*inputs, joint=rule != "long")
        # The network misses a plural without a plural noun: "both of them", "the herd".
        counts = [count_of(question.long) for question in asked]
        counted = torch.tensor(counts * 2, device=device) > 0
        allowed = pad_sequence(
            [torch.tensor(eligible_objects(q)) for q in asked] * 2, batch_first=True
        )
        long, *short = (_limited(x, allowed.to(device), counted) for x in streams)
        table = long.if_present()
        if short:
            table = JOINT_RULES[rule](table, short[0].if_present())
        table, presence, number = (
            x.unflatten(0, (2, -1)).mean(0) for x in (table, long.present.sigmoid(), long.several)
        )
        require_finite([table, presence, number], model, torch.float32)
        columns = table.cpu().numpy(), presence.tolist(), (number > 0).tolist(), counts
        for i, row, present, several, count in zip(part, *columns, strict=True):
            answers[i] = Answer(row[: len(questions[i].objects)], present, several, count)
    return [answers[i] for i in range(len(questions))]


def _limited(stream: Prediction, allowed: Tensor, counted: Tensor) -> Prediction:
    choice, members = (
        x.masked_fill(~allowed, MASKED_LOGIT) for x in (stream.choice, stream.members)
    )
    return Prediction(
        choice, members, stream.several.masked_fill(counted, -MASKED_LOGIT), stream.present
    )
