"""The network's input: a sentence with its objects, and padded batches of them.

Shape letters: B sentences, N objects, S words, V distinct words of a batch, C their channels.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from losh.networks.losh.structures import Tensors
from losh.short_text.negation import is_negated
from losh.short_text.sides import Role, mirror_words, only_sides
from losh.video_tool.chooser.appearance import CLASSES, CUES, MOST_NOUNS
from losh.video_tool.chooser.words import MOST_WORDS, WordVectors, words_of
from losh.video_tool.words.classes import names_class
from losh.video_tool.words.noun_phrases import head_noun, target_nouns
from losh.video_tool.words.scope import split_lack
from losh.video_tool.words.wording import PLACES, heading_of, places_of, rest_of, without_contrast

VERSION = 8
"""Of all that turns sentences and objects into inputs; a chooser's file records it.

1: files that record none. 2: left and right by their role, what a negation denies, and no rest on
a vehicle. 3: other names of classes, only what is said of the subject, and a lack in the cues.
4: a "record player" is no person. 5: a singular in -s can describe the next noun: "a glass bowl".
6: a short text lacks another object's clothes and position, and a question for the object is whole.
7: a short text keeps "with two glowing eyes" whole, and ends before "ahead of".
8: the flipped question swaps joined sides too: "lefthand", "topleft".
"""
Box = tuple[float, float, float, float]
"""Left, top, right and bottom as shares of the frame."""
UNLABELLED = "thing"
"""The label of a region that no detector has named."""
FOUND = 0.35
"""Objects that the phrase detector finds with this confidence count as one class."""
FLAGS = (
    *("heading", "still", "negated", "ordinal", *PLACES),
    *("plural", "several_nouns", "no_noun", "known_class", "searched", "video"),
)
"""What is known of a sentence and its scene before the network reads it.

`still` and a place are -1 where the sentence denies them.
"""
ORDINALS = {
    word: number
    for words in ("first second third fourth fifth sixth", "1st 2nd 3rd 4th 5th 6th")
    for number, word in enumerate(words.split(), 1)
}


class Motion(NamedTuple):
    """An object over time; the defaults are those of a picture."""

    absence: float = 0.0
    """Share of the searched frames that do not show it; five sightings make it 0."""
    log_speed: float = 0.0
    """log(1 + its speed relative to the camera, in multiples of optical flow's noise)."""
    direction: float = 0.0
    """Of that motion: -1 to the left, 1 to the right."""
    across: float = 0.0
    """How far its box moves to the right from first to last, as a share of the frame."""
    down: float = 0.0
    growth: float = 0.0
    """Logarithm of its last side over its first."""


PICTURE = Motion()


def motion_of(boxes: np.ndarray, absence: float, speed: float, rightward: float) -> Motion:
    """Describe an object's motion.

    Args:
        boxes: [K, 4], in the order of time.
        speed, rightward: relative to the camera, in multiples of optical flow's noise.
    """
    first, last = boxes[0], boxes[-1]
    across, down = (last[:2] + last[2:] - first[:2] - first[2:]) / 2
    sides = [max(np.prod(box[2:] - box[:2]), 1e-6) ** 0.5 for box in (first, last)]
    growth = np.clip(np.log(sides[1] / sides[0]), -1, 1)
    return Motion(absence, min(np.log1p(speed), 3), rightward / (speed + 1), across, down, growth)


@dataclass(slots=True, eq=False)
class Object:
    """A candidate as the network sees it."""

    label: str
    box: Box
    """The mean over frames."""
    confidence: float = 1.0
    """The class detector's, 0 to 1."""
    found: float = 0.0
    """The phrase detector's that this is what the sentence names, 0 to 1."""
    motion: Motion = PICTURE
    cues: tuple[float, ...] = (0.0,) * 2 * len(CUES)
    """`CUES` of the long text, then of the short one."""
    odds: float | None = None
    """`Evidence.odds`, where it has been measured. The network does not read it."""

    @property
    def kind_match(self) -> float:
        """The long text's cue `kind`."""
        return self.cues[CUES.index("kind")]


@dataclass(slots=True)
class Question:
    """A sentence and the objects, at least one, among which it chooses."""

    long: str
    short: str
    objects: list[Object]
    seen: bool = False
    """Whether the objects have appearance cues."""
    searched: bool = False
    """Whether the phrase detector has looked for what the sentence names."""

    def flip(self) -> None:
        """Mirror the objects and the texts in place, unless they may name a place by the clock."""
        if "clock" in self.long or any(word.isdigit() for word in read(self.long).words):
            return
        self.long, self.short = mirror_words(self.long), mirror_words(self.short)
        for one in self.objects:
            (left, top, right, bottom), motion = one.box, one.motion
            one.box = 1 - right, top, 1 - left, bottom
            one.motion = motion._replace(direction=-motion.direction, across=-motion.across)


@dataclass(frozen=True)
class Texts(Tensors):
    """The sentences of one stream."""

    words: Tensor
    """[B, S] long: rows of `Batch.vectors`; 0 is padding."""
    nouns: Tensor
    """[B, 3] long: the head nouns of what is to be masked."""
    named: Tensor
    """[B, N]: 1 where an object's label is the class of one of them."""
    flags: Tensor
    """[B, len(FLAGS)]."""

    @property
    def embedded(self) -> Tensor:
        """`flags` with 1 for each named place, even a denied one: the sentence's token."""
        start = FLAGS.index(next(iter(PLACES)))
        before, places, after = self.flags.tensor_split([start, start + len(PLACES)], 1)
        return torch.cat([before, places.abs(), after], 1)

    def flag(self, *names: str) -> Tensor:
        """Return the flags of these names, [B, len(names)]."""
        return torch.stack([self.flags[:, FLAGS.index(name)] for name in names], 1)


@dataclass(frozen=True)
class Batch(Tensors):
    """Questions, padded. Padded objects have the label 0."""

    vectors: Tensor
    """[V, C]; row 0 is zero."""
    labels: Tensor
    """[B, N] long: rows of `vectors`."""
    groups: Tensor
    """[B, N] long: equal for objects of one class."""
    boxes: Tensor
    """[B, N, 4]."""
    confidences: Tensor
    """[B, N, 2]: of the class detector and of the phrase detector."""
    motion: Tensor
    """[B, N, 6]."""
    cues: Tensor
    """[B, N, 2 * len(CUES)]."""
    seen: Tensor
    """[B]."""
    length: int
    """Most objects and words of one question."""


class _Reading(NamedTuple):
    words: list[str]
    nouns: tuple[str, ...]
    flags: tuple[float, ...]

    def flag(self, name: str) -> float:
        return self.flags[FLAGS.index(name)]


def words_read(text: str) -> list[str]:
    """Return the words of a text, of which the network reads the first `MOST_WORDS`.

    It would take the "right" of "right beside" for a side, and "not ... but" for an exception.
    """
    return words_of(only_sides(without_contrast(text), *set(Role) - {Role.NO_SIDE}))


@lru_cache(maxsize=2**18)
def read(text: str) -> _Reading:
    """Return a text's words, its target nouns, and the `FLAGS` that the text decides."""
    text, lacked = split_lack(text)  # the cues hold what is lacked; one word tells the network so
    words = (words_read(text) + ["lacking"] * bool(lacked))[:MOST_WORDS]
    nouns = tuple(target_nouns(text)[:MOST_NOUNS])
    # Nouns are singular, so one that the text lacks stood there in the plural.
    plural = any(head not in words_of(text) for noun in nouns for head in words_of(noun)[-1:])
    ordinal, text = next((ORDINALS[w] for w in words if w in ORDINALS), 0), without_contrast(text)
    flags = (
        *(heading_of(text), rest_of(text), is_negated(text), ordinal),
        *(places_of(text).get(place, 0) for place in PLACES),
        *(plural, len(nouns) > 1, not nouns, any(map(_is_known, nouns))),
    )
    return _Reading(words, nouns, flags)


@lru_cache(maxsize=2**16)
def _is_known(noun: str) -> bool:
    return any(names_class((noun,), name) for name in CLASSES)


def size_of(question: Question) -> int:
    """Count a question's tokens; batches of like sizes waste less on padding."""
    return len(question.objects) + max(len(read(x).words) for x in (question.long, question.short))


def collate(questions: Sequence[Question], vectors: WordVectors) -> tuple[Batch, Texts, Texts]:
    """Return the objects, the long texts and the short texts, on the CPU."""
    rows: dict[str, int] = {}
    count = max(len(one.objects) for one in questions)

    def row(word: str) -> int:
        return rows.setdefault(word, len(rows) + 1)

    def padded(lists: list[list], length: int, filler: object = 0) -> np.ndarray:
        return np.array([values + [filler] * (length - len(values)) for values in lists])

    def texts(sentences: list[str]) -> Texts:
        readings = [read(sentence) for sentence in sentences]
        pairs = list(zip(readings, questions, strict=True))
        words = [[row(word) for word in one.words] for one in readings]
        nouns = [[row(head_noun(noun)) for noun in one.nouns] for one in readings]
        named = [[names_class(r.nouns, one.label) for one in q.objects] for r, q in pairs]
        flags = [(*r.flags, q.searched, any(any(o.motion) for o in q.objects)) for r, q in pairs]
        return Texts(
            torch.from_numpy(padded(words, max(1, *map(len, words)))),
            torch.from_numpy(padded(nouns, MOST_NOUNS)),
            torch.from_numpy(padded(named, count)).float(),
            torch.tensor(flags, dtype=torch.float32),
        )

    long, short = texts([q.long for q in questions]), texts([q.short for q in questions])
    labels = torch.from_numpy(padded([[row(o.label) for o in q.objects] for q in questions], count))
    numbers = [
        [(*one.box, one.confidence, one.found, *one.motion, *one.cues) for one in q.objects]
        for q in questions
    ]
    table = padded(numbers, count, (0.0,) * len(numbers[0][0])).astype(np.float32)
    widths = [4, 2, len(Motion._fields), 2 * len(CUES)]
    boxes, confidences, motion, cues = torch.from_numpy(table).split(widths, 2)
    known = np.stack([vectors[word] for word in rows])
    batch = Batch(
        torch.from_numpy(np.pad(known, ((1, 0), (0, 0)))),
        labels,
        labels.masked_fill(confidences[..., 1] >= FOUND, -1),
        boxes,
        confidences,
        motion,
        cues,
        torch.tensor([float(q.seen) for q in questions]),
        max(map(size_of, questions)),
    )
    return batch, long, short
