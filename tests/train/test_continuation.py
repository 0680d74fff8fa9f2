"""A training goes on after more epochs are asked for, or after an edit that the user accepts."""

import re
import shutil
from contextlib import nullcontext
from functools import partial

import pytest
import torch
from fixtures.brief_training import run
from fixtures.dataset_fixtures import one_line_error
from fixtures.launched_training import stopped_at
from fixtures.tiny_training import tiny_params

from losh.core.reuse import cache_key
from losh.core.reuse.ast_digest import code_digest
from losh.core.runtime.compute import Compute
from losh.errors import UserError
from losh.train import building, optimizers, trainer
from losh.train.clip_training import ClipTraining
from losh.train.saved_runs import Run, recently_stopped

pytestmark = pytest.mark.integration

LOSS = "src/losh/train/criterion.py"


def outputs(out):
    files = [*out.glob("model/*"), out / "metrics/train.json", *out.glob("metrics/train/**/*.tsv")]
    return {file.relative_to(out): code_digest(file) for file in files}


@pytest.fixture
def edit(monkeypatch):
    def change(*names):
        def digest(path):
            return "edited" if any(map(path.match, names)) else code_digest(path)

        monkeypatch.setattr(cache_key, "code_digest", digest)

    return change


@pytest.fixture(scope="module")
def stopped_once(tiny_data, tmp_path_factory):
    out = tmp_path_factory.mktemp("stopped")
    with pytest.MonkeyPatch.context() as patch, stopped_at(2):
        patch.setenv("SLURM_JOB_ID", "7")
        run(out, tiny_data)
    return out


@pytest.fixture
def stopped(stopped_once, tmp_path):
    return shutil.copytree(stopped_once, tmp_path / "copy")


def accept(printed, monkeypatch):
    monkeypatch.setenv("LOSH_RESUME", re.findall(r"LOSH_RESUME=([\w-]+)", str(printed))[-1])


def test_more_epochs_give_the_bytes_of_one_run(tiny_data, tmp_path, monkeypatch):
    """The shorter run's best epoch is its last, which the longer one does not validate."""
    scores = iter([0.5, 0.9, 0.4, 0.5, 0.4])  # epochs 2 and 3; 4; then 2 and 4 of the whole run
    monkeypatch.setattr(ClipTraining, "validate", lambda *_: {"mean_iou": next(scores)})
    common = {"validation_fraction": 0.3, "validation_every": 2, "keep_every": 1}
    longer = common | {"epochs": 4, "milestones": [2, 3]}
    assert run(tmp_path / "parts", tiny_data, **common)[0]["best_epoch"] == 3
    shorter, model = outputs(tmp_path / "parts"), tmp_path / "parts/model"
    assert code_digest(model / "model.safetensors") == code_digest(model / "epoch_3.safetensors")
    summary, steps = run(tmp_path / "parts", tiny_data, **longer)
    assert steps == [4] and summary["best_epoch"] == 2
    assert code_digest(model / "model.safetensors") == code_digest(model / "epoch_2.safetensors")
    run(tmp_path / "whole", tiny_data, **longer)
    assert outputs(tmp_path / "parts") == outputs(tmp_path / "whole")
    assert run(tmp_path / "parts", tiny_data, **common)[1] == []
    assert outputs(tmp_path / "parts") == shorter


@pytest.mark.parametrize(
    ("first", "then", "why"),
    [
        ({"schedule": "cosine"}, {}, "train.schedule cosine"),
        ({"warmup_steps": 2}, {}, "warm-up took 1 step(s), and this one takes 2"),
        ({}, {"milestones": [1]}, "epoch 2 another learning rate"),
        ({}, {"epochs": 1}, "the end of epoch 1"),
        ({}, {"seed": 5}, ""),
    ],
)
def test_other_first_steps_start_over(first, then, why, tiny_data, tmp_path, capsys):
    run(tmp_path, tiny_data, epochs=2, **first)
    with stopped_at(1):
        run(tmp_path, tiny_data, **{"epochs": 4} | first | then)
    printed = capsys.readouterr().out
    assert why in printed and "resuming" not in printed


def test_an_edit_of_logging_or_of_the_tool_keeps_a_training(stopped, tiny_data, edit):
    edit("train/monitor.py", "train/curves.py", "media/containers.py", "media/tiles.py")
    summary, steps = run(stopped, tiny_data)
    assert steps == [3] and "code_changes" not in summary
    model = building.build_model(tiny_params().model, tiny_params().pipeline)
    every, text = (sum(x.numel() for x in m.parameters()) for m in (model, model.text_encoder))
    assert summary["parameters"] == {"all": every, "trained": every - text}


def test_an_edited_loss_starts_over_unless_the_user_goes_on(
    stopped, tiny_data, edit, monkeypatch, capsys
):
    edit(LOSS)
    with stopped_at(1):
        run(stopped, tiny_data)
    printed = capsys.readouterr().out
    assert f"starts over, because {LOSS} changed since step 2" in printed
    accept(printed, monkeypatch)
    for epochs, expected in ((3, [3]), (3, []), (4, [4])):
        summary, steps = run(stopped, tiny_data, epochs=epochs)
        assert steps == expected and summary["code_changes"] == [{"step": 2, "files": [LOSS]}]
    edit(LOSS, "train/consistency.py")
    with one_line_error("LOSH_RESUME does not name this edit", "train/consistency.py"):
        run(stopped, tiny_data, epochs=4)
    edit(LOSS)
    monkeypatch.setenv("LOSH_REUSE", "0")
    summary, steps = run(stopped, tiny_data)
    assert steps == [1, 2, 3] and "code_changes" not in summary


def test_an_abandoned_training_stays_so_when_its_successor_is_removed(
    stopped, tiny_data, edit, monkeypatch, capsys
):
    edit(LOSS)
    run(stopped, tiny_data)
    (successor,) = stopped.glob("scratch/train/*/last.safetensors")
    shutil.rmtree(successor.parent)  # as after four more trainings
    capsys.readouterr()
    edit("train/consistency.py")
    monkeypatch.setenv("SLURM_JOB_ID", "8")  # which refuses to pass over a recent stop
    assert run(stopped, tiny_data)[1] == [1, 2, 3]
    assert "LOSH_RESUME" not in capsys.readouterr().out
    edit()
    with stopped_at(3):  # its user goes back to it
        run(stopped, tiny_data)
    assert "resuming at step 2" in capsys.readouterr().out
    assert len(recently_stopped([*map(Run.read, stopped.glob("scratch/train/[!.]*"))])) == 1


@pytest.mark.parametrize("ending", [nullcontext, partial(stopped_at, 3)])
def test_a_training_with_all_its_steps_is_never_kept_across_an_edit(
    ending, stopped, tiny_data, edit, monkeypatch, capsys
):
    with ending():
        run(stopped, tiny_data)
    edit(LOSS)
    with stopped_at(1):
        run(stopped, tiny_data)
    printed = capsys.readouterr().out
    assert f"{LOSS} changed" in printed and "LOSH_RESUME" not in printed
    before, now = sorted(map(Run.read, stopped.glob("scratch/train/[!.]*")), key=lambda r: r.saved)
    accept(now.resume_setting(before), monkeypatch)  # as an earlier release printed it
    summary, steps = run(stopped, tiny_data)
    assert steps == [2, 3] and "code_changes" not in summary


def test_a_key_that_is_new_since_the_stop_is_recorded(
    stopped, tiny_data, edit, monkeypatch, capsys
):
    (before,) = map(Run.read, stopped.glob("scratch/train/[!.]*"))
    key = {
        "train.losses.auxiliary": before.inputs["parameters"]["train"]["losses"].pop("auxiliary")
    }
    before.write()
    edit(LOSS)
    with stopped_at(1):
        run(stopped, tiny_data)
    accept(printed := capsys.readouterr().out, monkeypatch)
    summary, steps = run(stopped, tiny_data)
    assert "(new: train.losses.auxiliary)" in printed and steps == [3]
    assert summary["code_changes"] == [{"step": 2, "files": [LOSS], "keys": key}]


def test_a_job_never_starts_over_unattended(stopped, tiny_data, edit, monkeypatch):
    monkeypatch.setenv("SLURM_JOB_ID", "7")
    monkeypatch.setenv("SLURM_RESTART_COUNT", "1")
    with one_line_error("unattended", "train.seed was"):
        run(stopped, tiny_data, seed=5)
    edit(LOSS)
    monkeypatch.setenv("LOSH_REUSE", "0")  # as the job was submitted, before the edit
    with one_line_error("unattended", LOSS):
        run(stopped, tiny_data)
    monkeypatch.delenv("LOSH_REUSE")
    monkeypatch.delenv("SLURM_RESTART_COUNT")
    monkeypatch.setenv("SLURM_JOB_ID", "8")
    with pytest.raises(UserError, match="unattended") as refusal:
        run(stopped, tiny_data)
    accept(refusal.value, monkeypatch)
    with stopped_at(3):
        run(stopped, tiny_data)
    monkeypatch.setenv("SLURM_RESTART_COUNT", "1")
    summary, steps = run(stopped, tiny_data)
    assert not steps and summary["code_changes"] == [{"step": 2, "files": [LOSS]}]


def test_a_state_of_another_network_is_refused(stopped, tiny_data, monkeypatch):
    build = building.build_model

    def with_gate(*params):
        model = build(*params)
        model.base.gate = torch.nn.Linear(2, 2)
        return model

    monkeypatch.setattr(building, "build_model", with_gate)
    with one_line_error("does not fit", "base.gate"):
        run(stopped, tiny_data)


def test_a_checkpoint_overrides_no_setting_of_the_run(stopped, tiny_data, monkeypatch):
    monkeypatch.setattr(optimizers, "AdamW", partial(optimizers.AdamW, eps=1e-3))
    monkeypatch.setattr(Compute, "choose", lambda *_: Compute(dtype=torch.float16))
    assert run(stopped, tiny_data)[1] == [3]
    state = torch.load(next(stopped.glob("scratch/train/*/state.pt")))
    assert {group["eps"] for group in state["optimizer"]["param_groups"]} == {1e-3}
    assert state["scaler"]["scale"] >= trainer.INITIAL_SCALE / 2
