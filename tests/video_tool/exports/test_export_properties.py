"""What holds for any export: masks are exact, and nothing is lost without a word."""

import re
from itertools import groupby

import numpy as np
from fixtures.made_exports import coco, imported, instance, put, region, square, stills, task
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.extra.numpy import array_shapes, arrays

from losh.errors import UserError

seeded = settings(derandomize=True, database=None, deadline=None, max_examples=25)
MASKS = arrays(bool, array_shapes(min_dims=2, max_dims=2, max_side=7)).filter(np.any)
JUNK = st.recursive(
    st.none() | st.integers() | st.floats() | st.text("a1./\\", max_size=4),
    lambda inner: st.lists(inner, max_size=6) | st.dictionaries(st.just("counts"), inner),
    max_leaves=8,
)


def runs(values):
    return [0] * int(values[0]) + [len(list(run)) for _, run in groupby(values)]


@seeded
@given(MASKS)
def test_the_run_lengths_of_every_tool_give_the_mask(tmp_path_factory, mask):
    height, width = mask.shape
    size, by_rows = f'width="{width}" height="{height}"', runs(mask.ravel())
    bits = f"{4 * mask.size:032b}{7:05b}{'1111' * 4}"
    bits += "".join(f"100{4 * n - 1:016b}{255 * (i % 2):08b}" for i, n in enumerate(by_rows) if n)
    brush = {"rle": np.packbits([*map(int, bits)]).tolist(), "brushlabels": ["dog"]}
    painted = region(brush, original_height=height, original_width=width)
    code = {"size": mask.shape, "counts": runs(mask.T.ravel())}
    exports = {
        "coco": coco(["0.png"], [instance(0, segmentation=code)]),
        "label-studio": [task("0.png", {"result": [painted]})],
        "cvat": f'<annotations><image name="0.png" {size}><mask label="dog" left="0" top="0" '
        f'{size} rle="{str(by_rows)[1:-1]}"/></image></annotations>',
    }
    for tool, export in exports.items():
        root = tmp_path_factory.mktemp("runs")
        put(root / "export", export)
        assert np.array_equal(imported(tool, root, "export").masks["0", "dog"], mask)


@seeded
@given(st.lists(st.tuples(st.integers(0, 2), JUNK | st.builds(square, st.integers(-30, 90)))))
def test_every_annotation_is_imported_or_counted(tmp_path_factory, drawn):
    root = tmp_path_factory.mktemp("counted")
    rows = [instance(0), *(instance(image, segmentation=value) for image, value in drawn)]
    put(root / "a.json", coco(["0.png", "1.png"], rows))
    found = imported("coco", root)
    assert len(found.masks) + sum(map(int, re.findall(r"\((\d+)\)", found.notes))) == len(rows)


@seeded
@given(st.permutations(range(6)), st.permutations("abcdef"))
def test_neither_the_listing_nor_upload_prefixes_order_frames(tmp_path_factory, order, letters):
    root = tmp_path_factory.mktemp("order")
    names = [f"{letters[t] * 8}-{'xy'[t // 3]}_{5 * (t % 3)}.png" for t in range(6)]
    stills(root, names)
    put(root / "a.json", coco([names[t] for t in order]))
    assert imported("coco", root).greys == {"x": [0, 1, 2], "y": [3, 4, 5]}


@settings(seeded, max_examples=100)
@given(st.data(), JUNK)
def test_a_wrong_field_gives_a_folder_or_one_line(tmp_path_factory, data, junk):
    root, export = tmp_path_factory.mktemp("junk"), coco(["0.png"], video_id=[1], frame_id=[0])
    row = data.draw(st.sampled_from([export, *(rows[0] for rows in export.values())]))
    row[data.draw(st.sampled_from(list(row)))] = junk
    put(root / "a.json", export)
    try:
        assert imported("coco", root).masks
    except UserError as error:
        assert "\n" not in str(error) and list(root.iterdir()) == [root / "a.json"]
