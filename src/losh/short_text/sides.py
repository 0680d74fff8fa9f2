"""Left and right in a sentence about a mirrored picture."""

import re


def mirror_words(text: str) -> str:
    """Swap left and right, whole words only: the released code turns "bright" into "bleft"."""

    def swap(match: re.Match[str]) -> str:
        word = match.group()
        other = "right" if word.lower() == "left" else "left"
        if word.isupper():
            return other.upper()
        return other.capitalize() if word[0].isupper() else other

    return re.sub(r"\b(left|right)(?=(most|wards?)?\b)", swap, text, flags=re.IGNORECASE)
