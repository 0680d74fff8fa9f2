"""What a training on a folder reads: its steps, its samples and the filter."""

import os

import numpy as np
import pytest
from fixtures.own_folder_fixture import make_squares, square
from fixtures.tiny_training import constant_flow, store_dataset, tiny_params, tiny_raw

import losh
from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.core.runtime.distributed import Processes
from losh.data.train_data import describe_train_data
from losh.short_text.matching import also_fits
from losh.train.building import read_samples
from losh.train.training import global_batches, train

GIRLS = [
    "yard,a girl is running,1,train,",
    "yard,the girl in a coat is walking,2,train,",
    "park,a red ball is rolling,1,train,",
    "park,the red ball is jumping,2,train,",
    "hall,a cup is falling,1,train,",
    "hall,a cup and a plate are falling,1+2,train,",
]


def folder(root, rows, **changes):
    os.environ["LOSH_D"] = str(make_squares(root / "source", *rows, masked=(0, 2)))
    store_dataset(root, root / "data", "d", FolderParams(kind="folder"))
    changes |= {"train__datasets": ["d"], "train__validation_fraction": 0.0, "train__epochs": 1}
    changes |= {"train__steps_per_epoch": 1, "train__losses__consistency": 0.0}
    return check_params(tiny_raw({"d": {"kind": "folder"}}, **changes))


@pytest.mark.parametrize(
    ("short", "other", "fits"),
    [
        ("a red ball", "The red ball.", True),
        ("man in t-shirt", "a man in a t shirt", True),
        ("a girl", "a girl in a coat", True),
        ("a ball", "an orange ball on the left", True),
        ("a man on the right", "man in a blue jacket on the right", True),
        ("a girl in a coat", "a girl", False),
        ("a coat", "a girl in a coat", False),
        ("the hat", "a man wearing a hat", False),
        ("a man", "a woman", False),
        ("the man", "the man's dog", False),
        ("player A", "player B", False),
        ("a red ball", "a blue ball", False),
    ],
)
def test_a_short_text_fits_an_object_whose_text_only_adds_words(short, other, fits):
    assert also_fits(short, other) is fits


@pytest.mark.parametrize("policy", ["skip", "union", "released"])
def test_only_the_filter_takes_texts_that_are_not_equal(policy, tmp_path):
    params = folder(tmp_path, GIRLS, train__losses__ambiguous_short=policy)
    found = {one.short: one.alike for one in read_samples(params, tmp_path / "data").trained}
    taken = {"a girl": ("2",), "a red ball": ("2",), "the red ball": ("1",)}
    assert len(found) == len(GIRLS)
    assert {text: x for text, x in found.items() if x} == (taken if policy == "skip" else {})


@pytest.mark.parametrize(("policy", "alike"), [("skip", [[1], []]), ("union", [[], []])])
def test_an_own_loop_has_the_same_filter(policy, alike):
    params = tiny_params(train__losses__ambiguous_short=policy)
    make = losh.ClipMaker(params, losh.build_network(params), split="validation")
    masks = np.stack([[square(1)] * 4, [square(2)] * 4])
    texts = ["a girl", "the girl in a coat"]
    assert make(np.zeros((4, 48, 64, 3), np.uint8), texts, masks, short=texts).alike == alike


@pytest.mark.parametrize(
    ("rows", "share"),
    [
        # Of four samples, the filter leaves the one whose frame shows no other ball.
        (GIRLS[2:4], 1 / 4),
        (["yard,ball,1,train,", "yard,the disc,2,train,"], 0),
    ],
)
def test_a_training_counts_its_short_texts(rows, share, tmp_path, capsys):
    params = folder(tmp_path, rows, train__losses__ambiguous_short="skip")
    constant_flow(data := tmp_path / "data", "d")
    describe_train_data(["d"], data / "train_data.json", data)
    summary = train(params, *(tmp_path / x for x in ("model", "metrics", "data", "scratch")))
    printed = capsys.readouterr().out
    assert summary["shortened_samples"] == pytest.approx(share, abs=1e-4)
    assert ("short texts change only 0.0%" in printed) == (not share)
    assert "train: 4 samples" in printed and "left out" not in printed


@pytest.mark.parametrize(("windows", "steps"), [(2, 230), (10, 230), (919, 230), (8000, 2000)])
def test_the_recipe_repeats_a_few_clips_and_sees_each_of_thousands(windows, steps):
    options = losh.load_params(recipe="my_clips_dinov2").train
    batches = global_batches(["my_clips"] * windows, options, Processes(0, 1, "cpu"))
    seen = {request.index for batch in batches.epoch(0) for request in batch}
    assert batches.steps == steps and len(seen) == windows


def test_the_recipe_has_the_measured_network_and_all_of_losh():
    ours, measured = (losh.load_params(recipe=x) for x in ("my_clips_dinov2", "losh_jhmdb_dinov2"))
    assert (ours.model, ours.pipeline) == (measured.model, measured.pipeline)
    assert ours.train.losses == measured.train.losses and ours.train.consistency_has_weights
    assert not ours.flow.has_weights and [*ours.datasets] == ["my_clips"]
