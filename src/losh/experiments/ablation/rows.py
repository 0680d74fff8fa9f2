"""The rows of the ablation, and `losh ablation queue`, which queues them as experiments.

Each row sets every switch, so that it means the same whatever params.yaml holds.
"""

import shlex
import sys
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from itertools import count, product
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from losh.core.configuration import base_names, check_params, load_params, parse_yaml
from losh.core.dotted import ABSENT, as_options, flat, value_at, with_values
from losh.core.params import Params
from losh.core.params.start import Start
from losh.core.reuse.dvc_files import project_params
from losh.core.runtime.git import git, require_whole_history
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.plugin import has_tool
from losh.errors import UserError
from losh.experiments.ablation import pretrained
from losh.experiments.ablation.settings import OF_LOSH, settings_of_losh
from losh.experiments.ablation.temporary import only_ablation, run_in_copy
from losh.experiments.identity import Origin, shared_parameters
from losh.experiments.references import references
from losh.experiments.runs import Experiment, dvc, overrides, read_experiments
from losh.report.control import _AUGMENTATION, BASE, RULE, SEED, SET_BY_ROWS, SWITCHES
from losh.report.scores import as_text

_AMOUNTS = {
    "intersection": (SWITCHES["intersection"], 0.8),
    "consistency": (SWITCHES["consistency"], 0.5),
    "augmentation": (_AUGMENTATION, 0.5),
}
"""A part that is off at 0 -> its parameter, and its value where params.yaml has 0 and no `losh_`
recipe fits it."""
SHORT, ALL = frozenset({"short_stream"}), frozenset(SWITCHES)
PARTS = ("cross_attention", "intersection", "consistency")
RULES = ("long", "product", "intersection", "mean")
ROWS = {
    "base": (frozenset[str](), "base"),
    "augmentation": (frozenset({"augmentation"}), "base"),
    "short": (SHORT, "base"),
    **{f"+{part}": (SHORT | {part}, "short") for part in PARTS},
    **{f"-{part}": (ALL - {part}, "all") for part in PARTS},
    "all": (ALL, "short"),
    **{f"all:{rule}": (ALL, "all") for rule in RULES},
}
"""Row -> the parts that are on, and the row that differs from it in one part."""
ORDER = [pretrained.ROW, *ROWS, "other"]
"""Of the rows in a table."""
PREFIX = "ablation"


class _Row(NamedTuple):
    """A row with one seed, and the runs of its parameters, the newest first."""

    name: str
    values: dict[str, Any]
    params: Params
    runs: list[Experiment]


def name_of(base: str, row: str, seed: int) -> str:
    """Name an experiment with letters, digits and dashes, which DVC and git accept."""
    words = {"+": "only-", "-": "without-"}.get(row[0], row[0]) + row[1:]
    return f"{PREFIX}-{base}-{words.replace(':', '-').replace('_', '-')}-{seed}"


def rows_among(experiments: list[Experiment]) -> list[Experiment]:
    """Return those that were started as rows, and have parameters."""
    started = (one for one in experiments if one.name != one.baseline and BASE in one.params)
    return [one for one in started if one.name.startswith(f"{PREFIX}-")]


def row_of(name: str, values: dict[str, Any]) -> str:
    """Return the row that has these parameters, or "other". Of equal rows, `name` chooses."""
    if pretrained.is_row(name, values):
        return pretrained.ROW
    switches = SWITCHES | {"augmentation": _AUGMENTATION}
    parts = {part for part, key in switches.items() if values.get(key)}
    if "short_stream" not in parts:  # they need it
        parts -= {"cross_attention", "intersection"}
    rows = [row for row in ROWS if row.partition(":")[2] in ("", values.get(RULE))]
    if (params := valid_params(values)) and not params.train.consistency_has_weights:
        fitting = [
            r for r in rows if "consistency" not in r and ROWS[r][0] - {"consistency"} == parts
        ]
    else:
        fitting = [row for row in rows if ROWS[row][0] == parts]
    named = (
        r for r in fitting if f"{name}-".startswith(f"{name_of(values[BASE], r, values[SEED])}-")
    )
    return next(named, fitting[0] if fitting else "other")


def valid_params(values: dict[str, Any]) -> Params | None:
    """Return the parameters with these values, by dotted key; None if they fit no schema."""
    with suppress(UserError):  # the stage check says what is wrong
        return check_params(with_values({}, values))
    return None


def queue(
    seeds: list[int], changes: list[str], base: str | None, wanted: list[str] | None, now: bool
) -> None:
    """Queue the rows of `plan`, unless they have run or are waiting.

    With `now`, run them one by one instead, each in a temporary copy; the workspace stays as it is.
    """
    require_whole_history(Path.cwd())
    with only_ablation():
        params, first = load_params(), project_params()
        own = flat(first)
        rows: dict[str, _Row] = {}
        for each in product(*map(_each_value, changes)):
            for name, values in plan(params, seeds, [*each], base, wanted).items():
                whole = own | _by_key(values)
                row = _Row(name, values, valid_params(whole) or params, [])
                rows.setdefault(_identity(name, whole), row)  # a sweep of a part that is off
        runs = rows_among(read_experiments(all_commits=True))
        for run in runs:
            if same := rows.get(_identity(run.name, run.params)):
                same.runs.append(run)
        _say_why_rows_repeat(rows.values())
        states: Counter[str] = Counter()
        for number, row in enumerate(rows.values(), 1):
            origin = Origin.of_workspace(row.params)  # anew: the row before may have taken hours
            states[state := _state(row.runs, origin)] += 1
            if state == "missing":
                name = _free_name(row.name, runs)
                # The user may have edited params.yaml since, and all rows must share theirs.
                options = [*overrides(project_params(), first), *_options(row.values, own)]
                options += ["--message", origin.message]
                if now:
                    # DVC is silent while it copies the project's history.
                    print(f"row {number} of {len(rows)}: {name}", flush=True)
                    run_in_copy(name, options)
                else:
                    dvc("exp", "run", "--queue", "--name", name, *options)
    if now and states["waiting"]:
        print("note: `dvc queue start` runs the rows that wait in DVC's queue", file=sys.stderr)
    started = states.pop("missing", 0)
    kinds = ", ".join(f"{number} {state}" for state, number in sorted(states.items()))
    skipped = f", and skipped {states.total()} ({kinds})" if states else ""
    if now:
        print(f"ran {started} experiments{skipped}. Next: `losh ablation show`")
    else:
        print(
            f"queued {started} experiments{skipped}. Run them with `dvc queue start`, watch them "
            "with `dvc queue status`, then `losh ablation show`"
        )


def _free_name(name: str, runs: list[Experiment]) -> str:
    """Add a number if need be: DVC refuses a name that any project has used at this commit."""
    head = (git(Path(), "rev-parse", "HEAD") or "").strip()
    taken = {one.name for one in references() if one.start == head}
    taken |= {run.name for run in runs if run.start == head}
    names = (f"{name}-{n}" if n > 1 else name for n in count(1))
    return next(one for one in names if one not in taken)


def _by_key(values: dict[str, Any]) -> dict[str, Any]:
    return flat({key.lstrip("+"): value for key, value in values.items()})


def _identity(name: str, values: dict[str, Any]) -> str:
    if pretrained.is_row(name, values):
        return pretrained.parameters(values)
    of_row = [values.get(key) or 0 for key in sorted(SET_BY_ROWS)]
    numbers = [float(x) if isinstance(x, int) else x for x in of_row]
    return fingerprint(row_of(name, values), shared_parameters(values), numbers)


def _state(runs: list[Experiment], origin: Origin) -> str:
    """Say whether a row is finished, waiting or missing, given its runs, the newest first."""
    scored = _newest_scored(runs)
    if scored and not origin.changes_since(scored.origin, scored.rev):
        return "finished"
    # A waiting run's code is fixed; it reads all other files when it starts.
    if any(_will_end(run) and origin.has_code_of(run.rev) for run in runs):
        return "waiting"
    return "missing"


def _newest_scored(runs: list[Experiment]) -> Experiment | None:
    """Return the run that `losh ablation show` takes, if it has the scores of all datasets."""
    newest = next((run for run in runs if run.scores), None)
    return None if newest is None or newest.outdated else newest


def _will_end(run: Experiment) -> bool:
    """Whether a run is queued, or runs. DVC goes on calling that of a dead worker running."""
    if run.state == "running" and run.pid:
        with suppress(psutil.Error):  # after a reboot, another process may have that number
            return run.rev in " ".join(psutil.Process(run.pid).cmdline())
    return run.state == "queued"


def _say_why_rows_repeat(rows: Iterable[_Row]) -> None:
    reasons = []
    for row in rows:
        if scored := _newest_scored(row.runs):
            origin = Origin.of_workspace(row.params)
            if _state(row.runs, origin) == "missing":
                reasons.append(origin.changes_since(scored.origin, scored.rev))
    if reasons:
        why = " or ".join(f"other {what}" for what in sorted(set().union(*reasons)))
        print(
            f"note: finished rows run again, since they had {why}: {len(reasons)}", file=sys.stderr
        )


def _each_value(change: str) -> list[str]:
    """Split a sweep, such as KEY=1,2 or KEY=range(3), as DVC would."""
    from dvc.utils.hydra import get_hydra_sweeps

    with suppress(Exception):  # of Hydra's grammar; `plan` reads YAML, which allows more
        if len(sweeps := get_hydra_sweeps({"params.yaml": [change]})) > 1:
            return [one["params.yaml"][0] for one in sweeps]
    return [change]


def _options(values: dict[str, Any], present: dict[str, Any]) -> list[str]:
    """Return DVC's options; an earlier params.yaml may leave a key to its default."""
    nested, optional = with_values({}, present), (*OF_LOSH, _AUGMENTATION, "zero_shot.")
    absent = {key for key in values if key.startswith(optional) and value_at(nested, key) is ABSENT}
    keys = {key: f"+{key}" if key in absent else key for key in values}
    return shlex.split(as_options({keys[key]: value for key, value in values.items()}))


def plan(
    params: Params,
    seeds: list[int],
    changes: list[str],
    base: str | None = None,
    wanted: list[str] | None = None,
) -> dict[str, dict[str, Any]]:
    """Return the parameters of every experiment by its name, in the order to run them.

    `all` comes first and the rows about the rule last: those score the model of `all`, which DVC
    takes from that run if it has ended, and would otherwise train again.

    Args:
        params: give the base pipeline, the rule and the weights unless `changes` do. A base's
            recipe gets `settings_of_losh`.
        seeds: of training.
        changes: `KEY=VALUE` for every row. A loss's weight, or the probability of short
            texts, applies where that part is on; the rule to the rows that are not about it.
        base: the base pipeline; None: `model.base`.
        wanted: rows; None: all but `pretrained`, which fetches weights.

    Raises:
        UserError: a row is unknown, or is `all` under the current rule; a change is not a
            KEY=VALUE, or switches a part in every row.
    """
    given: dict[str, Any] = {}
    for change in changes:
        key, sign, value = change.partition("=")
        if not (key and sign):
            raise UserError(f"-S {change} is not a KEY=VALUE", "Write it like train.epochs=1")
        given[key] = parse_yaml(value)
    for key in (SWITCHES["short_stream"], SWITCHES["cross_attention"], SEED):
        if key in given:
            raise UserError(f"-S {key}: the rows set it themselves", "Leave it out")
    usual_rule = given.pop(RULE, params.evaluate.rule)
    experiments = _pretrained(params, given) if pretrained.ROW in (wanted or ()) else {}
    if wanted and {*wanted} == {pretrained.ROW}:
        return experiments
    base = base or str(given.pop(BASE, params.model.base))
    if base not in base_names():
        raise UserError(f"there is no base pipeline {base}", f"Use {' or '.join(base_names())}")
    recipe, settings = settings_of_losh(params, base)
    if taken := [key for key in settings if key not in given]:
        print(
            f"note: params.yaml lacks the settings of LoSh's parts, so the rows take those of the "
            f"recipe {recipe}: {', '.join(f'{key}={as_text(settings[key])}' for key in taken)}",
            file=sys.stderr,
        )
    given = settings | given
    own = flat(params.by_section())
    weights = {part: given.pop(key, own[key] or usual) for part, (key, usual) in _AMOUNTS.items()}
    for part, weight in weights.items():
        if not isinstance(weight, int | float) or weight <= 0:
            raise UserError(f"-S {_AMOUNTS[part][0]} is {weight!r}", "Give a number above 0")
    rows = [row for row in ROWS if row != f"all:{usual_rule}"]  # that is the row `all`
    if not params.train.consistency_has_weights:
        weights["consistency"] = 0.0
        rows = [row for row in rows if "consistency" not in row]
    if not params.pipeline.reads_frames:
        rows.remove("augmentation")
    rows.sort(key=lambda row: (row.startswith("all:"), row != "all"))
    if unknown := [row for row in wanted or [] if row not in (pretrained.ROW, *rows)]:
        raise UserError(
            f"--rows {unknown[0]}: these parameters have no such row",
            f"Use {', '.join([pretrained.ROW, *rows])}",
        )
    # Other changes get other names, for those who read `dvc exp show`.
    suffix = f"-{fingerprint(sorted(changes))[:6]}" if changes else ""
    if Start(given.get("train.start_from", params.train.start.name)).is_embedded:
        print(
            "note: rows of the default's SgMg start from the embedded one, and others train "
            "briefly without it. `losh recipe moving_shapes` trains every base in full",
            file=sys.stderr,
        )
    for seed in seeds:
        for row in rows:
            if wanted and row not in wanted:
                continue
            parts, rule = ROWS[row][0], row.partition(":")[2] or usual_rule
            values: dict[str, Any] = {BASE: base}
            values |= {SWITCHES[p]: p in parts for p in ("short_stream", "cross_attention")}
            values |= {_AMOUNTS[p][0]: w if p in parts else 0.0 for p, w in weights.items()}
            values |= {RULE: rule, SEED: seed, **given}
            experiments[name_of(base, row, seed) + suffix] = values
    return experiments


def _pretrained(params: Params, given: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Plan that row with those of the `given` values that it needs; nothing without the tool."""
    if not has_tool():
        print(
            f"note: the row {pretrained.ROW} is left out: it needs the video tool",
            file=sys.stderr,
        )
        return {}
    needed = (*pretrained.READ, "train.datasets", "evaluate.on_error", "evaluate.write_masks")
    values = {key: x for key, x in given.items() if key.lstrip("+").startswith(needed)}
    whole = flat(params.by_section()) | _by_key(values)
    return {pretrained.NAME: values | pretrained.settings(whole)}
