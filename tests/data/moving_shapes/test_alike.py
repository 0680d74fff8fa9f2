"""A short text without its position gets all objects that look as it says."""

import json

from data.moving_shapes.reading import read
from fixtures.tiny_training import TINY_SHAPES, tiny_params

from losh.core.params import MovingShapesParams
from losh.data.clips.samples import read_expressions
from losh.data.download import download
from losh.short_text.parse import parse_text


def test_mode_subject_names_every_object_that_fits(tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "1")
    shapes = MovingShapesParams(**TINY_SHAPES | {"train_videos": 12, "ambiguous": 0.5})
    download("d", shapes, tmp_path)
    objects = json.loads((tmp_path / "text_annotations/objects.json").read_text())
    params = tiny_params(short_text__mode="subject").short_text
    parse_text(tmp_path / "expressions.csv", tmp_path / "short.csv", params)
    for row in read_expressions(tmp_path / "short.csv").itertuples():
        looks = read(row.short_text).looks
        fitting = {name for name, has in objects[row.video].items() if looks <= set(has.values())}
        assert {row.instance, *row.alike.split()} == fitting, row.text
