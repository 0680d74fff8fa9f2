"""params.yaml: every wrong key, type or value is one line that names the key and what it takes."""

import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import WHOLE_PARAMS, default_params, git
from fixtures.tiny_training import ROOT, shipped

from losh.core.configuration import (
    base_names,
    check_params,
    load_params,
    parameters_class,
    parse_yaml,
    print_notes,
)
from losh.core.params import BackboneParams
from losh.core.params.write import PARAMS, generated
from losh.errors import UserError


def changed(path: str, value: object, base: str = "mttr") -> dict:
    return shipped(**{"model.base": base, path: value})


def test_generated_files_are_those_of_the_schema():
    files = generated(default_params())
    found = {path: (ROOT / path).read_text() for path in files}
    if git("diff", "HEAD", "--", PARAMS.name):  # as an experiment or a recipe leaves it
        del found[PARAMS]
    stale = [path for path, text in found.items() if files[path] != text]
    assert not stale, "run `make params`"


@pytest.mark.parametrize(
    ("path", "value", "expected"),
    [
        ("train.epocs", 3, ["train.epocs is not a parameter", "epochs"]),
        ("train.learning_rate", "fast", ["train.learning_rate", "'fast'"]),
        ("train.epochs", 0, ["epochs is 0", "start_from"]),
        ("train.epochs", 2.5, ["train.epochs"]),
        ("train.epochs", True, ["train.epochs"]),
        ("train.seed", 2**70, ["train.seed"]),
        ("model.base", "other", ["model.base", "'other'", "mttr"]),
        ("model.cross_attention", "no", ["model.cross_attention"]),
        ("model.cross_attention_blocks", 9, ["cross_attention_blocks", "mttr.encoder_layers"]),
        ("model.cross_attention_levels", [0, 1], ["model.cross_attention_levels", "0 to 0"]),
        ("mttr.num_heads", 3, ["mttr", "num_heads"]),
        ("mttr.d_modell", 8, ["mttr.d_modell is not a parameter", "d_model"]),
        ("pipelines", {}, ["pipelines is not a parameter"]),
        ("model.backbone.num_heads", [3, 5, 12], ["model.backbone", "num_heads"]),
        ("train.datasets", ["kinetics"], ["train.datasets", "kinetics", "moving_shapes"]),
        ("train.sampling_weights", [1.0, 2.0], ["sampling_weights"]),
        ("datasets.moving_shapes.kind", "coco", ["datasets.moving_shapes", "a2d_sentences"]),
        ("datasets.moving_shapes.height", 97, ["datasets.moving_shapes.height"]),
        ("datasets.moving_shapes.seeds", 1, ["datasets.moving_shapes.seeds", "seed"]),
        ("evaluate.rule", "best", ["evaluate.rule", "'long'"]),
        ("flow.model", "raft", ["flow", "chairs, things, sintel, kitti"]),
        ("flow.checkpoint", "thing", ["flow", "embedded, things"]),
        ("model.base", ["mttr"], ["model.base"]),
        ("train.start_from", ["a.pth"], ["train.start_from"]),
        ("frames", None, ["frames"]),
        ("frames.jpeg_quality", 101, ["frames.jpeg_quality", "lossless"]),
        ("datasets", {}, ["datasets is empty", "losh recipe"]),
        ("mttr.d_model", 4_000_000, ["mttr.d_model", "8192"]),
        ("model.backbone.depths", [1, 1, 4000], ["model.backbone.depths[2]", "4000"]),
        ("train.batch_size", 10**9, ["train.batch_size", "65536"]),
        ("train.learning_rate", float("inf"), ["train.learning_rate"]),
        ("train.weight_decay", float("nan"), ["train.weight_decay"]),
        ("model.backbone.checkpoint", "torchvision", ["no torchvision weights of video_swin"]),
        ("model.backbone.name", "resnet50", ["no embedded weights of resnet50"]),
        ("train.consistency.levels", [0, 3], ["train.consistency.levels", "0 to 2"]),
        ("train.backbone_frozen_stages", 3, ["train.losses.consistency"]),
        ("train.backbone_learning_rate", 0.0, ["train.losses.consistency"]),
        ("train.backbone_frozen_stages", 4, ["train.backbone_frozen_stages", "3 stages"]),
    ],
)
def test_a_fault_is_one_line_with_key_and_remedy(path, value, expected):
    with one_line_error(*expected):
        check_params(changed(path, value))


def test_a_side_is_large_enough_for_the_base():
    for key in ("train.short_side", "train.augmentation.short_sides"):
        for side, fits in ((32, False), (33, True)):  # 8 * 2**2 + 1
            raw = changed(key, side if key.endswith("side") else [side], "sgmg")
            if fits:
                check_params(raw)
            else:
                with pytest.raises(UserError, match=key):
                    check_params(raw)


def test_validation_may_be_rarer_than_epochs():
    """The trainer validates after the last epoch in any case."""
    assert check_params(changed("train.epochs", 1)).train.validation_every > 1


@pytest.mark.parametrize(("base", "stages"), [("mttr", 3), ("referformer", 4), ("sgmg", 4)])
def test_a_published_backbone_has_the_stages_that_its_pipeline_uses(base, stages):
    raw = changed("train.backbone_frozen_stages", stages, base)
    raw["model"]["backbone"] |= {"name": "resnet50", "checkpoint": None, "motion_channels": 0}
    raw["train"]["consistency"]["levels"] = [stages - 1]
    raw["train"]["losses"]["consistency"] = 0.0  # it trains the backbone alone
    check_params(raw)
    raw["train"]["backbone_frozen_stages"] += 1
    with pytest.raises(UserError, match=r"train\.backbone_frozen_stages"):
        check_params(raw)


def test_a_milestone_after_the_last_epoch_gets_a_note(capsys):
    raw = changed("train.milestones", [2, 9])
    print_notes(check_params(raw))  # cosine reads none
    assert not capsys.readouterr().out
    raw["train"]["schedule"] = "milestones"
    print_notes(check_params(raw))
    assert "train.milestones [9]" in capsys.readouterr().out


@pytest.mark.parametrize("base", base_names())
def test_a_training_has_its_base_pipelines_epochs_where_it_names_none(base):
    for in_train, in_base, epochs in ((None, 5, 5), (7, 5, 7)):
        raw = changed("train.epochs", in_train, base)
        raw[base]["epochs"] = in_base
        if parameters_class(base).needs_aligned:
            raw["model"] |= {"text_encoder": "siglip", "cross_attention_blocks": 1}
            raw["model"]["backbone"] |= {"name": "dinov2", "aligned": "siglip"}
            raw["train"]["backbone_frozen_stages"], raw["train"]["consistency"]["levels"] = 0, [0]
        if parameters_class(base).needs_sam2:
            raw["model"]["backbone"] |= {"name": "sam2_t", "checkpoint": None}
        assert check_params(raw).train.epochs == epochs
    raw["train"]["epochs"] = raw[base]["epochs"] = None
    with pytest.raises(UserError, match=rf"train\.epochs.*{base}\.epochs"):
        check_params(raw)


@pytest.mark.parametrize("short_stream", [True, False])
def test_some_loss_has_a_weight(short_stream):
    """Without the short stream there is no intersection, whatever its weight."""
    raw = changed("model.short_stream", short_stream)
    for losses in (raw[part]["losses"] for part in raw if "losses" in (raw[part] or {})):
        for key, value in losses.items():
            if isinstance(value, float) and key not in ("no_object", "intersection"):
                losses[key] = 0.0
    raw["train"]["losses"]["intersection"] = 0.0 if short_stream else 0.8
    with pytest.raises(UserError, match="intersection" if short_stream else "weight 0"):
        check_params(raw)


@pytest.mark.parametrize("base", ["mttr", "referformer"])
@pytest.mark.parametrize("name", ["video_swin", "video_swin_t", "resnet50"])
def test_the_number_of_levels_is_that_of_the_backbone(name, base):
    from losh.networks.backbones.weights import build_backbone

    sizes = {"depths": [1, 1], "num_heads": [1, 1], "embed_dim": 8} if name == "video_swin" else {}
    params = BackboneParams(name=name, checkpoint=None, **sizes)
    pipeline = parameters_class(base)
    with torch.device("meta"):
        built = build_backbone(params, pipeline.backbone_stages)
    assert len(built.channels) == params.levels(pipeline)


def test_a_missing_key_and_a_key_given_twice_are_named(tmp_path):
    raw = changed("train.epochs", 1)
    del raw["flow"]["iterations"]
    with pytest.raises(UserError, match=r"flow\.iterations"):
        check_params(raw)
    path = tmp_path / "params.yaml"
    path.write_text(WHOLE_PARAMS.read_text() + "\ntrain: {}\n")
    with pytest.raises(UserError, match=r"params\.yaml:\d+.*\"train\""):
        load_params(path)
    path.write_text("<<<<<<< HEAD\na: 1\n=======\na: 2\n>>>>>>> other\n")
    with pytest.raises(UserError, match=r"params\.yaml has the marks of a merge conflict"):
        load_params(path)


def test_exponents_are_numbers_and_words_stay_words():
    assert parse_yaml("[1e-4, 1.0e-4, 1E-4, 0.0001]") == [1e-4] * 4
    assert parse_yaml("[e5, 1e, v1e-4, e-5]") == ["e5", "1e", "v1e-4", "e-5"]
