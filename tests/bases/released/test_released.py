"""Checkpoints of the released codes: in and out again to the bit, or refused with reasons."""

import argparse
import json
import os
import re
from pathlib import Path

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.parity_harness import FOLDER
from fixtures.small_models import BACKBONE, small_clips, small_model, small_released
from fixtures.tiny_training import tiny_params
from safetensors.torch import load_file
from torch import Tensor

from losh.bases.released.convert import (
    export_checkpoint,
    export_released,
    import_checkpoint,
    import_released,
    read_released,
)
from losh.bases.released.formats import FORMATS
from losh.checks.check import check_inputs
from losh.checks.named_files import import_released as import_released_start
from losh.errors import UserError
from losh.evaluate.evaluation import evaluate
from losh.networks.losh.checkpoint import load_model, save_model, text_config
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import TextIds
from losh.networks.losh.text_encoder import EMBEDDED
from losh.train.inputs import take_model
from losh.train.training import train

MANIFESTS = {"mttr": "losh_mttr", "referformer": "referformer", "sgmg": "sgmg"}
FIRST_NORM = "transformer.encoder.layers.1.norm1.bias"
HEADS = {"mttr": "is_referred_head", "referformer": "class_embed.0", "sgmg": "class_embed.0"}
ALIAS = "transformer.decoder.bbox_embed.2.layers.1.weight"
bases = pytest.mark.parametrize("base", HEADS)  # SAMWISE has its own tests, as it has no small size


@pytest.fixture(scope="module", params=HEADS)
def made(request: pytest.FixtureRequest) -> tuple[str, LoSh, dict[str, Tensor]]:
    """A base, its small model, and that in the released format."""
    model = small_released(request.param)
    return request.param, model, export_released(model, FORMATS[request.param])


def written(base: str, state: dict[str, Tensor], path: Path, **more: object) -> Path:
    """Write a file as the released code does: weights next to options and optimiser."""
    options = argparse.Namespace(lr=1e-4, backbone="video_swin_t_p4w7", lr_drop=[3, 5], amp=True)
    content = {FORMATS[base].weights_key: state, "args": options, "epoch": 5}
    torch.save({**content, "optimizer": {"state": {}, "param_groups": []}, **more}, path)
    return path


@pytest.mark.parametrize(
    ("base", "which"),
    [*((base, "state_dict") for base in HEADS), ("mttr", "state_dict_pinned")],
)
def test_parity_full_size_manifest_round_trip(base: str, which: str) -> None:
    """Every name and shape of a published checkpoint, with one number in all places of a weight."""
    manifest = json.loads((FOLDER / f"{MANIFESTS[base]}_manifest.json").read_text())
    n, state = torch.arange(8 * 7 * 7), {}
    place = torch.stack([n // 49, n // 7 % 7, n % 7])
    for i, (key, shape, dtype) in enumerate(manifest[which]):
        if key.endswith("relative_position_index"):
            d, h, w = place[:, :, None] - place[:, None, :]
            state[key] = (d + 7) * 169 + (h + 6) * 13 + (w + 6)
        elif dtype == "int64":
            state[key] = torch.arange(shape[-1]).expand(shape)
        else:
            state[key] = torch.tensor(float(i)).expand(shape)
    state |= {alias: state[name] for alias, name in manifest.get("aliases", {}).items()}
    positions = FORMATS[base].text + "embeddings.position_ids"
    given = {positions: torch.arange(514)[None], **state}
    model, config = import_released({FORMATS[base].weights_key: given, "epoch": 3})
    assert config["model"]["base"] == base
    assert config["model"]["backbone"]["name"] == "video_swin_t"
    assert config["model"]["text_encoder"] == "roberta-base"
    assert config["text_encoder_config"]["num_attention_heads"] == 12
    count = manifest["params_total" if base == "mttr" else "n_parameters"]
    assert sum(p.numel() for p in model.parameters()) == count
    back = export_released(model, FORMATS[base])
    state.pop(positions, None)
    assert back.keys() == state.keys()
    assert all(back[k].dtype == state[k].dtype and torch.equal(back[k], state[k]) for k in state)


def test_a_conversion_replaces_no_other_weights(made: tuple, tmp_path: Path) -> None:
    base, _, state = made
    torch.save({FORMATS[base].weights_key: state, "epoch": 3}, source := tmp_path / "in.pth")
    ours, theirs = tmp_path / "m.safetensors", tmp_path / "out.pth"
    for window in (4, 5):
        import_checkpoint(source, ours, str(EMBEDDED), window=window)
        export_checkpoint(ours, theirs)
    trained, config = load_model(ours, tokenizer=False)
    next(trained.parameters()).data.add_(1)
    save_model(tuned := tmp_path / "tuned.safetensors", trained, config)
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    for convert, *arguments in (
        (import_checkpoint, source, tuned, str(EMBEDDED)),
        (import_checkpoint, source, source, str(EMBEDDED)),
        (export_checkpoint, tuned, theirs),
        (export_checkpoint, ours, source),
        (export_checkpoint, ours, ours),
    ):
        with one_line_error("--overwrite"):
            convert(*arguments)
    assert before == {path: path.read_bytes() for path in tmp_path.iterdir()}
    export_checkpoint(tuned, theirs, overwrite=True)
    import_checkpoint(source, tuned, str(EMBEDDED), overwrite=True)
    assert all(path.read_bytes() != before[path] for path in (theirs, tuned))


@pytest.mark.parametrize(("prefix", "wrapped"), [("", True), ("module.", True), ("", False)])
def test_file_round_trip(made: tuple, tmp_path: Path, prefix: str, wrapped: bool) -> None:
    base, model, state = made
    given = {prefix + key: value for key, value in state.items()}
    path = written(base, given, tmp_path / "in.pth")
    if not wrapped:
        torch.save(given, path)
    import_checkpoint(path, tmp_path / "m.safetensors", str(EMBEDDED), window=4, short_side=48)
    export_checkpoint(tmp_path / "m.safetensors", tmp_path / "out.pth")
    content = torch.load(tmp_path / "out.pth", weights_only=True)
    assert content.keys() == {FORMATS[base].weights_key}
    back = read_released(tmp_path / "out.pth")[FORMATS[base].weights_key]
    assert back.keys() == state.keys() and all(torch.equal(back[k], state[k]) for k in state)
    again, config = load_model(tmp_path / "m.safetensors")
    long_side = FORMATS[base].input[2]
    assert (config["window"], config["short_side"], config["long_side"]) == (4, 48, long_side)
    assert config["resize_filter"] == "pil_bilinear"
    ids, mask = again.text_encoder.tokenize(["the red circle"])
    clips, text = small_clips(clips=1, size=(64, 64)), TextIds(ids, mask)
    with torch.no_grad():
        a, b = (one(clips, text, text).long[-1].masks for one in (again, model))
    # The layout of a file's weights in memory changes the rounding.
    torch.testing.assert_close(a, b, atol=1e-3, rtol=1e-3)


@pytest.mark.integration
def test_a_training_takes_the_released_file(made: tuple, tmp_path: Path) -> None:
    base, model, state = made
    path = written(base, state, tmp_path / "in.pth")
    scored = {"train__epochs": 0, "frames__window": FORMATS[base].input[0]}
    params = tiny_params(model__base=base, train__start_from=str(path), **scored)
    check_inputs(params, tmp_path / "inputs")
    take_model(params, tmp_path / "out", tmp_path / "metrics")
    taken = load_file(tmp_path / "out" / "model.safetensors")
    assert all(torch.equal(taken[name], value) for name, value in model.state_dict().items())


@pytest.mark.integration
@pytest.mark.parametrize("made", ["mttr"], indirect=True)
def test_the_conversion_and_its_code_are_watched(made, tmp_path, monkeypatch):
    base, _, state = made
    path = written(base, state, tmp_path / "in.pth")
    # Whole videos are scored with any window.
    videos = {"datasets__tiny__kind": "refer_youtube_vos"}
    params = tiny_params(train__epochs=0, train__start_from=str(path), **videos)

    def watched():
        check_inputs(params, tmp_path / "inputs")
        return (tmp_path / "inputs/train.json").read_text()

    first = watched()
    import_checkpoint(path, params.train.start.file, window=12)
    other_sizes = watched()
    assert first != other_sizes == watched()
    monkeypatch.setattr("losh.bases.released.convert._code", lambda: "corrected")
    assert watched() != other_sizes
    assert load_model(params.train.start.file, tokenizer=False)[1]["window"] == 12


@pytest.mark.integration
@pytest.mark.parametrize("made", ["mttr"], indirect=True)
@pytest.mark.parametrize("has_digest", [True, False])
def test_a_conversion_is_known_by_its_contents(made, has_digest, tmp_path, monkeypatch):
    base, _, state = made
    path = written(base, state, tmp_path / "in.pth")
    params = tiny_params(train__start_from=str(path))
    with monkeypatch.context() as patched:
        if not has_digest:  # as of an earlier release
            patched.setattr("losh.bases.released.convert.sha256_of", lambda _: None)
        import_released_start(params)
    first = params.train.start.file.read_bytes()
    os.utime(params.train.start.file, (1, 1))  # as after `dvc pull`
    import_released_start(params)
    written(base, state | {FIRST_NORM: state[FIRST_NORM] + 1}, path)
    if has_digest:
        os.utime(path, (1, 1))
    with one_line_error("in.safetensors", "not made of"):
        import_released_start(params)
    assert params.train.start.file.read_bytes() == first
    params.train.start.file.unlink()
    import_released_start(params)
    assert params.train.start.file.read_bytes() != first


@pytest.mark.integration
def test_an_imported_model_is_evaluated(made: tuple, copied_data: Path, tmp_path: Path) -> None:
    base, _, state = made
    out = tmp_path / "model.safetensors"
    path = written(base, state, tmp_path / "in.pth")
    import_checkpoint(path, out, str(EMBEDDED), window=4, short_side=48)
    metrics = tmp_path / "metrics"
    params = tiny_params(model__base=base, train__epochs=0, train__start_from=str(out))
    train(params, copied_data / "model", metrics, copied_data)
    options = params.evaluate.model_copy(update={"published_map": {"tiny": 0.392}})
    scores = evaluate("tiny", options, copied_data, metrics)
    assert scores["samples"] > 0
    ours = 100 * scores["map_all_queries"]
    assert scores["beside_published"] == f"mAP {ours:.1f} here, 39.2 published"


def test_every_fault_is_listed(made: tuple) -> None:
    base, model, state = made
    state, head = dict(state), f"{HEADS[base]}.bias"
    state |= {"extra.weight": torch.zeros(1), head: torch.zeros(65)}
    del state[FIRST_NORM]
    with one_line_error("3 keys", "extra.weight", FIRST_NORM, f"{head} is [65]"):
        import_released(state, text_config(model.text_encoder))


def test_other_positions_and_two_values_of_one_weight_are_refused(made: tuple) -> None:
    _, model, state = made
    keys = [key for key in state if key.endswith("relative_position_index") or key == ALIAS]
    changed = {key: state[key].flip(0) for key in keys}
    with one_line_error(*keys):
        import_released({**state, **changed}, text_config(model.text_encoder))


def test_what_the_format_and_sizes_are_read_from_is_missing(made: tuple) -> None:
    base, _, state = made
    words = FORMATS[base].text + "embeddings.word_embeddings.weight"
    for missing in (FORMATS[base].mark, words):
        with pytest.raises(UserError, match=re.escape(missing)):
            import_released({key: value for key, value in state.items() if key != missing})


def test_a_resnet_goes_in_and_out() -> None:
    model = small_released("referformer", name="resnet50", checkpoint=None)
    state = export_released(model, FORMATS["referformer"])
    assert "backbone.0.body.layer4.2.bn3.running_var" in state
    again, config = import_released(dict(state), text_config(model.text_encoder))
    assert config["model"]["backbone"]["name"] == "resnet50"
    ours = again.state_dict()
    assert all(torch.equal(ours[name], value) for name, value in model.state_dict().items())


class Hostile(argparse.Namespace):
    """Unpickling this runs code, although its base class is allowed."""

    def __init__(self, made: str) -> None:
        super().__init__(made=made)

    def __reduce__(self) -> tuple:
        return os.mkdir, (self.made,)


@pytest.mark.parametrize("kind", ["absent", "options", "nested"])
def test_files_that_are_not_checkpoints_run_no_code(tmp_path: Path, kind: str) -> None:
    path, hostile = tmp_path / "x.pth", Hostile(str(tmp_path / "run"))
    if kind != "absent":
        args = hostile if kind == "options" else argparse.Namespace(inner=hostile)
        written("referformer", {"a": torch.zeros(1)}, path, args=args)
    with pytest.raises(UserError, match=r"x\.pth"):
        read_released(path)
    assert not (tmp_path / "run").exists()
    # Allowed for that one file alone.
    assert argparse.Namespace not in torch.serialization.get_safe_globals()


@bases
def test_what_the_released_format_cannot_hold(base: str) -> None:
    with pytest.raises(UserError, match="cross_attention"):
        export_released(small_model(base=base), FORMATS[base])
    motion = {**BACKBONE, "motion_channels": 4}
    with pytest.raises(UserError, match="motion_channels"):
        model = small_model(base=base, cross_attention=False, backbone=motion)
        export_released(model, FORMATS[base])


def test_the_image_swin_and_further_classes_are_named_as_the_cause(made: tuple) -> None:
    base, _, state = made
    patches = f"{FORMATS[base].backbone}patch_embed.proj.weight"
    with one_line_error("image Swin", "Video-Swin"):
        import_released(state | {patches: state[patches][:, :, 0]})
    if base != "mttr":
        with one_line_error("65 classes", "--binary"):
            import_released(state | {"class_embed.0.weight": torch.zeros(65, 16)})


def test_a_later_methods_modules_are_named_once(made: tuple) -> None:
    _, model, state = made
    modules = ["temporal", *(f"transformer.decoder.layers.{i}.memory" for i in range(3))]
    further = {f"{one}.fc{i}.weight": torch.zeros(1) for one in modules for i in range(9)}
    with one_line_error("has temporal, transformer.decoder.layers.N.memory. ", "another method"):
        import_released(state | further, text_config(model.text_encoder))
