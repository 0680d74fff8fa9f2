"""`losh import-masks`: exports of annotation tools become folders that `check-data` accepts."""

import csv
import json
import re
from pathlib import Path

import numpy as np
import pytest
from fixtures.dataset_fixtures import write_video
from fixtures.drawn_clip import draw_clip
from fixtures.own_folder_fixture import write_runs
from PIL import Image

from losh.core.media.masks import mask_of_code
from losh.data.download.check_folder import check_folder
from losh.errors import UserError
from losh.video_tool.commands.import_masks import import_masks
from losh.video_tool.exports.label_studio import decode_brush

CLIP = draw_clip(0, 3)
HEIGHT, WIDTH = CLIP.frames.shape[1:3]
BOX = [10.0, 8.0, 30.0, 8.0, 30.0, 20.0, 10.0, 20.0]
INSIDE = np.s_[9:19, 11:29]
"""Pixels within BOX, whatever a tool does with its edge."""
CATEGORIES = [{"id": 1, "name": "person"}, {"id": 2, "name": "dog"}]
SIZE = {"height": HEIGHT, "width": WIDTH}


def write_frames(folder: Path) -> list[str]:
    names = [f"{folder.name}/{t}.jpg" for t in range(len(CLIP.frames))]
    folder.mkdir(parents=True)
    for name, frame in zip(names, CLIP.frames, strict=True):
        Image.fromarray(frame).save(folder.parent / name)
    return names


def coco(root: Path) -> Path:
    names = write_frames(root / "images" / "walk")
    rows = [
        {"image_id": t, "category_id": 1, "segmentation": [BOX], "attributes": {"track_id": track}}
        for t, track in ((0, 7), (1, 7), (1, 8))
    ]
    images = [{"id": t, "file_name": name, **SIZE} for t, name in enumerate(names)]
    value = {"images": images, "categories": CATEGORIES, "annotations": rows}
    (root / "instances.json").write_text(json.dumps(value))
    return root


def youtube_vis(root: Path) -> Path:
    names = write_frames(root / "walk")
    write_runs(root / "runs.json", {"0": CLIP.objects[0], "2": CLIP.objects[2]})
    runs = json.loads((root / "runs.json").read_text())
    rows = [
        {
            "id": int(name),
            "video_id": 1,
            "category_id": int(name),
            "segmentations": [runs["0"][name], None, runs["2"][name]],
        }
        for name in ("1", "2")
    ]
    video = {"id": 1, "file_names": names, **SIZE}
    value = {"videos": [video], "categories": CATEGORIES, "annotations": rows}
    (root / "valid.json").write_text(json.dumps(value))
    return root / "valid.json"


def cvat(root: Path) -> Path:
    """A track with a polygon, a mask and a frame that does not show it."""
    write_video(root / "walk.mp4", CLIP.frames)
    points = ";".join(f"{x},{y}" for x, y in np.reshape(BOX, (-1, 2)))
    (root / "annotations.xml").write_text(f"""<annotations><meta><task><size>3</size>
      <original_size><width>{WIDTH}</width><height>{HEIGHT}</height></original_size>
      <source>walk.mp4</source></task></meta>
      <track id="4" label="dog"><polygon frame="0" outside="0" points="{points}"/>
      <mask frame="1" outside="0" rle="0, 240" left="10" top="8" width="20" height="12"/>
      <mask frame="2" outside="1" rle="0, 240" left="10" top="8" width="20" height="12"/>
      </track></annotations>""")
    return root


def cvat_painted(root: Path) -> Path:
    """Two masks, which CVAT cannot track: each is a track of one frame."""
    mask = '<mask frame="{}" outside="{}" rle="0, 240" left="10" top="8" width="20" height="12"/>'
    tracks = "".join(
        f'<track id="{t}" label="dog">{mask.format(t, 0)}{mask.format(t + 1, 1)}</track>'
        for t in (0, 1)
    )
    file = cvat(root) / "annotations.xml"
    file.write_text(re.sub("<track.*</track>", tracks, file.read_text(), flags=re.DOTALL))
    return root


def cvat_colours(root: Path) -> Path:
    names = write_frames(root / "JPEGImages" / "walk")
    (root / "labelmap.txt").write_text("# label\nbackground:0,0,0::\ndog:36,179,83::\n")
    picture = np.zeros((HEIGHT, WIDTH, 3), np.uint8)
    picture[INSIDE] = (36, 179, 83)
    for name in names[:2]:
        path = root / "SegmentationClass" / Path(name).with_suffix(".png")
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(picture).save(path)
    return root


def label_studio(root: Path) -> Path:
    names = write_frames(root / "walk")
    points = (np.reshape(BOX, (-1, 2)) / [WIDTH, HEIGHT] * 100).tolist()
    result = {
        "original_width": WIDTH,
        "original_height": HEIGHT,
        "value": {"points": points, "polygonlabels": ["dog"]},
    }
    places = "/data/local-files/?d=", "s3://bucket/"
    tasks = [
        {
            "data": {"text": "a walk", "image": f"{places[t % 2]}{name}"},
            "annotations": [{"result": [result] if t < 2 else []}],
        }
        for t, name in enumerate(names)
    ]
    (root / "export.json").write_text(json.dumps(tasks))
    return root


@pytest.mark.parametrize(
    ("tool", "export", "objects"),
    [
        ("coco", coco, {"7": "person", "8": "person"}),
        ("youtube-vis", youtube_vis, {"1": "person", "2": "dog"}),
        ("cvat", cvat, {"4": "dog"}),
        ("cvat", cvat_painted, {"dog": "dog"}),
        ("cvat", cvat_colours, {"dog": "dog"}),
        ("label-studio", label_studio, {"dog": "dog"}),
    ],
)
def test_an_export_becomes_a_folder_without_faults(tool, export, objects, tmp_path):
    (tmp_path / "export").mkdir()
    folder = tmp_path / "mine"
    notes = ["left out: empty annotation (1)"] if export is label_studio else []
    notes += ["--keep-empty"] * (export in (coco, label_studio))
    notes += ["--stills"] * (export in (cvat_colours, label_studio))
    said = import_masks(tool, export(tmp_path / "export"), folder)
    assert [note.rpartition(", add ")[2] for note in said] == notes
    checked = check_folder(folder)
    assert [fault.text() for fault in checked.faults] == []
    with (folder / "expressions.csv").open() as file:
        rows = {row["object"]: row["expression"] for row in csv.DictReader(file)}
    assert rows == objects
    masks = json.loads((folder / "masks/walk.json").read_text())
    if tool == "youtube-vis":
        assert masks["1"] == {}
        for t, name in ((0, 1), (2, 1), (0, 2), (2, 2)):
            found = mask_of_code(masks[str(t)][str(name)])
            assert np.array_equal(found, CLIP.objects[t] == name)
        return
    for t in ("0", "1"):
        mask = mask_of_code(masks[t][next(iter(objects))])
        assert mask[INSIDE].all() and mask.sum() <= 13 * 21
    assert masks.get("2") == ({} if export is cvat else None), "nobody drew there"


def test_the_originals_are_no_part_of_the_folder_that_dvc_will_protect(tmp_path):
    (tmp_path / "export").mkdir()
    import_masks("coco", coco(tmp_path / "export"), tmp_path / "mine")
    frames = list((tmp_path / "mine/videos/walk").iterdir())
    assert frames and all(frame.stat().st_nlink == 1 for frame in frames)


def test_label_studios_run_lengths():
    """The bits are written here by hand: 2 x 2 pixels, of which the second is painted."""
    runs = [
        f"{16:032b}{7:05b}" + "".join(f"{size - 1:04b}" for size in (3, 4, 5, 6)),
        f"1{0:02b}{4 - 1:03b}{0:08b}",  # four values of 0
        f"0{0:02b}{4 - 1:03b}" + f"{255:08b}" * 4,  # four values, each written
        f"1{1:02b}{8 - 1:04b}{0:08b}",
    ]
    bits = "".join(runs)
    data = [int(bits[i : i + 8].ljust(8, "0"), 2) for i in range(0, len(bits), 8)]
    assert decode_brush(data, 2, 2).tolist() == [[False, True], [False, False]]


def test_videos_elsewhere_are_a_note_and_nothing_is_replaced(tmp_path):
    (tmp_path / "export").mkdir()
    source = cvat(tmp_path / "export")
    (source / "walk.mp4").unlink()
    (note,) = import_masks("cvat", source, tmp_path / "mine")
    assert "videos/walk.mp4" in note
    with pytest.raises(UserError, match="mine exists"):
        import_masks("cvat", source, tmp_path / "mine")


@pytest.mark.parametrize("text", ["{}", "no JSON", "[1]", '{"images": []}'])
def test_a_file_of_another_kind_is_one_line(text, tmp_path):
    (tmp_path / "export.json").write_text(text)
    for tool in ("coco", "youtube-vis", "label-studio", "cvat"):
        with pytest.raises(UserError, match=r"export\.json"):
            import_masks(tool, tmp_path / "export.json", tmp_path / "mine")
    assert not (tmp_path / "mine").exists()


def test_two_videos_of_one_name_are_not_mixed(tmp_path):
    images = [{"id": i, "file_name": f"{name}/images/1.jpg", **SIZE} for i, name in enumerate("ab")]
    triangle = {"image_id": 0, "category_id": 1, "segmentation": [[0, 0, 9, 0, 9, 9]]}
    value = {"images": images, "categories": CATEGORIES, "annotations": [triangle]}
    (tmp_path / "export.json").write_text(json.dumps(value))
    import_masks("coco", tmp_path / "export.json", tmp_path / "mine")
    masks = {p.stem: list(json.loads(p.read_text())) for p in tmp_path.glob("mine/masks/*")}
    assert masks == {"images_a": ["1"], "images_b": []}
