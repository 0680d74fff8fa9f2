"""What prepared clips and a user's arrays share in a plain loop: the item, and its batch."""

import zlib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Literal, get_args

import numpy as np
import torch

from losh.api.arrays import as_masks
from losh.api.networks import config_of_network
from losh.api.tokenizing import reader_of
from losh.core.media.resizing import InputSize
from losh.core.params import Params
from losh.core.runtime.tagger import find_tagger
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import FLOW_STRIDE, ClipRequest, LoadedClip
from losh.data.clips.samples import fold_text
from losh.errors import UserError
from losh.inference.options import Options
from losh.networks.losh.losh import LoSh
from losh.train.building import input_size
from losh.train.step import TrainingBatch

Split = Literal["train", "validation", "test"]
_CPU = torch.device("cpu")
_NORMALISED = 3
"""Frames from 0 to 1, and normalised ones, have no value above this."""


@dataclass
class Item(LoadedClip):
    """A clip, with what is needed to score it and to notice an edit of it."""

    size: tuple[int, int] | None = None
    """Height and width of the annotation; None after augmentation."""
    truths: np.ndarray | None = None
    """bool [E, K, *size]; None after augmentation, or if no masks were given."""
    protocol: str = "a2d"
    """Selects the base pipeline's mask rule."""
    checksum: int | None = None
    """Of the frames, where cached `features` stand for them."""
    shorten: Callable[[list[str]], list[str]] | None = None
    """Makes the short texts, where scoring did not need them: `short` then repeats `long`."""


class ClipSource:
    """Decides the clips' size and augmentation by their split, and makes batches of them.

    Args:
        folds: whether sentences are lower-cased.
    """

    def __init__(
        self, params: Params, network: LoSh, split: Split, augment: bool, folds: bool
    ) -> None:
        if split not in get_args(Split):
            raise UserError(f"there is no split {split!r}", f"Take {', '.join(get_args(Split))}")
        self.split, self._augment = split, augment and split == "train"
        self._has_flow = split == "train" and params.train.losses.consistency > 0
        self._size: InputSize = input_size(params.train)
        if split != "train":
            self._size = Options.of(params.evaluate).input_size(config_of_network(network))
        self._format = network.base.padded(network.base.input_format(training=True))
        self._read, self._folds = reader_of(network.text_encoder), folds

    def _request(self, index: int) -> ClipRequest | int:
        """Add a seed from torch's generator, if the clip is to be augmented."""
        return ClipRequest(index, (int(torch.randint(2**62, ())),)) if self._augment else index

    def collate(self, clips: list[LoadedClip]) -> TrainingBatch:
        """Pad clips to one size on the CPU: the `collate_fn` of a DataLoader.

        Where scoring needs no short texts and this machine has no tagger, `short` is None.

        Raises:
            UserError: the clips have different numbers of annotated frames, or see `checked`.
        """
        clips = [checked(clip) for clip in clips]
        if any(isinstance(one, Item) and one.size and one.truths is None for one in clips):
            raise UserError("a clip of this batch has no masks", "Give them to the ClipMaker")
        if len({clip.masks.shape[1] for clip in clips}) > 1:
            raise UserError(
                "the clips of this batch have different numbers of annotated frames",
                "Take batch_size=1, or one DataLoader for each dataset",
            )
        if any(map(_lacks_short, clips)) and has_tagger():  # a loss may read them
            clips = [with_short_texts(clip) for clip in clips]
        padded = make_batch(clips, _CPU, self._format)
        long, short = (
            self._read([*map(fold_text, texts)] if self._folds else texts)
            for texts in (padded.long, padded.short)
        )
        batch = TrainingBatch(padded.clips, long, short, padded.targets, padded.flow)
        return batch._replace(short=None) if any(map(_lacks_short, clips)) else batch


def with_short_texts(clip: LoadedClip) -> LoadedClip:
    """Return a clip with the short texts that its `ClipMaker` left out, unless it has others."""
    if not (isinstance(clip, Item) and clip.shorten and _lacks_short(clip)):
        return clip
    short = clip.shorten(clip.short)
    named = list(zip(map(fold_text, short), clip.referred, strict=True))
    alike = [sorted({i for text, i in named if text == own} - {index}) for own, index in named]
    return replace(clip, short=short, alike=alike, shorten=None)


def _lacks_short(clip: LoadedClip) -> bool:
    is_left_out = isinstance(clip, Item) and clip.shorten is not None
    return is_left_out and clip.short == [sample.long for sample in clip.samples]


def has_tagger() -> bool:
    """Return whether this machine has spaCy's model, without a download."""
    with suppress(UserError):
        return find_tagger() is not None
    return False


def checked(clip: object) -> LoadedClip:
    """Return a clip that its user may have edited, with masks of 0 and 255 as bool.

    Raises:
        UserError: its parts no longer fit each other, or the network would not see the edit.
    """
    if not isinstance(clip, LoadedClip):
        what = f"a clip is a {type(clip).__name__}"
        raise UserError(what, "Give items of a losh.ClipMaker or of losh.TrainingClips")
    frames, size = torch.as_tensor(clip.frames), tuple(clip.frames.shape[1:3])
    is_scaled = frames.is_floating_point() and frames.max() < _NORMALISED
    if is_scaled or frames.ndim != 4 or frames.shape[3] != 3:
        raise UserError(
            f"a clip's frames are {frames.dtype} {list(frames.shape)}, up to {frames.max():.3g}",
            "Give RGB from 0 to 255, as uint8 [T, H, W, 3]",
        )
    cached = clip.checksum if isinstance(clip, Item) else None
    if cached is not None and (not clip.features or checksum(frames) != cached):
        raise UserError(
            "a clip's frames were changed, but the network reads their cached features",
            "Set train.cache_features to false (much slower)",
        )
    grid = tuple(-(-side // FLOW_STRIDE) for side in size)
    if clip.flow and clip.flow["forward"].shape[-2:] != grid:
        raise UserError(
            f"a clip's frames were resized to {list(size)}, and its flow was not",
            "Resize by train.short_side, or give the changed frames to a losh.ClipMaker",
        )
    masks = torch.as_tensor(clip.masks)
    shape = len(masks), len(clip.samples[0].annotated), *size
    if masks.shape != shape or (masks.dtype != torch.bool and ((masks < 0) | (masks > 1)).any()):
        masks = torch.from_numpy(as_masks(masks, shape))
    return replace(clip, frames=frames, masks=masks)


def checksum(frames: torch.Tensor) -> int:
    """Return the CRC-32 of a clip's frames."""
    return zlib.crc32(frames.numpy(force=True).tobytes())
