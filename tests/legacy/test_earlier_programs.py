"""Commands and import paths of earlier releases."""

import json
from dataclasses import replace
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name

import numpy as np
import pytest
from fixtures.repository import WHOLE_PARAMS
from fixtures.tiny_training import TINY_SHAPES, store_dataset
from losh.candidates.candidate import Candidate
from losh.media.stores import FrameStore
from losh.params import MovingShapesParams
from losh.segmenters.segmenter import SamplePrediction

from losh.cli import main
from losh.legacy import probe
from losh.legacy.imports import successors


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("frames.FrameStore", "media.stores.FrameStore"),
        ("flow.FlowStore", "media.stores.FlowStore"),
        ("files.atomic_write", "runtime.files.atomic_write"),
        ("model.pipeline.RVOSPipeline", "bases.contract.RVOSPipeline"),
        ("pipelines.sgmg.parameters.Parameters", "bases.sgmg.parameters.Parameters"),
        ("params.load_params", "configuration.load_params"),
        ("cli.console", "cli.main"),
        ("media.videos.Tracker", "inference.interface.Tracker"),
        ("predict.model.ZeroShotModel", "predict.model.Model"),
        ("zero_shot.candidates.encode", "media.masks.encode"),
        ("zero_shot.find.live_tracker", "zero_shot.find.make_model"),
        ("zero_shot.prompts.Prompt", "Prompt"),
        ("zero_shot.views.View", "candidates.regions.Region"),
    ],
)
def test_an_old_path_gives_the_same_object(old, new):
    assert resolve_name(f"losh.{old}") is resolve_name(f"losh.{new}")


def test_moved_modules_import_and_have_successors_and_others_do_not():
    for old, new in successors().items():
        assert not hasattr(import_module(f"losh.{old}"), "_absent")
        assert all(find_spec(f"losh.{name}").origin for name in new), old
    assert find_spec("losh.pipelines.absent") is None


def test_an_option_is_a_candidate_and_a_candidate_an_option():
    from losh.zero_shot.prompts import Option, Prompt, Ranking

    option = Option(0.5, (Prompt(3, mask={"counts": "x"}),))
    assert (option.frame, Ranking("a", [option], True).best.mask) == (3, {"counts": "x"})
    assert replace(option, score=1).prompts == option.prompts
    assert isinstance(option, Candidate) and isinstance(Candidate(1, []), Option)


def test_check_is_doctor_and_hidden(monkeypatch, capsys):
    monkeypatch.setattr("losh.commands.doctor.print_doctor", lambda: print("examined"))
    main(["check"])
    main(["--help"])
    printed = capsys.readouterr().out
    assert "examined" in printed and "\n  check " not in printed and "\n  upgrade " in printed


@pytest.mark.parametrize(
    ("shell", "word"), [("bash", "complete -o"), ("zsh", "#compdef losh"), ("tcsh", "predict")]
)
def test_completion_prints_a_script(shell, word, capsys):
    main(["completion", shell])
    assert word in capsys.readouterr().out


def test_probe_finds_a_model_that_follows_the_action(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    Path("params.yaml").write_text(WHOLE_PARAMS.read_text())
    data, shapes = Path("data"), TINY_SHAPES | {"train_videos": 1, "test_videos": 3}
    store_dataset(tmp_path, data, "d", MovingShapesParams(**shapes))
    swaps = probe.find_swaps(FrameStore(data / "frames/d"), data, "d")
    others = {(s.video, s.instance, swap.text): swap.other for s, _, swap in swaps}

    class Follower:
        def annotated_frames(self, wanted):
            for s in wanted.samples:
                mask = wanted.truths(s)[others.get((s.video, s.instance, s.long), s.instance)][None]
                yield s, SamplePrediction(np.ones(1), mask, 0, mask)

    monkeypatch.setattr(probe, "make_segmenter", lambda *_: Follower())
    Path("model").touch()
    main(["probe", "model", "--dataset", "d"])
    scores = json.loads(Path("metrics/probe.json").read_text())["models"]["model"]["all"]
    assert [scores[name] for name in probe.MEASURES] == [1, 0, 0, 1, 1, 0, 1]
    assert scores["follows_interval"] == {"low": 1, "high": 1}
