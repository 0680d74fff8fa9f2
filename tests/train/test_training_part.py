"""A training depends on its own videos and sentences, and on no test data."""

import json
import shutil
from dataclasses import dataclass, field, replace

import pytest
import torch
from fixtures.dataset_fixtures import make_a2d, one_line_error
from fixtures.drawn_clip import draw_clip
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.own_folder_fixture import write_rows
from fixtures.study import write_folder
from fixtures.tiny_training import constant_flow, prepare_dataset, store_dataset, tiny_raw

import losh
from losh.core.configuration import check_params
from losh.core.params import FolderParams
from losh.core.runtime.hashes import folder_files, sha256_of
from losh.data.train_data import describe_train_data
from losh.networks.pretrained.frozen.text import TextTower
from losh.train.features.compute import compute_features
from losh.train.run_folder import planned_run
from losh.train.training import train

ROWS = (
    "t,the red square on the left,test,1,",
    "a,the red square on the right,train,1,",
    "a,the green disc,train,2,",
    "b,the square that moves,train,1,",
    "v,the red box,valid,1,",
    "v,the green ball,valid,2,",
    "u,a green disc,test,2,",
)


@dataclass(frozen=True)
class Folder:
    """A user's folder, whose clips have four frames."""

    rows: tuple[str, ...] = ROWS
    numbers: dict[str, int] = field(default_factory=dict)
    """Video -> another number than its own, by which `draw_clip` gives other footage and masks."""
    sparse: str = ""
    """The videos of which only two frames have masks."""

    def edited(self, old, new):
        assert any(old in row for row in self.rows)
        return replace(self, rows=tuple(row.replace(old, new) for row in self.rows))

    def write(self, source):
        shutil.rmtree(source, ignore_errors=True)
        clips = {row[0]: draw_clip(self.numbers.get(row[0], ord(row[0])), 4) for row in self.rows}
        frames = {name: (clip.frames, clip.objects) for name, clip in clips.items()}
        write_folder(source, frames, [], lambda name, t: name not in self.sparse or t % 2)
        write_rows(source, "video,expression,split,object,set", *self.rows)

    def prepare(self, root, monkeypatch, params=None, validates=True):
        """Write it, and run the stages before the training; return what DVC would compare."""
        self.write(source := root / "source")
        monkeypatch.setenv("LOSH_D", str(source))
        shutil.rmtree(data := root / "data", ignore_errors=True)  # as DVC; leftovers would count
        store_dataset(root, data, "d", FolderParams(kind="folder"))
        constant_flow(data, "d")
        if params:
            compute_features("d", params, data, root / "scratch")
        return describe_train_data(["d"], data / "train_data.json", data, validates)


FIRST = Folder()
OF_TESTS = {
    "a sentence": FIRST.edited("a green disc", "the red square on the left"),
    "a further row before all others": Folder(("t,the disc,test,2,", *ROWS)),
    "a further video": Folder((*ROWS, "0,the square,test,1,")),
    "a video less": Folder(ROWS[1:]),
    "no test at all": Folder(ROWS[1:-1]),
    "footage and masks": Folder(numbers={"t": 1}),
    "fewer masks": Folder(sparse="t"),
    "sets in all splits": Folder(tuple(f"{row}set{9 - i}" for i, row in enumerate(ROWS))),
}
OF_VALID = {
    "a sentence": FIRST.edited("the red box", "the box"),
    "a video less": Folder((*ROWS[:4], ROWS[-1])),
    "footage and masks": Folder(numbers={"v": 1}),
    "fewer masks": Folder(sparse="v"),
}
OF_TRAINING = {
    "a sentence": FIRST.edited("that moves", "that slides"),
    "an object": FIRST.edited("moves,train,1", "moves,train,2"),
    "the order": Folder((ROWS[0], ROWS[2], ROWS[1], *ROWS[3:])),
    "a test video joins": FIRST.edited("disc,test", "disc,train"),
    "footage and masks": Folder(numbers={"b": 1}),
    "fewer masks": Folder(sparse="b"),
}
ALL_TESTS = Folder(
    tuple(
        f"{row}set{9 - i}" for i, row in enumerate(("0,a square on the left,test,1,", *ROWS[:-1]))
    ),
    numbers={"t": 1},
    sparse="t",
)


@pytest.mark.parametrize(
    ("edits", "validates", "counts"),
    [
        (OF_TESTS, True, False),
        (OF_VALID, False, False),
        (OF_VALID, True, True),
        (OF_TRAINING, False, True),
    ],
)
def test_only_what_a_training_reads_changes_its_digests(
    edits, validates, counts, tmp_path, monkeypatch
):
    before = FIRST.prepare(tmp_path, monkeypatch, validates=validates)
    changed = {
        name: folder.prepare(tmp_path, monkeypatch, validates=validates) != before
        for name, folder in edits.items()
    }
    assert changed == dict.fromkeys(edits, counts)


def test_a_published_dataset_may_have_other_test_videos(tmp_path, monkeypatch):
    def digests(**counts):
        root = tmp_path / "_".join(map(str, counts.values()))
        source = make_a2d(root / "source", num_frames=6, **counts)
        monkeypatch.setenv("LOSH_TINY", str(source))
        prepare_dataset(root, root / "data", "tiny", "a2d_sentences", source)
        return describe_train_data(["tiny"], root / "out.json", root / "data")

    assert digests(train=2, test=1) == digests(train=2, test=2) != digests(train=3, test=1)


def folder_params(**changes):
    values = {"train__datasets": ["d"], "train__epochs": 2, "train__steps_per_epoch": 1}
    return check_params(tiny_raw({"d": {"kind": "folder"}}, **values | changes))


@pytest.mark.integration
@pytest.mark.parametrize("base", ["mttr", "light"])
def test_other_test_data_give_the_same_model_metrics_and_run_folder(base, tmp_path, monkeypatch):
    params = folder_params(**(save_frozen_encoders(tmp_path) if base == "light" else {}))

    def clean_run(folder, root):
        folder.prepare(root, monkeypatch, params)
        data, scratch = root / "data", root / "scratch"
        train(params, root / "out/model", root / "out/metrics", data, scratch)
        shutil.rmtree(root / "out/metrics/live")  # it holds times
        files = {name: sha256_of(file) for name, file in folder_files(root / "out")}
        return files, planned_run(params, data, scratch).folder.name

    assert clean_run(FIRST, tmp_path / "first") == clean_run(ALL_TESTS, tmp_path / "edited")
    assert json.loads((tmp_path / "first/out/metrics/train.json").read_text())["validation"]


def test_other_features_of_a_training_sentence_count(tmp_path, monkeypatch):
    params = folder_params(**save_frozen_encoders(tmp_path))
    before = FIRST.prepare(tmp_path, monkeypatch, params)
    shutil.rmtree(tmp_path / "scratch/compute_features/text")
    monkeypatch.setattr(TextTower, "encode", lambda *_: torch.ones(3, 8).half())
    after = FIRST.prepare(tmp_path, monkeypatch, params)
    assert {part for part, _ in before["d"].items() ^ after["d"].items()} == {"features"}


def test_an_own_loop_refuses_clips_of_old_labels(tmp_path, monkeypatch):
    params = folder_params()
    network = losh.build_network(params)
    FIRST.prepare(tmp_path, monkeypatch)
    assert losh.TrainingClips(params, network, tmp_path / "data")
    OF_TRAINING["an object"].write(tmp_path / "source")
    with one_line_error("files of d have changed", "dvc repro train_data"):
        losh.TrainingClips(params, network, tmp_path / "data")
    shutil.rmtree(tmp_path / "source")  # as in a clone that has pulled the outputs
    assert losh.TrainingClips(params, network, tmp_path / "data")
