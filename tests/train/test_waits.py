"""The stage's own step on a pretend GPU, from the loaded clips to the gradients: where it waits."""

import json
from collections import Counter

import pytest
import torch
from fixtures.mevis_fixture import make_mevis
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import ROOT, prepare_dataset, tiny_params

from losh.core.dotted import flat
from losh.core.recipes import recipe_values
from losh.data.train_data import describe_train_data
from losh.train.step import TrainingStep
from losh.train.trainer import Trainer
from losh.train.training import train

READS = {"aten::item", "aten::is_nonzero", "aten::equal"}
COUNTS = {"aten::nonzero", "aten::masked_select"}


class Seen(BaseException):
    """Ends the training with what a step did."""


def waits_of_backward(profile):
    """A CPU's kernels read numbers too, so only the gradients' own formulas count for that."""
    return [
        f"{node.name}: {event.name}"
        for node in profile.events()
        if "Backward" in node.name
        for event in node.cpu_children
        if event.name in READS or COUNTS & {event.name, *(x.name for x in event.cpu_children)}
    ]


def repeated_step(params, data, folder, monkeypatch):
    """Return the waits of a step whose shapes are known, and the uploads after its batch's."""
    step, forward, uploads = Trainer._step, TrainingStep.forward, Counter()

    def watched(trainer, loaded):
        step(trainer, loaded)
        gpu.waits.clear()
        gpu.library_waits.clear()
        uploads.clear()
        with torch.profiler.profile(acc_events=True) as profile:
            step(trainer, loaded)
        waits = gpu.waits + gpu.library_waits
        raise Seen([*waits.elements(), *waits_of_backward(profile)], uploads)

    def counted(*given):
        gpu.uploads.clear()
        losses = forward(*given)
        uploads.update(gpu.uploads)
        return losses

    monkeypatch.setattr(Trainer, "_step", watched)
    # Its inner parts see the true device. test_cuda_placement.py has it on fake tensors.
    monkeypatch.setattr(
        "losh.train.trainer.update_weights", lambda *_: torch.ones((), device="cuda")
    )
    monkeypatch.setattr(TrainingStep, "forward", counted)
    with pretend_gpu("cuda") as gpu, pytest.raises(Seen) as seen:
        train(params, folder, folder, data, folder / "scratch")
    return [[line.partition(":")[0] for line in lines] for lines in seen.value.args]


@pytest.fixture(scope="module")
def unions(tmp_path_factory):
    """A tiny MeViS, some of whose sentences mean several objects."""
    root = tmp_path_factory.mktemp("mevis")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_TINY", "")
        prepare_dataset(root, root / "data", "tiny", "mevis", make_mevis(root / "source"))
    index = root / "data/frames/tiny/index.json"
    index.write_text(json.dumps(json.loads(index.read_text()) | {"window": 6}))
    describe_train_data(["tiny"], root / "data/train_data.json", root / "data")
    return root / "data"


CHANGES = {
    "frames__window": 6,
    "train__precision": "fp32",
    "train__validation_fraction": 0.0,
    "train__losses__ambiguous_short": "union",
}


@pytest.mark.integration
@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_only_matching_several_objects_waits_and_uploads(base, unions, tmp_path, monkeypatch):
    params = tiny_params(model__base=base, train__text_encoder_learning_rate=1e-5, **CHANGES)
    assert params.model.backbone.name == "video_swin"
    waits, uploads = repeated_step(params, unions, tmp_path, monkeypatch)
    matching = ["train/matching.py"] * (base == "mttr")
    assert waits == matching
    assert uploads == ["networks/losh/structures.py"] * len(matching)


@pytest.mark.integration
def test_samwise_neither_waits_nor_uploads(unions, tmp_path, monkeypatch):
    recipe = flat(recipe_values("losh_samwise_mevis", ROOT / "recipes"))
    ours = {k: x for k, x in recipe.items() if k.startswith(("model.", "samwise.", "train."))}
    ours |= CHANGES | {"model.backbone.name": "sam2_t", "model.backbone.checkpoint": None}
    ours |= {"model.text_encoder": "embedded", "samwise.side": 64, "train.datasets": ["tiny"]}
    ours |= {"train.start_from": None, "train.start_without": [], "train.batch_size": 1}
    ours |= {"train.short_side": 48, "train.long_side": 64}
    params = tiny_params(**{key.replace(".", "__"): value for key, value in ours.items()})
    assert repeated_step(params, unions, tmp_path, monkeypatch) == [[], []]


@pytest.mark.parametrize(
    ("read", "waits"),
    [
        (lambda x: x[x > 0], 1),
        (lambda x: x[[0, 1]], 1),
        (lambda x: x[torch.tensor([0, 1])], 1),
        (lambda x: torch.tensor([1.0], device=x.device), 1),
        (lambda x: x[torch.arange(2, device=x.device)], 0),
    ],
)
def test_the_pretend_gpu_sees_indices_that_wait(read, waits):
    with pretend_gpu("cuda") as gpu:
        read(torch.ones(3, device=gpu.device))
    assert gpu.waits.total() == waits


def test_a_wait_in_the_backward_pass_is_seen():
    x = torch.ones(2, 3, requires_grad=True)
    for loss, waits in ((x.prod(1).sum(), True), (x.square().sum(), False)):
        with torch.profiler.profile(acc_events=True) as profile:
            loss.backward()
        assert bool(waits_of_backward(profile)) == waits
