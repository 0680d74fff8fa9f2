"""Of the code that all stages import, each stage watches what decides its result."""

import inspect
from pathlib import Path

import pytest
from fixtures.tiny_training import shipped

from losh.core import params
from losh.core.configuration import check_params
from losh.core.reuse.cache_key import StageCode
from losh.core.reuse.code import TOOL
from losh.core.runtime.compute import Compute
from losh.core.runtime.distributed import Processes
from losh.core.runtime.machine import pick_device
from losh.core.runtime.tagger import fetch_tagger
from losh.core.runtime.tensor_files import load_tensors
from losh.core.stage.startup import tune_process
from losh.data.sampling import draw
from losh.networks.losh.checkpoint import pipeline_class

ROOT = Path(__file__).parents[2]
DECIDES = {
    params.MovingShapesParams: ["download"],
    params.PublishedParams: ["download"],
    params.FramesParams: ["extract_frames"],
    params.FlowParams: ["compute_flow"],
    params.ShortTextParams: ["parse_text"],
    draw: ["download", "compute_features", "find_candidates", "train"],
    params.ZeroShotParams: ["find_candidates"],
    params.ModelParams: ["train", "evaluate"],
    params.TrainParams: ["train"],
    params.EvaluateParams: ["evaluate"],
    check_params: ["train"],  # the epochs
    Compute: ["find_candidates", "train", "evaluate"],
    pick_device: ["compute_flow", "train", "evaluate"],
    tune_process: ["compute_flow", "train", "evaluate"],
    load_tensors: ["compute_flow", "train"],
    fetch_tagger: ["parse_text"],
    pipeline_class: ["train", "evaluate"],
    Processes: ["train", "evaluate"],
}


@pytest.mark.parametrize("logic", DECIDES)
def test_its_stages_watch_it(logic):
    file = Path(inspect.getfile(logic)).relative_to(ROOT).as_posix()
    for name in DECIDES[logic]:
        runs_tool = name in ("compute_features", "find_candidates")  # else they do nothing here
        assert file in StageCode(name, shipped(), [TOOL] * runs_tool).for_dvc()
