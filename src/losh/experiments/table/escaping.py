"""Keep users' text, such as names of sets and values of `-S`, text in Markdown and in LaTeX."""

import re
import unicodedata

_MARKDOWN = re.compile(r"[|*`<\\$~]|&(?=#?\w+;)|\](?=[(\[:])|(?<![^\W_])_|_(?![^\W_])")
"""Within a word, an underscore means nothing; nor do brackets without an address, or a lone &."""
_GREEK = (
    "alpha beta gamma delta varepsilon zeta eta theta iota kappa lambda mu nu xi mathit{o} pi rho "
    "varsigma sigma tau upsilon varphi chi psi omega"
)
"""LaTeX's commands for the letters from U+03B1 on."""
_SIGNS = (
    "ΓGamma ΔDelta ΘTheta ΛLambda ΞXi ΠPi ΣSigma ΥUpsilon ΦPhi ΨPsi ΩOmega ϕphi ϵepsilon ∆Delta "
    "≤leq ≥geq ⩽leq ⩾geq ≠neq ≈approx ∼sim ≡equiv ≪ll ≫gg ∝propto ∓mp ∞infty √surd ⋅cdot ∗ast "
    "∈in ∉notin ∩cap ∪cup ⊂subset ⊆subseteq ∅emptyset ∧wedge ∨vee ∑sum ∂partial ∇nabla ⊥perp "
    "∥parallel ∠angle ℓell ↔leftrightarrow ⇒Rightarrow ★star ⌀oslash ✓surd"
)
"""Each sign, followed by its command."""
_MATH = {
    **{chr(0x3B1 + i): f"\\{name}" for i, name in enumerate(_GREEK.split())},
    **{word[0]: f"\\{word[1:]}" for word in _SIGNS.split()},
    **{sign: f"^{plain}" for sign, plain in zip("⁰⁴⁵⁶⁷⁸⁹⁺⁻", "0456789+-", strict=True)},
    **{chr(0x2080 + digit): f"_{digit}" for digit in range(10)},
    **{"\N{MINUS SIGN}": "-", "\N{PRIME}": "'", "\N{DOUBLE PRIME}": "''"},
}
_LATEX: dict[str, str | int | None] = {
    **{sign: f"\\{sign}" for sign in "&%$#_{}"},
    # `\\` would take the first two for its options; the others form ligatures.
    **{sign: f"{{{sign}}}" for sign in "[*`'"},
    **{sign: f"${code}$" for sign, code in _MATH.items()},
    **dict(zip("ΑΒΕΖΗΙΚΜΝΟΡΤΧ", "ABEZHIKMNOPTX", strict=True)),
    "-": "-{}",
    "\N{ZERO WIDTH SPACE}": r"\allowbreak{}",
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


def markdown_paragraph(text: str) -> str:
    """Escape a text that begins a line, where it could open a list, a heading or a quotation."""
    return re.sub(r"^(\d*)([-+#>.)])", r"\1\\\2", markdown_text(text))


def latex_text(text: str) -> str:
    """Escape a text for a caption or a table's cell of LaTeX, on one line."""
    # macOS stores an accent apart from its letter, which pdflatex cannot join.
    return unicodedata.normalize("NFC", " ".join(text.split())).translate(str.maketrans(_LATEX))
