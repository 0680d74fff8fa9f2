"""Whole runs of the published recipes follow the released codes, from the files to the scores.

fixtures/parity/whole_runs.md says how their numbers were made.
"""

import gzip
import json
from functools import cache
from itertools import zip_longest
from pathlib import Path

import numpy as np
import pytest
from fixtures.parity_runs import FOLDER, Record, recipe_values, scaled_down, whole_run

from losh.core.configuration import check_params
from losh.core.dotted import flat
from losh.data.clips.transform import distort
from losh.train.trainer import rate_factor

RECIPES = [
    f"{system}_{dataset}"
    for system in ("released", "mttr", "referformer", "sgmg")
    for dataset in ("a2d_sentences", "refer_youtube_vos")
]
TOLERANCES = {
    "boxes": 1e-5,
    "losses": 2e-4,
    "gradients": 2e-3,
    "weights": 1e-2,
    "confidences": 1e-4,
    "overlaps": 5e-3,
    "scores": 1e-3,
}
"""Of `gaps`; all else must be equal."""


@cache
def released(run: str) -> Record:
    return json.loads(gzip.decompress((FOLDER / "whole_runs.json.gz").read_bytes()))[run]


def exact_parts(record: Record) -> dict[str, list]:
    """Return what rounding cannot change, in the order in which a run comes to it."""
    clips = [clip for step in record["steps"] for clip in step["clips"]]
    return {
        "samples": record["samples"],
        "optimizer": sorted(record["optimizer"].items()),
        "batches": [len(step["clips"]) for step in record["steps"]],
        "rates": [[f"{rate:.6g}" for rate in step["rates"]] for step in record["steps"]],
        **{key: [clip[key] for clip in clips] for key in clips[0] if key != "boxes"},
        "scored samples": sorted(record["scored"]),
        # We drop a space that ends a sentence; docs/method.md declares it.
        "scored inputs": [line.rstrip() for line in record["scored_inputs"]],
    }


def gaps(theirs: Record, ours: Record) -> dict[str, float]:
    """Return the largest differences: relative of losses and gradients' norms, else absolute.

    `weights` is the distance of the final weights over their way from the start, in the worse of
    the groups that have a rate of their own.
    """
    steps = list(zip(theirs["steps"], ours["steps"], strict=True))
    clips = [pair for a, b in steps for pair in zip(a["clips"], b["clips"], strict=True)]
    groups: dict[float, list] = {}
    for name, moved in theirs["moved"].items():
        rate = theirs["optimizer"][name][0]
        groups.setdefault(rate, []).append((ours["moved"][name] - moved, moved))
    apart = [
        (key == "score", abs(ours["scored"][name][key] - value))
        for name, values in theirs["scored"].items()
        for key, value in values.items()
    ]
    boxes = [np.subtract(a["boxes"], b["boxes"]) for a, b in clips if "boxes" in a]
    return {
        "boxes": np.abs(boxes).max(initial=0),
        "losses": np.max([abs(b["loss"] / a["loss"] - 1) for a, b in steps]),
        "gradients": np.max([abs(b["gradient"] / a["gradient"] - 1) for a, b in steps]),
        "weights": np.max([np.divide(*np.linalg.norm(x, axis=0)) for x in groups.values()]),
        "confidences": np.max([gap for is_score, gap in apart if is_score]),
        "overlaps": np.max([gap for is_score, gap in apart if not is_score]),
        "scores": np.max([abs(ours["scores"][key] - x) for key, x in theirs["scores"].items()]),
    }


def faults(theirs: Record, ours: Record) -> list[str]:
    found, mine = [], exact_parts(ours)
    for name, expected in exact_parts(theirs).items():
        if mine[name] != expected:
            pairs = zip_longest(mine[name], expected)
            found.append("{}: {}, not {}".format(name, *next(p for p in pairs if p[0] != p[1])))
    if not any(fault.startswith(("batches", "scored samples")) for fault in found):
        measured = gaps(theirs, ours).items()
        found += [f"{name}: {gap:.2g}" for name, gap in measured if not gap <= TOLERANCES[name]]
    return found


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("whole_runs")


@pytest.mark.integration
@pytest.mark.parametrize("run", [*RECIPES, "mttr_refer_youtube_vos@2"])
def test_parity_of_a_whole_run(run: str, folder: Path, tmp_path: Path) -> None:
    """`@2`: in two processes, against the released code in two."""
    recipe, _, processes = run.partition("@")
    theirs = released(run)
    assert len(theirs["steps"]) == 16
    assert theirs["scores"].get("map_all_queries", theirs["scores"].get("j")) > 0.1
    ours = whole_run(scaled_down(recipe, folder), folder, tmp_path, int(processes or 1))
    assert not (found := faults(theirs, ours)), "\n".join(found)


@pytest.mark.parametrize("recipe", RECIPES)
def test_parity_of_what_the_whole_runs_scale_down(recipe: str) -> None:
    """The recipe as it is has the released sizes, and the released rates in each epoch."""
    values, theirs = recipe_values(recipe), released(recipe)
    assert {key: flat(values)[key] for key in theirs["published"]} == theirs["published"]
    train = check_params(values).train
    rates = sorted([train.learning_rate, train.backbone_learning_rate])
    factors = [rate_factor(epoch, epoch, train.epochs, train) for epoch in range(train.epochs)]
    np.testing.assert_allclose(np.outer(factors, rates), theirs["schedule"], rtol=1e-12)


@pytest.mark.parametrize("base", ["referformer", "sgmg"])
def test_parity_of_the_colours_that_the_whole_runs_leave_out(base: str) -> None:
    """With the same draws; the release's way through HSV loses up to one grey level."""
    colour = check_params(recipe_values(f"{base}_refer_youtube_vos")).train.augmentation.colour
    with np.load(FOLDER / "whole_runs.npz") as file:
        picture, expected = file["colours/picture"], file[f"colours/{base}"]
    for seed, theirs in enumerate(expected):
        ours = distort(picture, colour, np.random.default_rng(seed))
        assert np.abs((ours - theirs).view(np.int8).astype(int)).max() <= 1, seed  # values wrap
