"""Keep users' text, such as names of sets and values of `-S`, text in Markdown and in LaTeX."""

import re

_MARKDOWN = re.compile(r"[|*`<\\$~&]|\](?=[(\[])|(?<![^\W_])_|_(?![^\W_])")
"""Within a word, an underscore means nothing; nor do brackets that no address follows."""
_LATEX: dict[str, str | int | None] = {
    **{sign: f"\\{sign}" for sign in "&%$#_{}"},
    # `\\` would take the first two for its options; the others form ligatures.
    **{sign: f"{{{sign}}}" for sign in "[*`'"},
    "-": "-{}",
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "<": r"\textless{}",
    ">": r"\textgreater{}",
    "|": r"\textbar{}",
    '"': r"\texttt{\char34}",
}


def markdown_text(text: str) -> str:
    """Escape a text for a paragraph or a table's cell of GitHub's Markdown, on one line."""
    return _MARKDOWN.sub(r"\\\g<0>", " ".join(text.split()))


def latex_text(text: str) -> str:
    """Escape a text for a caption or a table's cell of LaTeX, on one line."""
    return " ".join(text.split()).translate(str.maketrans(_LATEX))
