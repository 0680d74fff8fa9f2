"""Stage data of earlier formats are read, or one line says how to make them again."""

import json
import shutil
from pathlib import Path

import yaml
from fixtures.dataset_fixtures import make_refer_davis17, one_line_error
from fixtures.tiny_training import TINY_FRAMES, shipped, tiny_params

from losh.commands.upgrade import upgrade
from losh.core.params import PublishedParams
from losh.core.runtime.files import write_json
from losh.core.runtime.hashes import sha256_of
from losh.data.clips.samples import read_expressions
from losh.data.download import download
from losh.data.frames import extract_frames
from losh.data.sample_digest import record_left_out
from losh.data.train_data import artefact_files, describe_train_data
from losh.short_text.parse import parse_text
from losh.train.inputs import load_train_samples
from losh.train.saved_runs import Run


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


def test_upgrade_counts_missing_videos_as_the_stages_do(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    data, entry = Path("data"), {"kind": "refer_davis17", "source": "disk"}
    values = shipped(datasets={"mine": entry}, train__datasets=["mine"])
    Path("params.yaml").write_text(yaml.safe_dump(values))
    source = make_refer_davis17(Path("disk"), val=1, num_frames=2)
    shutil.rmtree(source / "DAVIS/JPEGImages/480p/dogs-scale")
    download("mine", PublishedParams(**entry), data / "raw/mine")
    extract_frames(data / "raw/mine", data / "frames/mine", TINY_FRAMES)
    for file in ("flow/mine/index.json", "model/model.safetensors"):
        write_json(data / file, {"videos": {}})
    (data / "short_text").mkdir()
    shutil.copy(data / "raw/mine/expressions.csv", data / "short_text/mine.csv")
    monkeypatch.setattr("losh.commands.upgrade_data._measure_stored_data", lambda _: None)

    def train(digests):
        write_json(data / "train_data.json", {"datasets": digests})
        Run(Path("scratch/train/stopped"), {"data": {"datasets": digests}}).write()
        record_left_out(["mine"], data, data / "model")

    def stored():
        files = (*data.rglob("*.json"), *Path("scratch/train").rglob("*.json"))
        return {file: file.read_bytes() for file in files}

    train(describe_train_data(["mine"], data / "train_data.json"))
    current = stored()
    for file in (data / "raw/mine/dataset.json", data / "frames/mine/index.json"):
        earlier = json.loads(file.read_text())
        del earlier["missing_videos"]
        write_json(file, earlier)
    whole = artefact_files("mine", data)  # which earlier releases digested
    train({"mine": {part: sha256_of(file) for part, file in whole.items()}})
    source.rename("away")
    upgrade()
    assert "cannot be counted" in capsys.readouterr().out
    Path("away").rename(source)
    upgrade()
    assert stored() == current
