"""The rows of the ablation, and `losh ablation queue`, which queues them as experiments.

Each row sets every switch, so that it means the same whatever params.yaml holds.
"""

import sys
from pathlib import Path
from typing import Any

from losh import bases
from losh.core.configuration import load_params, parse_yaml
from losh.core.dotted import flat
from losh.core.params import Params
from losh.core.params.start import Start
from losh.core.reuse.dvc_files import project_params
from losh.core.runtime.files import atomic_write, fingerprint
from losh.core.runtime.git import git
from losh.errors import UserError
from losh.evaluate.report.control import _AUGMENTATION, BASE, RULE, SEED, SWITCHES
from losh.evaluate.report.scores import as_text
from losh.experiments.ablation.settings import OF_LOSH, settings_of_losh
from losh.experiments.runs import dvc, references

WEIGHTS = {"intersection": 0.8, "consistency": 0.5}
"""Weights of the losses where params.yaml has switched them off, and no `losh_` recipe fits it."""
_AMOUNTS = {
    **{part: (SWITCHES[part], weight) for part, weight in WEIGHTS.items()},
    "augmentation": (_AUGMENTATION, 0.5),
}
"""A part that is off at 0 -> its parameter, and its value where params.yaml has 0."""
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
PREFIX = "ablation"


def name_of(base: str, row: str, seed: int) -> str:
    """Name an experiment with letters, digits and dashes, which DVC and git accept."""
    words = {"+": "only-", "-": "without-"}.get(row[0], row[0]) + row[1:]
    return f"{PREFIX}-{base}-{words.replace(':', '-').replace('_', '-')}-{seed}"


def queue(
    seeds: list[int],
    changes: list[str],
    base: str | None = None,
    wanted: list[str] | None = None,
) -> None:
    """Queue the wanted rows (None: all) with every seed; `dvc queue start` runs them."""
    experiments = plan(load_params(), seeds, changes, base, wanted)
    for name, values in experiments.items():
        dvc("exp", "run", "--queue", "--name", name, *_options(values))
    print(
        f"queued {len(experiments)} experiments. Run them with `dvc queue start`, watch them with "
        "`dvc queue status`, then `losh ablation show`"
    )


def run_here(
    seeds: list[int], changes: list[str], base: str | None = None, wanted: list[str] | None = None
) -> None:
    """Run the rows that this commit lacks, one by one in the workspace; params.yaml is restored.

    A queued experiment checks out and hashes all data anew, which can outlast a light training.
    """
    experiments, path = plan(load_params(), seeds, changes, base, wanted), Path("params.yaml")
    head, before = (git(Path(), "rev-parse", "HEAD") or "").strip(), path.read_bytes()
    done = {saved.name for saved in references() if saved.start == head}
    try:
        for name, values in experiments.items():
            if name not in done:
                dvc("exp", "run", "--name", name, *_options(values), shown=True)
    finally:
        with atomic_write(path) as part:
            part.write_bytes(before)
    print("all rows have run. Next: `losh ablation show`; `dvc repro` restores your own outputs")


def _options(values: dict[str, Any]) -> list[str]:
    present = flat(project_params())  # an earlier params.yaml may leave a key to its default
    absent = {key for key in values if key.startswith((*OF_LOSH, _AUGMENTATION))} - present.keys()
    keys = {key: f"+{key}" if key in absent else key for key in values}
    return [part for key in values for part in ("-S", f"{keys[key]}={as_text(values[key])}")]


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
        wanted: rows; None: all.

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
    base = base or str(given.pop(BASE, params.model.base))
    if base not in bases.names():
        raise UserError(f"there is no base pipeline {base}", f"Use {' or '.join(bases.names())}")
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
    if unknown := [row for row in wanted or [] if row not in rows]:
        raise UserError(
            f"--rows {unknown[0]}: these parameters have no such row",
            f"Use {', '.join(rows)}",
        )
    # DVC refuses a name that it has, so other changes need other names.
    suffix = f"-{fingerprint(sorted(changes))[:6]}" if changes else ""
    if Start(given.get("train.start_from", params.train.start.name)).is_embedded:
        print(
            "note: rows of the default's SgMg start from the embedded one, and others train "
            "briefly without it. `losh recipe moving_shapes` trains every base in full",
            file=sys.stderr,
        )
    experiments = {}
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
