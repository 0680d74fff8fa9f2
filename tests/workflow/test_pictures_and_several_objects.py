"""RefCOCO and MeViS through all stages' own functions: from a release to a training on both and
to scores. RAFT itself is left out (others test it): flow is a stand-in's.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pandas as pd
import pytest
from fixtures.fake_estimator import FakeEstimator
from fixtures.mevis_fixture import make_mevis
from fixtures.refcoco_fixture import make_refcoco
from fixtures.tiny_training import store_dataset, tiny_raw

from losh.core.configuration import check_params
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FlowStore, FrameStore
from losh.core.params import AugmentationParams, Params
from losh.data.clips.augmentation import AugmentedClips
from losh.data.clips.dataset import ClipRequest
from losh.data.clips.samples import Sample, without_copies
from losh.data.flow import compute
from losh.data.flow.compute import compute_flow
from losh.data.train_data import describe_train_data
from losh.errors import UserError
from losh.evaluate.evaluation import evaluate
from losh.train.inputs import load_train_samples
from losh.train.training import train

pytestmark = pytest.mark.integration

NAMES = ("refcoco", "mevis")
DATASETS = {name: {"kind": name} for name in NAMES}


def params(**changes: object) -> Params:
    base = {"train__datasets": list(NAMES), "train__epochs": 1}
    return check_params(tiny_raw(DATASETS, **{**base, **changes}))


def prepare(root: Path, given: Params, asked_for_flow: list[str]) -> Path:
    data = root / "data"
    for name in given.datasets:
        store_dataset(root, data, name, given.datasets[name])
        before = len(asked_for_flow)
        compute_flow(data / "frames" / name, data / "flow" / name, given.flow, root / "scratch")
        asked_for_flow[before:] = [name] if len(asked_for_flow) > before else []
    describe_train_data(list(given.train.datasets), data / "train_data.json", data)
    return data


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Both datasets prepared, trained on for an epoch, and scored."""
    root = tmp_path_factory.mktemp("both")
    make_refcoco(root / "coco", train=3)
    make_mevis(root / "mevis", train=3, valid_u=1, valid=1, num_frames=5, empty=True)
    asked: list[str] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LOSH_REFCOCO", str(root / "coco"))
        patch.setenv("LOSH_MEVIS", str(root / "mevis"))
        patch.setattr(compute, "_new_estimator", lambda *_: asked.append("") or FakeEstimator())
        patch.setattr(compute, "_recipe", lambda _: {})
        given = params()
        data = prepare(root, given, asked)
        train(given, data / "model", root / "metrics", data, root / "scratch")
        for name in NAMES:
            evaluate(name, given.evaluate, data, root / "metrics")
        yield root
    assert asked == ["mevis"]  # pictures have no flow, and no network is built for them


def scores(root: Path, name: str) -> dict:
    return json.loads((root / "metrics/eval" / f"{name}.json").read_text())


def samples_of(root: Path, name: str) -> list[Sample]:
    return load_train_samples([name], root / "data")[0]


def loaded(root: Path, sample: Sample, with_flow: bool = False):
    size, nothing = InputSize(48, 576), AugmentationParams()
    clips = AugmentedClips(root / "data", [[sample]], size, 0.0, nothing, with_flow)
    clip = clips[ClipRequest(0, (1, 2))]
    if isinstance(clip, UserError):
        raise clip
    return clip


def test_it_learns_from_both_with_the_consistency_of_the_videos_alone(project: Path):
    summary = json.loads((project / "metrics/train.json").read_text())
    assert summary["epochs"] == 1 and summary["skipped_steps"] == 0
    assert {"reference", "focal", "dice", "intersection", "consistency"} <= set(summary["loss"])
    assert 0 <= summary["validation"]["mean_iou"] <= 1


def test_pictures_have_an_index_of_flow_and_no_files(project: Path):
    folder = project / "data/flow/refcoco"
    assert [path.name for path in folder.iterdir()] == ["index.json"]
    assert not FlowStore(folder).has("COCO_train2014_000000001000", 0, 1)
    clip = loaded(project, samples_of(project, "refcoco")[0], with_flow=True)
    assert not clip.flow["valid"].any()
    video = loaded(project, samples_of(project, "mevis")[0], with_flow=True)
    assert video.flow["valid"].any()


def test_a_picture_is_trained_on_as_a_pseudo_clip_and_scored_alone(project: Path):
    sample = samples_of(project, "refcoco")[0]
    assert sample.window == (0,) * 4 and sample.annotated == (0, 1, 2, 3)
    clip = loaded(project, sample)
    assert clip.frames.shape == (4, 48, 64, 3) and clip.masks.shape[1] == 4
    assert not (clip.frames[0] == clip.frames[1]).all()
    alone = without_copies(sample)
    assert loaded(project, alone).frames.shape[0] == 1


def test_each_split_of_pictures_has_its_scores(project: Path):
    found = scores(project, "refcoco")
    assert found.pop("subset").endswith(
        "10,830 of 10,834 val sentences missing, 1 of 4 training images missing, "
        "in mevis, 1,659 of 1,662 training videos missing"
    )
    assert set(found) == {"val", "testA", "testB", "samples", "scored_samples", "skipped"}
    assert found["samples"] == 12
    table = pd.read_csv(project / "data/evaluate/refcoco/expressions.csv", dtype={"frame": int})
    images = {"val": "1003", "testA": "1004", "testB": "1005"}
    for split, image in images.items():
        own = table[table["video"].str.endswith(image)]
        overall = own["intersection"].sum() / own["union"].sum()
        assert len(own) == 4 and found[split]["overall_iou"] == pytest.approx(overall, abs=1e-4)
        assert found[split]["mean_iou"] == pytest.approx(own["iou"].mean(), abs=1e-4)
        assert {f"precision_at_{k}" for k in range(50, 100, 10)} <= set(found[split])
    assert len(list((project / "data/evaluate/refcoco/pictures").iterdir())) == 2


def test_a_union_is_trained_on_as_one_object(project: Path):
    both = next(one for one in samples_of(project, "mevis") if one.instance == "1+2")
    clip = loaded(project, both)
    assert clip.masks.shape[0] == 3 and clip.rows == [[1]]
    store = FrameStore(project / "data/frames/mevis")
    for k, t in enumerate(both.window):
        masks = store.masks(both.video, t)
        assert (clip.masks[1, k].numpy() == (masks["1"] | masks["2"])).all()
    assert clip.visible.all(), "the disc is in sight while the square is away"
