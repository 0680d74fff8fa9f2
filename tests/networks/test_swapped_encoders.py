"""Other backbones, text encoders and weight files, and starts that lack them."""

import json
import shutil
from argparse import Namespace
from pathlib import Path
from string import ascii_lowercase

import numpy as np
import pytest
import timm
import torch
import transformers
from fixtures.dataset_fixtures import one_line_error
from fixtures.frozen_encoders import SIZES, save_frozen_encoders
from fixtures.real_weights import needing
from fixtures.tiny_training import tiny_params, tiny_raw

import losh
from losh.checks.building import _build_model
from losh.core.params import BackboneParams
from losh.errors import UserError
from losh.networks.backbones.weights import build_backbone, read_weights
from losh.networks.losh.text_encoder import EMBEDDED, TextEncoder

SENTENCES = ["a red circle", "the blue square that is moving to the left"]


@pytest.mark.parametrize(
    ("key", "prefix"),
    [
        (None, "module."),
        ("model", ""),
        ("model_state_dict", "_orig_mod.module."),
        ("state_dict", "model.backbone."),
    ],
)
def test_a_wrapped_file_gives_the_same_weights(key, prefix, tmp_path):
    weights = {"conv1.weight": torch.randn(2), "encoder.weight": torch.randn(3)}
    named = {prefix + name: x for name, x in weights.items()}
    rest = {"args": Namespace(out=Path("runs")), "best": np.float64(0.5), "model": "resnet18"}
    torch.save(rest | {key: named} if key else named, tmp_path / "file.pth")
    torch.testing.assert_close(read_weights(tmp_path / "file.pth"), weights)


@pytest.mark.parametrize("name", ["timm/test_resnet", "timm/test_convnext", "resnet50"])
def test_a_backbone_is_taken_from_beside_a_head_but_not_from_beside_another(name, tmp_path):
    def loaded(state):
        torch.save({"state_dict": state}, file := tmp_path / "file.pth")
        return build_backbone(BackboneParams(name=name, checkpoint=str(file)), 2).state_dict()

    plain = timm.create_model(name.removeprefix("timm/")).state_dict()
    whole = {f"model.backbone.{key}": x for key, x in plain.items()}
    whole |= {"model.head.weight": torch.ones(2), "loss.weight": torch.ones(2)}
    torch.testing.assert_close(loaded(whole), loaded(plain))
    with one_line_error("does not fit"):
        loaded(whole | {f"encoder.{key}": x for key, x in plain.items()})


def test_weights_that_timm_cannot_fetch_may_come_from_a_file(monkeypatch):
    def offline(name, pretrained=False, usual=timm.create_model, **options):
        if pretrained:
            raise OSError("no network")
        return usual(name, **options)

    monkeypatch.setattr(timm, "create_model", offline)
    with one_line_error("model.backbone.checkpoint", "path"):
        build_backbone(BackboneParams(name="timm/test_resnet", checkpoint="timm"))


@pytest.mark.integration
@torch.no_grad()
def test_swin_gives_timms_features_at_any_size_and_from_a_file(tmp_path):
    name = "timm/swin_tiny_patch4_window7_224.ms_in1k"
    with needing(name):
        ours = build_backbone(BackboneParams(name=name, checkpoint="timm"), 4).eval()
    for size, options in (((224, 224), {}), ((96, 128), {"strict_img_size": False})):
        theirs = timm.create_model(name.removeprefix("timm/"), pretrained=True, **options).eval()
        frames = torch.randn(1, 2, 3, *size)
        expected = theirs.forward_intermediates(frames[0], intermediates_only=True)
        torch.testing.assert_close([x[0] for x in ours(frames)], expected)
    sizes = [x.shape[3:] for x in ours(torch.randn(1, 1, 3, 97, 131))]
    assert sizes == [(25, 33), (13, 17), (7, 9), (4, 5)]
    torch.save({"model": theirs.state_dict()}, file := tmp_path / "swin.pth")
    cut = build_backbone(BackboneParams(name=name, checkpoint=str(file)), 3).eval()
    cut.freeze_stages(1)
    torch.testing.assert_close([x[0] for x in cut(frames)], expected[:3])


@torch.no_grad()
def test_swin_pads_odd_frames_below_and_to_the_right():
    params = BackboneParams(name="timm/swin_tiny_patch4_window7_224", checkpoint=None)
    swin = build_backbone(params, 2).eval()
    frames = torch.randn(1, 1, 3, 33, 43)  # 3 rows and 1 column short of whole patches
    whole = torch.zeros(1, 1, 3, 36, 44)
    whole[..., :33, :43] = frames
    torch.testing.assert_close(swin(frames), swin(whole))


def require_the_librarys_features(name, tower, tmp_path):
    """Compare a padded batch, after a save and a load, with the library's single sentences."""
    network = losh.build_network(tiny_params(model__base="sgmg", model__text_encoder=name))
    network.text_encoder.require_masked_padding()
    losh.save_network(network, tmp_path / "model.safetensors")
    found = losh.load_network(tmp_path / "model.safetensors").text_encoder.features(SENTENCES)
    tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    for ours, sentence in zip(found, SENTENCES, strict=True):
        out = tower.eval()(input_ids=torch.tensor([tokenizer(sentence)["input_ids"]]))
        whole = out.get("pooler_output", out.last_hidden_state.mean(1))
        expected = out.last_hidden_state[0], whole[0]
        torch.testing.assert_close((ours.words, ours.sentence), expected, atol=1e-4, rtol=1e-4)


@pytest.mark.parametrize("kind", ["CLIPModel", "T5EncoderModel", "T5ForConditionalGeneration"])
def test_a_text_tower_gives_the_librarys_features(kind, tmp_path):
    sizes = SIZES | {"intermediate_size": 16}
    config = transformers.T5Config(d_model=16, d_kv=8, d_ff=16, num_layers=1, num_heads=2)
    if kind == "CLIPModel":
        config = transformers.CLIPConfig(
            text_config=sizes | {"eos_token_id": 2}, vision_config=sizes
        )
    (model := getattr(transformers, kind)(config)).save_pretrained(tmp_path / "encoder")
    if kind == "CLIPModel":  # only the whole model's configuration tells this tokenizer's class
        tokens = [letter + end for letter in ascii_lowercase for end in ("", "</w>")]
        ids = {x: i for i, x in enumerate([*tokens, "<|startoftext|>", "<|endoftext|>"])}
        (tmp_path / "encoder/vocab.json").write_text(json.dumps(ids))
        (tmp_path / "encoder/merges.txt").write_text("#version: 0.2\n")
    for path in EMBEDDED.glob("tokenizer*") if kind != "CLIPModel" else ():
        shutil.copy(path, tmp_path / "encoder")
    tower = model.text_model if kind == "CLIPModel" else model.encoder
    require_the_librarys_features(str(tmp_path / "encoder"), tower, tmp_path)


@pytest.mark.integration
def test_the_real_t5_does_too(tmp_path):
    with needing(name := "google-t5/t5-small"):
        TextEncoder(name)
    require_the_librarys_features(
        name, transformers.T5Model.from_pretrained(name).encoder, tmp_path
    )


def test_check_refuses_a_tokenizer_that_a_model_file_would_lose(tmp_path, monkeypatch):
    params = tiny_params(model__text_encoder=str(shutil.copytree(EMBEDDED, tmp_path / "encoder")))
    monkeypatch.setattr("losh.networks.losh.text_encoder.b64encode", lambda _: b"")
    with one_line_error("could not restore the tokenizer", "save_pretrained"):
        _build_model(params)


def by_the_advice(build, **changes):
    """Build a network, with each list that an error recommends for `train.start_without`."""
    for _ in range(5):
        values = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, **changes)
        Path("swapped.yaml").write_text(json.dumps(values))
        try:
            return build(losh.load_params("swapped.yaml"))
        except UserError as error:
            leaving = next(fix for fix in error.fixes if "train.start_without" in fix)
            changes["train__start_without"] = leaving["train.start_without"]
    pytest.fail("the advice leads in a circle")


def test_load_network_leaves_out_only_what_does_not_fit(tmp_path, capsys):
    start, file = losh.build_network(tiny_params(model__base="sgmg")), tmp_path / "a.safetensors"
    losh.save_network(start, file)
    other = transformers.AutoModel.from_config(start.text_encoder.model.config)  # equal shapes
    other.save_pretrained(shutil.copytree(EMBEDDED, tmp_path / "other"))
    loaded = by_the_advice(
        lambda params: losh.load_network(file, params),
        model__base="sgmg",
        model__text_encoder=str(tmp_path / "other"),
        sgmg__num_queries=7,
        train__start_without=["base.class_heads"],
    )
    torch.testing.assert_close(*(x.base.class_heads.state_dict() for x in (loaded, start)))
    torch.testing.assert_close(loaded.text_encoder.model.state_dict(), other.state_dict())
    assert "ignored for base.class_heads," in capsys.readouterr().out


def test_frozen_encoders_that_are_left_out_need_not_match(tmp_path):
    frozen = save_frozen_encoders(tmp_path) | {"model__base": "sgmg"}
    start = losh.build_network(tiny_params(**frozen | {"model__backbone__aligned": None}))
    losh.save_network(start, file := tmp_path / "start.safetensors")
    other = by_the_advice(losh.build_network, model__base="sgmg", train__start_from=str(file))
    assert torch.equal(other.base.queries.weight, start.base.queries.weight)


def test_a_frozen_layer_that_the_start_does_not_give_is_named(tmp_path, capsys):
    losh.save_network(losh.build_network(tiny_params()), file := tmp_path / "start.safetensors")
    changes = {"train__start_from": str(file), "train__backbone_frozen_stages": 1}
    losh.build_network(tiny_params(**changes))
    assert "random weights" not in capsys.readouterr().out
    losh.build_network(tiny_params(**changes, train__start_without=["base.backbone.patch_embed"]))
    assert "frozen at random weights: base.backbone.patch_embed." in capsys.readouterr().out
