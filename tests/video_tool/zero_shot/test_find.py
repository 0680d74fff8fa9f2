"""The workflow with a model of others: its stage, its scores, and weights that are missing."""

import json
from pathlib import Path

import httpx2
import pytest
import torch
import yaml
from fixtures.ready_models import save_ready_models
from fixtures.tiny_training import tiny_params
from huggingface_hub import errors

from losh.core.configuration import check_params
from losh.core.params import ZeroShotParams
from losh.core.runtime.compute import Compute
from losh.errors import UserError
from losh.evaluate.evaluation import evaluate
from losh.networks.pretrained.weights import Weights, find_weights
from losh.train.inputs import take_model
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.candidates.stored import read_candidates
from losh.video_tool.predict.model import load
from losh.video_tool.zero_shot import find


def test_each_video_is_searched_once_and_scored(copied_data, tmp_path, monkeypatch):
    params = ZeroShotParams(threshold=0.5, **save_ready_models(tmp_path / "ready"))
    arguments = "tiny", "clipseg", params, copied_data, tmp_path / "scratch"
    searched = []
    search = find.find_in_video

    def note(model, params, video, expressions):
        searched.append(video.name)
        if len(searched) == 2 and not scratch_has_all:
            raise KeyboardInterrupt
        return search(model, params, video, expressions)

    monkeypatch.setattr(find, "find_in_video", note)
    scratch_has_all = False
    with pytest.raises(KeyboardInterrupt):
        find.find_candidates(*arguments)
    scratch_has_all = True
    find.find_candidates(*arguments)
    assert len(searched) == 1 + len(set(searched))  # the one that was interrupted
    count = len(searched)
    find.find_candidates(*arguments)
    assert len(searched) == count
    scores = evaluate("tiny", tiny_params().evaluate, copied_data, tmp_path / "metrics")
    assert scores["samples"] > 0 and 0 < scores["mean_iou"] < 1


def test_a_window_of_one_searches_annotated_frames_only(copied_data, tmp_path, monkeypatch):
    file = copied_data / "frames" / "tiny" / "index.json"
    index = json.loads(file.read_text()) | {"window": 1}
    file.write_text(json.dumps(index))
    monkeypatch.setattr(find, "find_weights", lambda name: Weights(name, None, "1"))
    monkeypatch.setattr(
        find,
        "find_in_video",
        lambda model, params, video, pairs: {video.name: [Candidate(1.0, video.indices)]},
    )
    find.find_candidates("tiny", "losh_sam2", ZeroShotParams(), copied_data, tmp_path / "scratch")
    written = next((copied_data / "candidates" / "tiny").glob("*.gz"))
    ((name, (found,)),) = read_candidates(written).items()
    video = index["videos"][name]
    assert None in found.masks
    assert found.masks == [t if t in video["annotated"] else None for t in video["stored"]]


@pytest.mark.parametrize("rule", ["no_text", "long", "short"])
def test_a_trained_choosers_candidates_refuse_a_rule_that_reads_less(rule, tmp_path):
    index = {"model": "losh_sam2", "prompt": "long"}
    (tmp_path / "index.json").write_text(json.dumps(index))
    assert find.stored_candidates(tmp_path, rule)
    (tmp_path / "index.json").write_text(json.dumps(index | {"chooser": "digest"}))
    assert find.stored_candidates(tmp_path, "long_short")
    with pytest.raises(UserError, match=f"evaluate.candidates: {rule} .* trained chooser"):
        find.stored_candidates(tmp_path, rule)


def test_machines_that_take_another_precision_share_no_video(copied_data, tmp_path, monkeypatch):
    taken = []
    monkeypatch.setattr(find, "find_weights", lambda name: Weights(name, None, "1"))
    monkeypatch.setattr(find, "find_in_video", lambda _, p, *__: taken.append(p.precision) or {})
    for dtype in (torch.bfloat16, torch.bfloat16, torch.float32):  # as GPUs differ
        monkeypatch.setattr(Compute, "choose", lambda *_, dtype=dtype: Compute(dtype=dtype))
        params = ZeroShotParams(precision="auto")
        find.find_candidates("tiny", "losh_sam2", params, copied_data, tmp_path / "scratch")
    assert taken == ["bf16"] * 2 + ["fp32"] * 2


def test_the_workflow_names_the_model(tmp_path):
    """`dvc exp run -S train.start_from=sam3`: 0 epochs, and `losh predict` takes the same."""
    raw = yaml.safe_load(Path("params.yaml").read_text())
    raw["train"]["start_from"] = "sam3"
    params = check_params(raw)
    assert (
        params.train.epochs == 0 and params.zero_shot_model == "sam3" and not params.flow_datasets
    )
    take_model(params, tmp_path / "model", tmp_path / "metrics")
    loaded = load(tmp_path / "model" / "model.safetensors")
    assert "facebook/sam3" in loaded.trained_on


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        (errors.GatedRepoError, "Accept it at https://huggingface.co/facebook/sam3"),
        (errors.LocalEntryNotFoundError, "network"),
    ],
)
def test_weights_that_cannot_be_had(monkeypatch: pytest.MonkeyPatch, error, advice):
    def refuse(*_, **__):
        response = httpx2.Response(403, request=httpx2.Request("GET", "https://hub"))
        raise error("no", response=response) if error is errors.GatedRepoError else error("no")

    monkeypatch.setattr("huggingface_hub.hf_hub_download", refuse)
    with pytest.raises(UserError, match="facebook/sam3") as raised:
        find_weights("facebook/sam3")
    assert advice in str(raised.value)


def test_a_folder_is_known_by_its_contents(tmp_path: Path):
    (tmp_path / "config.json").write_text("{}")
    first = find_weights(str(tmp_path))
    (tmp_path / "config.json").write_text("{} ")
    assert find_weights(str(tmp_path)).version != first.version
