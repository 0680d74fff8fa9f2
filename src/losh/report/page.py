"""Stage report: the page metrics/report/index.html, one file that opens anywhere."""

from collections.abc import Iterable, Mapping
from pathlib import Path

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from losh.core.configuration import parse_yaml, without_trial
from losh.core.params import Params
from losh.core.params.risks import risk_notes
from losh.core.runtime.files import atomic_write, is_file, read_json
from losh.core.runtime.git import text_at
from losh.core.runtime.layout import DATA_METRICS
from losh.core.runtime.timing import read_records
from losh.data.flow.quality import flow_warning
from losh.errors import UserError
from losh.evaluate.bootstrap import FEWEST_CLIPS
from losh.report.charts import Points, line_chart
from losh.report.closing import closing_lines
from losh.report.control import EFFECTS, Control, recorded_control
from losh.report.dataset import DatasetSection, read_points, read_training
from losh.report.earlier import LISTS, ComparedRun
from losh.report.estimate import print_estimate
from losh.report.flow import flow_pictures
from losh.report.provenance import scores_file
from losh.report.scores import (
    Intervals,
    numbers,
    parameter_count,
    skipped_steps,
    training_notes,
)
from losh.train.curves import BY_STEP, curve_panels

PAGE = Path("metrics/report/index.html")
"""The output of the stage `report`."""
TEMPLATES = Path(__file__).parent
_JINJA = Environment(
    loader=FileSystemLoader(TEMPLATES),
    autoescape=True,  # all but our own SVG and style, which are `Markup`
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)


class TrainingSection:
    """What a training left in a project; a model may have been taken as it is, without curves.

    Attributes:
        summary: metrics/train.json by dotted key.
        held_out: dataset -> split -> the videos held out for validation.
    """

    def __init__(self, root: Path) -> None:
        training, folder = read_training(root), root / "metrics/train"
        self.summary, self.held_out = numbers(training), training.get("held_out", {})
        self.skipped, self.notes = skipped_steps(training), training_notes(training)
        self.parameters, self.charts = parameter_count(training), list[Markup]()
        by_epoch, by_step = _curves(folder / "plots/metrics"), _curves(folder / BY_STEP)
        # A single epoch gives no curve; its values are in the summary.
        curves = {n: x for n, x in by_epoch.items() if len(x) > 1 or not by_step} | by_step
        for title, names in curve_panels([dict.fromkeys(curves, 0.0)]).items():
            lines = {name.split("/", 1)[1]: curves[name] for name in names}
            self.charts.append(line_chart(lines, title, "step" if names[0] in by_step else "epoch"))


def write_report(
    params: Params,
    out: Path,
    root: Path = Path(),
    chosen: ComparedRun | None = None,
    paired: Mapping[str, Intervals] | None = None,
    side_by_side: Mapping[str, list[tuple[str, str]]] | None = None,
) -> None:
    """Write the page of all datasets of params.yaml.

    The same inputs and the same git history give the same bytes: no date and no times of this
    machine are in it.

    Args:
        params: of this run.
        out: the page.
        root: the folder in which the workflow runs.
        chosen: what the run is compared with; None: each dataset's newest earlier scores.
        paired: dataset -> intervals of the differences to the scores of `chosen`.
        side_by_side: dataset -> figures of this run's and `chosen`'s masks: name, and data URI.

    Raises:
        UserError: none of them has been evaluated, or for none of those both this run and `chosen`
            have scores of their own.
    """
    # As the file has them, like those of the earlier commit: the schema would add its defaults.
    text = (root / "params.yaml").read_text(encoding="utf-8")
    raw = parse_yaml(text)
    done = evaluated_datasets(params, root)
    sections = [DatasetSection(name, root, raw, chosen, (paired or {}).get(name)) for name in done]
    if chosen and not any(section.earlier for section in sections):
        if outdated := next(filter(None, (section.outdated for section in sections)), ""):
            raise UserError(outdated)
        files = ", ".join(map(scores_file, done))
        raise UserError(f"{chosen.name} has no scores to compare with: no {files}", LISTS)
    comparisons = {
        section.earlier.commit: section for section in reversed(sections) if section.earlier
    }
    of_data = _data_metrics(root / DATA_METRICS, params.datasets)
    weak_flow = (flow_warning(name, one) for kind, name, one in of_data if kind == "flow")
    page = _JINJA.get_template("page.html.j2").render(
        style=Markup((TEMPLATES / "page.css").read_text(encoding="utf-8")),
        fewest_clips=FEWEST_CLIPS,
        title=", ".join(done),
        datasets=sections,
        comparisons=list(comparisons.values())[::-1],
        chosen=chosen,
        side_by_side=side_by_side or {},
        given=next(filter(None, (section.given for section in sections)), ""),
        waiting=[name for name in params.datasets if name not in done],
        training=TrainingSection(root),
        risks=[*risk_notes(params), *filter(None, weak_flow)],
        of_data=of_data,
        controls=_controls(text, [one.name for one in sections if not one.outdated], root),
        base=params.model.base,
        subject=_subject(params),
        fallback=params.fallback_model,
        flow=[x for name in params.flow_datasets[:1] for x in flow_pictures(root / "data", name)],
        rule=params.evaluate.rule,
        checkpoint=None if params.train.epochs else params.train.start.name,
    )
    with atomic_write(out) as part:
        part.write_text(page, encoding="utf-8")


def _controls(params: str, names: list[str], root: Path) -> dict[str, Control]:
    """Return the committed control of each dataset that has one for these parameters."""
    effects, training = text_at("HEAD", EFFECTS, root), read_training(root)
    scores = {name: read_json(root / scores_file(name), "dvc repro") for name in names}
    found = {
        name: recorded_control(effects, params, name, scores[name], training) for name in names
    }
    return {name: control for name, control in found.items() if control}


def _data_metrics(folder: Path, names: Iterable[str]) -> list[tuple[str, str, dict[str, float]]]:
    """Return (kind, dataset, metrics) of the data stages; earlier projects have none."""
    found = [
        (path.stem, name, read_json(path, "dvc repro").get(path.stem, {}).get(name, {}))
        for name in names
        for path in sorted((folder / name).glob("[!.]*.json"))
    ]
    return [one for one in found if any(one[2].values())]


def _subject(params: Params) -> str:
    """Name the model for the page's title."""
    if not params.train.epochs:
        return str(params.train.start.name)
    if params.fallback_model:
        return f"A trained head beside {params.fallback_model}"
    has_losh = params.model.short_stream or params.flow_datasets
    return f"LoSh on {params.model.base}" if has_losh else f"{params.model.base} without LoSh"


def write_stage_page(params: Params) -> None:
    """Write the output of the stage `report`, and print the main scores with their change.

    After a trial, the time of the whole run is printed instead.
    """
    write_report(params, PAGE)
    if params.trial:
        print_estimate(without_trial(), read_records())
        return
    for name in evaluated_datasets(params):
        for line in closing_lines(name):
            print(line)
    print(f"report: wrote {PAGE}")


def evaluated_datasets(params: Params, root: Path = Path()) -> list[str]:
    """Return the datasets of params.yaml that have scores.

    Raises:
        UserError: there are none.
    """
    done = [name for name in params.datasets if is_file(root / scores_file(name))]
    if not done:
        raise UserError("no dataset has been evaluated", "Run `dvc repro`")
    return done


def _curves(folder: Path) -> dict[str, Points]:
    """Read the curves below a folder that have points, by their paths without suffix."""
    files = {str(file.relative_to(folder).with_suffix("")): file for file in folder.rglob("*.tsv")}
    return {name: points for name, file in files.items() if (points := read_points(file, "\t"))}
