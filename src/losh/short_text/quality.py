"""The metrics of the stage parse_text: how much it shortens, and how well."""

from collections import Counter
from pathlib import Path
from statistics import fmean

import pandas as pd

from losh.core.params.short_text_modes import Mode
from losh.core.runtime.files import write_json
from losh.core.runtime.layout import DATA_METRICS
from losh.core.runtime.spreadsheets import unescaped
from losh.short_text.shorten import folded, shorten

_MOST_COMPARED = 200
"""Published short texts that the rule is run on again."""


def write_text_metrics(
    name: str, mode: Mode, root: Path = Path("data"), out: Path = DATA_METRICS
) -> None:
    """Write `out`/<name>/short_text.json from the stage's input and output."""
    paths = root / "raw" / name / "expressions.csv", root / "short_text" / f"{name}.csv"
    given, used = (pd.read_csv(path, dtype=str, keep_default_na=False) for path in paths)
    used = used.map(unescaped)
    found: dict[str, float] = {"expressions": len(used)}
    if len(used):
        found["shortened"] = fmean(used["text"].map(folded) != used["short_text"].map(folded))
        found["fits_several_objects"] = fmean(map(bool, used.get("alike", [""])))
    given = given[(given["text"].str.strip() != "") & (given["short_text"].str.strip() != "")]
    if len(given):
        # The rule's own result: with `prefer_published`, the output would agree with itself.
        given = given.iloc[:: -(-len(given) // _MOST_COMPARED)]
        ours = (folded(short.text).split() for short in shorten(given["text"].tolist(), mode))
        pairs = [*zip(ours, (folded(text).split() for text in given["short_text"]), strict=True)]
        found["equal_to_published"] = fmean(a == b for a, b in pairs)
        found["word_f1_with_published"] = fmean(
            2 * (Counter(a) & Counter(b)).total() / len(a + b) for a, b in pairs
        )
    rounded = {key: round(value, 4) for key, value in found.items()}
    write_json(out / name / "short_text.json", {"short_text": {name: rounded}})
