"""Of the code that all stages import, each stage watches what decides its result."""

import inspect
from pathlib import Path

import pytest
import yaml

from losh.core import params
from losh.core.runtime.distributed import Processes
from losh.core.runtime.machine import pick_precision

ROOT = Path(__file__).parents[2]
STAGES = yaml.safe_load((ROOT / "dvc.yaml").read_text())["stages"]
DECIDES = {
    params.MovingShapesParams: ["download"],
    params.PublishedParams: ["download"],
    params.FramesParams: ["extract_frames"],
    params.ZeroShotParams: ["find_candidates"],
    params.ModelParams: ["train", "evaluate"],
    params.TrainParams: ["train"],
    params.EvaluateParams: ["evaluate"],
    params.check_params: ["train"],  # the epochs
    pick_precision: ["find_candidates", "train", "evaluate"],
    Processes: ["train", "evaluate"],
}


@pytest.mark.parametrize("logic", DECIDES)
def test_its_stages_watch_it(logic):
    file = Path(inspect.getfile(logic)).relative_to(ROOT).as_posix()
    for name in DECIDES[logic]:
        assert file in STAGES[name].get("do", STAGES[name])["deps"]


@pytest.mark.parametrize("section", [params.FlowParams, params.ShortTextParams])
def test_an_unwatched_section_has_no_default_or_derived_value(section):
    assert all(field.is_required() for field in section.model_fields.values())
    assert not any(isinstance(member, property) for member in vars(section).values())
