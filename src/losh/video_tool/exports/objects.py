"""Turn the shapes of a video's frames into objects, each with one mask per frame."""

from collections import defaultdict
from dataclasses import dataclass, field

import numpy as np
from scipy.optimize import linear_sum_assignment

from losh.core.media.decoding import NOTHING
from losh.core.media.images import VOID
from losh.core.media.masks import Rle, box_of, encode_mask, mask_of_code, union
from losh.core.tables import tidy
from losh.data.datasets.folder import object_name
from losh.video_tool.exports.export import Export, Frame, Shape, is_background


@dataclass
class Object:
    """One object of a video."""

    name: str
    label: str
    masks: dict[str, Rle] = field(default_factory=dict)
    """By frame, in order."""
    sentences: dict[str, None] = field(default_factory=dict)
    """Those that mean it, where the export has more than its label."""

    def add(self, frame: str, code: Rle) -> None:
        """Add a piece to its mask of a frame."""
        self.masks[frame] = union([self.masks[frame], code]) if frame in self.masks else code


def find_objects(
    export: Export, video: str, frames: dict[str, Frame], join_labels: bool, is_still: bool = False
) -> list[Object]:
    """Return a video's objects, with names of their own; guesses go into the export's notes.

    A track is one object. Shapes without one are matched from frame to frame within their label,
    or with `join_labels` form one object per label. Where `is_still`, objects are numbered.
    """
    tracked: dict[tuple[str, str], Object] = {}
    loose: dict[str, list[Object]] = {}
    for key, frame in frames.items():
        pieces: dict[str, dict[str, list[Rle]]] = defaultdict(dict)
        for place, shape in enumerate(_with_holes(export, frame)):
            label = tidy(shape.label) or "object"
            if track := tidy(shape.track):  # some tools count the tracks of each label anew
                one = tracked.setdefault((track, label), Object(track, label))
                one.add(key, shape.code)
                one.sentences |= dict.fromkeys(shape.sentences)
            else:
                group = "" if join_labels else shape.group or f"shape {place}"
                pieces[label].setdefault(group, []).append(shape.code)
        for label, groups in pieces.items():
            _match(loose.setdefault(label, []), label, key, [*map(union, groups.values())])
    objects = [*tracked.values(), *(one for some in loose.values() for one in some)]
    if is_still:
        for number, one in enumerate(objects, start=1):
            one.name = object_name(number)
        return objects
    for label, some in loose.items():
        if len(some) > 1:
            for number, one in enumerate(some, start=1):
                one.name = f"{label}_{number}"
            export.notes.append(
                f"{video}: {len(some)} objects {label!r} have no track ids and are matched by "
                "position; see `check-data --sheet`. If they are pieces of one, use --join-labels; "
                "if the pictures are unrelated, --stills"
            )
    annotated = len({key for one in objects for key in one.masks})
    for label, some in loose.items() if tracked else ():
        if (drawn := len({key for one in some for key in one.masks})) < annotated:
            what = f"{label!r} has no track and is drawn in {drawn} of {annotated} frames"
            export.notes.append(f"{video}: {what}; in the others it counts as not visible")
    taken = {str(VOID), NOTHING}
    for one in objects:
        while one.name in taken:
            one.name = f"{one.label}_{one.name}"
        taken.add(one.name)
    return objects


def _with_holes(export: Export, frame: Frame) -> list[Shape]:
    """Return a frame's shapes, with those labelled background cut out of the ones below them."""
    if len({tuple(shape.code["size"]) for shape in frame.shapes}) > 1:
        raise ValueError(f"the masks of {frame.file} differ in size")
    kept: list[Shape] = []
    for shape in frame.shapes:
        if not is_background(shape.label):
            kept.append(shape)
            continue
        hole, before = mask_of_code(shape.code), list(kept)
        for place, below in enumerate(kept):
            # A background that covers all of an object is the scene behind it.
            if (rest := mask_of_code(below.code) & ~hole).any():
                kept[place] = below._replace(code=encode_mask(rest))
        export.left_out["background that cuts no hole"] += kept == before
    return kept


def _match(objects: list[Object], label: str, frame: str, codes: list[Rle]) -> None:
    """Give each mask to the object whose last box is nearest; masks left over begin new objects."""
    owners = {}
    if objects:
        last = _corners([next(reversed(one.masks.values())) for one in objects])
        distances = np.square(_corners(codes)[:, None] - last).sum(-1)
        owners = dict(zip(*linear_sum_assignment(distances), strict=True))
    for place, code in enumerate(codes):
        if place in owners:
            objects[owners[place]].add(frame, code)
        else:
            objects.append(Object(label, label, {frame: code}))


def _corners(codes: list[Rle]) -> np.ndarray:
    """Return the masks' boxes as left, top, right, bottom in px, [n, 4]."""
    return np.array([*map(box_of, codes)])
