"""Refuse scores and logits that are not finite: a threshold would turn them into "no object"."""

from collections.abc import Iterable

import torch
from torch import Tensor, nn

from losh.errors import NotFinite


def extremes(outputs: Iterable[Tensor]) -> list[Tensor]:
    """Return each one's lowest and highest value, [1] each. They show NaN too."""
    return [end[None].float() for x in outputs if x.numel() for end in (x.amin(), x.amax())]


def require_finite(outputs: Iterable[Tensor], model: nn.Module, dtype: torch.dtype) -> None:
    """Raise NotFinite, with the cause, unless all outputs of a model that ran in `dtype` are."""
    if not (ends := extremes(outputs)) or torch.cat(ends).isfinite().all():
        return
    what = "the network's scores or mask logits are not finite"
    diverged = "Take an earlier model file, or train again with a lower learning rate"
    broken = [name for name, x in model.named_parameters() if not x.isfinite().all()]
    broken += [name for name, x in model.named_buffers() if x.isnan().any()]  # a mask may be -inf
    if broken:
        why = f"its weights are broken ({len(broken)} hold NaN or infinity, such as {broken[0]})"
        raise NotFinite(f"{what}, because {why}", diverged)
    if dtype == torch.float32:
        why = "they overflow even fp32, or a layer divides by zero"
        raise NotFinite(f"{what}, although its weights are: {why}", diverged)
    raise NotFinite(
        f"{what}, because they overflow the precision {'fp16' if dtype == torch.half else 'bf16'}",
        "Set evaluate.precision to fp32, or give `losh predict` the option --device cpu",
    )
