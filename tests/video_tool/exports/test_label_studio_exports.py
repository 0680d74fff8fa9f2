"""Label Studio's annotations, regions and addresses."""

import base64
import io

import pytest
from fixtures.made_exports import imported, put, region, stills, task
from PIL import Image


def labelled(label, **fields):
    return {"result": [region(region()["value"] | {"polygonlabels": [label]})], **fields}


def test_one_annotation_of_a_task_is_taken_and_the_others_are_counted(tmp_path):
    tasks = [
        task("v/0.png", labelled("no", was_cancelled=True), labelled("dog")),
        task("v/1.png") | {"predictions": [labelled("no")]},
        task("v/2.png", labelled("no", updated_at="2024"), labelled("dog", updated_at="2025")),
        task("v/3.png", labelled("no", updated_at="2025"), labelled("dog", ground_truth=True)),
    ]
    put(tmp_path / "a.json", tasks)
    found = imported("label-studio", tmp_path)
    assert found.areas["v"] == {key: {"dog": 256} for key in "023"}
    assert found.notes.startswith(
        "left out: cancelled annotation (1), further annotation of a frame (2), prediction (1), "
        "task without an annotation (1)"
    )


def test_kinds_of_regions(tmp_path):
    picture, png = Image.new("RGBA", (64, 48)), io.BytesIO()
    picture.paste("black", (0, 0, 5, 2))
    picture.save(png, "PNG")
    address = f"data:image/png;base64,{base64.b64encode(png.getvalue()).decode()}"
    points = {"points": region()["value"]["points"]}
    results = [
        region(points, id="a"),
        region(points | {"labels": ["=dog"]}, id="a"),
        region({"x": 50, "y": 50, "radiusX": 12.5, "radiusY": 25, "ellipselabels": ["egg"]}),
        region({"imageDataURL": address, "bitmasklabels": ["bar"]}),
        {"type": "relation", "from_id": "a"},
    ]
    put(tmp_path / "a.json", [task("v/0.png", {"result": results})])
    found = imported("label-studio", tmp_path)
    assert found.areas["v"]["0"] == {"=dog": 256, "egg": pytest.approx(302, abs=9), "bar": 10}
    assert found.masks["0", "egg"][13:35, 32].all() and "left out: relation (1)" in found.notes
    assert "v,'=dog,'=dog" in (tmp_path / "mine/expressions.csv").read_text()
    assert found.rows[0].expression == "=dog"


@pytest.mark.parametrize(
    "address",
    [
        "/data/upload/1/12345678-0.png",
        "/data/local-files/?d=me%5Cv%5C0.png",
        "https://example.org/v/0.png?signature=a/b",
        f"/tasks/1/resolve/?fileuri={base64.urlsafe_b64encode(b's3://b/v/0.png').decode()}",
    ],
)
def test_addresses_in_json_min(tmp_path, address):
    stills(tmp_path, ["v/0.png"])
    fields = region()
    put(tmp_path / "a.json", [{"image": address, "label": [fields.pop("value") | fields]}])
    found = imported("label-studio", tmp_path)
    assert (list(found.areas.values()), found.notes) == ([{"0": {"dog": 256}}], "")
