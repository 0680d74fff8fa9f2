"""Compute which objects a phrase means, from their positions, sizes and tracks (ours).

Nothing is guessed without a note. docs/reference/short_text.md gives each reading.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import numpy as np

from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.conditions import ConditionTester, Group, Untestable
from losh.video_tool.candidates.measures import Measures, Pictures
from losh.video_tool.sentences.meaning import IGNORED, Order, Phrase, Spot

Find = Callable[[Phrase], Sequence[Candidate] | None]
"""Returns all objects of a phrase's kind and describing words; None if it cannot look for them."""


@dataclass(frozen=True)
class Selection:
    """The answer to some phrases."""

    chosen: list[int]
    """Indices of the objects; none if nothing fits."""
    scores: list[float]
    """Of each object: its own score if it is chosen, else up to half of it, by how near it came."""
    notes: list[str]
    guesses: list[str] = field(default_factory=list)
    """The notes that tell of ignored words or of more objects than were asked for."""


def select(
    phrases: Sequence[Phrase],
    objects: Sequence[Candidate],
    pictures: Pictures | None = None,
    find: Find | None = None,
    fixed_camera: bool = False,
) -> Selection:
    """Return the objects that any of the phrases means.

    Args:
        objects: all of the phrases' kind and describing words, which are not read here. Masks in
            key frames are enough.
        pictures: for brightness, and to tell the objects' motion from the camera's.
        find: for landmarks and exceptions. Without it, only those of the same kind and without
            describing words are known.
        fixed_camera: measure motion in the frame, even if the background moves.
    """
    seen = np.flatnonzero([any(one.masks) for one in objects])
    measured: dict[tuple[int, str], tuple[object, Measures | None]] = {}

    def measures(some: Sequence[Candidate], when: str) -> Measures | None:
        if (id(some), when) not in measured:
            shown = [one for one in some if any(one.masks)]
            found = Measures(shown, pictures, fixed_camera) if shown else None
            measured[id(some), when] = some, found.at_moment(when) if found and when else found
        return measured[id(some), when][1]

    chosen, notes, guesses, nearness = list[int](), list[str](), list[str](), np.zeros(len(objects))
    for phrase in phrases:
        if not (own := measures(objects, phrase.when)):
            continue

        def look_up(other: Phrase, subject: Phrase = phrase) -> Measures | None:
            found = find(other) if find else objects if _is_bare(other, subject) else None
            if found is None:
                raise Untestable(f'"{other.text}" cannot be looked for')
            return measures(found, subject.when)

        selector = _Selector(phrase, look_up, phrase.when)
        taken = selector.chosen(phrase, own)
        notes += [*selector.guesses, *selector.notes]
        guesses += selector.guesses
        if not own.is_sure.all():
            trusting = _Selector(phrase, look_up, phrase.when, trusts_all=True)
            if {*trusting.chosen(phrase, own)} != {*taken}:
                notes.append("an uncertain detection that would change the answer is ignored")
        if not phrase.when and phrase.geometry and own.areas.shape[1] > 1:
            others = (_Selector(phrase, look_up, at).chosen(phrase, own) for at in ("start", "end"))
            if any({*other} != {*taken} for other in others):
                notes.append(
                    'places and sizes change, and their means are taken; "at the start" or "at '
                    'the end" names a moment'
                )
        indices = seen[own.indices]
        chosen += indices[taken].tolist()
        nearness[indices] = np.maximum(nearness[indices], selector.nearness)
    nearness[chosen] = 2
    scores = nearness / 2 * [one.score for one in objects]
    return Selection([*dict.fromkeys(chosen)], scores.tolist(), [*dict.fromkeys(notes)], guesses)


class _Selector(ConditionTester):
    """One reading of a phrase: at one moment, and with or without the doubtful objects."""

    def __init__(
        self,
        subject: Phrase,
        look_up: Callable[[Phrase], Measures | None],
        when: str,
        trusts_all: bool = False,
    ) -> None:
        super().__init__(when, trusts_all)
        self.subject, self.look_up = subject, look_up
        self.nearness = np.zeros(1)
        self.guesses: list[str] = []

    def landmark(self, phrase: Phrase) -> Group | None:
        """See ConditionTester."""
        found = self.look_up(phrase)
        if found and (chosen := self.chosen(phrase, found)):
            return Group(found, chosen)
        self.notes.append(f'nothing fits "{phrase.text}"')
        return None

    def chosen(self, phrase: Phrase, own: Measures, within: np.ndarray | None = None) -> list[int]:
        """Return the indices of a phrase's objects among those `within`, bool [N]."""
        fits = np.ones(len(own.objects), bool) if within is None else within.copy()
        if phrase.among:
            fits = _flags(self.chosen(phrase.among, own, fits), fits)
        strength = None
        for condition in phrase.conditions:
            try:
                holds, values = self.test(condition, own, fits)
            except Untestable as why:
                self.guesses.append(f'{why}, so "{condition}" {IGNORED}')
            else:
                fits, strength = fits & holds, strength if values is None else values
        is_late = bool(phrase.order) and phrase.count > 1  # "the three largest but the leftmost"
        if not is_late:
            fits &= ~self._excepted(phrase, own, fits)
        groups = [fits]
        if phrase.per:
            lines = self.lines(phrase.per, own)
            groups = [fits & (lines == line) for line in np.unique(lines[fits])]
        taken = [i for group in groups for i in self._taken(phrase, own, group, strength)]
        if is_late and phrase.exceptions:
            excepted = self._excepted(phrase, own, _flags(taken, fits))
            self.notes.append(f"the exception is taken from the {phrase.count}, and not replaced")
            taken = [i for i in taken if not excepted[i]]
        return taken

    def _excepted(self, phrase: Phrase, own: Measures, fits: np.ndarray) -> np.ndarray:
        """Return which objects are exceptions. "Except the largest" is the largest that fits."""
        excepted = np.zeros_like(fits)
        for one in phrase.exceptions:
            if _is_bare(one, self.subject):
                near = _flags(self.chosen(one, own, fits), fits)
                known = len(self.notes)
                is_same = fits.all() or (near == _flags(self.chosen(one, own), fits) & fits).all()
                self.notes[known:] = [f'"{one.text}" is taken among the rest'] * (not is_same)
                excepted |= near
                continue
            try:
                if group := self.landmark(one):
                    excepted |= self.are_same(own, group).any(1)
            except Untestable as why:
                self.guesses.append(f"{why}, so the exception {IGNORED}")
        return excepted

    def _taken(
        self, phrase: Phrase, own: Measures, fits: np.ndarray, strength: np.ndarray | None
    ) -> list[int]:
        """Return those that fit, or as many of them as the phrase asks for."""
        order, wanted = phrase.order, phrase.count or 1
        if not (order or phrase.ranks or phrase.count) and phrase.several:
            return np.flatnonzero(fits).tolist()
        if (fits & self.sure(own)).any():
            fits = fits & self.sure(own)
        elif fits.any():
            self.notes.append("only uncertain detections fit")
        values, tie = own.side * [one.score for one in own.objects], 0.0
        values = values if strength is None else strength
        if order:
            try:
                values, tie, fits = self._ordered(phrase, order, own, fits)
            except Untestable as why:
                self.guesses.append(f'{why}, so "{order}" {IGNORED}')
                order = None
        if phrase is self.subject:
            self.nearness = (values.argsort().argsort() + 1) / len(values) * (1 + fits) / 2
        ranked = [int(i) for i in np.argsort(-values, kind="stable") if fits[i]]
        count = len(ranked)
        places = self.places(phrase.ranks, count) if phrase.ranks else [*range(min(wanted, count))]
        if count and len(places) < (len(phrase.ranks) or wanted):
            self.notes.append(f"only {count} {'fit' if count > 1 else 'fits'}")
        elif not order and count > len(places):
            self.guesses.append(f'{count} fit "{phrase.text}", which asks for {len(places)}')
        elif order:
            is_taken = np.isin(range(count), places)
            gaps = -np.diff(values[ranked])[is_taken[1:] != is_taken[:-1]]
            if (gaps <= tie).any():
                self.notes.append(f'"{order}" is a near tie')
            self._compare_readings(order, own, values, ranked, places)
        return [ranked[place] for place in places]

    def _ordered(
        self, phrase: Phrase, order: Order, own: Measures, fits: np.ndarray
    ) -> tuple[np.ndarray, float, np.ndarray]:
        """Return the values of an order, what counts as a tie, and which objects take part."""
        if order.measure == "middle":
            return *self._middle(order, own, fits, bool(phrase.among)), fits
        values, tie = self.values(order, own)
        if order.measure == "speed" or (order.measure == "travel" and order.sign > 0):
            moves = self.moves(own)
            resting = (fits & ~moves).sum()
            if order.sign > 0 and not (fits & moves).any():
                self.notes.append("nothing moves")
                fits = fits & moves
            elif order.sign < 0 and resting:
                are_out = resting > phrase.least_objects and (fits & moves).any()
                self.notes.append(f"{resting} at rest {'do not ' * bool(are_out)}count as slow")
                fits = fits & moves if are_out else fits
        return values, tie, fits & np.isfinite(values)

    def _middle(
        self, order: Order, own: Measures, fits: np.ndarray, is_of_few: bool
    ) -> tuple[np.ndarray, float]:
        """Order by the distance to the middle of a row or column, or else to that of the frame."""
        values, tie = self.values(Order("distance", order.sign, Spot(0.5, 0.5)), own)
        centres = own.at(own.centres, self.when)
        if fits.sum() < 3:
            return values, tie
        spread = np.ptp(centres[fits], axis=0)
        if spread.min() > spread.max() / 3 and not is_of_few:
            return values, tie
        along = centres[:, spread.argmax()]
        in_line = order.sign * abs(along - np.median(along[fits]))
        if in_line[fits].argmax() != values[fits].argmax():
            self.notes.append("the middle is taken as that of the objects, not of the frame")
        return in_line, tie

    def _compare_readings(
        self, order: Order, own: Measures, values: np.ndarray, ranked: list[int], places: list[int]
    ) -> None:
        """Add a note if an order's other reading gives other objects."""
        if order.measure == "growth":
            other, reading = np.sinh(values) * own.side**2, "growth is taken in proportion"
        elif isinstance(order.of, Phrase):
            other = values - order.sign * own.side / np.sqrt(np.pi)
            reading = "distance is taken from each object's centre"
        else:
            return
        again = sorted(ranked, key=lambda i: -other[i])
        if {again[place] for place in places} != {ranked[place] for place in places}:
            self.notes.append(reading)


def _is_bare(phrase: Phrase, subject: Phrase) -> bool:
    """Whether a phrase is of the subject's kind, and has no describing words."""
    return phrase.kind in ("", subject.kind) and not (phrase.words or phrase.denied)


def _flags(indices: list[int], like: np.ndarray) -> np.ndarray:
    return np.isin(range(len(like)), indices)
