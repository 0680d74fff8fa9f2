"""On a user's folder a network learns to give no mask where the sentence's object is absent."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from fixtures import tiny_training
from fixtures.drawn_clip import SHORT, draw_clip
from fixtures.small_models import criterion_of, random_targets, run, small_model
from fixtures.study import write_folder
from fixtures.tiny_training import TINY_FRAMES, constant_flow, store_dataset, tiny_raw

import losh
from losh.commands.upgrade_data import upgrade_data
from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.core.runtime.hashes import sha256_of
from losh.data.train_data import artefact_files, describe_train_data
from losh.train.run_folder import planned_run
from losh.train.saved_runs import STATE, Run
from losh.train.training import train

LABELLED = (1, 6)


def clip_of(number):
    """One of the two shapes leaves after four of the eight frames."""
    return draw_clip(number, 8, absent={1 + number % 2: {4, 5, 6, 7}})


def prepared(root, monkeypatch, steps=200, labelled=LABELLED, **changes):
    """Store a folder in root/data; return the parameters."""
    # With a third of these clips, a processor's rounding decides whether false pixels remain.
    clips = {f"v{n}": ((clip := clip_of(n)).frames, clip.objects) for n in range(0, 72, 3)}
    rows = [f"{name},{text},train,{one}" for name in clips for one, text in SHORT.items()]
    write_folder(root / "source", clips, rows, lambda _, t: t in labelled)
    monkeypatch.setenv("LOSH_D", str(root / "source"))
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(tiny_training, "TINY_FRAMES", TINY_FRAMES.model_copy(update={"window": 1}))
    store_dataset(root, data := root / "data", "d", FolderParams(kind="folder"))
    constant_flow(data, "d")
    describe_train_data(["d"], data / "train_data.json", data)
    values = {
        "train__datasets": ["d"],
        "train__epochs": 1,
        "train__steps_per_epoch": steps,
        "train__batch_size": 4,
        "frames__window": 1,
        "model__base": "sgmg",
        "train__learning_rate": 3e-3,
        "train__backbone_learning_rate": 2e-3,
        "train__schedule": "cosine",
        "train__flip": 0,
        "train__expressions_per_window": 2,
        "train__validation_fraction": 0,
        "train__losses__consistency": 0,
        "train__losses__intersection": 0,
        "model__short_stream": False,
    }
    return check_params(tiny_raw({"d": {"kind": "folder"}}, **values | changes))


def trained(root, monkeypatch, steps=200, **changes):
    params = prepared(root, monkeypatch, steps, **changes)
    train(params, root / "model", root / "metrics", root / "data", root / "scratch")
    return losh.load(str(root / "model/model.safetensors"))


def scores(model):
    """Return the mean IoU of shown objects in new clips, and the pixels masked for absent ones."""
    shown, absent = [], []
    for clip in map(clip_of, range(1, 25, 3)):
        for one, text in SHORT.items():
            mask, truth = model.segment(clip.frames[6:7], text)[0], clip.objects[6] == one
            if truth.any():
                shown.append((mask & truth).sum() / (mask | truth).sum())
            else:
                absent.append(mask.sum())
    return np.mean(shown), [*map(int, absent)]


@pytest.mark.slow
@pytest.mark.parametrize("base", ["sgmg", "mttr"])
def test_a_network_learns_to_mask_nothing_where_the_object_is_absent(base, tmp_path, monkeypatch):
    iou, false_pixels = scores(trained(tmp_path, monkeypatch, model__base=base))
    assert iou > 0.7 and false_pixels == [0] * 8


@pytest.mark.parametrize("absence", [True, False])
def test_mttr_learns_no_other_object_where_its_best_mask_must_be_empty(absence):
    model, (target, shown) = small_model(), random_targets((2, 2))
    target.masks[target.referred] = False
    absent = replace(target, visible=torch.zeros(2, dtype=torch.bool))
    alone = replace(absent, masks=absent.masks[-1:], referred=0)
    criterion, output = criterion_of(model), run(model)
    criterion.absence = absence  # off on published datasets, whose losses stay

    def total(*targets):
        return criterion(output, [*targets])["total"].item()

    assert (total(absent, shown) == total(alone, shown)) == absence
    assert total(absent, shown) != total(absent, replace(shown, masks=shown.masks[-1:], referred=0))


@pytest.mark.parametrize("release", ["0.17.0", "0.18.0"])
@pytest.mark.parametrize("labelled", [(1, 2), LABELLED])
def test_after_an_upgrade_a_checkpoint_resumes_only_on_the_same_samples(
    release, labelled, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    params, data = prepared(tmp_path, monkeypatch, labelled=labelled), tmp_path / "data"
    new = planned_run(params, data, tmp_path / "scratch")
    inputs, has_absent = new.inputs | {"code": release}, labelled == LABELLED
    if release == "0.17.0":
        whole = {part: sha256_of(file) for part, file in artefact_files("d", data).items()}
        inputs["data"] = {"datasets": {"d": whole}}
    elif has_absent:
        inputs["use of frames without the object"] = True
    (old := Run(new.folder.with_name("old"), inputs)).write()
    (old.folder / STATE).touch()
    monkeypatch.setattr("losh.commands.upgrade_data.load_params", lambda _: params)
    upgrade_data(tmp_path / "params.yaml")
    assert bool(new.similar()) == (release == "0.18.0" or not has_absent)
