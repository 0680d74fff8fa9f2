"""Random augmentation of training clips: frames, sizes, crops, flips, colours, texts, pseudo clips.

Everything follows from the seed of a clip's request, so that a resumed training draws the same.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import IntEnum, unique
from pathlib import Path

import cv2
import numpy as np
import torch

from losh.core.media.resizing import InputSize, network_size
from losh.core.params import AugmentationParams
from losh.data.clips.dataset import ClipDataset, ClipRequest, LoadedClip
from losh.data.clips.samples import Sample
from losh.data.clips.transform import Crop, Transform
from losh.errors import UserError
from losh.networks.pretrained.frozen.store import FeatureStore


@unique
class RandomStream(IntEnum):
    """What follows a clip's seed for draws of their own, which no other draw changes."""

    PICTURE = 1  # copies of a picture
    COLOUR = 2
    PAIRING = 3
    PARTNER = 4  # the augmentation of a pair's second clip
    SHORT_TEXT = 5  # the sentences that are replaced


ATTEMPTS = 100
"""The draws of a clip before giving up, if its object is not visible."""
NO_LIMIT = 1_000_000
"""px: the long side before a crop is not limited (published)."""
Box = tuple[tuple[float, float], tuple[float, float]]
"""What a crop should contain: its first and last row, then columns, as fractions of the frame."""
_FIXED_SIDE = re.compile(
    r"(?<![a-z])o\W{0,2}clock|\d\W?clock\b|\d ?[ap]m\b|\d:\d\d|\bat \d"
    r"|\b(?:left|right)(?:y|ies?|ists?)\b|\b(?:north|south)?(?:east|west)(?:most|wards?)?\b",
    re.IGNORECASE,
)
"""What may name a side, and `mirror_words` keeps: "at 3 o'clock", "9 pm", "lefty", "west edge".

A false match costs only a flip.
"""

# Copies of a picture.
BRIGHTNESS = 40  # largest change of a copy's grey levels
HUE_SATURATION = 5  # largest change of its hue and saturation, of 255 levels
PERSPECTIVE = 0.08  # standard deviation of each corner's shift inwards, relative to the side
ROTATION = 20  # largest angle in degrees
TRANSLATION = 0.1  # largest shift, relative to the sides
BLUR = 0.25  # probability of motion blur
KERNELS = (9, 11)  # lengths of the blur in px


class AugmentedClips(ClipDataset):
    """The clips of a training: each group of samples, augmented.

    Args:
        flip: probability of a horizontal flip, if the clip's sentences can be mirrored.
        params: all other augmentation.
        ambiguous_short: `train.losses.ambiguous_short`, for `params.short_text`.
    """

    def __init__(
        self,
        root: Path,
        groups: list[list[Sample]],
        input_size: InputSize,
        flip: float,
        params: AugmentationParams,
        with_flow: bool = False,
        features: Mapping[str, FeatureStore] | None = None,
        *,
        ambiguous_short: str = "released",
    ) -> None:
        super().__init__(root, groups, input_size, with_flow, features)
        self.flip, self.params = flip, params
        self._ambiguous_short = ambiguous_short
        self._of_dataset: dict[str, list[int]] = {}
        for index, group in enumerate(groups):
            self._of_dataset.setdefault(group[0].dataset, []).append(index)

    def _clip(self, request: ClipRequest | int) -> LoadedClip:
        """Load a clip augmented by the request's seed.

        If none of its objects is visible, another clip of the dataset replaces it (published).
        """
        if not isinstance(request, ClipRequest):
            return super()._clip(request)
        clip = self._augmented(request)
        if not self.params.short_text:
            return clip
        # Last, since a flip changes the words, and a second clip what a short text fits.
        rng = np.random.default_rng((*request.seed, RandomStream.SHORT_TEXT))
        draws = rng.random(len(clip.long))
        for expression in np.flatnonzero(draws < self.params.short_text).tolist():
            clip = _with_short_text(clip, expression, self._ambiguous_short)
        return clip

    def _augmented(self, request: ClipRequest) -> LoadedClip:
        """Draw the frames of a request, with the sentences that describe them."""
        index, rng = request.index, np.random.default_rng(request.seed)
        others = self._of_dataset[self.groups[index][0].dataset]
        for _ in range(ATTEMPTS):
            clip = self._draw(self.groups[index], rng, request.seed)
            if clip is not None:
                return clip
            index = int(rng.choice(others))
        raise UserError(
            f"none of {ATTEMPTS} clips of {self.groups[index][0].dataset} shows its object",
            "Lower train.augmentation.crop.probability, or set its `keeps` to whole",
        )

    def _draw(
        self, group: list[Sample], rng: np.random.Generator, seed: tuple[int, ...]
    ) -> LoadedClip | None:
        """Draw a clip; None if none of its objects is visible.

        Options that are off draw nothing, so that they do not change the other draws.
        """
        params = self.params
        mirrored = rng.random() < self.flip and not any(_FIXED_SIDE.search(x.long) for x in group)
        window, annotated = self._draw_window(group[0], rng)
        group = [replace(sample, window=window, annotated=annotated) for sample in group]
        frames, targets = self._read_window(group[0])
        if group[0].picture:
            copies = np.random.default_rng((*seed, RandomStream.PICTURE))
            frames, targets = pseudo_clip(frames[0], targets[0], len(window), copies)
        box = None
        if params.crop.probability and params.crop.keeps == "whole":
            box = box_of({sample.instance for sample in group}, targets)
        usual = self._usual_size(frames[0])
        transform = draw_transform(frames[0].shape[:2], usual, params, rng, mirrored, box)
        if params.colour.is_on:
            transform = replace(transform, colour=params.colour, seed=(*seed, RandomStream.COLOUR))
        with_boxes = params.boxes == "transformed" and not group[0].dense
        drops_invisible = transform.crop is not None or params.clips != "windows" or with_boxes
        return self._load(group, frames, targets, transform, drops_invisible, with_boxes)

    def _draw_window(
        self, sample: Sample, rng: np.random.Generator
    ) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Draw the frames of a clip, and the positions of the annotated ones."""
        window, annotated = sample.window, sample.annotated
        length = len(window)
        if self.params.clips != "windows":
            count = self.frames[sample.dataset].videos[sample.video]["usable_frames"]
            anchor = window[annotated[0]]
            if self.params.clips == "sparse":
                drawn = sparse_window(anchor, count, length, self.params.reach, rng)
            else:
                drawn = local_window(anchor, count, length, rng, len(annotated) == 1)
            window = tuple(drawn)
            if len(annotated) == 1:  # the anchor alone; else all are
                annotated = (window.index(anchor),)
        if self.params.reverse and rng.random() < self.params.reverse:
            window = window[::-1]
            annotated = tuple(sorted(length - 1 - position for position in annotated))
        return window, annotated


def _with_short_text(clip: LoadedClip, e: int, ambiguous_short: str) -> LoadedClip:
    """Replace the sentence `e` by its short text, with the target that a short stream would get."""
    if clip.alike[e] and ambiguous_short == "skip":
        return clip
    clip = replace(clip, long=_with_item(clip.long, e, clip.short[e]))
    alike = [row for row in clip.alike[e] if row in clip.rows[e]]
    if not (alike and ambiguous_short == "union"):
        return clip
    # As `Targets.widened`, but in a new row: other sentences still mean the single object.
    union, row = clip.masks[[clip.referred[e], *alike]].any(0), len(clip.masks)
    visible = clip.visible.clone()
    visible[e] |= union.flatten(1).any(1)
    rows = [row if one == clip.referred[e] else one for one in clip.rows[e]]
    return replace(
        clip,
        masks=torch.cat([clip.masks, union[None]]),
        referred=_with_item(clip.referred, e, row),
        rows=_with_item(clip.rows, e, rows),
        visible=visible,
        boxes=_with_item(clip.boxes, e, None) if clip.boxes else (),
    )


def _with_item[Item](items: Sequence[Item], index: int, item: Item) -> list[Item]:
    return [*items[:index], item, *items[index + 1 :]]


def draw_transform(
    frame: tuple[int, int],
    usual: InputSize,
    params: AugmentationParams,
    rng: np.random.Generator,
    mirrored: bool,
    box: Box | None = None,
) -> Transform:
    """Draw how a clip's frames become the network's input.

    Args:
        frame: height and width as stored.
        usual: for sizes that `params` does not have.
        box: what a crop should contain.
    """
    shorts = params.short_sides or [usual.short_side]
    limit = params.long_side or usual.long_side
    crop = None
    if params.crop.probability and rng.random() < params.crop.probability:
        crop = _draw_crop(frame, params, rng, box)
        frame = crop.height, crop.width
        shorts = params.crop.final_short_sides or shorts
        limit = params.crop.final_long_side or limit
    size = network_size(*frame, _one_of(shorts, rng), limit)
    first = params.mirror == "before_resizing"
    return Transform(size, crop, mirrored, usual.resize_filter, mirrors_first=first)


def _draw_crop(
    frame: tuple[int, int],
    params: AugmentationParams,
    rng: np.random.Generator,
    box: Box | None,
) -> Crop:
    """Draw a crop as published: a resize, then each side, then the position.

    The frame is resized to one of `short_sides`. Each side is uniform between the smallest and the
    largest that fits. The crop contains the box, or lies inside of one that is larger.
    """
    before = network_size(*frame, _one_of(params.crop.short_sides, rng), NO_LIMIT)
    smallest, largest = params.crop.sides
    width, height = (int(rng.integers(smallest, min(side, largest) + 1)) for side in before[::-1])
    starts, sides = [0, 0], [height, width]
    for axis, whole in enumerate(before):
        first, last = 0, whole - sides[axis]
        if box is not None:
            begin, end = int(box[axis][0] * whole), int(np.ceil(box[axis][1] * whole))
            sides[axis] = min(whole, largest, max(sides[axis], end - begin))
            low, high = sorted((end - sides[axis], begin))
            first, last = max(0, low), min(whole - sides[axis], high)
        starts[axis] = int(rng.integers(first, last + 1))
    return Crop(before, *starts, *sides)


def _one_of(sides: Sequence[int], rng: np.random.Generator) -> int:
    return int(rng.choice(sides)) if len(sides) > 1 else sides[0]


def box_of(instances: set[str], targets: list[dict[str, np.ndarray]]) -> Box | None:
    """Return the box around some instances in all annotated frames; None if they have no pixels."""
    masks = [mask for target in targets for name, mask in target.items() if name in instances]
    if not np.any(masks):
        return None
    left, top, width, height = cv2.boundingRect(np.any(masks, axis=0).view(np.uint8))
    rows, columns = masks[0].shape
    return (top / rows, (top + height) / rows), (left / columns, (left + width) / columns)


def sparse_window(
    anchor: int, num_frames: int, length: int, reach: int, rng: np.random.Generator
) -> list[int]:
    """Draw the frames of a sparse clip, as published (ReferFormer, SgMg), in ascending order.

    The clip has the anchor, one frame before it and one after it, each 1 to `reach` frames away
    within the video. The others are drawn from the frames outside of these three; if these are too
    few, from all frames; if all are too few, each is taken once and some again.

    Args:
        anchor: the frame that the clip is drawn around, 0-based.
        num_frames: of the video.
        length: T, frames of the clip; 1 is the anchor alone, 2 is not published.
        reach: published: 3.
    """
    if length == 1:
        return [anchor]
    before, after = (int(step) for step in rng.integers(1, reach + 1, 2))
    near = [anchor, max(0, anchor - before), min(num_frames - 1, anchor + after)]
    count = length - 3
    # The largest of the near frames is in the pool: it may come twice (published).
    pool = np.r_[0 : min(near), max(near) : num_frames]
    if count == 0:
        far = []
    elif len(pool) > count:
        far = rng.choice(pool, count, replace=False).tolist()
    elif num_frames >= count:
        far = rng.choice(num_frames, count, replace=False).tolist()
    else:
        again = rng.choice(num_frames, count - num_frames, replace=count > 2 * num_frames)
        far = [*range(num_frames), *again.tolist()]
    return sorted(near + far)


def local_window(
    anchor: int, num_frames: int, length: int, rng: np.random.Generator, with_anchor: bool = False
) -> list[int]:
    """Draw the frames of a local clip, as published (SAMWISE on Refer-YouTube-VOS), ascending.

    Half are drawn from the `length` frames before the anchor, and half from as many that begin with
    it. What the video's ends leave open is filled by the anchor, then by other frames within twice
    that distance, and then by any.

    Args:
        with_anchor: always take the anchor, where it is the only frame with a mask (ours).
    """
    before, after = np.r_[max(0, anchor - length) : anchor], np.r_[anchor : anchor + length]
    drawn = rng.choice(before, min(anchor, length // 2), replace=False).tolist()
    count = min(num_frames - anchor - 1, length // 2)
    drawn += rng.choice(after[after < num_frames], count, replace=False).tolist()
    if anchor not in drawn and (with_anchor or len(drawn) < length):
        drawn = [*drawn[: length - 1], anchor]
    near = np.r_[max(0, anchor - 2 * length) : min(num_frames, anchor + 2 * length)]
    drawn += rng.permutation(np.setdiff1d(near, drawn))[: length - len(drawn)].tolist()
    return sorted(drawn + rng.integers(num_frames, size=length - len(drawn)).tolist())


def pseudo_clip(
    picture: np.ndarray, masks: dict[str, np.ndarray], frames: int, rng: np.random.Generator
) -> tuple[list[np.ndarray], list[dict[str, np.ndarray]]]:
    """Make a clip of `frames` frames: a picture and copies, as if the camera moved, in any order.

    Published systems do this to train on images and videos together (ReferFormer). They use imgaug,
    which is unmaintained and seeded from the clock there. Our ranges are the same; our draws are
    seeded.

    Args:
        picture: uint8 [H, W, 3] RGB.
        masks: instance -> bool [H, W]; they move with the picture.
        frames: their number; 1 is the picture alone.
        rng: decides everything.

    Returns:
        `frames` pictures, and as many sets of masks. Areas outside the picture are black.
    """
    made = [(picture, masks)]
    height, width = picture.shape[:2]
    while len(made) < frames:
        motion = random_homography(height, width, rng)
        copy = cv2.warpPerspective(recoloured(picture, rng), motion, (width, height))
        if rng.random() < BLUR:
            copy = cv2.filter2D(copy, -1, blur_kernel(rng))
        moved = {
            name: cv2.warpPerspective(
                mask.astype(np.uint8), motion, (width, height), flags=cv2.INTER_NEAREST
            ).astype(bool)
            for name, mask in masks.items()
        }
        made.append((copy, moved))
    order = rng.permutation(frames)
    return [made[i][0] for i in order], [made[i][1] for i in order]


def recoloured(picture: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    """Change brightness, or hue and saturation, or all three; uint8 [H, W, 3] RGB."""
    both = rng.random() < 0.5
    bright = both or rng.random() < 0.5
    if bright:
        added = int(rng.integers(-BRIGHTNESS, BRIGHTNESS + 1))
        picture = (picture.astype(np.int16) + added).clip(0, 255).astype(np.uint8)
    if both or not bright:
        added = int(rng.integers(-HUE_SATURATION, HUE_SATURATION + 1))
        hsv = cv2.cvtColor(picture, cv2.COLOR_RGB2HSV_FULL).astype(np.int16)
        hsv[..., 0] = (hsv[..., 0] + added) % 256  # 256 levels are a full turn
        hsv[..., 1] = (hsv[..., 1] + added).clip(0, 255)
        picture = cv2.cvtColor(hsv.astype(np.uint8), cv2.COLOR_HSV2RGB_FULL)
    return picture


def random_homography(height: int, width: int, rng: np.random.Generator) -> np.ndarray:
    """Draw the homography from a picture to its copy: float64 [3, 3], in px.

    A perspective fills the frame with a part of the picture; rotation and shift follow.
    """
    frame = np.array([[0, 0], [width, 0], [width, height], [0, height]], np.float32)
    inwards = np.abs(rng.normal(0, PERSPECTIVE, (4, 2))) % 0.5
    signs = np.array([[1, 1], [-1, 1], [-1, -1], [1, -1]])
    shown = (frame + inwards * signs * (width, height)).astype(np.float32)
    turn, shift = np.eye(3), np.eye(3)
    angle = float(rng.uniform(-ROTATION, ROTATION))
    turn[:2] = cv2.getRotationMatrix2D((width / 2, height / 2), angle, 1.0)
    shift[:2, 2] = rng.uniform(-TRANSLATION, TRANSLATION) * np.array([width, height])
    return shift @ turn @ cv2.getPerspectiveTransform(shown, frame)


def blur_kernel(rng: np.random.Generator) -> np.ndarray:
    """Draw a line through the centre with linear weights, at any angle: float32 [k, k], sum 1."""
    size = int(rng.choice(KERNELS))
    slope = rng.random()
    line = np.zeros((size, size), np.float32)
    line[:, size // 2] = np.linspace(slope, 1 - slope, size)
    turn = cv2.getRotationMatrix2D((size // 2, size // 2), float(rng.uniform(0, 360)), 1.0)
    kernel = cv2.warpAffine(line, turn, (size, size))
    return kernel / kernel.sum()
