"""Appearance cues: how well an object's appearance fits a text, as six numbers.

Few training sentences have a picture. They suffice to weigh these cues, but not to learn from the
768 channels of an embedding.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain

import cv2
import numpy as np
from scipy.special import logsumexp

from losh.short_text.negation import affirmed
from losh.video_tool.chooser.words import words_of
from losh.video_tool.words.noun_phrases import target_nouns
from losh.video_tool.words.scope import split_lack
from losh.video_tool.words.wording import as_caption

CUES = ("match", "colour", "pixels", "sex", "kind", "surroundings")
"""SigLIP's match with the text; the named colour by SigLIP and by the pixels; man or woman; how
much better the named kind fits than any of `CLASSES` does; and the match with its surroundings."""
MATCHES = ("match", "surroundings")
"""The cues whose level depends on the text, and not only on the object."""
_CLASSES = """
    airplane, apple, backpack, banana, baseball bat, baseball glove, bear, bed, bench, bicycle,
    bird, boat, book, bottle, bowl, broccoli, bus, cake, car, carrot, cat, cell phone, chair,
    clock, couch, cow, cup, dining table, dog, donut, elephant, fire hydrant, fork, frisbee,
    giraffe, hair drier, handbag, horse, hot dog, keyboard, kite, knife, laptop, microwave,
    motorcycle, mouse, orange, oven, parking meter, person, pizza, potted plant, refrigerator,
    remote, sandwich, scissors, sheep, sink, skateboard, skis, snowboard, spoon, sports ball,
    stop sign, suitcase, surfboard, teddy bear, tennis racket, tie, toaster, toilet, toothbrush,
    traffic light, train, truck, tv, umbrella, vase, wine glass, zebra"""
CLASSES = tuple(name.strip() for name in _CLASSES.split(","))
"""COCO's, which the class detector knows."""
COLOURS = (
    *("black", "white", "gray", "brown", "red", "orange"),
    *("yellow", "green", "blue", "purple", "pink"),
)
SHADES = {
    **{colour: (colour,) for colour in COLOURS},
    **dict.fromkeys(("grey", "silver"), ("gray",)),
    **dict.fromkeys(("tan", "beige", "khaki", "cream"), ("brown", "white")),
    **dict.fromkeys(("gold", "golden"), ("yellow", "orange", "brown")),
    **dict.fromkeys(("navy", "cyan", "teal", "turquoise"), ("blue",)),
    **dict.fromkeys(("maroon", "burgundy"), ("red",)),
    "violet": ("purple",),
}
"""Colour word -> the basic colours that it may mean."""
MEN = frozenset(("man", "men", "boy", "boys", "guy", "guys", "male", "dude", "gentleman", "father"))
WOMEN = frozenset(("woman", "women", "girl", "girls", "lady", "ladies", "female", "mother"))
PROBES = (
    *(f"a person wearing {colour}" for colour in COLOURS),
    *(as_caption(f"{colour} thing") for colour in COLOURS),
    *("a man", "a boy", "a woman", "a girl"),
    *map(as_caption, CLASSES),
)
"""Texts whose embeddings tell colour, sex and class. A model file holds them."""
SCALE = 100.0
"""Turns a cosine into about SigLIP's log odds."""
USUAL = 8.0
"""The scaled cosine of a caption that fits."""
DISCERNIBLE = 2500
"""Pixels. In RefCOCO's smaller figures SigLIP mistakes man and woman far more often."""
HUES = {
    12: "red",
    40: "orange",
    70: "yellow",
    170: "green",
    255: "blue",
    300: "purple",
    340: "pink",
}
"""The degree at which a hue ends -> its name; red follows the last."""
MOST_NOUNS = 3
SAMPLED = 4096
"""Pixels of an object that are counted."""


@dataclass(frozen=True)
class Appearance:
    """The appearance of N objects."""

    labels: Sequence[str]
    embeddings: np.ndarray
    """float32 [N, C]: SigLIP's unit vectors of each by itself, or their mean over frames."""
    surroundings: np.ndarray
    """The same of each with what lies around it."""
    colours: np.ndarray
    """[N, 11]: see `colour_shares`."""
    pixels: np.ndarray | float = np.inf
    """[N]: the area of each, if it is known."""


def captions_of(text: str) -> tuple[str, ...]:
    """Return what SigLIP gets of a text: the whole, then each of its target nouns.

    SigLIP cannot read negation, so the network does. But what the subject lacks is left out of the
    whole, and two more captions follow: the subject with what it lacks, and alone.
    """
    return tuple(chain(*_captions(text)[1:]))


@lru_cache(maxsize=2**16)
def _captions(text: str) -> tuple[str, list[str], list[str]]:
    rest, lacked = split_lack(text)
    nouns = target_nouns(rest)[:MOST_NOUNS]
    subject = nouns[0] if nouns else "person"
    contrast = [f"{subject} with {lacked}", subject] if lacked else []
    return rest, [*map(as_caption, [affirmed(rest), *nouns])], [*map(as_caption, contrast)]


def cues_of(
    appearance: Appearance, text: str, embed: Callable[[str], np.ndarray], probes: np.ndarray
) -> np.ndarray:
    """Return the `CUES` of each object, [N, 6]. Each spans about -2 to 2; 0 says nothing.

    Args:
        embed: a caption's unit vector [C].
        probes: the unit vectors of `PROBES`, [P, C].
    """
    cues = np.zeros((len(appearance.labels), len(CUES)), np.float32)
    text, captions, contrast = _captions(text)
    words, is_person = words_of(text), np.array([label == "person" for label in appearance.labels])
    logits: np.ndarray = SCALE * appearance.embeddings @ probes.T
    ends = np.cumsum([len(COLOURS), len(COLOURS), 2, 2])
    worn, painted, men, women, classes = np.split(logits, ends, 1)
    match, *nouns = (SCALE * appearance.embeddings @ embed(one) for one in captions)
    cues[:, 0] = (match - USUAL) / 4
    cues[:, 5] = (SCALE * appearance.surroundings @ embed(captions[0]) - USUAL) / 4
    if contrast:
        views = (appearance.embeddings + appearance.surroundings) / 2
        has = SCALE * views @ (embed(contrast[0]) - embed(contrast[1]))
        cues[:, [0, 5]] -= (has - has.mean())[:, None] / 4
    if nouns:
        cues[:, 4] = np.clip((np.max(nouns, 0) - classes.max(1)) / 3, -2.5, 1)
    odds, groups = np.where(is_person[:, None], worn, painted), colour_groups(words)
    for named in groups:
        share = np.maximum(logsumexp(odds[:, named], 1) - logsumexp(odds, 1), -6)
        # By the root, so that several colours keep the spread of one; their mean would lose it.
        cues[:, 1] += (share / 2 + 1) / len(groups) ** 0.5
        cues[:, 2] += (3 * np.sqrt(appearance.colours[:, named].sum(1)) - 1) / len(groups) ** 0.5
    if sex := sex_of(words):
        cues[:, 3] = sex * is_person * np.tanh((men.max(1) - women.max(1)) / 4) * 2
        cues[:, 3] *= np.minimum(appearance.pixels / DISCERNIBLE, 1) ** 2
    return cues


def colour_groups(words: Sequence[str]) -> list[list[int]]:
    """Return each colour that is named, or pair ("black and white"), as indices in `COLOURS`."""
    first = next((i for i, word in enumerate(words) if word in SHADES), None)
    if first is None:
        return []
    end = first + (3 if "and" in words[first + 1 : first + 2] else 2)
    named = {COLOURS.index(name) for word in words[first:end] for name in SHADES.get(word, ())}
    return [sorted(named), *colour_groups(words[end:])]


def colours_of(words: Sequence[str]) -> list[int]:
    """Return the first of `colour_groups`; empty if no colour is named."""
    return next(iter(colour_groups(words)), [])


def sex_of(words: Sequence[str]) -> int:
    """Return 1 if the first such word names a male, -1 a female, else 0."""
    return next((1 if word in MEN else -1 for word in words if word in MEN or word in WOMEN), 0)


def colour_shares(image: np.ndarray, mask: np.ndarray) -> np.ndarray:
    """Return the share of a mask's pixels that has each of `COLOURS`, by hue, saturation and value.

    Args:
        image: uint8 [H, W, 3] RGB.
        mask: bool [H, W], not empty.
    """
    pixels = image[mask]
    pixels = pixels[:: 1 + len(pixels) // SAMPLED].astype(np.float32) / 255
    hue, saturation, value = cv2.cvtColor(pixels[None], cv2.COLOR_RGB2HSV)[0].T
    names = np.array([*HUES.values(), "red"])[np.digitize(hue, list(HUES))]
    rules = {
        "black": (value < 0.16) | ((value < 0.27) & (saturation < 0.45)),
        "white": (saturation < 0.17) & (value > 0.66),
        "gray": saturation < 0.17,
        "brown": (names == "orange") & ((value < 0.65) | (saturation < 0.5)),
        "pink": (names == "red") & (saturation < 0.5) & (value > 0.7),
    }
    names = np.select(list(rules.values()), list(rules), names)
    return np.array([np.mean(names == colour) for colour in COLOURS], np.float32)
