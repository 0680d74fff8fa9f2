"""Match sentences with the texts that given masks carry: names of folders, records and prompts."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from losh.core.media.decoding import natural
from losh.core.signs import words_and_signs
from losh.core.tables import tidy

_OF_PROMPTS = {
    *("image", "video", "frame", "frames", "please", "can", "could", "you", "segment", "track"),
    *("find", "output", "respond", "segmentation", "mask", "masks"),
    *("with", "in", "of", "for", "this", "the"),
}
"""Words that may stand around a sentence without changing what it means."""


def words_of(text: str) -> tuple[str, ...]:
    """Return the words of a text, without what a file's name cannot hold."""
    return tuple(re.findall(r"[^\W_]+", tidy(text).casefold()))


def template_of(prompts: Iterable[str]) -> frozenset[str]:
    """Return the words and signs that a method's prompts may add to its sentences."""
    words = [frozenset(words_and_signs(prompt)) for prompt in prompts]
    return frozenset(_OF_PROMPTS) | (frozenset.intersection(*words) if words else frozenset())


def match_sentences(
    sentences: Iterable[str], texts: Mapping[str, str], template: frozenset[str]
) -> dict[str, list[str]]:
    """Return each sentence's folders in natural order; several only if they have it alike.

    A folder belongs to the longest sentence that it holds, since "the car" is also in a prompt for
    "the car in the video".

    Args:
        texts: folder -> its text.
        template: the words that a text may have besides its sentence.
    """
    words = {sentence: words_and_signs(sentence) for sentence in sentences}
    known = {*words.values()}
    found: dict[tuple[str, ...], list[tuple[int, str]]] = {}
    for folder in sorted(texts, key=natural):
        text = words_and_signs(texts[folder])
        own = [n for n, word in enumerate(text) if word not in template]
        starts = range(own[0] + 1 if own else len(text))
        ends = range(own[-1] + 1 if own else 1, len(text) + 1)
        if held := [text[a:b] for a in starts for b in ends if a < b and text[a:b] in known]:
            longest = max(held, key=len)
            found.setdefault(longest, []).append((len(text), folder))
    matches = {}
    for sentence, key in words.items():
        if some := found.get(key):
            closest = [folder for length, folder in some if length == min(some)[0]]
            exact = [folder for folder in closest if tidy(texts[folder]) == tidy(sentence)]
            within = [folder for folder in closest if tidy(sentence) in tidy(texts[folder])]
            matches[sentence] = exact or within or closest
    return matches


def match_without_signs(sentences: Iterable[str], names: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the folders whose names only lack signs of a sentence, as Windows needs it for `>`.

    A sentence gets none if another has the same words with other signs.

    Args:
        names: folder -> its name.
    """
    alike: dict[tuple[str, ...], list[str]] = {}
    for sentence in sentences:
        alike.setdefault(words_of(sentence), []).append(sentence)
    matches: dict[str, list[str]] = {}
    for folder, name in names.items():
        some = alike.get(words_of(name), [])
        spaced = name if re.search("[ _]", name) else re.sub(r"(?<=\d)-(?=\d)", " ", name)
        readings = {*map(words_and_signs, some)}
        if len(readings) == 1 and Counter(words_and_signs(spaced)) <= Counter(*readings):
            matches |= {sentence: [folder] for sentence in some}
    return matches
