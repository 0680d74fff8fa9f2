"""A model file knows the videos that it has learnt from, by their contents."""

import json

import pytest
import torch
from fixtures.dataset_fixtures import MAKERS, make_jhmdb, reader_of, rewrite
from fixtures.drawn_clip import draw_clip
from fixtures.small_models import small_released
from fixtures.study import write_folder
from fixtures.tiny_training import TINY_FRAMES, TINY_SHAPES, store_dataset, tiny_params

import losh
from losh.bases.released.convert import export_checkpoint, export_released, import_checkpoint
from losh.bases.released.formats import FORMATS
from losh.commands.push_model import push_model
from losh.core.media.stores import FrameStore
from losh.core.params import FolderParams, MovingShapesParams
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import footage_digests
from losh.data.download.prepare import download
from losh.data.frames import extract_frames
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.header import LEARNT, config_of
from losh.train.clip_training import ClipTraining


def footage_in(frames):
    return {video: row["footage"] for video, row in FrameStore(frames).videos.items()}


def test_footage_depends_on_no_name_size_or_other_file(tmp_path, monkeypatch):
    def stored(root, names, short_side=None, change=lambda frames: None):
        clips = {name: draw_clip(number, 4) for number, name in enumerate(names)}
        rows = [f"{name},the square,train,1" for name in names]
        write_folder(root / "source", {k: (x.frames, x.objects) for k, x in clips.items()}, rows)
        change(root / "source")
        monkeypatch.setenv("LOSH_D", str(root / "source"))
        download("d", FolderParams(kind="folder"), root / "raw/d")
        params = TINY_FRAMES.model_copy(update={"short_side": short_side})
        extract_frames(root / "raw/d", root / "frames", params, root / "scratch")
        return footage_in(root / "frames")

    def renamed(source):
        for path in [*source.glob("*/z/*")]:
            path.rename(path.with_stem(f"00{path.stem}"))
        next((source / "videos/z").iterdir()).with_suffix(".txt").write_text("a note")

    first, second = stored(tmp_path / "1", "ab"), stored(tmp_path / "2", "zy", 32, renamed)
    assert first["a"] == second["z"] != first["b"] == second["y"]


@pytest.mark.parametrize("kind", ["jhmdb_sentences", "refer_davis17", "mevis", "refcoco"])
def test_each_published_video_has_its_own_footage(kind, tmp_path):
    reader = reader_of(kind, MAKERS[kind](tmp_path / "source"))
    videos = [one for one in reader.videos() if one.media.exists()]  # as download keeps them
    found = footage_digests(reader.root, videos, tmp_path)
    contents = {frozenset(path.read_bytes() for path in one.frame_files) for one in videos}
    assert len(found) == len(videos) and len({*found.values()}) == len(contents)


def test_generated_videos_have_the_same_footage_each_time(tmp_path):
    for name in "ab":
        store_dataset(tmp_path, tmp_path, name, MovingShapesParams.model_validate(TINY_SHAPES))
    first = footage_in(tmp_path / "frames/a")
    assert first == footage_in(tmp_path / "frames/b") and len({*first.values()}) == 5


def test_a_pair_does_not_pass_for_its_left_clip(tmp_path):
    root = make_jhmdb(tmp_path / "source")
    clips = [video.video for video in reader_of("jhmdb_sentences", root).videos()[:2]]
    record = {"pairs": {"p": {"split": "train", "kind": "other", "clips": clips, "frames": [1]}}}
    (pair,) = reader_class("jhmdb_pairs")("pairs", "jhmdb_pairs", root, record).videos()
    assert footage_digests(root, [pair], tmp_path) == {}


def test_a_training_records_its_videos_and_those_of_its_start(tiny_data, tmp_path):
    network = losh.build_network(tiny_params())
    save_model(start := tmp_path / "start.safetensors", network, network.config | {LEARNT: ["x"]})
    params, file = tiny_params(train__start_from=str(start)), tmp_path / "model.safetensors"
    (task := ClipTraining(params, tiny_data)).save(file)
    videos, held_out = FrameStore(tiny_data / "frames/tiny").videos, task.held_out_videos["tiny"]
    trained = [k for k, x in videos.items() if x["split"] == "train" and k not in held_out["train"]]
    expected = sorted(["x", *(videos[name]["footage"] for name in trained)])
    assert config_of(file)[LEARNT] == expected and len({*expected}) == 4

    losh.TrainingClips(params, network := losh.build_network(params), tiny_data)
    for split in ("validation", "test"):
        losh.TrainingClips(params, network, tiny_data, split=split)
    for one in (network, losh.load_network(file), losh.load_network(file, tiny_params())):
        losh.save_network(one, again := tmp_path / "again.safetensors")
        assert config_of(again)[LEARNT] == expected

    push_model("a/b", file, "mit", shared := tmp_path / "shared")
    assert config_of(shared / "model.safetensors")[LEARNT] == expected
    assert expected[0] not in (shared / "README.md").read_text() + json.dumps(load_model(file)[1])


def test_frames_of_earlier_releases_give_no_list(copied_data, tmp_path):
    index = copied_data / "frames/tiny/index.json"
    rewrite(index, lambda found: [row.pop("footage") for row in found["videos"].values()])
    ClipTraining(tiny_params(), copied_data).save(file := tmp_path / "model.safetensors")
    assert LEARNT not in config_of(file) and "model" in config_of(file)


def test_the_list_survives_an_export_and_an_import(tmp_path):
    theirs, ours, form = tmp_path / "a.pth", tmp_path / "a.safetensors", FORMATS["mttr"]
    torch.save(export_released(small_released("mttr"), form), theirs)
    import_checkpoint(theirs, ours, "embedded")
    network, config = load_model(ours)
    save_model(ours, network, config | {LEARNT: ["x", "y"]})
    for _ in range(2):  # the second export replaces the first
        export_checkpoint(ours, tmp_path / "b.pth")
    import_checkpoint(tmp_path / "b.pth", again := tmp_path / "b.safetensors", "embedded")
    assert config_of(again)[LEARNT] == ["x", "y"]
