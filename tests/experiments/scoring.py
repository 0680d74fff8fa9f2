"""A project with a folder of squares, and `losh score` on it."""

import os
from pathlib import Path

import numpy as np
import pandas as pd
import yaml
from fixtures.own_folder_fixture import square
from fixtures.scored_datasets import score
from fixtures.tiny_training import store_dataset, tiny_raw
from PIL import Image

from losh.cli import main
from losh.core.configuration import load_params

FOLDER = Path("data/sources/d")
ROWS = (
    "a,the left square,1,test,looks",
    "a,the right disc,2,test,=moves",
    "bb,the red square,1,test,looks",
    "ccc,the square,1,train,",
)


def project(kind="folder", **changes):
    raw = tiny_raw({"d": {"kind": kind}}, train__datasets=["d"], evaluate__pictures=0, **changes)
    Path("params.yaml").write_text(yaml.safe_dump(raw))


def stage(model):
    os.environ["LOSH_D"] = str(FOLDER.absolute())
    store_dataset(Path.cwd(), Path("data"), "d", load_params().datasets["d"])
    return score(Path(model), keeps=True, **load_params().evaluate.model_dump())


def command(*names, folder=None, options=()):
    """Run the command; return its CSV."""
    given = [word for name in names for word in ("--model", str(name))]
    main(["score", *([str(folder)] if folder else []), *given, *options, "-o", "../t.csv"])
    as_text = {"model": str}  # a commit's name may be all digits
    return pd.read_csv("../t.csv", keep_default_na=False, na_values=[""], dtype=as_text)


def files():
    return {x: x.read_bytes() for x in Path().rglob("*") if x.is_file() and x.parts[0] != "scratch"}


def write_masks(name, videos, shift=lambda video: 0):
    """Write a method's masks of object 1, moved down by some of its eight rows."""
    for video in videos:
        (folder := Path(name, video, "0")).mkdir(parents=True)
        for t in range(4):
            Image.fromarray(255 * np.roll(square(1), shift(video), 0)).save(folder / f"{t}.png")
