"""An evaluation resumes after a stop, and goes on in shorter chunks where memory runs out."""

import shutil
from pathlib import Path

import pytest
import torch
from fixtures.scored_datasets import OUT, outputs, score, take_dataset

from losh.core.reuse import cache_key
from losh.inference.finished_parts import FinishedParts
from losh.inference.predictor import Predictor
from losh.networks.losh.checkpoint import load_model, save_model

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def passes(tmp_path, monkeypatch):
    """Work in an empty folder; give the sentences and the input's shape of each forward pass."""
    monkeypatch.chdir(tmp_path)
    seen, run = [], Predictor.run

    def noted(self, clips, long, *others):
        seen.append((long, clips.frames.shape))
        return run(self, clips, long, *others)

    monkeypatch.setattr(Predictor, "run", noted)
    return seen


def stop_after(count, model, **changes):
    """Interrupt an evaluation when it has kept so many videos' or batches' masks; return these."""
    write, files = FinishedParts.write, []

    def write_and_stop(self, *arguments):
        write(self, *arguments)
        files[:] = self.files
        if len(files) == count:
            raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(FinishedParts, "write", write_and_stop)
        score(model, **changes)
    return files


@pytest.mark.parametrize("kind", ["a2d_sentences", "mevis", "refer_davis17", "folder"])
def test_a_resumed_evaluation_repeats_nothing_and_writes_the_same_bytes(kind, untrained, passes):
    take_dataset(kind)
    changes = {"batch_size": 3, "order": "file", "pictures": 2, "rule": "mean"}
    score(untrained, **changes)
    whole, needed = outputs(), passes.copy()
    assert not [*Path("scratch/evaluate/scored").iterdir()]
    passes.clear()
    stop_after(1, untrained, **changes)
    assert 0 < len(passes) < len(needed)
    score(untrained, **changes, on_error="skip")
    assert passes == needed and outputs() == whole


def test_only_a_damaged_batch_is_predicted_again(untrained, passes):
    take_dataset("a2d_sentences")
    whole, needed = score(untrained, batch_size=2), passes.copy()
    masks = stop_after(3, untrained, batch_size=2)
    second = masks[1]
    for part in {*second.parent.glob("*.json")} - {*masks} | {second}:  # with all scores
        part.write_bytes(part.read_bytes()[:-30])
    passes.clear()
    assert score(untrained, batch_size=2) == whole
    assert passes == [needed[1], *needed[3:]]


@pytest.mark.parametrize("change", ["model", "parameter", "sentences", "frames", "code"])
def test_nothing_of_other_inputs_is_reused(change, untrained, passes, monkeypatch):
    take_dataset("folder")
    model = Path(shutil.copy(untrained, "model.safetensors"))
    stop_after(1, model)
    files = {"sentences": "data/short_text/d.csv", "frames": "data/frames/d/index.json"}
    if change == "model":
        network, config = load_model(untrained)
        save_model(model, network, config | {"short_side": 40})
    elif change == "code":
        monkeypatch.setattr(cache_key, "code_digest", lambda _: "edited")
    elif change in files:
        file = Path(files[change])
        file.write_text(
            file.read_text().replace("green", "blue").replace('digest": "', 'digest": "0')
        )
    passes.clear()
    score(model, threshold=0.4 if change == "parameter" else 0.5)
    assert len(passes) == 2


def test_the_work_outlives_an_edit_during_the_run(untrained, passes, monkeypatch):
    take_dataset("folder")
    run = Predictor.run
    with pytest.MonkeyPatch.context() as edited:

        def edit_and_run(*given):
            edited.setattr(cache_key, "code_digest", lambda _: "edited")
            return run(*given)

        edited.setattr(Predictor, "run", edit_and_run)
        first = score(untrained, keeps=True)
    assert score(untrained, keeps=True) == first and len(passes) == 2


def test_an_edit_writes_its_files_for_all_videos_after_a_stop(untrained, monkeypatch, capsys):
    take_dataset("folder")
    run = Predictor.run

    def writing(self, clips, long, *others):
        (OUT / "own").mkdir(exist_ok=True)
        (OUT / "own" / long[0]).touch()
        return run(self, clips, long, *others)

    monkeypatch.setattr(Predictor, "run", writing)
    stop_after(1, untrained, keeps=True)
    score(untrained, keeps=True)
    assert len([*(OUT / "own").iterdir()]) == 2
    assert "each run computes all videos" in capsys.readouterr().out


def test_a_video_that_does_not_fit_is_read_in_shorter_chunks(untrained, monkeypatch, capsys):
    take_dataset("folder")
    expected, masks = score(untrained, chunk=2), (OUT / "masks.zip").read_bytes()
    run, room = Predictor.run, 2

    def small_device(self, clips, *others):
        if clips.frames.shape[1] > room:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return run(self, clips, *others)

    monkeypatch.setattr(Predictor, "run", small_device)
    scores = score(untrained, chunk=None, pictures=1)
    assert "2 video(s)" in scores.pop("out_of_memory") and scores == expected
    assert (OUT / "masks.zip").read_bytes() == masks
    assert "4 frames are read 2 at a time. That can change" in capsys.readouterr().out
    room = 0
    with pytest.raises(torch.OutOfMemoryError):
        score(untrained)


def test_a_requeued_job_keeps_its_videos_although_it_was_told_to_start_over(
    untrained, passes, monkeypatch
):
    take_dataset("folder")
    monkeypatch.setenv("LOSH_REUSE", "0")
    for restarts, predicted in (("0", 2), ("1", 1)):
        stop_after(1, untrained)
        monkeypatch.setenv("SLURM_RESTART_COUNT", restarts)
        passes.clear()
        score(untrained)
        assert len(passes) == predicted


def test_halved_batches_mark_the_main_scores(untrained, monkeypatch):
    take_dataset("a2d_sentences")
    run = Predictor.run

    def small_device(self, clips, long, *others):
        if len(long) > 2:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return run(self, clips, long, *others)

    monkeypatch.setattr(Predictor, "run", small_device)
    for size, is_marked in ((2, False), (4, True)):
        score(untrained, batch_size=size)
        assert ("out_of_memory" in Path("metrics/main/d.json").read_text()) == is_marked
