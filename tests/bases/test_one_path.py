"""Whatever method or layer of a network a researcher edits, training and prediction show it."""

import inspect
import re
from contextlib import contextmanager
from dataclasses import is_dataclass, replace
from unittest.mock import patch

import pytest
import torch
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.parity_samwise import imported
from fixtures.small_models import (
    BACKBONE,
    consistency_params,
    loss_params,
    random_flow,
    random_targets,
    sentence_ids,
    small_clips,
    small_model,
)
from torch import nn
from torchvision.models.resnet import Bottleneck, ResNet

from losh.core.media.resizing import InputSize
from losh.core.runtime.compute import Compute
from losh.inference.predictor import Predictor
from losh.inference.tracker import WholeVideoTracker
from losh.networks.backbones.backbone import RESNETS
from losh.train.criterion import Criterion
from losh.train.step import TrainingBatch, TrainingStep

SIZE = 40, 40
EXCEPTIONS = {
    "loss: referred_prob": "only prediction chooses a query",
    "masks: encoder_outputs": "only a loss reads them",
    "base.queries": "a table, of which the whole weight is read, as in DETR",
    "RVOSPipeline.adapt": "for frozen backbones, see the test of cached features",
}
CONTAINERS = nn.ModuleList, nn.ModuleDict
"""They compute nothing."""


class Texts:
    device = torch.device("cpu")

    def of_video(self, sentences):
        return self

    def inputs(self, sentences):
        return sentence_ids(tuple(map(len, sentences)))


def spoilt(value):
    """Change every float tensor unevenly, so that no normalisation undoes it."""
    if isinstance(value, torch.Tensor) and value.is_floating_point():
        noise = torch.rand(value.shape, generator=torch.Generator().manual_seed(0))
        return (value * noise + (1 - noise) / 2).to(value.dtype)
    if isinstance(value, list | tuple):
        return type(value)(map(spoilt, value))
    if is_dataclass(value):
        return replace(value, **{name: spoilt(one) for name, one in vars(value).items()})
    return value


@contextmanager
def spoiling(owner, name):
    usual = getattr(owner, name)

    def changed(*arguments, **options):
        return spoilt(usual(*arguments, **options))

    is_static = isinstance(vars(owner).get(name), staticmethod)
    with patch.object(owner, name, staticmethod(changed) if is_static else changed):
        yield


def edits_of(layers):
    """Yield (title, owner, name) of each layer, and of our methods that compute tensors."""
    methods = {}
    for title, layer in layers.items():
        if not isinstance(layer, CONTAINERS) and type(layer).forward is not nn.Module.forward:
            yield title, layer, "forward"
        for name in dir(type(layer)):
            owner = next(one for one in type(layer).__mro__ if name in vars(one))
            method = getattr(owner, name)
            if owner.__module__.startswith(("losh.bases", "losh.networks", "losh.nn")):
                returned = inspect.isfunction(method) and method.__annotations__.get("return")
                is_computing = any(
                    x in str(returned) for x in ("Tensor", "Feats", "Tokens", "Pred")
                )
                if is_computing and "NotImplementedError" not in method.__code__.co_names:
                    methods[owner, name] = f"{owner.__name__}.{name}"
    yield from ((title, *place) for place, title in methods.items())


def paths_of(model, size=SIZE, annotated=(1,)):
    """Return functions for the training's losses, and for the masks of a whole video."""
    for weight in model.parameters():  # a layer that starts at zero would hide those before it
        if not weight.any():
            nn.init.normal_(weight, std=0.1)
    clips = small_clips(clips=1, frames=2, size=size, annotated=annotated)
    inputs = sentence_ids((5,)), sentence_ids((3,)), random_targets((1,), len(annotated), size)
    step = TrainingStep(model, Criterion(model.base, loss_params(), consistency_params()))
    predictor = Predictor(model, Texts(), InputSize(*size, "area"), Compute(), "mean")
    tracker = WholeVideoTracker(predictor, "davis")
    images = torch.randint(255, (2, *size, 3), dtype=torch.uint8).numpy()

    def loss():
        return torch.stack([*step(TrainingBatch(clips, *inputs, random_flow(clips))).values()])

    def masks():
        pair = "abcde", "abc"
        found, _ = tracker.predict(tracker._encode(images, ()), [pair], {pair: 0})[pair]
        return torch.cat([x.flatten() for x in (found.scores, *found.logits)])

    return {"loss": loss, "masks": masks}


@torch.no_grad()
def unnoticed(model, layers, **clip):
    found = []
    for what, run in paths_of(model, **clip).items():
        before = run()
        assert torch.equal(run(), before)
        for title, owner, name in edits_of(layers):
            if title in EXCEPTIONS or f"{what}: {name}" in EXCEPTIONS:
                continue
            with spoiling(owner, name):
                if torch.equal(run(), before):
                    found.append(f"{what}: {title}")
    return found


def shallow(base, **changes):
    sizes = {"encoder_layers": 1, "decoder_layers": 1, "cross_attention_blocks": 1}
    return small_model(base=base, losses={"encoder_reference": 1.0}, **sizes, **changes)


@pytest.mark.integration
@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_no_edit_of_a_base_goes_unnoticed(base):
    model = shallow(base, backbone=BACKBONE | {"depths": [1, 1, 1]})
    others = "base.backbone", "base.text_encoder"
    layers = {name: one for name, one in model.named_modules() if not name.startswith(others)}
    assert not unnoticed(model, layers)


@pytest.fixture
def backbones(tmp_path, monkeypatch):
    monkeypatch.setitem(RESNETS, "resnet50", lambda weights, **x: ResNet(Bottleneck, [1] * 4, **x))
    frozen = save_frozen_encoders(tmp_path)["model__backbone__checkpoint"]
    return {
        "video_swin": BACKBONE | {"depths": [1, 1, 1], "motion_channels": 4},
        "resnet": {"name": "resnet50", "checkpoint": None},
        "timm by level": {"name": "timm/test_resnet", "checkpoint": None},
        "timm whole": {"name": "timm/test_efficientnet", "checkpoint": None},
        "frozen": {"name": "dinov2", "checkpoint": frozen, "embed_dim": 8},
    }


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["video_swin", "resnet", "timm by level", "timm whole", "frozen"])
def test_no_edit_of_a_backbone_goes_unnoticed(kind, backbones):
    model = shallow("mttr", backbone=backbones[kind], short_stream=False)
    backbone = model.base.backbone
    layers = dict(backbone.named_modules())
    if "timm" in kind:  # what happens inside its blocks is timm's
        stages = [layer for stage in backbone.stage_modules() for layer in stage]
        layers = {name: one for name, one in layers.items() if one in (backbone, *stages)}
    # A model that timm runs as a whole has no use for `level`.
    expected = [f"{x}: TimmBackbone.level" for x in ("loss", "masks") if kind == "timm whole"]
    assert unnoticed(model, layers) == expected


@torch.no_grad()
def test_cached_features_pass_through_the_same_methods(backbones):
    model, clips = shallow("mttr", backbone=backbones["frozen"], short_stream=False), small_clips()
    base, text = model.base, sentence_ids((5, 3))
    cached = replace(clips, features=base.backbone.frozen_features(clips.frames, clips.pad))
    before = model(cached, text).long[-1].masks
    for owner, name in ((base, "encode_video"), (base, "adapt"), (base.backbone, "forward")):
        with spoiling(owner, name):
            assert not torch.equal(model(cached, text).long[-1].masks, before)


@pytest.mark.parametrize("consistency", [0.0, 1.0])
@pytest.mark.parametrize("checkpointed", [False, True])
def test_a_new_loss_sees_all_levels_of_all_frames(consistency, checkpointed):
    model = shallow("sgmg", backbone={"name": "timm/test_resnet", "checkpoint": None})
    clips, seen = small_clips(annotated=(1,)), []

    class Mine(Criterion):
        def losses_by_part(self, output, *rest):
            seen.extend(level.shape[1:3] for level in output.video.levels)
            return super().losses_by_part(output, *rest)

    if checkpointed:
        model.checkpoint_blocks()
    mine = Mine(model.base, loss_params(consistency=consistency), consistency_params(levels=[1]))
    inputs = sentence_ids((5, 3)), sentence_ids((2, 3)), random_targets((1, 1), 1)
    TrainingStep(model, mine)(TrainingBatch(clips, *inputs, random_flow(clips)))["total"].backward()
    assert seen == [(4, channels) for channels in model.base.backbone.channels]


@pytest.mark.slow
def test_no_edit_of_samwise_goes_unnoticed():
    """Its frozen blocks are transformers' own. Two frames never reach the correction head."""
    sizes = {"side": None, "correction_head": False, "object_score": False}
    model = imported("video", {"short_stream": True}, **sizes)[0]
    layers = {
        name: one
        for name, one in model.named_modules()
        if type(one).__module__.startswith("losh.bases") and not re.search(r"\.[1-9]", name)
    }
    found = unnoticed(model, layers, size=(64, 64), annotated=(0, 1))
    assert {title.partition(": ")[2] for title in found} == {
        *("base.backbone", "Backbone.forward"),  # it runs stage by stage, between the adapters
        *("Pipeline.track", "TextEncoder.tokenize"),  # neither path here calls them
        "RVOSPipeline.encoder_outputs",  # it has none
    }
