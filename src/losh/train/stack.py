"""Decoder layers and streams as one batch for the criterion, and their losses apart again."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import product
from typing import Self

from losh.networks.losh.losses import Loss
from losh.networks.losh.structures import LayerPred, LoShOutput, Targets


@dataclass(frozen=True)
class StreamTargets:
    """Prepared targets of both streams, for E expressions."""

    long: list[Targets]
    short: list[Targets]
    counted: list[bool]
    """For each expression: whether the short stream takes part in losses and matching."""


@dataclass(frozen=True)
class Stack:
    """L decoder layers of the long stream and then of the short one, as one batch.

    So each formula runs once. A block is one layer's E expressions in one stream.
    """

    pred: LayerPred
    targets: list[Targets]
    counted: list[bool]
    """As in `StreamTargets`, for the L * E rows of one stream."""
    streams: tuple[str, ...]
    suffixes: list[str]
    """Of the names of each layer's losses."""

    @classmethod
    def of(cls, output: LoShOutput, prepared: StreamTargets, layers: Sequence[int]) -> Self:
        """Stack layers of equal shapes."""
        streams = ("long",) if output.short is None else ("long", "short")
        blocks = [*product(streams, layers)]
        pred = LayerPred.cat([getattr(output, stream)[layer] for stream, layer in blocks])
        targets = [target for stream, _ in blocks for target in getattr(prepared, stream)]
        suffixes = ["" if layer == len(output.long) - 1 else f"_{layer}" for layer in layers]
        return cls(pred, targets, prepared.counted * len(layers), streams, suffixes)


def by_block(
    name: str, loss: Loss, blocks: Sequence[tuple[str, str]]
) -> list[tuple[tuple[str, str], Loss]]:
    """Divide a loss among its blocks, each (part, suffix)."""
    sums = [loss.sum]
    if loss.terms is not None and len(blocks) > 1:
        sums = [*loss.terms.reshape(len(blocks), loss.terms.numel() // len(blocks)).sum(1)]
    return [
        ((part, name + suffix), Loss(value, loss.divisor, loss.weight))
        for (part, suffix), value in zip(blocks, sums, strict=True)
    ]
