"""LoSh's parts outside the workflow: short texts, SAM 3, and that the stages run the same code."""

import copy
import re
import runpy

import cv2
import pytest
import torch
import transformers
from fixtures import small_models as small
from fixtures.real_weights import needing
from fixtures.repository import ROOT

import losh
from losh.core.params.zero_shot import ZeroShotParams
from losh.core.runtime.hub import explained
from losh.errors import UserError
from losh.nn import LongShortAttention

LONG = "a man in black on the left riding a horse"


def test_a_string_gives_a_string_and_a_list_a_list(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert losh.shorten(LONG) == "a man in black on the left"
    assert losh.shorten([LONG, "a dog is running"], "subject") == ["a man in black", "a dog"]
    assert losh.shorten([]) == [] and not [*tmp_path.iterdir()]
    with pytest.raises(UserError, match=r"'subjects'.*subject_with_position"):
        losh.shorten(LONG, "subjects")
    for wrong in (None, b"a dog", [LONG, 3]):
        with pytest.raises(UserError, match="string"):
            losh.shorten(wrong)


@pytest.mark.parametrize(
    ("name", "loss"),
    [
        ("intersection_loss", "intersection"),
        ("consistency_loss", "consistency"),
        ("forward", "dice"),
    ],
)
def test_an_edit_of_each_public_part_changes_the_workflows_loss(name, loss, monkeypatch):
    model = small.small_model().eval()
    clips = small.small_clips(clips=1, frames=2, size=(40, 40), annotated=(1,))
    step = losh.TrainingStep(
        model, losh.Criterion(model.base, small.loss_params(), small.consistency_params())
    )
    texts, targets = small.sentence_ids((5,)), small.random_targets((1,), 1, (40, 40))
    batch = losh.TrainingBatch(clips, texts, texts, targets, small.random_flow(clips))
    owner = losh.nn.LongShortAttention if name == "forward" else losh.nn
    before, usual = step(batch)[loss], getattr(owner, name)
    assert step(batch)[loss] == before

    def edited(*arguments, **options):
        out = usual(*arguments, **options)
        return out + 1 if torch.is_tensor(out) else [x.flip(2) for x in out]

    monkeypatch.setattr(owner, name, edited)
    assert step(batch)[loss] != before


@pytest.fixture(scope="module")
def example():
    return runpy.run_path(str(ROOT / "examples/own_network.py"))


@pytest.mark.integration
def test_sam3_tells_equal_long_texts_apart_only_through_the_block(example, capsys):
    texts = ["the square is moving right"] * 2, losh.shorten(example["SENTENCES"])
    assert min(example["main"](*texts)) > 0.9
    checks = re.findall(r"(\S+) must be below (\S+)", capsys.readouterr().out)
    assert [float(moved) < float(still) / 2 for moved, still in checks] == [True, True]
    assert min(example["main"](*texts, attend=False)) <= 0.5


@pytest.mark.integration
@pytest.mark.parametrize("short", [["the square", "The square"], ["the red one", "the blue one"]])
def test_the_examples_filter_leaves_out_a_short_text_of_two_objects(short, example, monkeypatch):
    names, gradients = example["main"].__globals__, []

    def watched(long, of_short, counted, usual=names["joint_cost"]):
        of_short.register_hook(gradients.append)
        return usual(long, of_short, counted)

    monkeypatch.setitem(names, "joint_cost", watched)
    example["main"](example["SENTENCES"], short, attend=False, steps=1)
    assert gradients[0].any(1).tolist() == ["red" in short[0]] * 2


def test_the_page_shows_the_examples_filter():
    page, code = (
        (ROOT / x).read_text() for x in ("docs/own_network.md", "examples/own_network.py")
    )
    shown = re.findall(r"^    (def .*\n)    (    return .*)", page, re.MULTILINE)
    assert len(shown) == 2 and all(head in code and body in code for head, body in shown)


@pytest.mark.integration
def test_the_examples_block_is_saved_moved_and_copied_with_its_network(example):
    network, x = torch.nn.Sequential(torch.nn.Linear(8, 8)), torch.randn(4, 5, 8).double()
    plain = copy.deepcopy(network).double()
    example["add_cross_attention"](network[0], 8, 2)
    assert len(network.state_dict()) == 2 + 12
    twin = copy.deepcopy(network.double())
    torch.nn.init.ones_(network[0].long_short.long.norm.weight)
    assert torch.equal(twin(x), plain(x)) and not torch.allclose(network(x), plain(x))
    twin.load_state_dict(network.state_dict())
    assert torch.equal(twin(x), network(x))


@pytest.mark.integration
def test_the_examples_flow_leads_from_a_normalised_frame_to_its_neighbour(example):
    frame = torch.nn.functional.interpolate(torch.randn(1, 3, 12, 16), (96, 128), mode="bicubic")
    flow = example["dis_flow"](frame, frame.roll((-2, 5), (2, 3)))
    assert flow.flatten(2).median(2).values[0].tolist() == pytest.approx([5, -2], abs=0.2)


@pytest.mark.integration
@pytest.mark.parametrize("start", ["zero", "aligned"])
def test_transformers_gives_a_new_block_its_start_and_keeps_a_trained_one(start, tmp_path):
    class Host(transformers.BertModel):
        def __init__(self, config):
            super().__init__(config)
            self.block = LongShortAttention(8, 2, start=start)
            self.post_init()

    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 2, "vocab_size": 4}
    config = transformers.BertConfig(**sizes, num_hidden_layers=1)
    transformers.BertModel(config).save_pretrained(tmp_path / "plain")
    streams = torch.randn(2, 3, 5, 8)
    for host in (Host(config), Host.from_pretrained(tmp_path / "plain")):
        expected = LongShortAttention(8, 2, start=start)(*streams)
        torch.testing.assert_close(host.block(*streams), expected, atol=0, rtol=0)
        for layer in (host.block.long, host.block.short):
            assert 0.1 < layer.attention.in_proj_weight.std() < 1
    for weight in host.block.parameters():
        torch.nn.init.normal_(weight)
    host.save_pretrained(tmp_path / "trained")
    loaded = Host.from_pretrained(tmp_path / "trained").block
    torch.testing.assert_close(loaded.state_dict(), host.block.state_dict(), atol=0, rtol=0)


@pytest.mark.integration
@pytest.mark.parametrize(("inherits", "gain"), [(False, 0.25), (True, 0.5)])
def test_an_own_initialiser_sets_the_block_unless_it_calls_the_inherited_one(
    inherits, gain, tmp_path
):
    class Host(transformers.BertModel):
        def __init__(self, config):
            super().__init__(config)
            self.block = LongShortAttention(8, 2)
            self.post_init()

        def _init_weights(self, module):
            if inherits:
                super()._init_weights(module)
            if isinstance(module, torch.nn.LayerNorm) or not inherits:
                for weight in module.parameters(recurse=False):
                    torch.nn.init.constant_(weight, 0.25)

    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 2, "vocab_size": 4}
    config = transformers.BertConfig(**sizes, num_hidden_layers=1)
    transformers.BertModel(config).save_pretrained(tmp_path)
    for host in (Host(config), Host.from_pretrained(tmp_path)):
        assert (host.block.long.norm.weight == gain).all()
        assert all((weight == 0.25).all() != inherits for weight in host.block.parameters())


@pytest.mark.integration
@torch.no_grad()
def test_a_pretrained_detr_keeps_its_outputs_under_the_example_and_the_readme(example):
    name = ZeroShotParams().class_detector
    repository, _, revision = name.partition("@")
    with needing(name), explained(name):
        network = transformers.DetrForObjectDetection.from_pretrained(repository, revision=revision)
    picture = cv2.resize(cv2.imread(str(ROOT / "docs/pictures/jhmdb_model.jpg")), (320, 224))
    frames = (torch.from_numpy(picture).permute(2, 0, 1).flip(0) / 255 - 0.45) / 0.225
    frames = torch.stack([frames, frames.flip(2)])  # the second stands for the short stream

    def outputs():
        found = network(frames)
        return torch.cat([found.logits, found.pred_boxes], 2)

    before, layer = outputs(), network.model.encoder.layers[0]
    example["add_cross_attention"](layer, 256, 8)
    assert torch.equal(outputs(), before)
    for page in ("README.md", "docs/own_network.md"):
        made = re.search(r"LongShortAttention\(256[^)]*\)", (ROOT / page).read_text("utf-8"))
        layer.long_short = eval(made.group())
        assert torch.equal(outputs(), before), page
    layer.long_short = LongShortAttention(256, 8)
    assert (outputs() - before).abs().max() > 0.5
