"""Appearance cues: how well an object's looks fit a text, as four numbers.

Few training sentences have a picture. They suffice to weigh these cues, but not to learn from the
768 channels of an embedding.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import cv2
import numpy as np
from scipy.special import logsumexp

from losh.chooser.words import words_of
from losh.short_text.wording import affirmed, as_caption

CUES = ("match", "colour", "pixels", "sex")
"""SigLIP's match with the text; the named colour by SigLIP and by the pixels; man or woman."""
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
)
"""Texts whose embeddings tell colour and sex. A model file holds them."""
SCALE = 100.0
"""Turns a cosine into about SigLIP's log odds."""
USUAL = 8.0
"""The scaled cosine of a caption that fits."""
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
SAMPLED = 4096
"""Pixels of an object that are counted."""


@dataclass(frozen=True)
class Looks:
    """The appearance of N objects."""

    labels: Sequence[str]
    embeddings: np.ndarray
    """float32 [N, C]: SigLIP's unit vectors, or their mean over frames."""
    colours: np.ndarray
    """[N, 11]: see `colour_shares`."""


def caption_of(text: str) -> str:
    """Return the text that SigLIP gets. It cannot read negation, so the network does."""
    return as_caption(affirmed(text))


def cues_of(
    looks: Looks, text: str, embed: Callable[[str], np.ndarray], probes: np.ndarray
) -> np.ndarray:
    """Return the `CUES` of each object, [N, 4]. Each spans about -2 to 2; 0 says nothing.

    Args:
        embed: a caption's unit vector [C].
        probes: the unit vectors of `PROBES`, [P, C].
    """
    cues = np.zeros((len(looks.labels), len(CUES)), np.float32)
    cues[:, 0] = (SCALE * looks.embeddings @ embed(caption_of(text)) - USUAL) / 4
    words, is_person = words_of(text), np.array([label == "person" for label in looks.labels])
    logits = SCALE * looks.embeddings @ probes.T
    worn, painted, men, women = np.split(logits, np.cumsum([len(COLOURS), len(COLOURS), 2]), 1)
    if named := colours_of(words):
        odds = np.where(is_person[:, None], worn, painted)
        cues[:, 1] = np.maximum(logsumexp(odds[:, named], 1) - logsumexp(odds, 1), -6) / 2 + 1
        cues[:, 2] = 3 * np.sqrt(looks.colours[:, named].sum(1)) - 1
    if sex := sex_of(words):
        cues[:, 3] = sex * is_person * np.tanh((men.max(1) - women.max(1)) / 4) * 2
    return cues


def colours_of(words: Sequence[str]) -> list[int]:
    """Return the indices in `COLOURS` of the first colour named, or pair: "black and white"."""
    first = next((i for i, word in enumerate(words) if word in SHADES), len(words))
    joined = words[first : first + (3 if "and" in words[first + 1 : first + 2] else 2)]
    return sorted({COLOURS.index(name) for word in joined for name in SHADES.get(word, ())})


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
