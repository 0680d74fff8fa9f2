"""What a sentence asks for, as a typed value. `grammar.parse` makes it.

Places are shares of the frame: x runs to the right and y down, from 0 to 1.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, fields, is_dataclass

EXTREMES = {
    "x": ("leftmost", "rightmost"),
    "y": ("topmost", "lowest"),
    "size": ("smallest", "largest"),
    "width": ("narrowest", "widest"),
    "height": ("least tall", "tallest"),
    "length": ("shortest", "longest"),
    "thickness": ("thinnest", "thickest"),
    "roundness": ("most elongated", "roundest"),
    "brightness": ("darkest", "brightest"),
    "speed": ("slowest", "fastest"),
    "travel": ("least moved", "most moved"),
    "growth": ("least grown", "most grown"),
    "middle": ("most central", "least central"),
    "corner": ("nearest to a corner", "furthest from a corner"),
    "distance": ("nearest to", "furthest from"),
}
"""Each measure, with the words for its least and its greatest value."""


@dataclass(frozen=True)
class Spot:
    """A point of the frame, or a line across it; with neither x nor y, its whole border."""

    x: float | None = None
    y: float | None = None

    def __str__(self) -> str:
        named = [f"{axis} = {at:.0%}" for axis, at in vars(self).items() if at is not None]
        return ", ".join(named) or "the border"


@dataclass(frozen=True)
class Order:
    """A measure of `EXTREMES`. With `sign` 1 the greatest comes first, with -1 the least."""

    measure: str
    sign: int = 1
    """0 in a `Degree` means medium, and in a `Comparison` the same."""
    of: Spot | Phrase | None = None
    """From where a distance is measured."""

    def __str__(self) -> str:
        name = EXTREMES[self.measure][self.sign > 0] if self.sign else self.measure
        return f"{name} ({self.of})" if self.of else name


@dataclass(frozen=True)
class Region:
    """The object's centre lies in this part of the frame."""

    left: float = 0
    top: float = 0
    right: float = 1
    bottom: float = 1
    is_vague: bool = False
    """ "On the left", unlike "in the left half", leaves out what lies on the dividing line."""

    def __str__(self) -> str:
        sides = ("x", self.left, self.right), ("y", self.top, self.bottom)
        spans = (f"{name} = {a:.0%} to {b:.0%}" for name, a, b in sides if (a, b) != (0, 1))
        return f"at {' and '.join(spans)} of the frame"


@dataclass(frozen=True)
class Line:
    """The object is in one of these rows or columns, counted as `Phrase.ranks` are."""

    name: str
    ranks: tuple[int, ...]

    def __str__(self) -> str:
        return f"in {self.name} number {_ranks(self.ranks)}".replace("number in the ", "at the ")


@dataclass(frozen=True)
class State:
    """What is true of an object by itself, such as "moving left", "growing" or "round"."""

    name: str

    def __str__(self) -> str:
        return self.name


@dataclass(frozen=True)
class Degree:
    """The object is in the leading group of an order: "large", "near the needle"."""

    order: Order

    def __str__(self) -> str:
        return f"among the {self.order}" if self.order.sign else f"of medium {self.order}"


@dataclass(frozen=True)
class Comparison:
    """The object comes before a landmark, the "mean", the "median" or a number of pixels."""

    order: Order
    than: Phrase | str | float

    def __str__(self) -> str:
        if not self.order.sign:
            return f"of the same {self.order} as ({self.than})"
        name = re.sub(r"(left|right)most", r"further \1", str(self.order), count=1)
        for most, more in ("topmost", "higher"), ("most", "more"), ("least", "less"), ("est", "er"):
            name = re.sub(rf"^([^(]*?){most}\b", rf"\g<1>{more}", name)
        return f"{name} than ({self.than})"


@dataclass(frozen=True)
class Relation:
    """Touching, inside, between, approaching, leaving, or in the row or column of landmarks."""

    name: str
    landmarks: tuple[Phrase | Spot, ...]

    def __str__(self) -> str:
        return f"{self.name} " + " and ".join(f"({one})" for one in self.landmarks)


@dataclass(frozen=True)
class Not:
    """A denied condition."""

    condition: Condition

    def __str__(self) -> str:
        return f"not {self.condition}"


@dataclass(frozen=True)
class Either:
    """At least one of two conditions."""

    first: Condition
    second: Condition

    def __str__(self) -> str:
        return f"{self.first} or {self.second}"


@dataclass(frozen=True)
class Both:
    """Two conditions that are denied or joined as one: "moving to the top left"."""

    first: Condition
    second: Condition

    def __str__(self) -> str:
        return f"({self.first} and {self.second})"


Condition = Region | Line | State | Degree | Comparison | Relation | Not | Either | Both


@dataclass(frozen=True)
class Phrase:
    """Some objects of one kind.

    They are those of `among` that meet all `conditions` and are no `exceptions`. Of these, `ranks`
    or `count` take some by `order`.
    """

    kind: str = ""
    """In the singular, with its digits. Empty for "the left one"; in a landmark, the subject's."""
    words: tuple[str, ...] = ()
    """Describing words, which only a network can judge. "Red and blue" is one of them."""
    denied: tuple[str, ...] = ()
    several: bool = False
    count: int = 0
    """0 if no number is given."""
    order: Order | None = None
    ranks: tuple[int, ...] = ()
    """1 is the first, -1 the last, and 0 the middle one."""
    conditions: tuple[Condition, ...] = ()
    exceptions: tuple[Phrase, ...] = ()
    among: Phrase | None = None
    per: str = ""
    """ "row" or "column": the order applies in each."""
    when: str = ""
    """ "start" or "end": only the objects of the clip's first or last frame count, as they are
    then. Else places and sizes are means over the clip."""
    is_ranked: bool = field(default=False, compare=False)
    """Whether a superlative or an ordinal gave the order, and no plain "left" or "large"."""
    text: str = field(default="", compare=False)

    @property
    def geometry(self) -> tuple[object, ...]:
        """All that positions, sizes and tracks decide; empty for "both red wires"."""
        parts = self.order, self.ranks, self.conditions, self.exceptions, self.among, self.per
        return (*parts, self.count, self.when) if any(parts) else ()

    @property
    def least_objects(self) -> int:
        """How many objects its count or its ranks need."""
        return max(self.count, 1, *map(abs, self.ranks))

    def parts(self) -> Iterator[Phrase]:
        """Yield the phrase itself and all within it, such as landmarks and exceptions."""
        return _phrases(self)

    def __str__(self) -> str:
        number = str(self.count) if self.count else "all" if self.several else "one"
        parts = {
            "kind": self.kind,
            "words": ", ".join([*self.words, *(f"not {word}" for word in self.denied)]),
            "among": self.among and f"({self.among})",
            "only": ", ".join(map(str, self.conditions)),
            "except": ", ".join(f"({one})" for one in self.exceptions),
            "order": self.order,
            "take": f"number {_ranks(self.ranks)}" if self.ranks else number,
            "per": self.per,
            "at the": self.when,
        }
        return "; ".join(f"{name}: {value}" for name, value in parts.items() if value)


IGNORED, UNRESTRICTED = "is ignored", "as no restriction"
"""The ends of the doubts and notes that tell of words without effect."""


@dataclass(frozen=True)
class Sentence:
    """A sentence means the objects of all its phrases. `str` shows how it was read."""

    phrases: tuple[Phrase, ...]
    unread: tuple[str, ...] = ()
    """Words that have no part in the phrases."""
    doubts: tuple[str, ...] = ()
    """Which reading was taken where there are two."""
    guesses: tuple[str, ...] = ()
    """The doubts whose other reading is about as likely. Strict mode refuses them."""
    misread: tuple[str, ...] = ()
    """The guesses that are most likely wrong. They count as ignored words do."""

    @property
    def ignored(self) -> tuple[str, ...]:
        """Says which words have no effect, or a wrong one."""
        unread = [f'"{" ".join(self.unread)}" is not understood'] if self.unread else []
        idle = (one for one in self.doubts if one.endswith((IGNORED, UNRESTRICTED)))
        return (*unread, *idle, *self.misread)

    @property
    def is_measurable(self) -> bool:
        """Whether kinds and geometry say it all: no word describes, is unread or is in doubt."""
        parts = (part for one in self.phrases for part in one.parts())
        return not (self.notes or any(part.words or part.denied for part in parts))

    @property
    def notes(self) -> tuple[str, ...]:
        """What the user must be told."""
        ignored = f'"{" ".join(self.unread)}" is not understood, and is ignored'
        return (ignored, *self.doubts) if self.unread else self.doubts

    def __str__(self) -> str:
        return "\n".join([*map(str, self.phrases), *(f"note: {note}" for note in self.notes)])


def _ranks(ranks: tuple[int, ...]) -> str:
    names = (str(n) if n > 0 else f"{-n} from the end" if n else "in the middle" for n in ranks)
    return " and ".join(names)


def _phrases(value: object) -> Iterator[Phrase]:
    if isinstance(value, Phrase):
        yield value
    if is_dataclass(value):
        value = tuple(getattr(value, one.name) for one in fields(value))
    for part in value if isinstance(value, tuple) else ():
        yield from _phrases(part)
