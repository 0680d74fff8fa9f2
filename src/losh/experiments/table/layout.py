"""Lay out standings: which columns and sentences the screen, Markdown and LaTeX get."""

import math
import shutil
from collections.abc import Mapping, Sequence

from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.table import formats
from losh.experiments.table.escaping import markdown_paragraph
from losh.experiments.table.formats import Block, Cell, Column, Number, filled
from losh.experiments.table.standings import Gain, Standings

CHOICES = {
    "right_object": "right object",
    "sets.same_action.right_object": "right:same",
    "sets.other_action.right_object": "right:other",
}
"""Shares of right choices; of JHMDB's pairs also by their kind."""
HEADINGS = {
    **dict.fromkeys(("j_and_f", "per_expression.mean.j_and_f"), "J&F"),
    "davis_unsupervised.mean.j_and_f": "DAVIS J&F",
    "davis_unsupervised.mean.j": "DAVIS J",
    "davis_unsupervised.mean.f": "DAVIS F",
    "j": "J",
    "f": "F",
    "mean_iou": "mIoU",
    "overall_iou": "oIoU",
    "map_all_queries": "mAP",
    **dict.fromkeys(("box_accuracy", "val_true_boxes.box_accuracy"), "box accuracy"),
    "precision_at_50": "P@50",
    "precision_at_90": "P@90",
    **CHOICES,
}
"""Score -> its name in a table."""
_PREAMBLE = r"% It needs \usepackage{booktabs}."


def heading(score: str) -> str:
    """Return a score's name in a table."""
    return HEADINGS.get(score, score)


def screen(
    parts: Sequence[Standings], labels: Sequence[str] = (), last: Sequence[Column] = ()
) -> str:
    """Return the table, the verdicts and the notes. Of `valid` only the main score is shown.

    That is left out where it would need a table of its own.

    Args:
        labels: all rows, if some have no scores.
        last: further columns.
    """
    labels = labels or _labels(parts)
    blocks = [
        Block(_sized(one), _columns(one, labels))
        if one.decides
        else Block(one.split, [_scores(one, one.score, labels)])
        for one in parts
    ]
    width = shutil.get_terminal_size((120, 24)).columns
    deciding = [block for block, one in zip(blocks, parts, strict=True) if one.decides]
    names = "model", labels
    shown = min(blocks, deciding, key=lambda some: formats.plain(names, some, width).count("\n\n"))
    table = formats.plain(names, shown, width, filled(last))
    advice = dict.fromkeys(one.advice for one in parts if one.decides)
    lines = filter(None, [_legend(parts), *_sentences(parts), *advice])
    return "\n".join([table, "", *lines])


def markdown(one: Standings) -> str:
    """Return a split's title, verdict, table and notes."""
    labels = _labels([one])
    table = formats.markdown([("model", labels), *_columns(one, labels)])
    valid = "" if one.decides else "A training may have chosen its model here, so test decides."
    title, verdict, *notes = map(
        markdown_paragraph, [_sized(one), one.verdict or valid, _legend([one]), *one.notes]
    )
    return "\n\n".join(filter(None, [f"## {title}", verdict, table, *notes]))


def latex(*groups: Sequence[Standings]) -> str:
    """Return for each group a table of its deciding splits' scores, and one of the differences."""
    tables = []
    for group in groups:
        if not (parts := [one for one in group if one.decides]):
            continue
        names = "Model", (labels := _labels(parts))
        scores = [Block(x.title, [_scores(x, key, labels) for key in x.scores]) for x in parts]
        what = "Scores in percent" + ", the highest in bold" * any(map(_has_best, parts))
        sizes = [f"{_sized(one)}." for one in parts if one.size]
        tables += formats.latex(names, scores, f"{what}.", " ".join(sizes + _sentences(parts)))
        gains = [Block(x.title, _gains(x, key, labels)) for x in parts for key in x.gains]
        caption = _legend(parts, " in percentage points")
        tables += formats.latex(names, [one for one in gains if one.columns], caption)
    advice = " If pdflatex lacks a letter, take XeLaTeX, fontspec and a font that has it."
    return "\n\n".join([_PREAMBLE + advice * (not "".join(tables).isascii()), *tables]) + "\n"


def _labels(parts: Sequence[Standings]) -> list[str]:
    return [*dict.fromkeys(label for one in parts for label in one.scores.index)]


def _sized(one: Standings) -> str:
    return ": ".join(filter(None, (one.title, one.size)))


def _columns(one: Standings, labels: Sequence[str]) -> list[Column]:
    """Return each score, followed by its differences."""
    return [x for key in one.scores for x in (_scores(one, key, labels), *_gains(one, key, labels))]


def _has_best(one: Standings) -> bool:
    return len(one.scores) > 1 and not one.obstacle


def _scores(one: Standings, key: str, labels: Sequence[str]) -> Column:
    # A user's metric has any unit, and lower may be better.
    is_share, values = key not in MASK_METRICS, one.scores[key].dropna()
    best = Number((values.max(),)).text() if is_share and _has_best(one) and len(values) > 1 else ""
    deviations = one.deviations if key == one.score else {}
    cells = {
        label: Number(
            (value,),
            is_share,
            deviation=deviations.get(str(label), math.nan),
            is_best=Number((value,)).text() == best,
        )
        for label, value in values.items()
    }
    return heading(key), [cells.get(label, "-") for label in labels]


def _gains(one: Standings, key: str, labels: Sequence[str]) -> list[Column]:
    gains: Mapping[str, Gain] = one.gains.get(key, {})
    rows = [_cells(gains.get(x, Gain(math.nan)), key not in MASK_METRICS) for x in labels]
    headings = f"Δ {heading(key)}", "95 % interval", "p"
    return filled([*zip(headings, zip(*rows, strict=True), strict=True)])


def _cells(gain: Gain, is_share: bool) -> tuple[Cell, Cell, Cell]:
    difference = Number((gain.difference,), is_share, True, suffix="*" * gain.is_significant)
    suffix = f" {gain.remark}".rstrip()
    return (
        "" if math.isnan(gain.difference) else difference,
        Number(gain.interval, is_share, True, suffix=suffix) if gain.interval else gain.remark,
        "" if math.isnan(gain.p) else "<0.001" if gain.p < 0.001 else f"{gain.p:.3f}",
    )


def _legend(parts: Sequence[Standings], unit: str = "") -> str:
    gains = [x for one in parts for of_score in one.gains.values() for x in of_score.values()]
    if not gains:
        return ""
    against = " or ".join(dict.fromkeys(one.against for one in parts if one.against))
    text = f"Δ is the difference{unit} from {against}"
    text += ", with a paired interval over videos." if any(x.interval for x in gains) else "."
    if any(not math.isnan(gain.p) for gain in gains):
        text += " p is of an uncorrected paired t-test over seeds, and * passes both tests."
    return text


def _sentences(parts: Sequence[Standings]) -> list[str]:
    """Return the verdicts and the notes."""
    verdicts = _said_once([(one.title, [one.verdict]) for one in parts if one.decides])
    has_seeds = any(not math.isnan(x) for one in parts for x in one.deviations.values())
    seeds = ["Scores are means over seeds, with their standard deviation."] * has_seeds
    return [*verdicts, *seeds, *_said_once([(one.dataset, one.notes) for one in parts])]


def _said_once(texts: list[tuple[str, list[str]]]) -> list[str]:
    """Return each text once, after the names that have it unless all do."""
    names: dict[str, dict[str, None]] = {}
    for name, own in texts:
        for text in filter(None, own):
            names.setdefault(text, {})[name] = None
    count = len({name for name, _ in texts})
    return [f"{' and '.join(own)}: " * (len(own) < count) + text for text, own in names.items()]
