"""Several processes: how many, what they share, what they learn, and how their errors are shown."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import torch
from fixtures.launched_training import finished, start_training, train_each
from fixtures.tiny_training import ROOT, tiny_params
from safetensors.torch import load_file

from losh.core.runtime import distributed
from losh.core.runtime.distributed import processes_wanted
from losh.errors import UserError
from losh.networks.losh.checkpoint import build_model


@pytest.mark.parametrize(("cores", "batch", "wanted"), [(16, 4, 2), (1, 4, 1), (16, 1, 1)])
def test_without_a_gpu_the_cores_and_the_batch_limit_the_processes(
    cores: int, batch: int, wanted: int, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.delenv("LOSH_PROCESSES", raising=False)
    monkeypatch.setattr(distributed, "pick_device", lambda: torch.device("cpu"))
    monkeypatch.setattr(distributed, "core_count", lambda: cores)
    assert processes_wanted(2, batch) == wanted
    monkeypatch.setenv("LOSH_PROCESSES", "5")
    assert processes_wanted(2, batch) == 5


def test_gpus_are_not_shared(monkeypatch):
    monkeypatch.setattr("torch.cuda.is_available", lambda: True)
    monkeypatch.setattr("torch.cuda.device_count", lambda: 2)
    monkeypatch.setattr("torch.cuda.get_device_capability", lambda gpu: (9, 0))
    monkeypatch.delenv("LOSH_DEVICE", raising=False)
    monkeypatch.setenv("LOSH_PROCESSES", "3")
    with pytest.raises(UserError, match="LOSH_PROCESSES is 3, and there are 2 GPUs"):
        processes_wanted()


@pytest.fixture(scope="module")
def alone(tiny_data: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A training of one epoch in one process."""
    out = tmp_path_factory.mktemp("alone")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_DEVICE", "cpu")
        train_each(out, tiny_data, [{"train__epochs": 1}])
    return out


@pytest.mark.integration
def test_two_processes_learn_what_one_does(alone: Path, tiny_data: Path, tmp_path: Path):
    torchrun = ["--standalone", "--nproc-per-node=2"]
    two = start_training(tmp_path, tiny_data, {"train__epochs": 1}, torchrun=torchrun)
    assert "2 process(es) on cpu" in finished(two)
    ours, theirs = (load_file(out / "model/last.safetensors") for out in (alone, tmp_path))
    assert ours.keys() == theirs.keys()
    # Sums in another order round otherwise, and AdamW turns rounding into steps of the rate.
    assert max(float((ours[name] - theirs[name]).abs().max()) for name in ours) <= 2e-3
    one, two = (json.loads((out / "metrics/train.json").read_text()) for out in (alone, tmp_path))
    assert one["loss"]["total"] == pytest.approx(two["loss"]["total"], rel=1e-3)
    assert one["validation"] == pytest.approx(two["validation"], abs=0.02)


@pytest.mark.integration
def test_two_processes_that_accumulate_both_learn_what_one_does(
    alone: Path, tiny_data: Path, tmp_path: Path
):
    env = {"LOSH_PROCESSES": "2", "LOSH_CLIPS_PER_DEVICE": "1", "KEEP_RANKS": "1"}
    output = finished(start_training(tmp_path, tiny_data, {"train__epochs": 1}, **env))
    assert "2 clip(s) per process and step, in micro-batches of 1 " in output
    first, second = (torch.load(tmp_path / f"rank{rank}.pt") for rank in range(2))
    torch.testing.assert_close(first, second, rtol=0, atol=0)
    params = tiny_params(train__epochs=1)
    torch.manual_seed(params.train.seed)
    start = dict(build_model(params.model, params.pipeline).named_parameters())
    one, trained = load_file(alone / "model/last.safetensors"), sorted(start.keys() & first.keys())
    learnt, *ranks = (
        torch.cat([(end[name] - start[name]).detach().flatten() for name in trained])
        for end in (one, first, second)
    )
    # Against the whole update: AdamW moves no weight by much more than the rate, right or wrong.
    assert all((of_rank - learnt).norm() < 0.01 * learnt.norm() for of_rank in ranks)


@pytest.mark.integration
def test_slow_curves_and_saves_are_no_stall(tiny_data: Path, tmp_path: Path):
    brief = {"train__epochs": 1, "train__steps_per_epoch": 1, "train__validation_fraction": 0}
    slow = {"LOSH_PROCESSES": "2", "LOSH_STALL_LIMIT": "6", "SLOW_DISK": "8"}
    assert "wrote the model" in finished(start_training(tmp_path, tiny_data, brief, **slow))


@pytest.mark.integration
@pytest.mark.integration
def test_two_processes_with_a_counter_write_a_lost_last_model(tiny_data: Path, tmp_path: Path):
    brief = {"train__epochs": 1, "train__steps_per_epoch": 1, "train__validation_fraction": 0}
    env = {"LOSH_PROCESSES": "2", "LOSH_STALL_LIMIT": "60", "COUNT_STEPS": "1"}
    finished(start_training(tmp_path, tiny_data, brief, **env))
    (last,) = tmp_path.glob("scratch/train/*/last.safetensors")
    before = last.read_bytes()
    last.unlink()
    finished(start_training(tmp_path, tiny_data, brief, **env))
    assert last.read_bytes() == before


def test_a_launcher_imports_no_network():
    code = "import runpy, sys; [*map(runpy.run_path, sys.argv[1:])]; print(*sys.modules)"
    scripts = (ROOT / f"stages/{name}.py" for name in ("train", "evaluate"))
    loaded = subprocess.check_output([sys.executable, "-c", code, *scripts], text=True).split()
    assert "torch" in loaded and not {"losh.networks.losh.losh", "torchvision"} & {*loaded}


LOSSES = {
    **dict.fromkeys(("reference", "focal", "dice", "encoder_reference"), "mttr"),
    **dict.fromkeys(("intersection", "consistency"), "train"),
}
"""Each loss, and the section of params.yaml that has its weight."""


def off(*losses: str) -> dict[str, float]:
    """The change of params.yaml that switches losses off."""
    return {f"{LOSSES[name]}__losses__{name}": 0.0 for name in losses}


OFF = {
    "reference heads off": off("reference", "encoder_reference"),
    "masks off": off("focal", "dice", "intersection"),
    "consistency alone": off(*(LOSSES.keys() - {"consistency"})),
    "encoder_reference alone": off(*(LOSSES.keys() - {"encoder_reference"})),
    "auxiliary off": {"train__losses__auxiliary": False},
    "frozen backbone": {"train__backbone_learning_rate": 0.0, **off("consistency")},
    "trained text encoder": {"train__text_encoder_learning_rate": 1e-4},
}
"""What can be switched off so that parts of the network get no gradient."""


@pytest.mark.integration
def test_two_processes_train_with_each_loss_and_rate_off(tiny_data: Path, tmp_path: Path):
    each = [{"train__epochs": 1, **changes} for changes in OFF.values()]
    # In parts of one clip: gradients are then awaited for the last part alone.
    process = start_training(
        tmp_path, tiny_data, *each, LOSH_CLIPS_PER_DEVICE="1", LOSH_PROCESSES="2"
    )
    output = finished(process)
    losses = [
        json.loads((tmp_path / str(i) / "metrics/train.json").read_text())["loss"]
        for i in range(len(OFF))
    ]
    assert all(loss["total"] >= 0 for loss in losses)
    assert set(losses[list(OFF).index("consistency alone")]) == {"consistency", "total"}
    assert "no loss trains base.reference_head\n" in output
    i = list(OFF).index("reference heads off")
    params = tiny_params(**each[i])
    torch.manual_seed(params.train.seed)
    start = dict(build_model(params.model, params.pipeline).named_parameters())
    end = load_file(tmp_path / str(i) / "model/last.safetensors")
    same = {name for name in start if torch.equal(start[name], end[name])}
    same = {name for name in same if not name.startswith("base.text_encoder.")}  # it is frozen
    assert same == {"base.reference_head.weight", "base.reference_head.bias"}
