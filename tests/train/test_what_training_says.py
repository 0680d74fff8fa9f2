"""Training says what it did: held-out videos, a shortened warm-up, skipped steps, a new start."""

import json
import os
import shutil
import signal

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.own_folder_fixture import ROWS, make_own_folder, write_rows
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import store_dataset, tiny_params, tiny_raw

from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.core.runtime.files import write_json
from losh.data.train_data import describe_train_data
from losh.train import training
from losh.train.clip_training import ClipTraining
from losh.train.criterion import Criterion
from losh.train.features.compute import compute_features
from losh.train.trainer import Trainer

# walk: two steps an epoch. ride: one, if it is trained on.
BRIEF = {"train__epochs": 1, "train__batch_size": 1, "train__losses__consistency": 0.0}


def own_data(root, split_of_ride):
    folder = make_own_folder(root / "clips")
    write_rows(folder, *ROWS[:3], f"ride,the red square,1,{split_of_ride},", ROWS[4])
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_WORKERS", "1")
        patch.setenv("LOSH_TINY", str(folder))
        store_dataset(root, root / "data", "tiny", FolderParams(kind="folder"))
    write_json(root / "data/flow/tiny/index.json", {"videos": {}})
    describe_train_data(["tiny"], root / "data/train_data.json", root / "data")
    return root / "data"


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return own_data(tmp_path_factory.mktemp("own"), "valid")


def params_of(**changes):
    return check_params(tiny_raw({"tiny": {"kind": "folder"}}, **BRIEF | changes))


def run(out, data, **changes):
    params = params_of(**changes)
    return training.train(params, out / "model", out / "metrics", data, out / "scratch")


@pytest.mark.integration
def test_the_split_valid_chooses_the_epoch_and_all_of_train_is_trained_on(data, tmp_path, capsys):
    summary = run(tmp_path, data, train__validation_fraction=0.1)
    assert summary["held_out"] == {"tiny": {"valid": ["ride"]}}
    assert "mean_iou" in summary["validation"] and summary["steps"] == 2
    assert "the epoch is chosen on the split valid of tiny: ride" in capsys.readouterr().out


@pytest.mark.integration
def test_whole_videos_of_valid_have_cached_features(data, tmp_path):
    light = save_frozen_encoders(tmp_path / "encoders")
    data = shutil.copytree(data, tmp_path / "data")
    index = compute_features("tiny", params_of(**light), data, tmp_path / "scratch")
    assert index["videos"].keys() == {"walk", "ride", "jump"}  # the last is scored whole
    assert "mean_iou" in run(tmp_path, data, **light)["validation"]


@pytest.mark.integration
def test_held_out_training_videos_are_named(tmp_path, capsys):
    summary = run(tmp_path, own_data(tmp_path, "train"), train__validation_fraction=0.1)
    (video,) = summary["held_out"]["tiny"]["train"]
    assert summary["steps"] == {"walk": 1, "ride": 2}[video]
    assert f"held out of train of tiny: {video}" in capsys.readouterr().out


@pytest.mark.integration
def test_it_says_so_if_valid_chooses_nothing(data, tmp_path, capsys):
    summary = run(tmp_path, data, train__validation_fraction=0.0)
    assert summary["validation"] == {} and "held_out" not in summary
    assert "split valid of tiny does not choose the epoch" in capsys.readouterr().out
    assert summary["training_data"]["tiny"].startswith("2 expressions of 1 video, ")
    curve = tmp_path / "metrics/train/plots/metrics/validation/mean_iou.tsv"
    assert curve.read_text() == "step\tmean_iou\n", "`dvc plots` fails without it"


@pytest.mark.integration
def test_a_short_training_reaches_its_rate(data, tmp_path, capsys):
    changes = {"train__warmup_steps": 50, "train__milestones": [], "train__learning_rate": 0.001}
    run(tmp_path, data, train__epochs=4, train__validation_fraction=0.0, **changes)
    rates = (tmp_path / "metrics/train/plots/metrics/rate/main.tsv").read_text().split()[3::2]
    assert rates == ["0.001"] * 4
    assert (
        "is 50, but the training has only 8 step(s): it warms up for 2" in capsys.readouterr().out
    )


@pytest.mark.integration
def test_a_diverged_training_fails_each_time_it_is_run(data, tmp_path):
    changes = {"train__learning_rate": 1e9, "train__warmup_steps": 0, "train__on_error": "skip"}
    for _ in range(2):
        with one_line_error("diverged", "all 2 step(s) of epoch 2", "train.learning_rate"):
            run(tmp_path, data, train__epochs=5, train__validation_fraction=0.0, **changes)
    assert not (tmp_path / "model").exists()


@pytest.mark.integration
def test_a_training_that_skipped_most_steps_fails(tmp_path, monkeypatch):
    whole, factors = Criterion.__call__, iter([1, 1, float("nan"), float("nan")])  # 1 is a trial

    def poisoned(self, *arguments):
        losses = whole(self, *arguments)
        return losses | {"total": losses["total"] * next(factors)}

    monkeypatch.setattr(Criterion, "__call__", poisoned)
    data = own_data(tmp_path, "train")
    with one_line_error("diverged", "2 of 3 steps were skipped"):
        run(tmp_path, data, train__on_error="skip", train__validation_fraction=0.0)


@pytest.mark.parametrize(("scale", "cause"), [(2.0**16, "dropped 2 of 2"), (2.0**-9, "diverged")])
def test_fp16_skips_gradients_that_no_scale_makes_finite(scale, cause, data, tmp_path, monkeypatch):
    whole = Trainer.run_epoch

    def poisoned(trainer, bar):
        trainer.scaled, trainer.scaler = True, torch.amp.GradScaler("cpu", scale)
        for weight in trainer.optimizer.param_groups[0]["params"]:
            weight.register_hook(lambda gradient: gradient + torch.inf)
        return whole(trainer, bar)

    monkeypatch.setattr(Trainer, "run_epoch", poisoned)
    changes = {"train__on_error": "skip", "train__validation_fraction": 0.0}
    with one_line_error(cause, "train.precision"):
        run(tmp_path, data, **changes)


@pytest.mark.integration
def test_starting_over_after_a_stop_names_what_differs(data, tmp_path, monkeypatch, capsys):
    whole = Trainer._save_if_due

    def interrupted(trainer):
        os.kill(os.getpid(), signal.SIGINT)
        whole(trainer)

    def stopped(**changes):
        with pytest.raises(SystemExit):
            run(tmp_path, data, train__epochs=3, **changes)
        return capsys.readouterr().out

    monkeypatch.setattr(Trainer, "_save_if_due", interrupted)
    data = shutil.copytree(data, tmp_path / "data")
    assert "starts over" not in stopped()
    (first,) = tmp_path.glob("scratch/train/*/state.pt")
    printed = stopped(train__batch_size=2, mttr__losses__dice=3.0)
    assert "train.batch_size was 1 and is 2" in printed and "mttr.losses.dice was" in printed
    assert f"kept in {first.parent}" in printed
    printed = stopped()
    assert "resuming at step 1" in printed and "starts over" not in printed
    (data / "train_data.json").write_text(json.dumps({"datasets": {}}))
    assert "differs: the data changed. It is kept" in stopped()


@pytest.mark.parametrize("tf32", [True, "convolutions", False])
def test_tf32_holds_during_the_training_alone(tf32, data, tmp_path, monkeypatch):
    seen = []

    def switches() -> tuple[bool, bool]:
        return torch.backends.cuda.matmul.allow_tf32, torch.backends.cudnn.allow_tf32

    def run_epoch(*_):
        seen.append(switches())
        raise SystemExit

    monkeypatch.setattr(Trainer, "run_epoch", run_epoch)
    with pretend_gpu("cuda"), pytest.raises(SystemExit):
        run(tmp_path, data, train__tf32=tf32)
    assert seen == [(tf32 is True, bool(tf32))] and switches() == (False, True)


@pytest.mark.integration
def test_the_metrics_record_that_the_embedded_start_did_not_fit(data, tmp_path):
    run(tmp_path, data, train__start_from="embedded")
    recorded = json.loads((tmp_path / "metrics/train.json").read_text())
    assert recorded["dropped_start"] == "model.base sgmg"


def test_a_training_that_validates_only_its_last_epoch_does_not_say_that_it_chooses(tiny_data):
    for every, chooses in ((1, True), (2, True), (3, False), (5, False)):
        notes = str(ClipTraining(tiny_params(train__validation_every=every), tiny_data).notes)
        assert ("is chosen" in notes) == chooses == ("the only one validated" not in notes)
