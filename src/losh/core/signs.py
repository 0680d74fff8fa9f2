"""Tell the signs of a sentence, which change its meaning, from mere punctuation."""

import re
import unicodedata

from losh.core.tables import tidy

_WORD_OR_SIGN = re.compile(
    r"""\w+ | [#%&@*^‰″§†]
    | (?<=\d)[.,:-](?=\d) | (?<![\w.])\.(?=\d)  # within a number
    | (?<![^\s(])- | -(?!\w)  # a minus, unlike the hyphen of "t-shirt"
    | (?<=\b\w)'(?!\w)  # a prime
    """,
    re.VERBOSE,
)
_SYMBOLS = ("Sm", "Sc", "So")
"""Unicode's categories of further signs, such as + < $ °."""
_PLAIN = str.maketrans("_−–‐‑⁻⁺′’", " -----+''")


def words_and_signs(text: str) -> tuple[str, ...]:
    """Return the words of a text, and the signs that change its meaning: "CD4+" is not "CD4-"."""
    text = re.sub(r"</?([a-z]+)>", r" \1 ", tidy(text).casefold()).translate(_PLAIN)  # "<image>"
    found = {match.start(): match[0] for match in _WORD_OR_SIGN.finditer(text)}
    found |= {n: x for n, x in enumerate(text) if unicodedata.category(x) in _SYMBOLS}
    return tuple(found[n] for n in sorted(found))
