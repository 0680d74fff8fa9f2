"""The public interface for a loop of one's own, its example, and docs/debugging.md."""

import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
import torch
import yaml
from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import BASES, ROOT, tiny_params, tiny_raw
from torch.utils.data import DataLoader

import losh
from losh.core.recipes import use_recipe
from losh.data.clips.batches import GlobalBatches
from losh.evaluate.evaluation import evaluate
from losh.train import training
from losh.train.trainer import Trainer

EXAMPLE = ROOT / "examples/plain_training.py"


@pytest.fixture
def project(copied_data, monkeypatch):
    """A folder as after `make run`."""
    monkeypatch.chdir(copied_data.parent)
    raw = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, model__base="sgmg", train__batch_size=2)
    Path("params.yaml").write_text(yaml.safe_dump(raw))


@pytest.mark.parametrize(
    ("base", "text_rate"),
    [("mttr", 0.0), pytest.param("sgmg", 1e-4, marks=pytest.mark.integration)],
)
def test_the_loss_on_a_batch_equals_the_stages(base, text_rate, tiny_data, tmp_path, monkeypatch):
    changes = {"model__base": base, "train__text_encoder_learning_rate": text_rate}
    changes |= {"train__epochs": 1, "train__steps_per_epoch": 1, "train__precision": "fp32"}
    params, forward, seen = tiny_params(**changes), Trainer._forward, []

    def recording(*arguments):
        state = torch.get_rng_state()
        seen.append((state, losses := forward(*arguments)))
        return losses

    monkeypatch.setattr(Trainer, "_forward", recording)
    training.train(
        params, tmp_path / "model", tmp_path / "metrics", tiny_data, tmp_path / "scratch"
    )
    state, expected = seen[-1]

    torch.manual_seed(params.train.seed)
    network = losh.build_network(params)
    dataset = losh.TrainingClips(params, network, tiny_data)
    order = GlobalBatches(["tiny"] * len(dataset), 4, params.train.seed, steps=1).epoch(0)
    (batch,) = DataLoader(dataset, batch_sampler=list(order), collate_fn=dataset.collate)
    torch.set_rng_state(state)  # for dropout
    losses = losh.build_criterion(params, network)(network(*batch[:3]), *batch[3:])
    assert {"consistency", "intersection"} < losses.keys()
    torch.testing.assert_close(losses, expected, rtol=1e-4, atol=1e-6)


def test_the_example_saves_a_trained_model_that_evaluate_scores(project):
    text = EXAMPLE.read_text()
    assert len(text.splitlines()) <= 60 and not re.search(r"(from|import) losh\.", text)
    runpy.run_path(str(EXAMPLE))["main"](2)
    params, file = losh.load_params(), Path("checkpoints/plain.safetensors")
    torch.manual_seed(params.train.seed)
    before, after = losh.build_network(params), losh.load_network(file)
    assert not torch.equal(before.base.queries.weight, after.base.queries.weight)
    assert evaluate("tiny", params.evaluate, model=file)["samples"] > 0
    losh.save_network(after, "again.safetensors")
    assert Path("again.safetensors").read_bytes() == file.read_bytes()


def test_workers_draw_other_augmentations_in_each_epoch(project):
    params = losh.load_params(overrides={"train.augmentation.colour.probability": 1.0})
    network = losh.build_network(params)
    for augment in (True, False):
        dataset = losh.TrainingClips(params, network, augment=augment)
        loader = DataLoader(dataset, sampler=[0], num_workers=1, collate_fn=dataset.collate)
        (first,), (second,) = loader, loader
        assert torch.equal(first.clips.frames, second.clips.frames) != augment
    moved = first.to("meta")
    assert moved.clips.frames.is_meta and moved.flow.forward.is_meta and moved.long.ids.is_meta
    assert moved.flow.valid.is_cpu and moved.targets[0].visible.is_cpu


def test_a_recipe_gives_what_losh_recipe_writes(project):
    use_recipe("losh_a2d_sentences", ROOT / "recipes", Path("written.yaml"))
    assert losh.load_params(recipe="losh_a2d_sentences") == losh.load_params("written.yaml")
    with one_line_error("train.flipp"):
        losh.load_params(overrides={"train.flipp": 0})
    with one_line_error("video tool"):
        losh.build_network(losh.load_params(recipe="losh_objects"))
    params = losh.load_params(overrides={"frames.window": 6})
    with one_line_error("frames.window is 6", "windows of 4"):
        losh.TrainingClips(params, losh.build_network(params))


@pytest.mark.parametrize("base", BASES)
def test_a_loss_can_read_the_queries_and_both_texts(base, tiny_data):
    params = tiny_params(model__base=base)
    network = losh.build_network(params)
    dataset = losh.TrainingClips(params, network, tiny_data)
    output = network(*dataset.collate([dataset[0], dataset[1]])[:3])
    for layer in (output.long[-1], output.short[0]):
        assert layer.queries.shape == (*layer.scores.shape[:3], 16) and layer.queries.requires_grad
    long, short = output.texts
    assert long.words.shape[::2] == (2, 16) and (~long.pad).sum() > (~short.pad).sum()


def test_a_model_file_knows_how_its_short_texts_are_made(tmp_path, capsys):
    file = tmp_path / "model.safetensors"
    network = losh.build_network(tiny_params(short_text__mode="subject"))
    losh.save_network(network, file)
    assert losh.load(file).settings.mode == "subject"
    assert losh.load(file, settings=losh.Settings(rule="mean")).settings.mode == "subject"
    assert "note" not in capsys.readouterr().err
    chosen = losh.Settings(mode="subject_with_position")
    assert losh.load(file, settings=chosen).settings.mode == "subject_with_position"
    assert "trained with short_text.mode subject" in capsys.readouterr().err
    assert repr(chosen) != repr(losh.Settings()), "a batch's receipts must differ"
    del network.config["short_text_mode"]  # as in earlier files
    losh.save_network(network, file)
    assert losh.load(file).settings.mode == "subject_with_position"


def test_an_error_in_a_networks_code_is_not_blamed_on_the_file(untrained, monkeypatch):
    monkeypatch.setattr(losh.LoSh, "__init__", lambda *_: {}["gelu"])
    with pytest.raises(KeyError, match="gelu"):
        losh.load(untrained)


def test_the_reference_names_all_of_it_and_the_import_is_instant():
    page = (ROOT / "docs/reference/python.md").read_text()
    ours = [name for name, module in losh._PLACES.items() if "video_tool" not in module]
    assert [name for name in ours if name not in page or not getattr(losh, name)] == []
    code = "import losh, sys; sys.exit(bool({'torch', 'pydantic', 'numpy'} & {*sys.modules}))"
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.integration
def test_the_snippets_of_the_page_on_debugging(project, capsys):
    page, names = (ROOT / "docs/debugging.md").read_text(), {}
    for snippet in re.findall(r"```python\n(.*?)```", page, re.DOTALL):
        exec(snippet, names)
    assert names["history"][-1] < 0.8 * names["history"][0]
    assert Path("batch.png").stat().st_size > 10_000
    assert "aten::" in capsys.readouterr().out
