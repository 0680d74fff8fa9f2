"""The subjects of a user's sentences: what training has seen, and how a new sentence is read.

A few training sentences cannot teach a network English. So a sentence is read as the training
sentence of its subject that it resembles most (ours).
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from losh.core.runtime.files import read_json

Pair = tuple[str, str]
"""A long and a short expression."""
Embed = Callable[[str], np.ndarray]
"""Returns a text's unit vector."""
UNTRAINED = "untrained.json"
"""The file of `Groundwork` in data/candidates/<name>."""
MARGIN = 0.02
"""J&F by which training must win; less is within the noise between seeds."""


@dataclass(frozen=True)
class Groundwork:
    """What find_candidates prepares for a training with a fallback; nothing in it is of `test`.

    That stage reads the sentences, so that a change of the word lists alone trains nothing again.
    """

    subjects: dict[str, str]
    """Sentence -> `subject_name`."""
    places: dict[str, list[str]]
    """Sentence -> `places_of`."""
    scores: dict[str, list[float]]
    """Subject -> the fallback's J&F for each of its sentences that was tried."""

    @classmethod
    def read(cls, root: Path, name: str) -> "Groundwork":
        """Read that of a dataset; `root` is the folder data/."""
        return cls(**read_json(root / "candidates" / name / UNTRAINED, "dvc repro"))


@dataclass(frozen=True)
class Subject:
    """A kind of thing that training has seen, and the J&F on which the choice of a model rests."""

    sentences: Sequence[Pair]
    frames: int
    """Labelled training frames that show it."""
    trained: float
    untrained: float
    held_out: bool
    """False if no held-out clip has it. `trained` is then an estimate from the other subjects, and
    `untrained` is from training frames."""

    @property
    def pays(self) -> bool:
        """Whether the trained network answers for it."""
        return self.trained > self.untrained + MARGIN


@dataclass(frozen=True)
class Reading:
    """What the network is asked in place of a sentence."""

    sentences: tuple[Pair, ...]
    """Training sentences; the mask is the union of theirs."""
    places: tuple[str, ...] = ()
    """Places that the sentence names and they do not. They choose among the mask's pieces."""


def read_as(
    sentence: str, known: Sequence[Pair], embed: Embed, places_of: Callable[[str], Sequence[str]]
) -> Reading:
    """Read a sentence as the nearest of a subject's training sentences that names the same places.

    Without one, it is the nearest that names no place. If all name one, "the cars" is read as "the
    car on the left" together with "the car on the right".
    """
    if same := [pair for pair in known if pair[0] == sentence]:
        return Reading((same[0],))
    groups: dict[tuple[str, ...], list[Pair]] = {}
    for pair in known:
        groups.setdefault(tuple(places_of(pair[0])), []).append(pair)
    places = tuple(places_of(sentence))
    taken = next(([groups[key]] for key in (places, ()) if key in groups), [*groups.values()])
    nearest = (max(group, key=lambda pair: embed(pair[0]) @ embed(sentence)) for group in taken)
    return Reading(tuple(nearest), () if places in groups else places)


def synonym_of(
    name: str, known: Collection[str], encoders: Iterable[tuple[Embed, float]]
) -> str | None:
    """Return the known subject that a new name means: one of the same noun, or a near embedding.

    Args:
        encoders: each with the cosine from which it takes two names for one. The first that finds
            a subject decides.
    """
    kin = [other for other in known if other.split()[-1] == name.split()[-1]]
    if len(kin) == 1:
        return kin[0]
    for embed, least in encoders:
        cosine, other = max((float(embed(name) @ embed(other)), other) for other in kin or known)
        if kin or cosine >= least:
            return other
    return None
