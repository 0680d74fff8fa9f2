"""Tell rows of a user's table that have moved from a method that picks wrong objects.

Moved rows leave each object its mask, under another number. A method that errs also gives two
sentences one object, or takes an object of no sentence, and no order of the rows mends that.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import scipy  # which loads a subpackage only when it is used
from pycocotools import mask as coco_mask

from losh.core.media.masks import Rle, iou
from losh.core.media.stores import Annotation
from losh.core.runtime.limits import excerpt
from losh.errors import UserError
from losh.evaluate.mask_folders import MaskFolders, expression_key

LEAST = 0.25
"""The IoU from which a mask shows an object at all (ours)."""
CLOSE = 2 / 3
"""The share of its best IoU from which a mask may be of another object as well (ours)."""
ODDS = 3
"""Wrong picks that another order must mend for each that it leaves, besides one swap (ours)."""


class Picks(NamedTuple):
    """What the masks of a video's sentences show."""

    shown: int
    """How many show any object."""
    wrong: list[int]
    """The rows whose masks clearly show another one than their own."""
    mended: int
    """How many fewer these are in the best order of the rows."""


def fits_of(
    masks: Sequence[Sequence[Rle]], truths: Sequence[Annotation], instances: Sequence[str]
) -> np.ndarray:
    """Return the IoU over all frames of each row's masks with each instance: float [R, I].

    Args:
        masks: for each frame, those of the R rows.
    """
    shared, sums = np.zeros((2, len(masks[0]), len(instances)))
    for codes, truth in zip(masks, truths, strict=True):
        areas = np.array([coco_mask.area(code) for code in codes], float)[:, None]
        sums += areas
        if seen := [n for n, name in enumerate(instances) if name in truth]:
            true = [truth.codes[instances[n]] for n in seen]
            sizes = np.array([coco_mask.area(code) for code in true], float)
            ious = coco_mask.iou([*codes], true, [0] * len(true))
            shared[:, seen] += (areas + sizes) * ious / (1 + ious)
            sums[:, seen] += sizes
    return iou(shared, sums - shared)


def picks_of(fits: np.ndarray, own: Sequence[int]) -> Picks:
    """Judge a video's masks by `fits_of` [R, I], given each row's instance."""
    best = fits.max(axis=1, keepdims=True)
    suits = ((fits >= CLOSE * best) | (best < LEAST))[:, own]
    wrong = np.flatnonzero(~suits.diagonal()).tolist()
    left = len(own) - int(suits[scipy.optimize.linear_sum_assignment(suits, maximize=True)].sum())
    # One wrong pick alone can always change places with a mask that shows nothing.
    mended = len(wrong) - left
    return Picks(int((best >= LEAST).sum()), wrong, mended if mended > 1 else 0)


def are_moved(picks: Sequence[Picks]) -> bool:
    """Whether another order of the rows would mend nearly all wrong picks of these videos."""
    mended = sum(one.mended for one in picks)
    return mended >= 2 + ODDS * (sum(len(one.wrong) for one in picks) - mended)


def judge_order(
    path: object, folders: MaskFolders, fits: dict[str, tuple[list[str], np.ndarray]]
) -> list[str]:
    """Return notes on masks that name no sentence, and often show another one's object.

    Args:
        fits: video -> its instances, and `fits_of` for them.

    Raises:
        UserError: numbered folders seem to be in another order than the rows.
    """
    picks, lead = dict[str, Picks](), dict[str, float]()
    for video, (instances, fit) in fits.items():
        rows = folders.rows[video]
        own = [instances.index(row.instance) for row in rows]
        picks[video], lead[video] = picks_of(fit, own), 0.0
        for n, row in enumerate(rows):
            if (rival := folders.rivals.get(expression_key(row))) in instances:
                lead[video] += fit[n, instances.index(rival)] - fit[n, own[n]]

    def example(video: str) -> str:
        instances, fit = fits[video]
        row: Any = folders.rows[video][n := picks[video].wrong[0]]
        where = ", ".join(folders.of[expression_key(row)]) or video
        found = instances[int(fit[n].argmax())]
        return f"{where} shows object {found}, but {excerpt(row.text)} means {row.instance}"

    if sum(lead.values()) > LEAST:
        video = max(lead, key=lead.__getitem__)
        what = f"the folders 1, 2, ... of {video} may be its sentences in order, or its objects"
        raise UserError(f"{path}: {what}", folders.advice(video))
    numbered = [video for video in picks if video in folders.numbered]
    odd = [video for video in numbered if video in folders.doubted and picks[video].wrong]
    if are_moved([picks[video] for video in numbered]):
        odd = [video for video in numbered if picks[video].mended]
    if odd:
        raise UserError(
            f"{path}: rows of expressions.csv seem to have moved since the masks of {len(odd)} "
            f"video(s) were made: {example(odd[0])}",
            f"{folders.advice(odd[0])}. They are then scored as they are",
        )
    wrong, shown = sum(len(x.wrong) for x in picks.values()), sum(x.shown for x in picks.values())
    if not (any(one.mended for one in picks.values()) or 4 * wrong > shown):
        return []
    video = max(picks, key=lambda video: (picks[video].mended, len(picks[video].wrong)))
    return [
        f"{wrong} of {shown} masks fit another object better, so check that they are numbered as "
        f"in expressions.csv: {example(video)}"
    ]
