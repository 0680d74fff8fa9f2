"""Load samples: frames, masks and flow of a window, at the network's size."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch.utils.data import Dataset

from losh.core.media.images import VOID
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FlowStore, FrameStore
from losh.data.clips.samples import Sample
from losh.data.clips.transform import Transform
from losh.errors import UserError
from losh.networks.pretrained.frozen.store import FeatureStore
from losh.short_text.sides import mirror_words

FLOW_STRIDE = 4
"""Flow reaches the model on the grid of its finest features."""


@dataclass
class LoadedClip:
    """One window with its E expressions, at the network's size H x W (unpadded)."""

    samples: list[Sample]
    frames: torch.Tensor
    """uint8 [T, H, W, 3]; normalised on the device, to copy a quarter of the bytes."""
    masks: torch.Tensor
    """bool [n, K, H, W] of all instances in the K annotated frames."""
    referred: list[int]
    """Index of each expression's instance."""
    visible: torch.Tensor
    """bool [E, K]: whether the referred instance has a mask."""
    flow: dict[str, np.ndarray] | None
    """The fields of `ClipFlow` without the axis B; h, w = H, W divided by FLOW_STRIDE."""
    long: list[str]
    short: list[str]
    rows: list[list[int]]
    """Per expression, the indices of its targets in `masks`."""
    alike: list[list[int]]
    """Per expression, the indices in `masks` of other instances that its short text fits."""
    features: tuple[torch.Tensor, ...] = ()
    """Cached features, see `FeatureStore.window`."""
    void: Sequence[torch.Tensor | None] = ()
    """Per expression of dense samples, [K, H, W]: 1 less a pixel's weight; 1 is unknown."""
    boxes: Sequence[torch.Tensor | None] = ()
    """Per expression, [K, 4] of `Transform.box`; empty or None where boxes follow from `masks`."""


@dataclass(frozen=True)
class ClipRequest:
    """A sampler's request: a group of samples, and the seed of its augmentation."""

    index: int
    seed: tuple[int, ...]


class ClipDataset(Dataset):
    """The clips of several datasets: groups of samples that share a window.

    Args:
        features: dataset -> its cache of frozen features (`losh.inference.cached_features`).
    """

    def __init__(
        self,
        root: Path,
        groups: list[list[Sample]],
        input_size: InputSize,
        with_flow: bool = False,
        features: Mapping[str, FeatureStore] | None = None,
    ) -> None:
        self.groups, self.input_size, self.features = groups, input_size, features or {}
        names = sorted({group[0].dataset for group in groups})
        self.frames = {name: FrameStore(root / "frames" / name) for name in names}
        self.flows = {name: FlowStore(root / "flow" / name) for name in names} if with_flow else {}

    def __len__(self) -> int:
        return len(self.groups)

    def __getitem__(self, request: ClipRequest | int) -> LoadedClip | UserError:
        """Return a clip, or the error that it cannot be read.

        The error is returned: raised in a loader's worker it would become a traceback.
        """
        try:
            return self._clip(request)
        except UserError as error:
            return error

    def _clip(self, request: ClipRequest | int) -> LoadedClip:
        """Load a clip without augmentation."""
        group = self.groups[request.index if isinstance(request, ClipRequest) else request]
        frames, targets = self._read_window(group[0])
        size = self._usual_size(frames[0]).size_of(*frames[0].shape[:2])
        transform = Transform(size, resize_filter=self.input_size.resize_filter)
        clip = self._load(group, frames, targets, transform)
        assert clip is not None
        return clip

    def _read_window(self, sample: Sample) -> tuple[list[np.ndarray], list[dict[str, np.ndarray]]]:
        """Return a window's frames, and the masks by instance of its annotated frames, as stored.

        T times uint8 [H, W, 3] (or one that stands for all), and K times bool [H, W] by instance.
        """
        store, frames = self.frames[sample.dataset], self._frames(sample)
        masks = [store.masks(sample.video, sample.window[p]) for p in sample.annotated]
        for position, of_frame in zip(sample.annotated, masks, strict=True) if sample.dense else ():
            if (void := store.void(sample.video, sample.window[position])) is not None:
                of_frame[str(VOID)] = void
        return frames, masks

    def _frames(self, sample: Sample) -> list[np.ndarray]:
        store, window = self.frames[sample.dataset], sample.window
        if self._cache_of(sample) and len(sample.annotated) == 1:
            window = (window[sample.annotated[0]],)  # nothing reads the neighbours' pixels
        decoded = {t: store.frame(sample.video, t) for t in sorted(set(window))}
        return [decoded[t] for t in window]

    def _usual_size(self, frame: np.ndarray) -> InputSize:
        """Return what a frame of `_read_window` is resized to without augmentation."""
        return self.input_size

    def _cache_of(self, sample: Sample) -> FeatureStore | None:
        store = self.features.get(sample.dataset)
        return store if store and store.has(sample.video) else None

    def _features(self, sample: Sample) -> tuple[torch.Tensor, ...]:
        cache = self._cache_of(sample)
        return cache.window(sample.video, sample.window) if cache else ()

    def _field(self, sample: Sample, source: int, target: int) -> np.ndarray:
        return self.flows[sample.dataset].flow(sample.video, source, target)

    def _load(
        self,
        group: list[Sample],
        frames: list[np.ndarray],
        targets: list[dict[str, np.ndarray]],
        transform: Transform,
        drops_invisible: bool = False,
        with_boxes: bool = False,
    ) -> LoadedClip | None:
        """Make the clip of a group of samples from what `_read_window` returned.

        Args:
            drops_invisible: leave out expressions whose instance is not visible, and return None
                if none is left; otherwise that is an error.
            with_boxes: transform the referred instances' boxes too. Such an instance is visible
                where its box has an area (published).

        Raises:
            UserError: flow that cannot be read, or an instance without a mask.
        """
        masks, visible = _transform_masks(targets, transform)
        void = masks.pop(str(VOID), None)
        boxes = {
            name: np.stack([transform.box(target.get(name)) for target in targets])
            for name in ({sample.instance for sample in group} if with_boxes else ())
        }
        visible |= {name: (box[:, 2] > 0).tolist() for name, box in boxes.items()}
        wanted = {sample.instance for sample in group if _is_target_anyway(sample, targets)}
        for name in wanted - masks.keys():
            masks[name] = np.zeros((len(targets), *transform.size), bool)
            visible[name] = [False] * len(targets)
        voids = [_void(sample, masks, void) for sample in group]
        visible |= {s.instance: [bool(masks[s.instance].any())] for s in group if s.make_target}
        if all(sample.make_target for sample in group):  # no loss reads the single objects
            masks = {name: masks[name] for name in wanted}
        names = sorted(name for name in masks if any(visible[name]) or name in wanted)
        samples = [sample for sample in group if sample.instance in names]
        if len(samples) < len(group) and not drops_invisible:
            absent = next(sample for sample in group if sample.instance not in names)
            raise UserError(
                f"{absent.dataset}: {absent.sample_id} refers to instance {absent.instance!r}, "
                f"which has no mask in its window"
            )
        if not samples:
            return None
        images = [transform.frame(frame, position) for position, frame in enumerate(frames)]
        words = mirror_words if transform.mirrored else str
        video = self.frames[group[0].dataset].videos[group[0].video]
        return LoadedClip(
            samples,
            torch.from_numpy(np.stack(images)).expand(len(group[0].window), -1, -1, -1),
            torch.from_numpy(np.stack([masks[name] for name in names])),
            [names.index(sample.instance) for sample in samples],
            torch.tensor([visible[sample.instance] for sample in samples]),
            self._flow(group[0], transform),
            [words(sample.long) for sample in samples],
            [words(sample.short) for sample in samples],
            target_rows(names, [sample.instance for sample in samples], video.get("unions", {})),
            [[names.index(name) for name in s.alike if name in names] for s in samples],
            self._features(group[0]),
            [x for x, sample in zip(voids, group, strict=True) if sample in samples],
            [torch.from_numpy(boxes[sample.instance]) for sample in samples if with_boxes],
        )

    def _flow(self, sample: Sample, transform: Transform) -> dict[str, np.ndarray] | None:
        """Read the flow between annotated frames and their neighbours in the window.

        In a clip that runs backwards the previous frame is t + 1.
        """
        if not self.flows:
            return None
        store, window = self.flows[sample.dataset], sample.window
        count, grid = len(sample.annotated), [-(-side // FLOW_STRIDE) for side in transform.size]
        reach = max(one.index.get("neighbours", 1) for one in self.flows.values())
        offsets = [sign * gap for gap in range(1, reach + 1) for sign in (-1, 1)]
        shape = (count, len(offsets))
        fields: dict[str, Any] = {
            way: np.zeros((*shape, 2, *grid), np.float32) for way in ("forward", "backward")
        }
        neighbour, valid = np.zeros(shape, np.int64), np.zeros(shape, bool)
        for k, position in enumerate(sample.annotated):
            for side, offset in enumerate(offsets):
                other = _neighbour_position(window, position, offset)
                if other is None:
                    continue
                t, u = window[position], window[other]
                if not store.has(sample.video, t, u):
                    continue
                for way, pair in (("forward", (t, u)), ("backward", (u, t))):
                    field = self._field(sample, *pair)
                    fields[way][k, side] = transform.flow(field, FLOW_STRIDE)
                neighbour[k, side], valid[k, side] = other, True
        return {**fields, "neighbour": neighbour, "valid": valid}


def _is_target_anyway(sample: Sample, targets: list[dict[str, np.ndarray]]) -> bool:
    """Whether a sample's instance is a target even without a pixel in the clip.

    One that only a crop has lost is not: the sentence may still fit what is left of the scene.
    """
    shown = (target[sample.instance].any() for target in targets if sample.instance in target)
    return sample.dense or (sample.may_be_absent and not any(shown))


def _neighbour_position(window: Sequence[int], position: int, offset: int) -> int | None:
    """Return the position of the frame `offset` frames from `position`; None if there is none.

    Clamped windows repeat frames, and sparse clips leave frames out.
    """
    step = 1 if offset > 0 else -1
    for other in range(position + step, position + offset + step, step):
        if 0 <= other < len(window) and abs(window[other] - window[position]) == abs(offset):
            return other
    return None


def _transform_masks(
    targets: list[dict[str, np.ndarray]], transform: Transform
) -> tuple[dict[str, np.ndarray], dict[str, list[bool]]]:
    """Return each instance's masks [K, H, W] at the network's size, and where it is visible.

    A crop decides what is visible; a resize alone may lose a small mask, which still counts.
    """
    absent = np.zeros(transform.size, bool)
    masks, visible = {}, {}
    for name in {name for target in targets for name in target}:
        resized = [transform.mask(t[name]) if name in t else absent for t in targets]
        decisive = resized if transform.crop else [t.get(name, absent) for t in targets]
        masks[name], visible[name] = np.stack(resized), [bool(mask.any()) for mask in decisive]
    return masks, visible


def _void(
    sample: Sample, masks: dict[str, np.ndarray], void: np.ndarray | None
) -> torch.Tensor | None:
    """Return the annotation's `void`, with the weights of a made target, which joins `masks`."""
    if sample.make_target is not None:
        mask, weights = sample.make_target({name: x[0] for name, x in masks.items()})
        masks[sample.instance] = mask[None]
        void = 1 - weights[None] * (True if void is None else ~void)
    return None if void is None else torch.from_numpy(void)


def readable(loaded: Sequence[LoadedClip | UserError], on_error: str = "stop") -> list[LoadedClip]:
    """Return a loader's clips; raise the first error, or with `skip` drop all errors."""
    for item in loaded:
        if isinstance(item, UserError) and on_error == "stop":
            raise item
    return [item for item in loaded if not isinstance(item, UserError)]


def target_rows(
    names: list[str], referred: list[str], unions: Mapping[str, Sequence[str]]
) -> list[list[int]]:
    """Choose the targets of each expression among a window's instances: indices into `names`.

    They are the referred instance and all objects outside of it. If it is a union of objects
    (MeViS), these objects are not targets of their own; other unions never are.

    Args:
        names: the instances of the window.
        referred: each expression's instance.
        unions: instance that is a union -> its objects.
    """
    return [
        [
            i
            for i, name in enumerate(names)
            if name == instance or name not in {*unions, *unions.get(instance, ())}
        ]
        for instance in referred
    ]
