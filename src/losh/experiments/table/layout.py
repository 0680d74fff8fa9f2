"""Lay out standings: which columns and sentences the screen, Markdown and LaTeX get."""

import math
import re
import shutil
from collections.abc import Mapping, Sequence

from losh.core.published_scores import Method, benchmark_of, methods
from losh.evaluate.mask_metrics import MASK_METRICS
from losh.experiments.table import formats
from losh.experiments.table.escaping import markdown_paragraph
from losh.experiments.table.formats import Block, Cell, Column, Number, filled
from losh.experiments.table.latex import tables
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
    **dict.fromkeys(("j", "per_expression.mean.j"), "J"),
    **dict.fromkeys(("f", "per_expression.mean.f"), "F"),
    "mean_iou": "mIoU",
    "overall_iou": "oIoU",
    "map_all_queries": "mAP",
    **dict.fromkeys(("box_accuracy", "val_true_boxes.box_accuracy"), "box accuracy"),
    "precision_at_50": "P@50",
    "precision_at_90": "P@90",
    **CHOICES,
}
"""Score -> its name in a table."""
J_AND_F = ("j", "f", "per_expression.mean.j", "per_expression.mean.f")
"""Papers print these beside J&F, where the screen has the IoUs."""
_IOUS = ("mean_iou", "overall_iou")
_PREAMBLE = r"% It needs \usepackage{booktabs}."
_RULE = "--- published ---"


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
    labels, below = labels or _labels(parts), _published(parts)
    blocks = [
        Block(_sized(one), _columns(one, labels, below))
        if one.decides
        else Block(one.split, _padded([_scores(one, one.score, labels)], below))
        for one in parts
    ]
    width = shutil.get_terminal_size((120, 24)).columns
    deciding = [block for block, one in zip(blocks, parts, strict=True) if one.decides]
    names = _names(labels, below)
    shown = min(blocks, deciding, key=lambda some: formats.plain(names, some, width).count("\n\n"))
    table = formats.plain(names, shown, width, _padded(filled(last), below))
    advice = dict.fromkeys(one.advice for one in parts if one.decides)
    lines = filter(None, [_legend(parts), *_verdicts(parts), *_notes(parts), *advice])
    return "\n".join([table, "", *lines])


def markdown(one: Standings) -> str:
    """Return a split's title, verdict, table and notes."""
    labels, below = _labels([one]), _published([one])
    table = formats.markdown([_names(labels, below), *_columns(one, labels, below)])
    valid = "" if one.decides else "A training may have chosen its model here, so test decides."
    title, verdict, *notes = map(
        markdown_paragraph, [_sized(one), one.verdict or valid, _legend([one]), *_notes([one])]
    )
    return "\n\n".join(filter(None, [f"## {title}", verdict, table, *notes]))


def latex(name: str, *groups: Sequence[Standings]) -> str:
    """Return for each group a table of its deciding splits' scores, and one of the differences.

    The verdicts are comments, since the paper's author draws the conclusions.

    Args:
        name: of the file; it makes the tables' labels.
    """
    texts = list[str]()
    for i, group in enumerate(groups):
        if not (parts := [one for one in group if one.decides]):
            continue
        labels, below = _labels(parts), _published(parts)
        label = f"tab:{re.sub(r'[^A-Za-z0-9_]+', '-', name)}{'-sets' * bool(i)}"
        texts += [f"% {' '.join(verdict.split())}" for verdict in _verdicts(parts)]
        scores = [
            Block(_as_in_papers(x), [_scores(x, key, labels, below) for key in _keys(x, True)])
            for x in parts
        ]
        bold = f", the highest {'above the rule ' * bool(below)}in bold"
        what = f"Scores in percent{bold * any(map(_has_best, parts))}."
        first = _about(parts, labels, below)
        notes = [f"{_as_in_papers(one)}: {one.size}." for one in parts if one.size] + _notes(parts)
        notes += ["A + leaves out frozen encoders."] * any("+" in f"{x}" for _, x in first[1:])
        texts += tables(first, scores, len(labels), what, label, " ".join(notes))
        gains = [Block(_as_in_papers(x), _gains(x, key, labels)) for x in parts for key in x.gains]
        about = len(labels), _legend(parts, " in percentage points"), f"{label}-differences"
        texts += tables([("Model", labels)], [one for one in gains if one.columns], *about)
    advice = " If pdflatex lacks a letter, take XeLaTeX, fontspec and a font that has it."
    is_ascii = all(text.isascii() for text in texts if not text.startswith("%"))
    return "\n\n".join([_PREAMBLE + advice * (not is_ascii), *texts]) + "\n"


def _as_in_papers(one: Standings) -> str:
    known = benchmark_of(one.dataset)
    title = one.title.replace(one.dataset, known.name, 1) if known else one.title
    return one.benchmark if one.published else title


def _about(parts: Sequence[Standings], labels: list[str], below: list[Method]) -> list[Column]:
    """Return a paper's first columns: the models, their seeds, and their parameters."""
    seeds, sizes = [], []
    for label in labels:
        seeds.append("/".join({str(x.seeds[label]): 0 for x in parts if label in x.seeds}))
        count = next((x.weights[label] for x in parts if label in x.weights), {})
        size = count.get("all", count.get("in_model_file", 0)) / 1e6
        sizes.append(f"{size:.{3 if size < 10 else 1}f}M{'+' * ('all' not in count)}" * bool(size))
    columns = [("Seeds", seeds)] * bool({*seeds} - {"", "1"}) + [("Params", sizes)] * any(sizes)
    known = ((head, [x or "-" for x in cells] + ["-"] * len(below)) for head, cells in columns)
    return [("Model", labels + [method.name for method in below]), *known]


def _published(parts: Sequence[Standings]) -> list[Method]:
    found = {method for one in parts for method in one.published}
    return [method for method in methods().values() if method in found]


def _names(labels: Sequence[str], below: Sequence[Method]) -> Column:
    return "model", [*labels, *[_RULE] * bool(below), *(method.name for method in below)]


def _padded(columns: Sequence[Column], below: Sequence[Method]) -> list[Column]:
    """Add empty cells for the rule and the published rows."""
    return [(head, [*cells, *[""] * (len(below) + bool(below))]) for head, cells in columns]


def _keys(one: Standings, for_paper: bool = False) -> list[str]:
    """Return the scores that are shown."""
    keys = [*one.scores][1:]
    if for_paper and "davis_unsupervised.mean.j" not in keys:
        parts = [key for key in keys if key in J_AND_F]
        return [one.score, *parts, *(x for x in keys if x not in (*parts, *_IOUS * bool(parts)))]
    hidden = J_AND_F if "mean_iou" in keys else J_AND_F[2:]
    return [one.score, *(key for key in keys if key not in hidden)]


def _labels(parts: Sequence[Standings]) -> list[str]:
    return [*dict.fromkeys(label for one in parts for label in one.scores.index)]


def _sized(one: Standings) -> str:
    return ": ".join(filter(None, (one.title, one.size)))


def _columns(one: Standings, labels: Sequence[str], below: Sequence[Method]) -> list[Column]:
    """Return each score, followed by its differences; and the number of seeds."""
    columns, own = list[Column](), len(labels)
    for key in _keys(one):
        head, cells = _scores(one, key, labels, below)
        columns.append((head, [*cells[:own], *[""] * bool(below), *cells[own:]]))
        columns += _padded(_gains(one, key, labels), below)
    seeds = "seeds", [str(one.seeds.get(label, "")) for label in labels]
    return columns + _padded([seeds] * bool({*one.seeds.values()} - {1}), below)


def _has_best(one: Standings) -> bool:
    return len(one.scores) > 1 and not one.obstacle


def _scores(
    one: Standings, key: str, labels: Sequence[str], below: Sequence[Method] = ()
) -> Column:
    # A user's metric has any unit, and lower may be better.
    is_share, values = key not in MASK_METRICS, one.scores[key].dropna()
    best = Number((values.max(),)).text() if is_share and _has_best(one) and len(values) > 1 else ""
    deviations = one.deviations if key == one.score else {}
    cells = {
        label: Number(
            (value,),
            is_share,
            deviation=deviations.get(str(label), math.nan),
            is_best=Number((value,)).text() == best and label not in one.lone_seeds,
        )
        for label, value in values.items()
    }
    others = (one.published.get(method, {}).get(key) for method in below)
    published: list[Cell] = ["-" if x is None else Number((x,)) for x in others]
    return heading(key), [cells.get(label, "-") for label in labels] + published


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


def _verdicts(parts: Sequence[Standings]) -> list[str]:
    return _said_once([(one.title, [one.verdict]) for one in parts if one.decides])


def _notes(parts: Sequence[Standings]) -> list[str]:
    has_seeds = any(not math.isnan(x) for one in parts for x in one.deviations.values())
    seeds = ["Scores are means over seeds, with their standard deviation."] * has_seeds
    cited = "; ".join({f"{x.name.partition(' (')[0]}: {x.citation}": 0 for x in _published(parts)})
    where = "; ".join(one.benchmark for one in parts if one.published)
    published = [f"Published scores ({where}) are in no test. {cited}."] * bool(cited)
    return [*seeds, *_said_once([(one.dataset, one.notes) for one in parts]), *published]


def _said_once(texts: list[tuple[str, list[str]]]) -> list[str]:
    """Return each text once, after the names that have it unless all do."""
    names: dict[str, dict[str, None]] = {}
    for name, own in texts:
        for text in filter(None, own):
            names.setdefault(text, {})[name] = None
    count = len({name for name, _ in texts})
    return [f"{' and '.join(own)}: " * (len(own) < count) + text for text, own in names.items()]
