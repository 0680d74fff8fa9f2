"""Data that the parts of the model exchange: clips, features, tokens, predictions, targets.

Everything is batch-major. In every padding mask True = padding.

Shape letters: B clips, E expressions, T frames, K annotated frames, N queries, S words or tokens,
C channels, H W pixels, h w cells, M rows of the transformer (a frame of an expression each).
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any, NamedTuple, Self

import torch
import torch.nn.functional as F
from torch import Tensor


class Tensors:
    """A dataclass of tensors, of other such dataclasses, and of lists and tuples of both."""

    def each(self, change: Callable[[Tensor], Tensor]) -> Self:
        """Return a copy with every tensor changed."""
        # Only the subclasses are dataclasses, which the type checker cannot know.
        values = {f.name: getattr(self, f.name) for f in fields(self)}  # type: ignore[arg-type]
        return type(self)(**{name: _changed(value, change) for name, value in values.items()})

    def to(self, device: torch.device | str | int, non_blocking: bool = True) -> Self:
        """Return a copy with every tensor on `device`. `copy_to` decides whether that blocks."""
        return self.each(lambda x: copy_to(x, torch.device(device)))

    def pin_memory(self) -> Self:
        """Return a copy in page-locked memory, for a DataLoader with `pin_memory`."""
        return self.each(lambda x: x.contiguous().pin_memory())

    def split(self, parts: int) -> list[Self]:
        """Split the batch into equal parts."""
        if parts == 1:
            return [self]
        pieces = [x.split([len(x) // parts] * parts) for x in self.tensors()]
        return [self.with_tensors(one[i] for one in pieces) for i in range(parts)]

    def halves(self) -> tuple[Self, Self]:
        """Split a doubled batch into (long, short)."""
        long, short = self.split(2)
        return long, short

    @classmethod
    def cat(cls, parts: Sequence[Self]) -> Self:
        """Join batches of one shape, one after the other."""
        of_each = zip(*(part.tensors() for part in parts), strict=True)
        return parts[0].with_tensors(map(torch.cat, of_each)) if len(parts) > 1 else parts[0]

    def tensors(self) -> list[Tensor]:
        """Return all its tensors, field by field."""
        found: list[Tensor] = []
        self.each(lambda x: found.append(x) or x)  # type: ignore[func-returns-value]
        return found

    def with_tensors(self, tensors: Iterable[Tensor]) -> Self:
        """Return a copy with these in the places of `tensors`."""
        given = iter(tensors)
        return self.each(lambda _: next(given))


def copy_to(x: Tensor, device: torch.device) -> Tensor:
    """Copy a tensor to a device.

    Pinned memory makes the copy asynchronous; otherwise the host would wait for the GPU.
    """
    if x.is_cpu and device.type == "cuda":
        x = x.contiguous().pin_memory()  # it keeps strides, and cannot fill an expanded tensor
    return x.to(device, non_blocking=device.type == "cuda")


def _changed(value: Any, change: Callable[[Tensor], Tensor]) -> Any:
    if isinstance(value, list | tuple):
        return type(value)([_changed(part, change) for part in value])
    if isinstance(value, Tensors):
        return value.each(change)
    return change(value) if isinstance(value, Tensor) else value


@dataclass(frozen=True)
class InputFormat:
    """Normalisation and padding of the network's input; a base pipeline owns it.

    The defaults are ImageNet's, which all published bases here use.
    """

    mean: tuple[float, float, float] = (0.485, 0.456, 0.406)
    """Mean of red, green and blue, in 0 to 1: subtracted first."""
    std: tuple[float, float, float] = (0.229, 0.224, 0.225)
    """Their standard deviation: divides afterwards."""
    multiple: int = 1
    """Pixels: the sides of a padded batch are multiples of it."""
    min_side: int = 1
    """Pixels: a shorter side is padded to it."""


IMAGENET = InputFormat()


@dataclass(frozen=True)
class Clips(Tensors):
    """A batch of windows, padded at the bottom and on the right to one size."""

    frames: Tensor
    """[B, T, 3, H, W] float, normalised; zeros where padded."""
    pad: Tensor
    """[B, T, H, W] bool."""
    annotated: Tensor
    """[B, K] long: the frames of the window that have targets (or are to be predicted)."""
    rows: Tensor | None = None
    """[E] long: the clip of each of E expressions, where expressions share clips; None: one
    expression per clip, in order."""
    features: tuple[Tensor, ...] = ()
    """Cached features of the frozen encoders, each float16 [B, T, h, w, C]; empty without a cache.
    With them, only the annotated ones of `frames` are real."""


@dataclass(frozen=True)
class VideoFeats(Tensors):
    """Features of the visual encoder, finest level first. Strides may be any whole numbers."""

    levels: list[Tensor]
    """Each [B, T, Ci, Hi, Wi]."""
    pads: list[Tensor]
    """Each [B, T, Hi, Wi] bool."""
    strides: list[int]
    """Pixels of the network input that a cell of each level spans; 0 for a map that spans the whole
    input at any size."""
    pad: Tensor
    """[B, T, H, W] bool, of the network input."""
    maps: list[Tensor] = field(default_factory=list)
    """Each [B, T, C, h, w], finest first: projected levels, still without words, where a pipeline
    makes them in `project` and needs the raw levels too.
    """
    extra: list[Tensor] = field(default_factory=list)
    """More results of a pipeline's `project`, each [B, T, ...]."""

    @property
    def size(self) -> tuple[int, int]:
        """(H, W) of the padded network input."""
        return size_of(self.pad.shape[-2:])

    @property
    def clip_sizes(self) -> Tensor:
        """(height, width) of each clip in the network input without padding: long [B, 2]."""
        inside = ~self.pad[:, 0]
        return torch.stack([inside.any(2).sum(1), inside.any(1).sum(1)], 1)

    def repeat_batch(self, times: int) -> VideoFeats:
        """Repeat the clips: [B, ...] -> [times * B, ...], whole batch after whole batch."""
        return self.each(lambda x: x.repeat(times, *[1] * (x.ndim - 1)))

    def pick(self, clips: Tensor) -> VideoFeats:
        """Take the clips with indices `clips` [E] (long), in that order: [B, ...] -> [E, ...]."""
        return self.each(lambda x: x[clips])

    def select(self, frames: Tensor) -> VideoFeats:
        """Keep frames [B, K] (long) of each clip: [B, T, ...] -> [B, K, ...]."""
        rows = torch.arange(frames.shape[0], device=frames.device)[:, None]
        return self.each(lambda x: x[rows, frames])


@dataclass(frozen=True)
class TextIds(Tensors):
    """A batch of tokenised sentences."""

    ids: Tensor
    """[B, S] long."""
    mask: Tensor
    """[B, S]: 1 or True = a word, 0 = padding (the tokenizer's attention mask, so NOT a padding
    mask)."""


@dataclass(frozen=True)
class TextFeats(Tensors):
    """Word features of a batch of sentences: the text encoder's (maybe cached), or projected."""

    words: Tensor
    """[B, S, D]."""
    pad: Tensor
    """[B, S] bool."""
    sentence: Tensor | None = None
    """[B, D] for pipelines that use a sentence vector, else None."""

    def per_frame(self, video: VideoFeats) -> TextFeats:
        """Repeat each sentence for its K frames, [B, ...] -> [M, ...], in the order of `Tokens`."""
        return self.each(lambda x: x.repeat_interleave(video.pad.shape[1], 0))

    @staticmethod
    def join(first: TextFeats, second: TextFeats) -> TextFeats:
        """Join two batches, [B1, S1, D] and [B2, S2, D] -> [B1 + B2, max(S1, S2), D].

        The shorter one is padded with zeros.
        """
        length = max(first.pad.shape[1], second.pad.shape[1])
        words = [F.pad(t.words, (0, 0, 0, length - t.words.shape[1])) for t in (first, second)]
        pads = [F.pad(t.pad, (0, length - t.pad.shape[1]), value=True) for t in (first, second)]
        sentence = None
        if first.sentence is not None and second.sentence is not None:
            sentence = torch.cat([first.sentence, second.sentence])
        return TextFeats(torch.cat(words), torch.cat(pads), sentence)


@dataclass(frozen=True)
class Tokens(Tensors):
    """The transformer encoder's input: M = B * K rows, one per frame of an expression.

    Expressions are outermost.
    """

    x: Tensor
    """[M, S, D]."""
    pos: Tensor
    """[M, S, D] position code, added to queries and keys; zeros on text tokens."""
    pad: Tensor
    """[M, S] bool."""
    shapes: list[tuple[int, int]]
    """(h, w) of each visual level in the sequence, finest first."""
    extra: tuple[Tensor, ...] = ()
    """More inputs of the pipeline's own layers, each [M, ...] (valid ratios, for instance)."""

    @staticmethod
    def of_map(x: Tensor, video: VideoFeats, *extra: Tensor) -> Tokens:
        """Make a token of each cell of a map [M, D, h, w], with padding and no position code."""
        tokens, pad = x.flatten(2).transpose(1, 2), resize_pad(video.pad, x.shape[2:]).flatten(0, 1)
        return Tokens(
            tokens, torch.zeros_like(tokens), pad.flatten(1), [size_of(x.shape[2:])], extra
        )

    def maps(self, x: Tensor) -> list[Tensor]:
        """Return the visual ones of tokens [M, S, C] as maps, [M, C, h, w] of each level."""
        parts = x[:, : self.n_visual].split([h * w for h, w in self.shapes], 1)
        return [
            part.transpose(1, 2).unflatten(2, shape)
            for part, shape in zip(parts, self.shapes, strict=True)
        ]

    @property
    def n_visual(self) -> int:
        """Number of visual tokens among the S; they come first."""
        return sum(h * w for h, w in self.shapes)


@dataclass(frozen=True)
class LayerPred(Tensors):
    """Prediction of one decoder layer, in float32 also under mixed precision."""

    scores: Tensor
    """[B, K, N, classes] logits; the pipeline decides what the classes are."""
    masks: Tensor
    """[B, K, N, h, w] logits, by which queries are matched; final unless the pipeline refines them.
    """
    boxes: Tensor | None = None
    """[B, K, N, 4] centre x, centre y, width, height as parts of the clip; None without boxes."""
    state: tuple[Tensor, ...] = ()
    """More inputs of the pipeline's `refine`, each [B, K, N, ...]."""
    queries: Tensor | None = field(default=None, kw_only=True)
    """[B, K, N, D] the object queries that leave this layer, for losses; None: not given."""

    @staticmethod
    def of_frames(masks: Tensor, scores: Tensor | None, video: VideoFeats) -> LayerPred:
        """Make it of logits by frame: masks [M, N, h, w], and scores [M, N] or [M, N, classes].

        A network with one mask needs no scores. Other shapes raise a ValueError.
        """
        scores = masks.new_zeros(len(masks), 1) if scores is None else scores
        if masks.ndim != 4 or scores.ndim > 3 or scores.shape[:2] != masks.shape[:2]:
            found = f"{list(masks.shape)} and {list(scores.shape)}"
            raise ValueError(f"masks and scores must be [M, N, h, w] and [M, N], not {found}")
        parts = torch.atleast_3d(scores), masks
        scores, masks = (x.float().unflatten(0, video.pad.shape[:2]) for x in parts)
        return LayerPred(scores, masks)


class Past(NamedTuple):
    """What each stream remembers of a video's earlier chunks; see `RVOSPipeline.track`."""

    long: dict[str, Any]
    """With cross-attention, that of both streams, which run as one batch."""
    short: dict[str, Any]


@dataclass(frozen=True)
class LoShOutput(Tensors):
    """Predictions of both streams."""

    long: list[LayerPred]
    """One per decoder layer; the last is the prediction."""
    short: list[LayerPred] | None
    """Same for the short stream; None where it is switched off."""
    video: VideoFeats
    """All T frames, each clip once, straight from the visual encoder (the consistency loss reads
    them)."""
    annotated: Tensor
    """[B, K] long: which frames of `video` the predictions are of."""
    selected: VideoFeats
    """The K annotated frames of each of the E expressions: what `refine` reads."""
    encoder: list[tuple[Tensor, ...]]
    """Per stream, the pipeline's `encoder_outputs`: inputs of losses on its encoder."""
    texts: list[TextFeats] = field(default_factory=list)
    """Features of the E long texts and, where that stream runs, of the short ones; width D."""
    pipeline: Any = field(default=None, repr=False, compare=False)
    """The `RVOSPipeline` that made this. The criterion refines masks by its weights."""


@dataclass(frozen=True)
class Targets(Tensors):
    """Ground truth of one expression on its clip."""

    masks: Tensor
    """[n, K, H_i, W_i] bool: all n instances, at the clip's size in the network input without
    padding. n may be 0. A pipeline may replace them by masks on its own grid, float in 0 to 1."""
    referred: int
    """Index of the referred instance; -1 where there is none."""
    visible: Tensor
    """[K] bool: in which annotated frames the referred instance is visible. On the CPU, where it is
    counted."""
    alike: tuple[int, ...] = field(default=(), kw_only=True)
    """Other instances that the short text fits too."""
    void: Tensor | None = field(default=None, kw_only=True)
    """[K, H_i, W_i]: 1 less a pixel's weight, so 1 is unknown. Only a dense head gets it."""
    given_boxes: Tensor | None = field(default=None, kw_only=True)
    """[K, 4] cxcywh of the referred instance, as parts of the clip; None: around its masks."""
    visible_copy: Tensor | None = field(default=None, kw_only=True)
    """`visible` on the masks' device, where the batch has brought it along."""

    def on_device(self) -> Targets:
        """Return these targets with `visible` on the masks' device, as losses take them."""
        visible = self.visible if self.visible_copy is None else self.visible_copy
        return replace(self, visible=copy_to(visible, self.masks.device), visible_copy=None)

    def widened(self) -> Targets:
        """Add the `alike` instances to the mask of the referred one."""
        if not self.alike:
            return self
        masks = self.masks.clone()
        for other in self.alike:
            masks[self.referred] |= self.masks[other]
        visible = self.on_device().visible | masks[self.referred].flatten(1).any(1)
        return replace(self, masks=masks, visible=visible, visible_copy=None, given_boxes=None)


@dataclass(frozen=True)
class ClipFlow(Tensors):
    """Flow between annotated frames and their neighbours, at stride 4 of the padded network input.

    It is in pixels of that grid. Axis 2 has the 2n neighbours at offsets -1, 1, ..., -n, n, for
    n = `flow.neighbours`. The flow's channels are u (to the right) and v (down).
    """

    forward: Tensor
    """[B, K, 2n, 2, h, w] from the annotated frame to the neighbour."""
    backward: Tensor
    """[B, K, 2n, 2, h, w] from the neighbour to the annotated frame."""
    neighbour: Tensor
    """[B, K, 2n] long: the neighbour's index in the window (any number where not valid)."""
    valid: Tensor
    """[B, K, 2n] bool: whether there is such a neighbour and a flow for it. On the CPU, where it
    is counted."""
    pairs: Tensor | None = field(default=None, kw_only=True)
    """[P, 3] long: the indices of `valid` on the flow's device, if the batch brought them."""


def stack_padded(maps: Sequence[Tensor]) -> Tensor:
    """Stack B maps [T, h_i, w_i, C] as [B, T, h, w, C], with zeros below and on the right."""
    height, width = (max(x.shape[axis] for x in maps) for axis in (1, 2))
    pads = ((0, 0, 0, width - x.shape[2], 0, height - x.shape[1]) for x in maps)
    return torch.stack([F.pad(x, p) if any(p) else x for x, p in zip(maps, pads, strict=True)])


Indices = tuple[Tensor, Tensor]
"""An expression's matching: (query [P] long, instance [P] long), on the masks' device."""


def size_of(shape: Sequence[int]) -> tuple[int, int]:
    """Return a shape of two numbers, rows and columns, as a pair."""
    height, width = shape
    return height, width


def resize_pad(pad: Tensor, size: Sequence[int]) -> Tensor:
    """Resize a padding mask [B, K, H, W] to a level's size, nearest (released behaviour)."""
    return F.interpolate(pad.float(), size=tuple(size), mode="nearest") > 0.5


@dataclass(frozen=True)
class FrameSizes:
    """Sizes from the network's masks to the original frame, each (height, width) in px."""

    padded: tuple[int, int]
    """Size of the network's input with padding."""
    clip: tuple[int, int]
    """Size of the clip in it, without padding."""
    original: tuple[int, int]
    """Size of the original frame or its annotation."""
