"""The cost of a training that `losh doctor --gpu` prints: real steps on made-up clips."""

import re
import shutil
from pathlib import Path

import pytest
import torch
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import SIZES, save_frozen_encoders
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import ROOT, shipped, tiny_raw

from losh.commands import gpu_check
from losh.commands.cost import table, timing, weights
from losh.commands.doctor import print_gpu_check
from losh.core.configuration import check_params, parse_yaml
from losh.core.recipes import merge, read_recipe
from losh.train.trainer import Trainer

pytestmark = pytest.mark.integration
TEXT = SIZES | {"model_type": "roberta", "vocab_size": 500, "intermediate_size": 16}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """Return what writes the params.yaml of a project without data, and without a hub."""
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    shutil.copy(ROOT / "dvc.yaml", ".")
    monkeypatch.setattr(timing, "CLIPS", 1)
    monkeypatch.setattr(timing, "SECONDS", 0)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path / "hub"))

    def write(kind="a2d_sentences", **changes):
        raw = tiny_raw({"tiny": {"kind": kind}}, **{"train__batch_size": 2} | changes)
        Path("params.yaml").write_text(yaml.safe_dump(raw))

    return write


@pytest.fixture
def steps(monkeypatch):
    """The trainer and the padded clips of each step that was done."""
    done, step = [], Trainer._step

    def noted(trainer, loaded):
        done.append((trainer, loaded))
        return step(trainer, loaded)

    monkeypatch.setattr(Trainer, "_step", noted)
    return done


@pytest.fixture
def gpu(monkeypatch):
    """A pretend GPU, which other processes would not see."""
    monkeypatch.setattr(table, "_in_own_process", table._cost_or_fault)
    with pretend_gpu("cuda") as gpu:
        monkeypatch.setattr("torch.cuda.reset_peak_memory_stats", lambda _: setattr(gpu, "peak", 0))
        monkeypatch.setattr("torch.cuda.max_memory_allocated", lambda _: gpu.peak)
        yield gpu


def recipe(name):
    raw = shipped()
    merge(raw, read_recipe(name, ROOT / "recipes", parse_yaml))
    return check_params(raw)


@pytest.mark.parametrize(
    ("kind", "size", "annotated"),
    [("a2d_sentences", (48, 85), 1), ("refer_youtube_vos", (48, 85), 4), ("refcoco", (48, 64), 4)],
)
def test_clips_are_sized_and_annotated_as_their_dataset(kind, size, annotated, project, steps):
    project(kind)
    cost = timing.measure()
    for _, clips in steps:
        assert [clip.frames.shape for clip in clips] == [(4, *size, 3)] * 2
        assert all(clip.masks.shape[1] == annotated and clip.masks.any() for clip in clips)
        assert clips.parts[0].flow.valid.any() == (kind != "refcoco")
    assert len(steps) == 4 and steps[0][0].optimizer.state and cost.step_ms > 1
    assert cost.hours == pytest.approx(cost.plan.steps * cost.step_ms / 3.6e6, rel=0.01)
    assert {path.name for path in Path().iterdir()} <= {"dvc.yaml", "params.yaml"}


def test_nothing_pretrained_is_needed_and_frozen_stages_stay_frozen(project, steps, monkeypatch):
    monkeypatch.setitem(weights.ENCODERS, "roberta-base", TEXT)
    changes = {"model.backbone.checkpoint": "gone.pth", "train.start_from": "gone.safetensors"}
    changes["model.backbone.motion_channels"] = 0
    project(model__text_encoder="FacebookAI/roberta-base", train__backbone_frozen_stages=1)
    timing.measure(changes)
    model = steps[0][0].model
    stages = model.base.backbone.stage_modules()
    trained = [any(x.requires_grad for one in part for x in one.parameters()) for part in stages]
    assert trained == [False, True, True] and model.text_encoder.model.config.vocab_size == 500
    with one_line_error("model.text_encoder", "someone/else", "dvc repro check"):
        timing.measure({"model.text_encoder": "someone/else"})


@pytest.mark.parametrize(
    ("name", "millions"),
    [
        *{"roberta-base": 124.6, "roberta-large": 355.4, "bert-base-uncased": 109.5}.items(),
        *{"all-MiniLM-L6-v2": 22.7, "dinov2-small": 22.1, "dinov2-base": 86.6}.items(),
        ("siglip-base-patch16-224", 203.2),
    ],
)
def test_a_stand_in_has_the_size_of_its_model(name, millions):
    from transformers import AutoConfig, AutoModel

    with torch.device("meta"):
        model = AutoModel.from_config(AutoConfig.for_model(**weights.ENCODERS[name]))
    assert round(model.num_parameters() / 1e6, 1) == millions


def test_frozen_encoders_are_cached_and_clips_are_paired(project, steps, tmp_path):
    changes = {"train__augmentation__pairs__probability": 1.0, **save_frozen_encoders(tmp_path)}
    project("jhmdb_sentences", **changes)
    timing.measure()
    assert all(part.features for _, clips in steps for part in clips.parts)
    assert {len(clip.samples) for _, clips in steps for clip in clips} == {2}


def test_samwise_trains_its_adapters_on_a_random_sam2(project, steps):
    sam2 = {
        "model.backbone.name": "sam2_t",
        "model.backbone.checkpoint": "facebook/sam2-hiera-tiny",
    }
    small = {"frames.window": 2, "train.batch_size": 1, "train.backbone_learning_rate": 0.0}
    project("mevis")
    cost = timing.measure({"model.base": "samwise", "train.consistency.levels": [2]} | sam2 | small)
    trainer = steps[0][0]
    assert next(trainer.model.base.adapters.parameters()) in trainer.optimizer.state
    assert cost.step_ms > 1 and cost.hours is None


@pytest.mark.parametrize(
    ("name", "gpus", "clips", "count"),
    [
        ("losh_a2d_sentences", 4, 3, 70 * 1313),  # 15,747 samples, and the last batch is kept
        ("losh_a2d_sentences", 5, 3, 70 * 1313),
        ("sgmg_refer_youtube_vos", 1, 2, 6 * 37_447),
        ("referformer_pretrain_refcoco", 8, 8, 12 * ((120_624 + 120_191 + 80_512) // 64)),
        ("my_videos", 1, 4, 4 * 125),
        ("samwise_mevis", 2, 2, None),
    ],
)
def test_the_schedule_of_a_recipe_without_its_data(name, gpus, clips, count):
    plan = timing.plan_of(recipe(name), gpus)
    assert (plan.clips, plan.steps) == (clips, count)


def test_prepared_data_give_the_steps_and_the_size(project, steps, tiny_data):
    project(train__validation_fraction=0.0, train__batch_size=1, train__epochs=2)
    Path("data").symlink_to(tiny_data)
    plan = timing.measure().plan
    real = timing.ClipTraining(timing.project_params(), tiny_data)
    assert (plan.steps, plan.counted_from) == (2 * len(real.trained), "the prepared data")
    assert next(iter(steps[0][1])).frames.shape[1:3] != (48, 85)
    assert timing.plan_of(timing.project_params({"frames.window": 6})).steps == 2 * 15_747


def test_a_small_gpu_falls_back_as_a_training_does_or_is_refused(project, gpu):
    project()
    roomy = timing.measure()
    assert (roomy.micro_batch, roomy.checkpointing) == (2, False) and roomy.memory_gb > 0
    gpu.memory = 0.8e9 * roomy.memory_gb
    assert timing.measure().micro_batch == 1
    gpu.memory = 0.2e9 * roomy.memory_gb
    assert "does not fit into memory" in table._cost_or_fault({}, roomy.plan)


def test_memory_that_runs_out_in_a_step_lowers_the_micro_batch(project, monkeypatch):
    step = Trainer._step

    def limited(trainer, loaded):
        if trainer.task.micro_batch > 1:
            raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate more")
        return step(trainer, loaded)

    project()
    monkeypatch.setattr(Trainer, "_step", limited)
    assert timing.measure().micro_batch == 1


def test_doctor_prints_a_row_for_each_setting(project, gpu, steps, monkeypatch, capsys):
    def measure(changes, plan):
        if changes.keys() - {"train.precision"}:
            raise RuntimeError("no compiler\nat all")
        return timing.measure(changes, plan)

    project(train__precision="fp32")
    monkeypatch.setattr(table, "measure", measure)
    monkeypatch.setattr(gpu_check, "check_gpus", lambda: [("result", "GPU and CPU agree")])
    print_gpu_check()
    out = capsys.readouterr().out
    assert "GPU and CPU agree" in out and "2 clip(s) on each of 1 GPU" in out
    assert re.search(r"3 epoch\(s\) are [\d,]+ steps, by published counts", out)
    for name in ("as in params.yaml", "train.precision=bf16"):
        assert re.search(rf"^{name}( +[\d.]+){{3}} +\?( +[\d.]+){{3}}$", out, re.MULTILINE)
    for name in ("cuda_graphs", "compile"):
        assert re.search(rf"^train.{name}=true +fails here .*no compiler\)$", out, re.MULTILINE)
    types = dict.fromkeys(trainer.compute.dtype for trainer, _ in steps)
    assert [*types] == [torch.float32, torch.bfloat16]


def test_a_row_comes_back_from_its_own_process(project):
    project(model__text_encoder="gone/encoder", train__precision="fp32")
    *_, row = table.cost_lines()
    assert row.startswith("as in params.yaml") and "gone/encoder is not on this machine" in row


def test_a_project_that_trains_nothing_says_so(project):
    project(train__epochs=0, train__start_from="model.safetensors")
    (line,) = table.cost_lines()
    assert "trains no network" in line
