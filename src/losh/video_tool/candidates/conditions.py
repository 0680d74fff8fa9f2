"""Test a phrase's conditions on measured objects, and note each close call (ours)."""

from abc import ABC, abstractmethod
from typing import NamedTuple

import cv2
import numpy as np
from scipy.spatial import KDTree

from losh.core.media.masks import share_within
from losh.video_tool.candidates.measures import Measures, pixels_of
from losh.video_tool.sentences.meaning import (
    Both,
    Comparison,
    Condition,
    Degree,
    Either,
    Line,
    Not,
    Order,
    Phrase,
    Region,
    Relation,
    Spot,
    State,
)

Verdict = tuple[np.ndarray, np.ndarray | None]
"""Whether each object meets a condition, and how clearly if that has degrees; [N] each."""
TIE = 1.5
"""Pixels by which two positions must differ."""
CONTACT = 3.0
"""Pixels between two masks that touch."""
ROUND = 0.85
"""Least roundness of a round object."""
ALIKE = 0.1
"""Share by which sizes or speeds may differ and be the same."""
_WAYS = {"left": (-1, 0), "right": (1, 0), "up": (0, -1), "down": (0, 1)}


class Untestable(Exception):
    """A condition cannot be tested here; the message says why."""


class Group(NamedTuple):
    """Some of the objects that were measured together."""

    measures: Measures
    indices: list[int]


class ConditionTester(ABC):
    """Tests conditions at a `Phrase.when`."""

    def __init__(self, when: str, trusts_all: bool) -> None:
        self.when, self.trusts_all = when, trusts_all
        self.notes: list[str] = []

    @abstractmethod
    def landmark(self, phrase: Phrase) -> Group | None:
        """Return the objects of a landmark; None, and a note, if there are none."""

    def sure(self, own: Measures) -> np.ndarray:
        """Return which objects may win an extreme, and set what is usual."""
        return own.is_sure | self.trusts_all | ~own.is_sure.any()

    def test(self, condition: Condition, own: Measures, fits: np.ndarray) -> Verdict:
        """Test all objects; close calls are noted for those that still `fits`.

        Raises:
            Unknown: a picture shows no motion, or a landmark cannot be looked for.
        """
        match condition:
            case Not():
                holds, strength = self.test(condition.condition, own, fits)
                return ~holds, None if strength is None else -strength
            case Either() | Both():
                first, second = (self.test(one, own, fits)[0] for one in vars(condition).values())
                return first & second if isinstance(condition, Both) else first | second, None
            case Line():
                lines = self.lines(condition.name, own)
                return np.isin(lines, self.places(condition.ranks, lines.max() + 1)), None
            case Region():
                holds, strength, is_close = self._region(condition, own)
            case State():
                holds, strength, is_close = self._state(condition.name, own)
            case Degree():
                holds, strength, is_close = self._degree(condition.order, own)
            case Comparison():
                holds, strength, is_close = self._comparison(condition, own)
            case Relation():
                holds, strength, is_close = self._relation(condition, own)
        if (is_close & fits & self.sure(own)).any():
            self.notes.append(f'for some objects, "{condition}" is a close call')
        return holds, strength

    def places(self, ranks: tuple[int, ...], count: int) -> list[int]:
        """Return the indices of `Phrase.ranks` among `count` items; none for a rank beyond."""
        if 0 in ranks and count % 2 == 0 and count:
            self.notes.append(f"{count} have no middle one")
        places = (n - 1 if n > 0 else count + n if n else (count - 1) // 2 for n in ranks)
        return [place for place in places if 0 <= place < count]

    def lines(self, name: str, own: Measures) -> np.ndarray:
        """Return each object's row or column, from 0. Wide gaps between the centres part them."""
        lines, are_clear = self._lines(int(name == "row"), own)
        if not are_clear:
            self.notes.append(f"the objects form no clear {name}s")
        return lines

    def _lines(self, axis: int, own: Measures) -> tuple[np.ndarray, bool]:
        sure = self.sure(own)
        along = own.at(own.centres, self.when)[:, axis]
        extent = np.median(own.at(own.boxes, self.when)[sure, 2 + axis])
        ordered = np.sort(along[sure])
        gaps = np.diff(ordered)
        is_cut = gaps > max(extent / 2, min(gaps.max(initial=0) / 2, 1.5 * extent))
        spread = max(np.ptp(line) for line in np.split(ordered, np.flatnonzero(is_cut) + 1))
        is_sparse = (is_cut.sum() + 1) * 1.5 > len(ordered) > 3 and not is_cut.all()
        are_clear = spread <= 0.75 * min(gaps[is_cut], default=2 * extent) and not is_sparse
        return np.searchsorted((ordered[:-1] + gaps / 2)[is_cut], along), are_clear

    def moves(self, own: Measures) -> np.ndarray:
        """Return which objects move. Raises Unknown in a picture."""
        if own.areas.shape[1] < 2:
            raise Untestable("one picture shows no change")
        moves = own.change.reach > own.change.least_shift
        if own.has_camera_moved:
            self.notes.append(
                "the background moves, so motion is measured against it; if the camera is fixed, "
                "as above a conveyor belt, add --fixed-camera"
            )
        if own.moment is not None and min(map(len, own.frames)) < 2:
            self.notes.append("an object is seen in only one frame, and counts as unchanging")
        return moves

    def values(self, order: Order, own: Measures) -> tuple[np.ndarray, float]:
        """Return values whose greatest comes first in an order, and the difference of a tie."""
        measure, tie = order.measure, TIE
        if measure in ("x", "y"):
            values = own.at(own.centres, self.when)[:, "xy".index(measure)]
        elif measure in ("width", "height"):
            values, tie = own.at(own.boxes, self.when)[:, 2 + (measure == "height")], 0.5
        elif measure == "size":
            values = np.sqrt(own.at(own.areas, self.when))
            tie = 0.01 * float(np.median(values))
        elif measure in ("speed", "travel", "growth"):
            self.moves(own)
            values = getattr(own.change, measure)
            tie = max(0.03 * abs(values).max(), TIE * (measure == "travel"))
        elif measure == "brightness":
            if own.brightness is None:
                raise Untestable("brightness needs the frames")
            values, tie = own.brightness, 2
        elif measure == "corner":
            values = self._to_corners(own).min(0)
        elif measure in ("distance", "middle"):
            values = self._distances(order.of or Spot(0.5, 0.5), own, self.when)
            return np.where(np.isfinite(values), values * (order.sign or 1), -np.inf), tie
        else:
            values, tie = own.shapes[measure], 0.02 if measure == "roundness" else 1
        return values * (order.sign or 1), tie

    def are_same(self, own: Measures, group: Group) -> np.ndarray:
        """Return which objects are which of a group's, bool [N, M], also if found twice."""
        if group.measures is own:
            return np.equal.outer(range(len(own.objects)), group.indices)
        same = np.zeros((len(own.objects), len(group.indices)), bool)
        for k, j in enumerate(group.indices):
            t = group.measures.typical[j]
            other = group.measures.mask(j, t)
            for i in np.flatnonzero(_box_gaps(own, group.measures, j)[:, t] <= 0).tolist():
                is_alike = own.areas[i, t] > 0.1 * group.measures.areas[j, t]
                same[i, k] = is_alike and share_within(own.mask(i, t), other) > 0.5
        return same

    def _distances(
        self, to: Spot | Phrase, own: Measures, when: str, shift: np.ndarray | float = 0.0
    ) -> np.ndarray:
        """Return each shifted centre's distance to a place or landmark; infinite for the latter."""
        centres = own.at(own.centres, when) + shift
        if to == Spot():
            return (np.minimum(centres, own.frame - centres) / own.frame).min(1) * own.frame.mean()
        if isinstance(to, Spot):
            at = np.array([to.x, to.y], float) * own.frame
            return np.sqrt(np.nansum((centres - at) ** 2, 1))
        if not (group := self.landmark(to)):
            return np.full(len(centres), np.inf)
        if group.measures is own and len(group.indices) == len(centres):
            # "Closest to each other" must be the same way from both.
            ways = np.linalg.norm(centres[:, None] - centres[group.indices], axis=2)
        else:
            outlines = (group.measures.outline(j, when) for j in group.indices)
            ways = np.transpose([_tree(outline).query(centres)[0] for outline in outlines])
        return np.where(self._are_barred(own, group), np.inf, ways).min(1)

    def _are_barred(self, own: Measures, group: Group) -> np.ndarray:
        """Return [N, M]: a landmark is not its own answer, unless all are, as in "each other"."""
        same = self.are_same(own, group)
        is_landmark = same.any(1, keepdims=True)
        return same if is_landmark.all() else same | is_landmark

    def _to_corners(self, own: Measures) -> np.ndarray:
        spots = (Spot(x, y) for x in (0, 1) for y in (0, 1))
        return np.array([self._distances(spot, own, self.when) for spot in spots])

    def _region(self, region: Region, own: Measures) -> tuple[np.ndarray, ...]:
        centres, extents = own.at(own.centres, self.when), own.at(own.boxes, self.when)[:, 2:]
        low, high = np.array([[region.left, region.top], [region.right, region.bottom]])
        inside = np.minimum(
            centres - np.where(low > 0, low * own.frame, -np.inf),
            np.where(high < 1, high * own.frame, np.inf) - centres,
        )
        depth = (inside / np.minimum(extents, own.frame / 5)).min(1)
        if not region.is_vague:
            return inside.min(1) > TIE / 2, inside.min(1), abs(depth) < 0.15
        # "In the middle" and "at the edge" name no line, so more is a close call.
        is_half = {*low, *high} <= {0, 0.5, 1}
        holds, is_close = depth > 0.25, abs(depth - 0.125) < (0.375 if is_half else 1)
        for axis in np.flatnonzero(high - low == 0.5).tolist():
            lines, are_clear = self._lines(axis, own)
            if are_clear and lines.max() > 1:  # a grid's middle column is on neither side
                off = (centres[:, axis] - own.frame[axis] / 2) / extents[:, axis]
                is_across = np.isin(lines, lines[off < 0.25]) & np.isin(lines, lines[off > -0.25])
                holds &= ~is_across
        return holds, inside.min(1), is_close

    def _state(self, name: str, own: Measures) -> tuple[np.ndarray, ...]:
        none = np.zeros(len(own.objects), bool)
        if name == "round":
            roundness = own.shapes["roundness"]
            return roundness > ROUND, roundness, abs(roundness - ROUND) < 0.07
        if name == "on the diagonal":
            off = abs(np.subtract(*(own.at(own.centres, self.when) / own.frame).T))
            return off < 0.12, -off, abs(off - 0.12) < 0.05
        if name == "in a corner":
            ways = np.where(self.sure(own), self._to_corners(own), np.inf)
            offsets = abs(own.at(own.centres, self.when) / own.frame - 0.5).min(1)
            is_nearest, is_out = np.isin(range(len(none)), ways.argmin(1)), offsets > 1 / 6
            return is_nearest & (offsets > 0.05), -ways.min(0), is_nearest != is_out
        moves, change = self.moves(own), own.change
        if name in ("appearing", "disappearing"):
            if own.moment is not None:
                raise Untestable("a single moment does not show it")
            seen = np.array([[frames[0], frames[-1]] for frames in own.frames])
            late = abs(seen - own.ends)[:, int(name == "disappearing")]
            return late > 0, late, late == 1
        if name in ("growing", "shrinking", "resizing"):
            growth = {"growing": change.growth, "shrinking": -change.growth}
            ratio = growth.get(name, abs(change.growth)) / change.least_growth
            return ratio > 1, ratio * change.least_growth, (ratio > 0.6) & (ratio < 1.3)
        if name == "moving":
            ratio = change.reach / change.least_shift
            return moves, change.speed, (ratio > 0.6) & (ratio < 1.3)
        way, length = name.removeprefix("moving "), np.hypot(*change.shift.T)
        goes = length > change.least_shift
        is_lost = moves & (length < change.travel / 2)  # it turns round
        if way in _WAYS:
            along = change.shift @ _WAYS[way]
            cosine = along / np.maximum(length, 1e-9)
            is_slanted = goes & (cosine > 0.15) & (cosine < 0.55)
            is_slow = ~goes & (along > 0.6 * change.least_shift)
            return goes & (cosine > 0.38), along, is_lost | is_slanted | is_slow
        angle = np.degrees(np.arctan2(*abs(change.shift.T[::-1])))
        off = abs(angle - {"horizontally": 0, "diagonally": 45, "vertically": 90}[way])
        return goes & (off < 22.5), length, is_lost | (goes & (abs(off - 22.5) < 10))

    def _degree(self, order: Order, own: Measures) -> tuple[np.ndarray, ...]:
        """Split the objects into two groups with the least variance (Otsu, 1979)."""
        values, tie = self.values(order, own)
        able = np.isfinite(values)
        if order.measure == "speed":
            able = self.moves(own)
        elif order.measure == "growth":
            able = abs(own.change.growth) > own.change.least_growth
        ordered, every = np.sort(values[able & self.sure(own)]), np.ones_like(able)
        if len(ordered) < 2 or np.ptp(ordered) <= 3 * tie:
            return able, values, every
        if not order.sign:
            off = abs(values - (ordered[0] + ordered[-1]) / 2)
            return off < np.ptp(ordered) / 6, -off, every
        below, sums = np.arange(1, len(ordered)), np.cumsum(ordered - ordered.mean())[:-1]
        cut, gaps = int(np.argmax(sums**2 / below / below[::-1])), np.diff(ordered)
        is_clear = gaps[cut] > np.ptp(ordered) / 2 and gaps[cut] > 2 * np.delete(gaps, cut).max(
            initial=0
        )
        is_clear &= order.measure not in ("distance", "corner") and (order.sign > 0 or able.all())
        return able & (values > ordered[cut] + gaps[cut] / 2), values, every & ~is_clear

    def _comparison(self, condition: Comparison, own: Measures) -> tuple[np.ndarray, ...]:
        order, than = condition.order, condition.than
        (values, tie), sign = self.values(order, own), order.sign or 1
        power, strength = 2 if order.measure == "size" else 1, values  # sizes are sides
        if isinstance(than, Phrase):
            if not (group := self.landmark(than)):
                return np.zeros(len(values), bool), values, np.zeros(len(values), bool)
            others = self.values(order, group.measures)[0][group.indices]
            barred = self._are_barred(own, group)
            leads = np.where(barred, np.inf, values[:, None] - others)
            lead = leads.min(1) if order.sign else abs(leads).min(1)
            lead[barred.all(1)] = -np.inf
        elif isinstance(than, str):
            usual = getattr(np, than)((sign * values[self.sure(own)]) ** power)
            lead = values - sign * usual ** (1 / power)
        else:
            lead = values - sign * than ** (1 / power)
        margin = np.full(len(values), tie)
        if order.measure in ("x", "y"):
            margin = own.side / 2
            if isinstance(than, Phrase):  # "the cell above the needle" is the next one
                strength = -self._distances(than, own, self.when)
        if order.sign:
            return lead > tie / 2, strength, abs(lead) < margin
        margin = np.maximum(margin, ALIKE * abs(values) / power * (order.measure not in "xy"))
        return abs(lead) <= margin, -abs(lead), abs(abs(lead) / margin - 1.1) < 0.6

    def _relation(self, condition: Relation, own: Measures) -> tuple[np.ndarray, ...]:
        name, first = condition.name, condition.landmarks[0]
        none, centres = np.zeros(len(own.objects), bool), own.at(own.centres, self.when)
        if name in ("approaching", "leaving"):
            moves = self.moves(own)
            if own.moment is None:
                start, end = (self._distances(first, own, when) for when in ("start", "end"))
            else:
                steps = own.areas.shape[1] - 1
                half = own.change.shift / steps / 2
                start, end = (
                    steps * self._distances(first, own, self.when, x) for x in (-half, half)
                )
            gain = np.subtract(start, end, where=np.isfinite(start + end), out=none * 0.0)
            gain *= 1 if name == "approaching" else -1
            is_slanted = moves & (gain > 0) & (gain < own.change.travel / 2)
            return moves & (gain > own.change.least_shift), gain, is_slanted
        if isinstance(first, Spot):
            sides = [(int(at), axis) for axis, at in enumerate((first.x, first.y)) if at in (0, 1)]
            if name != "touching" or (not sides and first != Spot()):
                raise Untestable("it needs an object")
            cut = own.is_cut[:, own.period].max(1)
            holds = np.min([cut[:, *side] for side in sides], 0) if sides else cut.max((1, 2))
            return holds, holds * 1.0, none
        found = [self.landmark(one) for one in condition.landmarks if isinstance(one, Phrase)]
        if len(groups := [group for group in found if group]) < len(found):
            return none, none * 0.0, none
        group, able = groups[0], ~self._are_barred(own, groups[0])
        if name == "between":
            return self._between(own, groups)
        if name == "touching":
            gaps = _gaps(own, group, able)
            return gaps <= CONTACT, -gaps, (gaps > 1.5) & (gaps < 2 * CONTACT)
        if name == "inside":
            outlines = (group.measures.outline(j, self.when) for j in group.indices)
            hulls = [cv2.convexHull(outline.astype(np.float32)) for outline in outlines]
            depths = [[cv2.pointPolygonTest(h, tuple(at), True) for h in hulls] for at in centres]
            depth = np.where(able, depths, -np.inf).max(1)
            return depth > 0, depth, abs(depth) < own.side / 4
        line = name.split()[2]
        if group.measures is own:
            lines = self.lines(line, own)
            return np.isin(lines, lines[group.indices]) & able.any(1), none * 0.0, none
        return self._comparison(Comparison(Order("y" if line == "row" else "x", 0), first), own)

    def _between(self, own: Measures, groups: list[Group]) -> tuple[np.ndarray, ...]:
        """Test for a band along the line between two landmarks, half as wide as it is long."""
        ends = [g.measures.at(g.measures.centres, self.when)[j] for g in groups for j in g.indices]
        if len(ends) != 2 or not (length := np.hypot(*(ends[1] - ends[0]))):
            raise Untestable("there are not two landmarks")
        x, y = (ends[1] - ends[0]) / length**2
        along, across = ((own.at(own.centres, self.when) - ends[0]) @ [[x, -y], [y, x]]).T
        able = ~np.any([self.are_same(own, group).any(1) for group in groups], 0)
        able &= abs(along - 0.5) < 0.5
        is_aside = (abs(across) > 0.15) & (abs(along - 0.5) < 0.45)
        return able & (abs(across) < 0.25), -abs(across), able & is_aside


def _tree(pixels: np.ndarray) -> KDTree:
    return KDTree(pixels, balanced_tree=False, compact_nodes=False)


def _box_gaps(own: Measures, other: Measures, j: int) -> np.ndarray:
    """Return the gap from each box to that of object `j`, [N, T]; NaN where either is not seen."""
    a, b = own.boxes, other.boxes[j]
    return np.maximum(a[..., :2] - b[:, :2] - b[:, 2:], b[:, :2] - a[..., :2] - a[..., 2:]).max(-1)


def _gaps(own: Measures, group: Group, able: np.ndarray) -> np.ndarray:
    """Return each object's least gap to a landmark in the frames of their nearest boxes."""
    gaps = np.full(len(own.objects), 2 * CONTACT)
    for k, j in enumerate(group.indices):
        apart = np.full(own.areas.shape, np.inf)
        apart[:, own.period] = _box_gaps(own, group.measures, j)[:, own.period]
        for i in np.flatnonzero((apart < 2 * CONTACT).any(1) & able[:, k]).tolist():
            for t in np.argsort(apart[i])[:5]:
                if apart[i, t] < 2 * CONTACT and gaps[i] > 1.5:
                    tree = _tree(pixels_of(group.measures.mask(j, t)))
                    ways = tree.query(pixels_of(own.mask(i, t)), distance_upper_bound=2 * CONTACT)
                    gaps[i] = min(gaps[i], ways[0].min())
    return gaps
