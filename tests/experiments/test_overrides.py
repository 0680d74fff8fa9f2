"""Printed and passed `-S` options give the wanted parameters, whatever params.yaml holds."""

import re

import pytest
import yaml
from dvc.utils.hydra import apply_overrides

from losh.experiments.runs import overrides


def test_dvc_turns_the_present_values_into_the_wanted_ones(tmp_path):
    present = {"a": {"same": 1, "other": 2, "more": 3, "aliases": None}, "section": {"x": 1}}
    wanted = {"a": {"same": 1, "other": [1e-5, 2], "new": "my (1).csv", "aliases": {"k": "v"}}}
    wanted["datasets"] = {"mine": {"kind": "folder", "source": None}}
    (file := tmp_path / "params.yaml").write_text(yaml.safe_dump(present))
    apply_overrides(file, overrides(present, wanted)[1::2])
    found = yaml.safe_load(file.read_text())
    assert [float(x) for x in found["a"].pop("other")] == wanted["a"].pop("other")
    assert found == wanted and overrides(wanted, wanted) == []


@pytest.mark.integration
def test_the_command_for_an_unscored_experiment_scores_it_outside_of_the_workspace(lab):
    workflow = yaml.safe_load((file := lab.root / "dvc.yaml").read_text())
    workflow["stages"]["check"] = {"cmd": "true"}
    file.write_text(yaml.safe_dump(workflow))
    lab.commit()
    lab.run("dvc exp run -q --temp -n seed(2) -S train.seed=2 check")
    lab.edit("  batch_size: 4", "  batch_size: 5")
    (note,) = re.findall(r"seed\(2\), moving_shapes: unscored.*", lab.run("losh compare"))
    lab.run(re.findall("`(.*?)`", note)[0])
    assert lab.ran() == ["2 0.5"] and lab.run("git status --short") == " M params.yaml\n"
    assert "train.batch_size=4" in note
