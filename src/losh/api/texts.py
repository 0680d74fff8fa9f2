"""Short texts of plain strings, without a project."""

from collections.abc import Iterable
from typing import get_args, overload

from losh.core.params.short_text_modes import Mode
from losh.errors import UserError
from losh.short_text.shorten import shorten as shorten_all


@overload
def shorten(sentence: str, mode: Mode = ...) -> str: ...  # type: ignore[overload-overlap]
@overload
def shorten(sentence: Iterable[str], mode: Mode = ...) -> list[str]: ...
def shorten(sentence: str | Iterable[str], mode: Mode = "subject_with_position") -> str | list[str]:
    """Return the short text of an English sentence, or a list of them for a list.

    "a man in black on the left riding a horse" gives "a man in black on the left", like the
    authors' short texts. The mode "subject" gives "a man in black".

    Raises:
        UserError: an unknown mode, something else than text, or no spaCy model.
    """
    if mode not in get_args(Mode):
        raise UserError(f"{mode!r} is no short-text mode", f"Use {' or '.join(get_args(Mode))}")
    is_one = isinstance(sentence, str | bytes) or not isinstance(sentence, Iterable)
    given = [sentence] if is_one else list(sentence)
    if kinds := [type(one).__name__ for one in given if not isinstance(one, str)]:
        raise UserError(f"a sentence is of type {kinds[0]}", "Give a string, or a list of strings")
    texts = [short.text for short in shorten_all(list(map(str, given)), mode)]
    return texts[0] if is_one else texts
