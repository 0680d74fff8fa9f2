"""A released file is scored through DVC without any training data."""

import json

import pytest
import torch
import yaml
from fixtures.dataset_fixtures import make_refer_davis17, make_refer_youtube_vos
from fixtures.project_commands import call
from fixtures.small_models import small_released
from project import clone

from losh.bases.released.convert import export_released, import_checkpoint
from losh.bases.released.formats import FORMATS
from losh.networks.losh.text_encoder import EMBEDDED


@pytest.mark.slow
def test_a_recipe_of_two_datasets_scores_those_that_are_there(tmp_path, monkeypatch):
    root = clone(tmp_path / "clone")
    monkeypatch.setenv("PYTHONPATH", str(root / "src"))
    (file := root / "checkpoints/ytvos.pth").parent.mkdir()
    weights = export_released(small_released("referformer"), FORMATS["referformer"])
    torch.save({"model": weights}, file)
    import_checkpoint(file, file.with_suffix(".safetensors"), str(EMBEDDED), short_side=64)
    make_refer_davis17(root / "data/sources/refer_davis17", train=1, val=1, num_frames=3)
    call(root, "losh", "recipe", "referformer_youtube_vos_to_davis")
    values = yaml.safe_load((root / "params.yaml").read_text())
    values["train"] |= {"epochs": 0, "start_from": "checkpoints/ytvos.pth"}
    (root / "params.yaml").write_text(yaml.safe_dump(values, sort_keys=False))

    def stored(name):
        index = json.loads((root / f"data/frames/{name}/index.json").read_text())
        return [row["split"] for row in index["videos"].values()]

    output = call(root, "dvc", "repro")
    assert "refer_youtube_vos gets no scores" in output
    assert (stored("refer_youtube_vos"), stored("refer_davis17")) == ([], ["valid"])
    assert json.loads((root / "metrics/eval/refer_davis17.json").read_text())["samples"]
    assert (root / "metrics/report/index.html").is_file()

    make_refer_youtube_vos(root / "data/sources/refer_youtube_vos", valid=1, num_frames=3)
    output = call(root, "dvc", "repro", "extract_frames")
    assert stored("refer_youtube_vos") == ["valid"]
    assert "Running stage 'download@refer_davis17'" not in output
