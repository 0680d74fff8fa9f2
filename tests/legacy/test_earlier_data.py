"""Stage data of earlier formats are read, or one line says how to make them again."""

import json

from fixtures.dataset_fixtures import one_line_error
from fixtures.tiny_training import TINY_FRAMES, tiny_params

from losh.data.clips.samples import read_expressions
from losh.data.frames import extract_frames
from losh.short_text.parse import parse_text
from losh.train.inputs import load_train_samples


def drop_columns(path, *names):
    read_expressions(path).drop(columns=list(names)).to_csv(path, index=False)


def test_frames_and_texts_give_the_same_samples(copied_data):
    samples = load_train_samples(["tiny"], copied_data)
    index = json.loads((copied_data / "frames/tiny/index.json").read_text())
    for row in index["videos"].values():
        del row["usable_frames"]
    (copied_data / "frames/tiny/index.json").write_text(json.dumps(index))
    raw, short = copied_data / "raw/tiny/expressions.csv", copied_data / "short_text/tiny.csv"
    drop_columns(raw, "alike", "alike_subject")
    parse_text(raw, short, tiny_params().short_text)
    drop_columns(short, "alike")
    assert load_train_samples(["tiny"], copied_data) == samples


def test_a_raw_folder_names_the_stage_that_rebuilds_it(copied_data, tmp_path):
    (copied_data / "raw/tiny/videos.csv").unlink()
    with one_line_error("earlier format", "download@tiny"):
        extract_frames(copied_data / "raw/tiny", tmp_path / "out", TINY_FRAMES, tmp_path)
