"""Choose pairs of JHMDB's clips that only their sentences tell apart (ours).

The word lists are those of JHMDB-Sentences: one person, maybe a piece of clothing, one action.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from losh.short_text.colours import BASIC_COLOURS

SAME, OTHER = "same_action", "other_action"
"""The kinds of pairs."""
ACTIONS = (
    "brush_hair|catch|clap|climb_stairs|golf|jump|kick_ball|pick|pour|pullup|push|run|shoot_ball|"
    "shoot_bow|shoot_gun|sit|stand|swing_baseball|throw|walk|wave"
)


def source_of(video: str) -> str:
    """Return the video that a clip was cut from: its name is SOURCE_ACTION_TAGS."""
    found = re.match(f"(.*)_(?:{ACTIONS})_", video)
    return (found[1] if found else video).lower()


def action_of(video: str) -> str:
    """Return a clip's class of action, from its name as in `source_of`; empty without one."""
    found = re.match(f".*_({ACTIONS})_", video)
    return found[1] if found else ""


def _words(text: str) -> frozenset[str]:
    return frozenset(re.findall("[a-z]+", text.lower().replace("grey", "gray")))


OPPOSITES = (
    (_words("man boy guy"), _words("woman girl lady")),
    (_words("man woman lady guy"), _words("baby toddler")),
)
"""Nobody is called by a word of both sides. A boy may be called a man, and a baby a girl."""
PEOPLE = _words("man boy guy woman girl lady baby toddler kid child person player goalkeeper")
TOPS = _words("shirt tshirt top jersey jacket suit dress vest sweater coat clothes")
OTHER_CLOTHES = _words("shorts pants skirt hat cap helmet hair")
FILLERS = _words("a an the is are in on to of at by with and from into his her something doing")
SIDES = _words("left right middle center")
"""They would mean something else in a picture of two clips."""
STEM = 3
"""Letters by which words of actions are compared: run, runs and running are one."""


@dataclass(frozen=True, eq=False)
class Clip:
    """A clip of one person."""

    video: str
    action: str
    source: str
    """The video that it was cut from."""
    text: str

    @cached_property
    def person(self) -> str:
        """The first word for a person; empty without one."""
        return next((w for w in re.findall("[a-z]+", self.text.lower()) if w in PEOPLE), "")

    @cached_property
    def colours(self) -> frozenset[str]:
        """The colours of the person's top: "in red", "in a red and blue shirt"."""
        found: set[str] = set()
        for word in re.findall("[a-z]+", self.text.lower().partition(" in ")[2]):
            if word in OTHER_CLOTHES:
                return frozenset()
            if not _words(word) <= BASIC_COLOURS | {"a", "the", "and", "dark", "light"}:
                break
            found |= _words(word) & BASIC_COLOURS
        return frozenset(found)

    @cached_property
    def names_a_side(self) -> bool:
        """Whether its sentence has a word of `SIDES`, which rules out every pair."""
        return not SIDES.isdisjoint(_words(self.text))

    @cached_property
    def doing(self) -> frozenset[str]:
        """Stems of the words that are not about appearance."""
        rest = _words(self.text) - PEOPLE - BASIC_COLOURS - TOPS - OTHER_CLOTHES - FILLERS
        return frozenset(word[:STEM] for word in rest)


def look_different(a: Clip, b: Clip) -> bool:
    """Return True if each sentence's words for its person contradict the other's."""
    people = {a.person, b.person}
    if any(people & one and people & other for one, other in OPPOSITES):
        return True
    return bool(a.colours and b.colours) and a.colours.isdisjoint(b.colours)


def kind_of(a: Clip, b: Clip) -> str | None:
    """Return the kind of a pair; None for clips of one source, or if a sentence may fit both."""
    if a.source == b.source:
        return None
    if a.action == b.action:
        return SAME if look_different(a, b) else None
    return OTHER if a.doing - b.doing and b.doing - a.doing else None


def draw_pairs(clips: Sequence[Clip], kind: str, seed: int) -> Iterator[tuple[Clip, Clip]]:
    """Yield all pairs of a kind as (left, right), each once, in an order that the seed decides.

    The least used clips come first, so any number of first pairs covers the clips evenly.
    """

    def chance(*of: Clip) -> bytes:
        return hashlib.sha256(" ".join([str(seed), kind, *(c.video for c in of)]).encode()).digest()

    usable = sorted((clip for clip in clips if not clip.names_a_side), key=chance)
    partners = {a: [b for b in usable if kind_of(a, b) == kind] for a in usable}
    uses: Counter[Clip] = Counter()
    while waiting := [clip for clip in usable if partners[clip]]:
        a = min(waiting, key=uses.__getitem__)
        b = min(partners[a], key=lambda clip: (uses[clip], chance(a, clip)))
        partners[a].remove(b)
        partners[b].remove(a)
        uses.update((a, b))
        yield (a, b) if chance(a, b)[-1] % 2 else (b, a)
