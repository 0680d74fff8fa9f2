"""Each format's reader refuses a file beyond its limit, in one short line and before the work."""

import json
import os
import struct
import zlib
from pathlib import Path

import numpy as np
import pytest
import tifffile
from PIL import Image
from ruamel.yaml import YAMLError

from losh.core import tables
from losh.core.configuration import parse_yaml, read_yaml
from losh.core.media import tiffs
from losh.core.media.decoding import image_size
from losh.core.media.pictures import read_image, read_labels
from losh.core.reuse.dvc_files import quick_yaml
from losh.core.runtime.limits import MAX_CHARACTERS, MAX_NESTING
from losh.core.runtime.user_files import parse_json, read_limited, read_limited_json
from losh.data.datasets import formats
from losh.data.datasets.folder import read_runs
from losh.errors import UserError


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def refusal(read, path):
    with pytest.raises(UserError) as caught:
        read(path)
    line = str(caught.value)
    assert path.name in line and "\n" not in line and len(line) < 400
    return line


def written(text, name="mine.yaml"):
    Path(name).write_text(text)
    return Path(name)


def nested(levels):
    return "[" * levels + "]" * levels


def multiplied(first, times):
    lines = [f"a{n}: &a{n} [{','.join([f'*a{n - 1}'] * 10)}]" for n in range(1, times + 1)]
    return "\n".join([f"a0: &a0 {first}", *lines])


YAML_BEYOND = {
    "values": multiplied("1", 9),
    "letters": multiplied("x" * 100_000, 3),
    "merges": "m0: &m0 {a: 1}\n"
    + "".join(f"m{n}: &m{n} {{<<: [*m{n - 1}, *m{n - 1}]}}\n" for n in range(1, 40)),
    "deep": nested(200_000),
    "just too deep": nested(MAX_NESTING + 1),
    "deep in blocks": "- " * 5000 + "1",
    "deep by aliases": "a0: &a0 1\n"
    + "".join(f"a{n + 1}: &a{n + 1} [*a{n}]\n" for n in range(200)),
    "within itself": "a: &a [*a]",
}


@pytest.mark.parametrize("kind", YAML_BEYOND)
def test_yaml_beyond_a_limit_is_refused(kind):
    assert "above the limit of" in refusal(read_yaml, written(YAML_BEYOND[kind]))
    with pytest.raises(YAMLError):
        parse_yaml(YAML_BEYOND[kind])


def test_yaml_with_usual_aliases_and_at_the_deepest_is_read():
    assert parse_yaml("a: &a {x: 1}\nb: {<<: *a, y: 2}")["b"] == {"x": 1, "y": 2}
    assert parse_yaml(nested(MAX_NESTING)) == json.loads(nested(MAX_NESTING))


@pytest.mark.parametrize("text", ["day: 2024-13-01", "n: !!int one", "b: !!bool x", "a: \x07"])
def test_a_value_that_yaml_cannot_build_is_a_users_error(text):
    assert "not valid YAML" in refusal(read_yaml, written(text))


def test_the_lock_is_read_as_params_are():
    values = "{a: -1e-4, b: 1.0e-4, c: no, d: 010}"
    assert quick_yaml(f"stages: {{train: {values}}}")["stages"]["train"] == parse_yaml(values)


@pytest.mark.parametrize("read", [read_limited_json, read_runs, formats.read_json_object])
@pytest.mark.parametrize("levels", [MAX_NESTING + 1, 100_000])
def test_deep_json_is_refused(read, levels):
    assert f"limit of {MAX_NESTING} levels" in refusal(read, written(nested(levels), "v.json"))


def test_json_at_the_deepest_is_read():
    assert parse_json(nested(MAX_NESTING), "v.json") == json.loads(nested(MAX_NESTING))


@pytest.mark.parametrize(
    "read", [read_yaml, read_runs, formats.read_text, formats.read_plain_pickle, read_image]
)
def test_a_huge_file_is_refused_unread(read):
    os.truncate(path := written("", "huge"), 10**11)  # takes no room on the disk
    assert "above the limit of" in refusal(read, path)


def test_a_file_without_an_end_is_refused():
    assert "limit of 1 MB" in refusal(lambda path: read_limited(path, 10**6), Path("/dev/zero"))


def table_faults(text):
    return tables.read_typed_table(written(text, "t.csv"), ["a"], ["b"], ["c"]).faults


def test_a_huge_table_is_a_fault(monkeypatch):
    os.truncate(path := written("a\n", "t.csv"), 10**11)
    assert tables.read_typed_table(path, ["a"]).faults == [
        (0, "has 100,000.0 MB, above the limit of 200 MB")
    ]
    assert table_faults("a" + "\n" * 5_000_001) == [(0, "is above the limit of 5,000,000 lines")]
    assert "50,000,000 cells" in table_faults("a" + "," * 100_000 + "\nx" * 501)[0][1]


def test_only_a_cell_that_is_read_has_a_limit():
    long = "x" * (MAX_CHARACTERS + 1)
    rows = ["a,b,c,notes", f"{long},,,", f"x,{long},,", f"x,,{long},", f"{long[1:]},,,{long}"]
    assert table_faults("\n".join(rows)) == [
        (line, f"has 20,001 characters in the column {name}; the limit is 20,000")
        for line, name in enumerate("abc", 2)
    ]
    published = written(f"query\n{long * 10}", "t.csv")
    assert "20,000" in refusal(lambda path: [*formats.read_csv(path, ("query",))], published)


def png_that_claims(side):
    Image.new("L", (8, 8)).save(path := Path("0.png"))
    data = bytearray(path.read_bytes())
    data[16:24] = struct.pack(">II", side, side)
    data[29:33] = struct.pack(">I", zlib.crc32(data[12:29]))
    path.write_bytes(data)
    return path


@pytest.mark.parametrize("pillows_limit", [Image.MAX_IMAGE_PIXELS, None])
@pytest.mark.parametrize("side", [15_000, 100_000])
@pytest.mark.parametrize("read", [read_image, image_size, lambda path: [*read_labels(path)]])
def test_a_picture_is_refused_by_its_header(read, side, pillows_limit, monkeypatch):
    monkeypatch.setattr(Image, "MAX_IMAGE_PIXELS", pillows_limit)
    assert "178 megapixels" in refusal(read, png_that_claims(side))


def test_a_tiffs_planes_count_for_its_limit(monkeypatch):
    monkeypatch.setattr(tiffs, "MAX_TIFF_FRAME_BYTES", 10**6)
    stack = np.zeros((2, 101, 100, 100), np.uint8)
    tifffile.imwrite("0.tif", stack, imagej=True, metadata={"axes": "TZYX"})
    assert "one frame" in refusal(read_image, Path("0.tif"))


def test_a_polygon_far_outside_any_frame_is_not_drawn():
    with pytest.raises(ValueError, match="limit"):
        formats.mask_of_polygons([[0, 0, 10**6, 0, 5, 5]], 8, 8)
