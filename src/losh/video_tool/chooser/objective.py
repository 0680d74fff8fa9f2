"""The losses of LoSh over objects. All are sums over sentences, as those of the other bases."""

from collections.abc import Sequence
from dataclasses import dataclass

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from losh.bases.objects.parameters import Losses
from losh.core.params import LossParams
from losh.networks.losh.losses import intersection_loss
from losh.networks.losh.structures import Tensors
from losh.video_tool.chooser.examples import Example
from losh.video_tool.chooser.inputs import Batch, Texts
from losh.video_tool.chooser.network import MASKED_LOGIT, ChooserNetwork, Prediction


@dataclass(frozen=True)
class Answers(Tensors):
    """The right answers of a batch."""

    right: Tensor
    """[B, N] bool; none where the sentence fits nothing."""
    alike: Tensor
    """[B, N] bool: other objects that the short text fits."""
    several: Tensor
    """[B] bool."""

    @classmethod
    def of(cls, examples: Sequence[Example]) -> "Answers":
        """Collect the answers of examples, padded as their questions are."""
        count = max(len(one.objects) for one in examples)
        rows = [
            [(o in one.right, o in one.alike) for o in one.objects]
            + [(False, False)] * (count - len(one.objects))
            for one in examples
        ]
        right, alike = torch.tensor(rows).unbind(2)
        return cls(right, alike, torch.tensor([one.several for one in examples]))


class TrainingStep(nn.Module):
    """The chooser and its losses: what DistributedDataParallel wraps."""

    def __init__(self, model: ChooserNetwork, own: Losses, of_losh: LossParams) -> None:
        super().__init__()
        self.model, self.weights, self.of_losh = model, own, of_losh

    def forward(
        self, batch: Batch, long: Texts, short: Texts, answers: Answers, counts: dict[str, float]
    ) -> dict[str, Tensor]:
        """Return each loss, both streams added, and their weighted sum as `total`."""
        first, *second = self.model(batch, long, short)
        present = answers.right.any(1)
        sums = stream_losses(first, answers.right, answers.several, torch.ones_like(present))
        for stream in second:
            # "The man" may be there where "the man in red" is not.
            policy, counted = self.of_losh.ambiguous_short, present
            right = answers.right | answers.alike if policy == "union" else answers.right
            if policy == "skip":
                counted = present & ~answers.alike.any(1)
            of_short = stream_losses(stream, right, answers.several, counted)
            sums = {name: value + of_short[name] for name, value in sums.items()}
            sums["intersection"] = self._intersection(first, stream, counted)
        weights = self.weights.model_dump() | {"intersection": self.of_losh.intersection}
        losses = {name: x / counts["sentences"] for name, x in sums.items() if weights[name]}
        total = sum((weights[name] * x for name, x in losses.items()), first.present.new_zeros(()))
        return losses | {"total": total}

    def _intersection(self, long: Prediction, short: Prediction, counted: Tensor) -> Tensor:
        """LoSh's loss with objects for pixels: the long text's objects are among the short's.

        A short text that fits two objects gives each one half, so its likeliest counts as 1.
        """
        inner, outer = long.if_present(), short.if_present()
        outer = outer / outer.amax(1, keepdim=True).clamp(min=1e-6)
        inner, outer = (x.logit(1e-4)[:, None] for x in (inner, outer))
        return intersection_loss(inner, outer, self.of_losh.intersection_form, counted)


def stream_losses(
    pred: Prediction, right: Tensor, several: Tensor, counted: Tensor
) -> dict[str, Tensor]:
    """Return minus the log-likelihoods of the objects (`reference`) and their number (`count`).

    Args:
        right: bool [B, N].
        several, counted: bool [B].
    """
    present = right.any(1)
    choice = -pred.choice.log_softmax(1).masked_fill(~right, MASKED_LOGIT).logsumexp(1)
    members = F.binary_cross_entropy_with_logits(pred.members, right.float(), reduction="none")
    reference = torch.where(several, members.sum(1), choice) * present
    logits, truth = torch.stack([pred.several, pred.present]), torch.stack([several, present])
    count = F.binary_cross_entropy_with_logits(logits, truth.float(), reduction="none").sum(0)
    return {"reference": (reference * counted).sum(), "count": (count * counted).sum()}
