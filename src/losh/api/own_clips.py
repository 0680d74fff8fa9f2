"""Make clips of a user's own arrays, by the resizing, augmentation and flow of the stages."""

from collections.abc import Mapping, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Literal

import numpy as np
import torch
from torch import nn

from losh.api.arrays import as_flow, as_frames, as_masks
from losh.api.items import ClipSource, Item, Split, has_tagger
from losh.api.networks import record_training_data, require_trainable, unwrapped
from losh.core.media.resizing import InputSize, resize_frame
from losh.core.params import FlowParams, Params
from losh.core.params.short_text_modes import Mode
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.dataset import LoadedClip, readable
from losh.data.clips.samples import Sample, fold_text
from losh.data.flow.compute import QUANTUM, neighbour_pairs, quantise, running_size, to_stored_grid
from losh.data.flow.method import FlowMethod
from losh.data.flow.names import method_named
from losh.errors import UserError
from losh.networks.losh.structures import size_of
from losh.short_text.matching import also_fits
from losh.short_text.parse import fitting_overrides, read_overrides
from losh.short_text.shorten import shorten

_NAME = "own_arrays"
"""Of the dataset, in samples and in the model file."""
_Pair = tuple[int, int]


class ClipMaker(ClipSource):
    """Turns frames, sentences and masks into an item for a `DataLoader`. It reads no data/.

    Args:
        network, augment, split: as in `TrainingClips`.

    Raises:
        UserError: the stage check would refuse the parameters, or they pair clips.
    """

    def __init__(
        self, params: Params, network: nn.Module, *, augment: bool = True, split: Split = "train"
    ) -> None:
        network = unwrapped(network)
        require_trainable(params)
        folds = network.base.folds_text(Item.protocol, training=True)
        super().__init__(params, network, split, augment, folds)
        if self._augment and params.train.augmentation.pairs.probability:
            raise UserError(
                "train.augmentation.pairs joins two clips of JHMDB, and a ClipMaker sees only one",
                "Set train.augmentation.pairs.probability to 0",
            )
        if split == "train":
            record_training_data(params, network, {_NAME: "arrays"})
        draws_short = self._augment and params.train.augmentation.short_text > 0
        self._params, self._has_short = params, network.short_stream or draws_short
        table = params.short_text.overrides
        overrides = read_overrides(Path(table)) if table else {}
        self._shorten = partial(_shorten, params.short_text.mode, overrides)
        is_read = split == "train" or network.reads_short(params.evaluate.rule)
        self._defers_short = network.short_stream and not is_read
        self._shortened: dict[str, str] = {}

    def __call__(
        self,
        frames: Any,
        sentences: str | Sequence[str],
        masks: Any = None,
        *,
        annotated: int | Sequence[int] | None = None,
        short: str | Sequence[str] | None = None,
        flow: Literal["compute"] | Mapping[_Pair, Any] | None = "compute",
    ) -> LoadedClip:
        """Make the item of one window. Arrays may be tensors, or lists of them.

        Args:
            frames: RGB, uint8 [T, H, W, 3] or [T, 3, H, W], where T is `frames.window`.
            sentences: one, or E of them.
            masks: [E, K, H, W], as bool, 0 and 1, or 0 and 255. Axes of length 1 may be absent.
                None: the clip is only for `predict_masks`.
            annotated: the K frames that have masks, counted from 0; None: all.
            short: the sentences' short texts; None: those of the rule.
            flow: `compute` runs `flow.model` on the CPU. A mapping gives the fields by (from, to),
                each [2, H, W] or [H, W, 2] in pixels. None: the clip has no consistency loss.

        Raises:
            UserError: names the argument, with the type and shape that it takes.
        """
        pixels, long, window = as_frames(frames), _as_texts(sentences), self._params.frames.window
        if len(pixels) != window:
            raise UserError(
                f"the clip has {len(pixels)} frame(s), and frames.window is {window}",
                f"Cut the video into windows of {window} frames, or set frames.window",
            )
        positions, size = _as_positions(annotated, window), size_of(pixels.shape[1:3])
        shape = len(long), len(positions), *size
        truths = np.zeros(shape, bool) if masks is None else as_masks(masks, shape)
        samples = self._samples(long, self._short_texts(long, short), truths, positions)
        fields = self._flow(pixels, positions, flow) if self._has_flow else None
        targets = {
            t: {one.instance: truths[int(one.instance), k] for one in samples}
            for k, t in enumerate(positions)
        }
        video = _Video(pixels, targets, fields, self._params.flow.neighbours)
        (clip,) = readable([_Window(video, samples, self._size, self._params)[self._request(0)]])
        if self._augment:
            return Item(**vars(clip))
        truths = truths[[int(one.expression_id) for one in samples]]
        later = self._shorten if self._defers_short and short is None else None
        return Item(
            **vars(clip), size=size, truths=None if masks is None else truths, shorten=later
        )

    def _short_texts(self, long: list[str], short: str | Sequence[str] | None) -> list[str]:
        if short is not None:
            if len(given := _as_texts(short)) != len(long):
                what = f"there are {len(long)} sentence(s) and {len(given)} short text(s)"
                raise UserError(what, "Give one for each sentence")
            return given
        new = [one for one in long if one not in self._shortened]
        if self._defers_short and has_tagger():  # a training may have fetched it since
            self._defers_short = False
        if new and self._has_short and not self._defers_short:
            self._shortened |= dict(zip(new, self._shorten(new), strict=True))
        return [self._shortened.get(one, one) for one in long]

    def _samples(
        self, long: list[str], short: list[str], truths: np.ndarray, positions: tuple[int, ...]
    ) -> list[Sample]:
        """Return a sample per sentence. As in the stage, training leaves absent objects out."""
        first: dict[bytes, str] = {}  # sentences with equal masks mean one instance
        names = [first.setdefault(one.tobytes(), str(e)) for e, one in enumerate(truths)]
        keeps_absent = self.split != "train" or self._params.pipeline.is_dense
        window, samples = tuple(range(self._params.frames.window)), []
        skips = self._params.train.losses.ambiguous_short == "skip"
        for e, name in enumerate(names):
            fits = {
                n
                for n, x in zip(names, short, strict=True)
                if (also_fits(short[e], x) if skips else fold_text(x) == fold_text(short[e]))
            }
            if keeps_absent or truths[e].any():
                about = str(e), _NAME, _NAME, str(e), "", name, long[e], short[e], window, positions
                samples.append(Sample(*about, alike=(*sorted(fits - {name}),), dense=keeps_absent))
        if not samples:
            raise UserError(
                f"no mask of this training clip shows an object ({long[0]!r})",
                'Leave such windows out. To predict or score, take split="test"',
            )
        return samples

    def _flow(
        self, frames: np.ndarray, positions: tuple[int, ...], given: Any
    ) -> dict[_Pair, np.ndarray] | None:
        """Return the fields between the annotated frames and their neighbours, both ways."""
        params = self._params.flow
        pairs = neighbour_pairs([*positions], [*range(len(frames))], params.neighbours)
        if given is None or not pairs:
            return None
        wanted, size = [*pairs, *((b, a) for a, b in pairs)], size_of(frames.shape[1:3])
        if isinstance(given, Mapping) and all(pair in given for pair in wanted):
            return {pair: as_flow(given[pair], size) for pair in wanted}
        if not (isinstance(given, str) and given == "compute"):
            raise UserError(
                f"flow needs a field {[2, *size]} for each of the frame pairs {sorted(wanted)}",
                'Give a dict with these keys, or "compute", or None',
            )
        resized = np.stack([resize_frame(one, running_size(*size, params)) for one in frames])
        both = np.concatenate(_flow_method(params).estimate_both(resized, pairs))
        fields = zip(wanted, to_stored_grid(both, params.stored_stride), strict=True)
        return {pair: quantise(x, _NAME, pair) * np.float32(QUANTUM) for pair, x in fields}


def _shorten(mode: Mode, overrides: dict[str, str], sentences: list[str]) -> list[str]:
    own = {text: overrides[key] for text, key in fitting_overrides(overrides, sentences).items()}
    return [one.text for one in shorten(sentences, mode, own)]


@lru_cache(maxsize=1)
def _flow_method(params: FlowParams) -> FlowMethod:
    """Build the method on the CPU: a loader's forked worker cannot use CUDA."""
    with torch.random.fork_rng(devices=[]):
        return method_named(params.model)(params)


class _Video:
    """Arrays behind the methods of `FrameStore` and `FlowStore` that a `ClipDataset` calls."""

    def __init__(
        self,
        frames: np.ndarray,
        targets: dict[int, dict[str, np.ndarray]],
        fields: dict[_Pair, np.ndarray] | None,
        neighbours: int,
    ) -> None:
        self._frames, self._targets, self.fields = frames, targets, fields or {}
        self.index, self.videos = {"neighbours": neighbours}, {_NAME: dict[str, Any]()}

    def frame(self, video: str, t: int) -> np.ndarray:
        return self._frames[t]

    def masks(self, video: str, t: int) -> dict[str, np.ndarray]:
        return dict(self._targets[t])

    def void(self, video: str, t: int) -> None:
        return None

    def has(self, video: str, source: int, target: int) -> bool:
        return (source, target) in self.fields

    def flow(self, video: str, source: int, target: int) -> np.ndarray:
        return self.fields[source, target]


class _Window(AugmentedClips):
    """The stage's dataset, of one clip. Its user has chosen the frames, so none are drawn."""

    def __init__(self, video: Any, samples: list[Sample], size: InputSize, params: Params) -> None:
        changes = params.train.augmentation.model_copy(update={"clips": "windows"})
        ambiguous = params.train.losses.ambiguous_short
        super().__init__(Path(), [], size, params.train.flip, changes, ambiguous_short=ambiguous)
        self.groups, self._of_dataset = [samples], {_NAME: [0]}
        self.frames, self.flows = {_NAME: video}, {_NAME: video} if video.fields else {}


def _as_texts(texts: Any) -> list[str]:
    found = list(texts) if isinstance(texts, list | tuple | np.ndarray) else [texts]
    if not found or not all(isinstance(one, str) and one.strip() for one in found):
        raise UserError("a sentence is empty, or is no text", "Give a str, or a list of them")
    return [str(one) for one in found]


def _as_positions(annotated: Any, window: int) -> tuple[int, ...]:
    found = np.arange(window) if annotated is None else np.asarray(annotated).reshape(-1)
    is_valid = found.dtype.kind in "iu" and len(found) and {*found.tolist()} <= {*range(window)}
    if not is_valid or found.tolist() != sorted({*found.tolist()}):
        raise UserError(
            f"annotated is {found.tolist()}",
            f"Give ascending positions in the window, from 0 to {window - 1}",
        )
    return tuple(found.tolist())
