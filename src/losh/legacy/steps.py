"""Training steps that take a batch's parts one by one, as those of 0.10.0 and before did."""

from typing import Any

from torch import Tensor, nn

_PARTS = ("clips", "long", "short", "targets", "flow")


class TrainingStep(nn.Module):
    """`losh.train.step.TrainingStep` with its earlier arguments."""

    def __init__(self, model: nn.Module, criterion: Any) -> None:
        super().__init__()
        self.model = model
        self.criterion = criterion

    def forward(
        self, clips: Any, long: Any, short: Any, targets: Any, flow: Any, counts: Any
    ) -> dict[str, Tensor]:
        """Return the losses of a (micro-)batch."""
        return self.criterion(self.model(clips, long, short), targets, flow, counts)


def gather_batch(
    _: nn.Module, given: tuple[Any, ...], named: dict[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Join the parts in a call of today's step into its batch; a forward pre-hook."""
    if len(given) + len(named) != len(_PARTS) + 1:
        return given, named
    values = dict(zip((*_PARTS, "counts"), given, strict=False)) | named
    return (tuple(values[name] for name in _PARTS), values["counts"]), {}
