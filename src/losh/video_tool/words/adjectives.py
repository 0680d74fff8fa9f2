"""Find the adjectives that `noun_phrases` takes for nouns, so that "the wet road" is a road.

The detectors of losh_sam2 are still asked for such a name whole.
"""

import re
from collections.abc import Sequence

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.tags import END
from losh.short_text.words import Word, listed, word_set
from losh.video_tool.words.noun_phrases import ADJECTIVES, singular, tagged

_QUALITIES = word_set(
    # Surfaces and weather.
    "wet dry damp moist humid soggy icy snowy frosty frozen rainy foggy misty hazy cloudy sunny "
    "shady shadowy windy stormy smoky muddy sandy rocky stony gravelly grassy leafy mossy weedy "
    "bushy woody hilly dusty dirty clean filthy grimy greasy oily rusty moldy mouldy bloody foamy "
    "slimy sticky slippery slick smooth rough coarse bumpy lumpy uneven flat steep deep shallow "
    "calm choppy murky glossy matte dull sparkly hot cold warm cool "
    # Look and shape.
    "pale vivid drab neon transparent translucent opaque invisible faint dim metallic woolen "
    "woollen wooly woolly furry fluffy hairy shaggy feathery scaly spiky thorny prickly silky "
    "spotty stripy stripey patchy floral flowery multicolor multicolour monochrome straight wavy "
    "curvy twisty pointy sharp blunt hollow dense sparse horizontal vertical diagonal rectangular "
    "triangular hexagonal octagonal circular cylindrical conical spherical elliptical oblong "
    "irregular regular symmetric symmetrical asymmetric convex concave massive gigantic miniature "
    "heavy lightweight bulky chubby plump slim slender stocky muscular "
    "cyan magenta crimson scarlet indigo aqua mauve lilac "
    # State.
    "new modern ancient antique vintage fresh stale ripe unripe overripe raw rotten burnt crispy "
    "crunchy juicy creamy cheesy sweet sour spicy salty tasty uncut uneaten bitten healthy "
    "unhealthy sick ill dead alive live normal abnormal benign malignant necrotic apoptotic "
    "mitotic mature immature juvenile pregnant defective faulty intact torn loose tight taut "
    "complete incomplete busy vacant idle active inactive lit unlit shut bare naked nude barefoot "
    "messy tidy neat fake real artificial natural wild tame stray safe unsafe strong weak hard "
    # Opinion and mood.
    "good bad nice fine lovely handsome ugly fancy elegant cheap expensive comfy cozy weird odd "
    "strange creepy scary funny crazy happy sad angry sleepy hungry lazy shy friendly"
)
_ENDING = re.compile(r"\w{3,}(?:ous|less)|(?:beauti|color|colour|play|cheer|grace|power)ful")
_COLOURS_OR_NOUNS = word_set("orange light olive cream lime lemon peach rose mint salmon amber")
_COMPOUNDS = {
    "wet": "suit wipe",
    "dry": "suit ice dock erase",
    "hot": "dog tub air pot plate sauce chocolate spring spot rod",
    "cold": "cut sore",
    "hard": "hat drive disk disc shoulder palate",
    "sweet": "potato pepper corn pea",
    "sour": "cream",
    "flat": "screen bed iron cap bread",
    "smooth": "muscle",
    "straight": "razor ahead",
    "dead": "end ahead",
    "wild": "boar",
    "real": "estate",
    "stainless": "steel",
}
"""An adjective -> the words with which it names another thing."""
_NO_ADJECTIVES = lists.FUNCTION_WORDS | lists.NEARNESS | word_set("far half partial")
"""After "orange" they say where or what the fruit is."""


def adjectives_in(words: Sequence[Word]) -> set[int]:
    """Return the indices of the words that are taken for nouns, but describe a later one."""
    found, padded = set[int](), [*words, END]
    for i, word in enumerate(words):
        before, after = padded[i - 1], padded[i + 1]
        is_noun = before.tag in {"NN", "NNS"} and not before.lower.endswith("'s")
        if is_noun and i - 1 not in found:  # "traffic light", "floor wet"
            continue
        if word.lower in _COLOURS_OR_NOUNS:  # before a noun, `noun_phrase` knows "orange juice"
            may_describe = _is_adjective(after)
        else:
            is_name = listed(after.lower, word_set(_COMPOUNDS.get(word.lower, "")))
            may_describe = _is_quality(word) and not is_name
        if may_describe and _noun_follows(padded[i + 1 :]):
            found.add(i)
    return found


def without_adjectives(sentence: str) -> str:
    """Return a sentence without its `adjectives_in`."""
    if not (found := adjectives_in(words := tagged(sentence))):
        return sentence
    return " ".join(x.text for i, x in enumerate(words) if x.text and i not in found)


def _is_quality(word: Word) -> bool:
    return word.lower in _QUALITIES or bool(_ENDING.fullmatch(word.lower))


def _is_adjective(word: Word) -> bool:
    is_listed = word.lower in ADJECTIVES or word.lower in COLOURS or _is_quality(word)
    is_joined = "-" in word.lower and word.tag == "JJ"
    return (is_listed or is_joined) and word.lower not in _NO_ADJECTIVES


def _noun_follows(words: Sequence[Word]) -> bool:
    """Whether a noun comes before the phrase ends. The last word is `END`."""
    for i, word in enumerate(words[:-1]):
        after = words[i + 1]
        if word.lower in _COLOURS_OR_NOUNS and not (_is_adjective(after) or after.tag[:2] == "NN"):
            return True
        if word.lower == "plain" and (after is END or after.tag == "IN"):
            return True
        if _is_adjective(word) or word.tag in {"VBN", "VBG"}:
            continue
        if not (word.lower in lists.CONJUNCTIONS and _is_adjective(after)):
            return word.tag in {"NN", "NNS"} and singular(word.lower) not in lists.PLACES
    return False
