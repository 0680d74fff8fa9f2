"""Whether a short text fits another object too, by its words: our filter's rule."""

import re
import unicodedata

from losh.short_text.words import PREPOSITIONS, WEARING

_ARTICLES = frozenset({"a", "an", "the"})
_LINKS = PREPOSITIONS | WEARING
"""They end a text's subject."""


def content_words(text: str) -> list[str]:
    """Return a text's words in lower case, without articles and punctuation."""
    joined = re.sub("['’`´ʼ]", "", text)  # "the man's dog" names no man
    words = re.findall(r"[^\W_]+", unicodedata.normalize("NFKC", joined).lower())
    # The last word is no article, but a name: "player A".
    return [word for word in words[:-1] if word not in _ARTICLES] + words[-1:]


def also_fits(short: str, other: str) -> bool:
    """Return whether `other`, the short text of another object, equals `short` or only adds words.

    Articles and punctuation do not count. "A girl" fits "the girl" and "a small girl in a coat".
    "A coat" does not, since it begins after that text's subject.
    """
    own, theirs = content_words(short), content_words(other)
    links = (i for i, word in enumerate(theirs) if i and word in _LINKS)
    subject, rest = theirs[: next(links, None)], iter(theirs)
    return {*own[:1]} <= {*subject} and all(word in rest for word in own)
