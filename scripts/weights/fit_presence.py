"""Fit the presence classifier, by which losh_sam2 refuses a sentence about an absent thing.

    python scripts/weights/fit_presence.py
    python scripts/weights/fit_presence.py --cases mine.csv --measure FOLDER --prior-cases 0

It prints the line `WEIGHTS` of src/losh/video_tool/chooser/presence.py, and the rates of error.

A case is a `picture`, a `sentence` and whether its thing is `present` (1 or 0). It has one row for
each candidate that could be the best under any positive weights, with that candidate's evidence.
`--measure` writes those rows anew, by the networks that params.yaml names. It needs only the three
columns, and FOLDER with the pictures or videos. docs/video_tool/pretrained.md describes our cases.
"""

import argparse
from pathlib import Path

import numpy as np
import pandas as pd
from scipy.optimize import minimize
from scipy.special import expit

import losh
from losh.core.media.pictures import read_image
from losh.core.runtime.files import atomic_write
from losh.errors import UserError, friendly
from losh.video_tool.chooser.presence import Evidence
from losh.video_tool.predict.clips import open_clip

CASES = Path(__file__).with_name("presence_cases.csv")
CASE, EVIDENCE = ["picture", "sentence", "present"], list(Evidence._fields)
MISS_COST = 2.0
"""Refusing a present thing counts this many times as much as masking an absent one."""
PRIOR, PRIOR_CASES = np.array([7.15, 1.45, -0.45, 8.8, 2.7]), 1200
"""The weights of release 0.5.0, and the cases behind them, whose evidence was not kept."""
RIDGE = 0.02
"""Keeps a weight near `PRIOR` if the cases leave it open, as photos leave that of `searched`."""


def read_cases(path: Path, columns: list[str]) -> pd.DataFrame:
    """Return the rows of a file of cases.

    Raises:
        UserError: it is missing, lacks a column, or lacks present or absent things.
    """
    if not path.is_file():
        raise UserError(f"{path} does not exist", "Give a CSV file of cases")
    rows = pd.read_csv(path)
    if missing := [name for name in columns if name not in rows]:
        advice = "Add it" if missing[0] in CASE else "Run with --measure FOLDER"
        raise UserError(f"{path} has no column {missing[0]}", advice)
    if {*rows["present"]} != {0, 1}:
        raise UserError(f"{path} needs present and absent things", "Set present to 1 or 0")
    return rows


def measure(cases: pd.DataFrame, folder: Path) -> pd.DataFrame:
    """Return the rows of some cases; one without any candidate gets a row without evidence."""
    model, rows = losh.load("losh_sam2"), []
    for picture, own in cases[CASE].drop_duplicates().groupby("picture", sort=False):
        path = folder / str(picture)
        is_photo = path.suffix.lower() in (".jpg", ".jpeg", ".png")
        frames = read_image(path)[None] if is_photo else open_clip(path)
        rankings = model.candidates(frames, list(own["sentence"]))
        for case, ranking in zip(own.to_numpy().tolist(), rankings, strict=True):
            judged = [one.cues for one in ranking.options if "text_match" in one.cues]
            found = sorted({tuple(round(cues[name], 4) for name in EVIDENCE) for cues in judged})
            best = [x for x in found if sum(min(np.subtract(y, x)) >= 0 for y in found) == 1]
            rows += [[*case, *evidence] for evidence in best or [[np.nan] * len(EVIDENCE)]]
    return pd.DataFrame(rows, columns=CASE + EVIDENCE)


def tables(rows: pd.DataFrame) -> tuple[np.ndarray, np.ndarray]:
    """Return the features [cases, candidates, 5], padded by repeats, and the truth [cases]."""
    groups = [own for _, own in rows.dropna().groupby(CASE)]
    most = max(map(len, groups))
    features = [[Evidence(*row).features for row in own[EVIDENCE].to_numpy()] for own in groups]
    padded = [own + own[:1] * (most - len(own)) for own in features]
    return np.array(padded), np.array([own["present"].iloc[0] == 1 for own in groups])


def fit(features: np.ndarray, present: np.ndarray, prior_cases: float = PRIOR_CASES) -> np.ndarray:
    """Return the weights with the least logistic loss on each case's best candidate.

    Args:
        prior_cases: as how many further cases the answers of `PRIOR` count.
    """
    share, believed = prior_cases / len(present), expit((features @ PRIOR).max(1))
    yes, no = MISS_COST * present + share * believed, ~present + share * (1 - believed)

    def loss(weights: np.ndarray) -> float:
        odds = (features @ weights).max(1)
        ridge = RIDGE * ((weights - PRIOR) ** 2).sum()
        return yes @ np.logaddexp(0, -odds) + no @ np.logaddexp(0, odds) + ridge

    options = {"xatol": 1e-5, "fatol": 1e-9, "maxiter": 20_000}
    return minimize(loss, PRIOR, method="Nelder-Mead", options=options).x


@friendly
def main() -> None:
    """Measure if asked, and fit."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--cases", type=Path, default=CASES)
    parser.add_argument("--measure", type=Path, metavar="FOLDER")
    parser.add_argument("--prior-cases", type=int, default=PRIOR_CASES, help="0 for other networks")
    options = parser.parse_args()
    if options.measure:
        rows = measure(read_cases(options.cases, CASE), options.measure)
        with atomic_write(options.cases) as part:
            rows.to_csv(part, index=False, lineterminator="\n")
    features, present = tables(read_cases(options.cases, CASE + EVIDENCE))
    weights = fit(features, present, max(options.prior_cases, 0)).round(2)
    passes = (features @ weights).max(1) >= 0
    print(f"WEIGHTS = {tuple(weights.tolist())}")
    print(f"{(present & ~passes).sum()} of {present.sum()} present things fall below the threshold")
    print(f"{(~present & passes).sum()} of {(~present).sum()} absent things reach it")


if __name__ == "__main__":
    main()
