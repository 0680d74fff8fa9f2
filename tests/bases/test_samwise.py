"""SAMWISE's own behaviour: its chunks and memory, LoSh on it, its losses, and its refusals."""

import argparse
import math
from copy import deepcopy
from dataclasses import replace
from functools import cache

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.parity_samwise import (
    SENTENCES,
    as_video,
    checkpoint,
    imported,
    tracked_logits,
    video,
)
from fixtures.small_models import (
    consistency_params,
    loss_params,
    opened,
    random_flow,
    random_targets,
    sentence_ids,
    small_clips,
    small_model,
)
from fixtures.tiny_training import ROOT, changed
from torchvision.transforms import Resize

from losh.bases.released.convert import export_released, import_checkpoint, import_released
from losh.bases.released.formats import FORMATS
from losh.bases.samwise.objective import IGNORED, ClipObjective, switch_labels
from losh.bases.samwise.parameters import Losses
from losh.bases.samwise.sam2 import _random
from losh.bases.samwise.text import StagedText
from losh.checks.named_files import named_files, require_file
from losh.core.configuration import check_params
from losh.core.media.resizing import TorchvisionSize
from losh.core.params.risks import risks
from losh.core.recipes import recipe_values
from losh.data.clips.augmentation import local_window
from losh.errors import UserError
from losh.inference.factory import network_segmenter
from losh.inference.options import Options
from losh.inference.shorter_chunks import within_memory
from losh.networks.losh.structures import LayerPred, Targets, TextIds
from losh.networks.pretrained.hiera import trim_attention
from losh.networks.pretrained.weights import find_weights
from losh.train.criterion import Criterion

CPU, SIZE = torch.device("cpu"), (64, 128)
SHORT = "the circle"
LOSH = {"short_stream": True, "cross_attention": True}
builds = pytest.mark.integration


@cache
def released():
    return imported("video")


def tracker_of(model, config, **options):
    return network_segmenter(model, config, CPU, Options(**options)).tracker


@builds
@pytest.mark.parametrize("crosses", [False, True])
def test_each_stream_has_its_own_memory_and_losh_starts_as_the_base(crosses):
    frames = video(10, 61, 110)[0]
    alone = tracked_logits(*released(), frames, [SENTENCES[0], SHORT])
    model, config = imported("video", LOSH | {"cross_attention": crosses})
    tracker = tracker_of(model, config, rule="mean")
    base = tracker_of(*released()).start(as_video(frames), [(SENTENCES[0], ""), (SHORT, "")])
    both = tracker.start(as_video(frames), [(SENTENCES[0], SHORT)])
    for (_, expected), (_, [found]) in zip(base, both, strict=True):
        torch.testing.assert_close(found.logits, [x.logits[0] for x in expected], atol=1e-3, rtol=0)
    assert abs(alone[0] - alone[1]).max() > 0.1
    long = tracked_logits(model, config, frames, [(SENTENCES[0], SHORT)])
    np.testing.assert_allclose(long[0], alone[0], atol=1e-3)


@builds
@torch.no_grad()
def test_a_sentence_and_a_clip_do_not_depend_on_their_batch():
    model, clips = released()[0], small_clips(frames=2, size=SIZE, annotated=(0, 1))
    text = sentence_ids((9, 4))
    together = model(clips, text).long[-1].masks[1]
    alone = model(clips.each(lambda x: x[1:]), TextIds(text.ids[1:, :4], text.mask[1:, :4]))
    torch.testing.assert_close(alone.long[-1].masks[0], together, atol=1e-3, rtol=0)


@builds
def test_chunks_stay_eight_long_and_the_memory_does_not_grow():
    model, lengths, held = released()[0], [], []
    run = model.forward

    def watched(clips, *arguments, past, **options):
        output = run(clips, *arguments, past=past, **options)
        bank = past[0]["bank"]
        lengths.append(clips.frames.shape[1])
        held.append(sum(x.untyped_storage().nbytes() for x in (*bank.maps, *bank.pointers)))
        return output

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(model, "forward", watched)
        tracker = tracker_of(*released(), chunk=5)
        assert len([*tracker.start(as_video(video(28, 30, 60)[0]), [(SHORT, "")])]) == 28
    assert lengths == [8, 8, 8, 4] and held[0] < held[1] == held[2] == held[3]

    def work(tracker):
        raise MemoryError

    with pytest.raises(MemoryError):
        within_memory(work, tracker, 28)


@builds
def test_a_user_on_a_cpu_is_told_the_time_once_and_before_any_frame_is_read(capsys):
    model, config = import_released({"model": checkpoint("video")})
    tracker, clip = tracker_of(model, config), as_video(video(60, 36, 64)[0])
    clip.frames = lambda: iter(())
    for expected in ("about 9 s per frame and sentence, so 18 min for 60 frames and 2", None):
        with one_line_error("shorter"):
            next(tracker.start(clip, [(x, x) for x in SENTENCES]))
        said = capsys.readouterr().err
        assert expected in said if expected else not said


@builds
def test_a_correction_head_that_no_loss_has_reached_never_switches():
    frames, (model, config) = video(8, 61, 110)[0], imported("video")
    switching = tracked_logits(model, config, frames, SENTENCES[:1])
    model.base.correction_head.is_trained.fill_(False)
    without = tracked_logits(*imported("video", correction_head=False), frames, SENTENCES[:1])
    assert abs(switching - without).max() > 0.01
    assert (tracked_logits(model, config, frames, SENTENCES[:1]) == without).all()
    assert not [x for x in export_released(model, FORMATS["samwise"]) if "conditional" in x]
    for count, is_trained in ((5, False), (6, True)):
        clips = small_clips(clips=1, frames=count, size=SIZE, annotated=tuple(range(count)))
        model.train()(clips, sentence_ids((4,)))
        assert model.base.correction_head.is_trained == is_trained


@builds
@pytest.mark.parametrize("precision", [torch.float32, torch.bfloat16])
def test_all_of_loshs_losses_reach_trained_weights(precision):
    model = opened(imported("video", LOSH)[0]).train()
    model.base.backbone.requires_grad_(False)
    clips = small_clips(clips=1, frames=2, size=SIZE, annotated=(0, 1))
    criterion = Criterion(model.base, loss_params(), consistency_params(levels=[2]))
    with torch.autocast("cpu", precision, enabled=precision != torch.float32):
        output = model(clips, sentence_ids((6,)), sentence_ids((3,)))
        losses = criterion(output, random_targets((1,), 2, SIZE), random_flow(clips))
    trained = {name: x for name, x in model.named_parameters() if x.requires_grad}

    def reached(loss):
        found = torch.autograd.grad(
            losses[loss], [*trained.values()], None, True, allow_unused=True
        )
        names = (name for name, x in zip(trained, found, strict=True) if x is not None and x.any())
        return {".".join(name.removeprefix("base.").split(".")[:2]) for name in names}

    assert reached("consistency") == {"adapters.0", "hsa.0"}
    assert {"adapters.2", "hsa.2", "prompt.0", "cross_blocks.0"} <= reached("intersection")


@builds
@pytest.mark.parametrize("size", [(14, 14), (5, 9), (16, 31), (28, 14)])
def test_hieras_windows_are_those_of_transformers(size):
    """The maps of the parity tests fit into one window."""
    usual = _random("sam2_t").vision_encoder.backbone
    torch.nn.init.normal_(usual.blocks[4].attn.qkv.bias)  # what padded cells hold
    trim_attention(ours := deepcopy(usual), pads_late=True)
    x = torch.randn(2, *size, 384, requires_grad=True)
    found, expected = (hiera.blocks[4](x) for hiera in (ours, usual))
    torch.testing.assert_close(found, expected)
    torch.testing.assert_close(*(torch.autograd.grad(y, x, x) for y in (found, expected)))


def test_the_correction_heads_labels():
    tracked, fresh = torch.zeros(2, 6, 20, 20, dtype=torch.bool)
    tracked[:4, :10], tracked[4, 0], fresh[4, 1] = True, True, True  # the last has 20 px each
    fresh[0, 9:19], fresh[1, 10:], fresh[2, 10:], fresh[5] = True, True, True, True
    scores = torch.tensor([1.0, 1, -1, 1, 1, 1])
    assert switch_labels(tracked, fresh, scores).tolist() == [0, 1, IGNORED, 0, IGNORED, 0]


def test_the_published_loss_includes_the_padding_of_a_batch():
    def focal(side, targets):
        objective = small_model(base="samwise", side=side).base.objective()
        pred = LayerPred(torch.zeros(2, 1, 1, 1), logits[:, :, None])
        return float(objective.losses(pred, logits, targets, [], (64, 64))["focal"].sum)

    logits = torch.full((2, 1, 64, 64), -20.0)
    logits[0, :, 32:48] = 20.0  # below the first picture, and inside the second
    wide, tall = (Targets(torch.zeros(1, 1, *x), 0, 0) for x in ((32, 64), (48, 40)))
    padded = Targets(torch.zeros(1, 1, 48, 64), 0, 0)
    assert focal(64, [wide, tall]) == focal(64, [padded, padded]) > 1
    assert focal(None, [wide, tall]) < 1e-6


def test_a_perfect_mask_costs_nothing_at_any_size_and_a_switch_counts_twice():
    truth = torch.zeros(1, 2, 43, 64)
    truth[..., 30:, 10:] = 1
    logits = torch.nn.functional.pad(truth * 40 - 20, (0, 0, 0, 21), value=20.0)
    decisions = torch.tensor([[0.0, 0], [0, math.log(3)]]).view(1, 2, 1, 2)
    objective, targets = (
        ClipObjective(Losses(focal=1, dice=1, correction=1)),
        [Targets(truth, 0, 0)],
    )
    pred = LayerPred(torch.zeros(1, 2, 1, 1), logits[:, :, None])
    for labels, expected in (([0, 1], math.log(2 * 16 / 9) / 3), ([IGNORED, IGNORED], 0)):
        with_head = replace(pred, state=(decisions, torch.tensor(labels).view(1, 2, 1)))
        losses = objective.losses(with_head, logits, targets, [], (64, 64))
        sums = {name: float(loss.sum) for name, loss in losses.items()}
        assert sums == pytest.approx({"focal": 0, "dice": 0, "correction": expected}, abs=1e-6)


@pytest.mark.parametrize("size", [(480, 854), (720, 1280), (500, 500), (854, 480), (100, 2950)])
def test_frames_get_the_size_that_torchvision_gives(size):
    expected = Resize(1020, max_size=1024)(torch.zeros(1, *size)).shape[1:]
    config = {"model": {"base": "samwise"}, "short_side": 1020, "long_side": 1024}
    assert Options().input_size(config).size_of(*size) == expected
    assert not isinstance(Options("refcoco").input_size(config), TorchvisionSize)


def test_a_local_clip_has_half_its_frames_on_each_side_of_the_anchor():
    rng = np.random.default_rng(0)
    clips = np.array([local_window(16, 40, 8, rng) for _ in range(200)])
    assert {*clips[:, :4].flat} == {*range(8, 16)} and {*clips[:, 4:].flat} == {*range(16, 24)}
    assert (np.diff(clips) > 0).all() and 0.4 < (clips[:, 4] == 16).mean() < 0.6
    for count, length in np.ndindex(12, 9):
        for anchor in range(count if length else 0):
            clip = local_window(anchor, count, length, rng, with_anchor=True)
            assert len(clip) == length and anchor in clip and {*clip} <= {*range(count)}
            assert len({*clip}) == min(count, length)


@builds
def test_a_wrong_or_cut_file_gets_one_line_with_the_cause(tmp_path):
    state, path, out = checkpoint("video"), tmp_path / "a.pth", tmp_path / "a.safetensors"
    motion = "sam.sam_prompt_encoder.project_motion_prompts.layers.0.bias"
    block = "sam.image_encoder.trunk.blocks.3.norm1.bias"
    for content, cause in (
        ({"model": state, "args": argparse.Namespace(motion_prompt=True)}, "--motion_prompt"),
        ({"model": state | {motion: torch.zeros(256)}}, "project_motion_prompts"),
        ({"model": {k: x for k, x in state.items() if k != block}}, block),
        ({"model": {k[4:]: x for k, x in state.items() if k.startswith("sam.")}}, "format"),
    ):
        with one_line_error(cause):
            import_released(content)
    torch.save({"model": state}, path)
    path.write_bytes(path.read_bytes()[:5_000_000])
    with one_line_error("incomplete download"):
        import_checkpoint(path, out)
    assert not out.exists()


@builds
def test_the_files_options_tell_whether_its_correction_head_was_trained():
    state = {f"module.{name}": x for name, x in checkpoint("video").items()}
    for content, corrects in (
        ({}, True),
        ({"args": argparse.Namespace(use_cme_head=False)}, False),
    ):
        section = import_released({"model": state} | content)[1]["pipeline"]
        assert (section["hsa_windows"], section["correction_head"]) == ([8, 4, 2], corrects)
    section = import_released({"model": checkpoint("refcoco")})[1]["pipeline"]
    assert not (section["hsa_windows"] or section["correction_head"] or section["object_score"])


@pytest.mark.parametrize(
    ("changes", "cause", "fix"),
    [
        ({"train.consistency.levels": [0, 1]}, "frozen", {"train.consistency.levels": [2]}),
        ({"model.backbone.name": "resnet50"}, "SAM 2", {"model.backbone.name": "sam2_t"}),
        ({"model.base": "sgmg"}, "only model.base samwise", {"model.base": "samwise"}),
        ({"train.backbone_frozen_stages": 4}, "0 or 3", {"train.backbone_frozen_stages": 3}),
        ({"trial": 2}, "trial", {"trial": 3}),
    ],
)
def test_settings_that_cannot_train_are_refused_with_a_fix(changes, cause, fix):
    values = changed(recipe_values("losh_samwise_mevis", ROOT / "recipes"), **changes)
    with pytest.raises(UserError, match=cause) as error:
        check_params(values)
    assert fix.items() <= error.value.fixes[0].items()
    check_params(changed(values, **error.value.fixes[0]))


@pytest.mark.parametrize(
    ("changes", "key"),
    [
        ({"train.short_side": 512, "train.long_side": 512}, "samwise.side"),
        ({"samwise.side": 512}, "train.long_side"),
    ],
)
def test_a_square_that_is_not_the_frames_size_gets_a_warning(changes, key):
    values = recipe_values("samwise_mevis", ROOT / "recipes")
    assert not [*risks(check_params(values))]
    values = changed(values, **changes)
    assert next(risks(check_params(values)))[1][key] == 512
    for _ in range(2):
        for _, fix in risks(check_params(values)):
            values = changed(values, **fix)
    assert not [*risks(check_params(values))]


@pytest.mark.parametrize("key", ["model.backbone.checkpoint", "model.text_encoder"])
def test_a_file_is_not_taken_for_a_name_on_the_hub(key, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "sam2_hiera_tiny.pt").touch()
    values = recipe_values("samwise_pretrain_refcoco", ROOT / "recipes")
    (named,) = named_files(check_params(changed(values, **{key: "sam2_hiera_tiny.pt"})))
    with one_line_error(key, "is one file", "folder"):
        require_file(named, tmp_path / "model")
    with one_line_error(key, "is one file", "format of transformers"):
        find_weights("sam2_hiera_tiny.pt", key)


@builds
def test_a_text_encoder_without_berts_layers_is_refused():
    with one_line_error("distilbert", "roberta-base"):
        StagedText({"model_type": "distilbert", "dim": 8, "n_heads": 1, "n_layers": 1})
