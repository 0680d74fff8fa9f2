"""Bases other than the default in the workflow's own functions: train, resume, score, track.

The toy in `elsewhere/` lies outside the package: a third base works without one line outside its
folder. It has what MTTR has not: a backbone, an input format and a parameter group of its own,
boxes, one target, and a refinement by weights of its own. MTTR goes through the tests of train,
evaluate and predict.
"""

import re
from pathlib import Path

import numpy as np
import pytest
import torch
from fixtures.launched_training import stopped_at
from fixtures.small_models import PIPELINES, small_clips
from fixtures.tiny_training import tiny_raw
from safetensors.torch import load_file

from losh import bases
from losh.core.configuration import check_params
from losh.core.media.resizing import InputSize
from losh.core.params import Params
from losh.core.runtime.compute import Compute
from losh.data.clips.batches import pad_frames
from losh.errors import UserError
from losh.evaluate.evaluation import evaluate
from losh.inference.predictor import Predictor, TextCache
from losh.inference.tracker import WholeVideoTracker
from losh.networks.losh.checkpoint import load_model
from losh.train.trainer import make_optimizer
from losh.train.training import train
from losh.video_tool.predict.clips import ArrayClip

TOY = {
    "d_model": 16,
    "num_heads": 2,
    "ffn_dim": 16,
    "dropout": 0.0,
    "encoder_layers": 2,
    "decoder_layers": 2,
    "num_queries": 4,
    "losses": {"score": 1.0, "box": 1.0, "dice": 2.0},
}
SECTIONS = {**PIPELINES, "toy": TOY}


@pytest.fixture(scope="module", autouse=True)
def installed():
    """The toy's folder next to the package's own, as a folder inside it would be."""
    bases.__path__.append(str(Path(__file__).parent / "elsewhere"))
    yield
    bases.__path__.pop()


def params_of(base: str, **changes: object) -> Params:
    raw = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, **{"model__base": base, **changes})
    return check_params({**raw, "toy": TOY})


def run(base: str, out: Path, data: Path, **changes: object) -> dict:
    params = params_of(base, **changes)
    return train(params, out / "model", out / "metrics", data, out / "scratch")


@pytest.fixture(scope="module", params=["referformer", "sgmg", "toy"])
def trained(
    request: pytest.FixtureRequest, tiny_data: Path, tmp_path_factory: pytest.TempPathFactory
) -> tuple[str, Path]:
    base, out = request.param, tmp_path_factory.mktemp(request.param)
    summary = run(base, out, tiny_data)
    assert set(SECTIONS[base]["losses"]) | {"intersection", "consistency"} <= set(summary["loss"])
    assert summary["skipped_steps"] == 0
    return base, out


@pytest.mark.integration
def test_it_is_evaluated(trained: tuple[str, Path], copied_data: Path, tmp_path: Path) -> None:
    base, out = trained
    params = params_of(base, evaluate__rule="product").evaluate
    model = out / "model" / "model.safetensors"
    scores = evaluate("tiny", params, copied_data, tmp_path / "metrics", model)
    assert scores["samples"] > 0 and 0 <= scores["mean_iou"] <= 1


@pytest.mark.integration
@pytest.mark.parametrize("chunk", [None, 3])
def test_it_tracks_a_whole_video(trained: tuple[str, Path], chunk: int | None) -> None:
    base, out = trained
    model, config = load_model(out / "model" / "model.safetensors")
    assert config["pipeline"] == params_of(base).pipeline.model_dump()
    texts = TextCache(model.text_encoder, torch.device("cpu"))
    predictor = Predictor(model, texts, InputSize(48, 576), Compute(), "mean")
    frames = np.random.default_rng(0).integers(0, 255, (6, 48, 64, 3), np.uint8)
    tracker = WholeVideoTracker(predictor, "davis", chunk)
    for _, [found] in tracker.start(ArrayClip(frames), [("a red disc moving left", "a red disc")]):
        refined = {"referformer": (12, 16), "sgmg": (48, 64), "toy": (8, 12)}[base]
        assert [x.shape for x in found.logits] == [(1, *refined)] * 2
        assert found.mask((90, 100)).shape == (90, 100)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("base", "changes"),
    [
        ("referformer", {"model__short_stream": False, "train__precision": "bf16"}
         | {"referformer__feature_levels": 4, "referformer__losses__box": 0.0}),
        ("referformer", {"model__cross_attention_place": "after", "train__losses__auxiliary": False}
         | {"train__losses__consistency": 0.0}),
        ("sgmg", {"model__cross_attention": False, "train__losses__intersection": 0.0}
         | {"train__text_encoder_learning_rate": 1e-4, "train__expressions_per_window": 4}),
    ],
)  # fmt: skip
def test_switches_train(base: str, changes: dict, tiny_data: Path, tmp_path: Path) -> None:
    summary = run(base, tmp_path, tiny_data, train__epochs=1, **changes)
    assert summary["epochs"] == 1 and summary["loss"]["total"] > 0
    assert ("box" in summary["loss"]) == (changes.get("referformer__losses__box") != 0.0)


@pytest.mark.integration
@pytest.mark.parametrize("trained", ["toy"], indirect=True)
def test_the_toy_owns_its_parts_and_resumes_exactly(
    trained: tuple[str, Path], tiny_data: Path, tmp_path: Path
) -> None:
    _, out = trained
    model, _ = load_model(out / "model" / "model.safetensors")
    groups = make_optimizer(model, params_of("toy").train).param_groups
    assert sorted(group["name"] for group in groups) == ["backbone", "main", "words"]
    white = torch.full((1, 20, 30, 3), 255, dtype=torch.uint8)
    frames, _ = pad_frames([white], torch.device("cpu"), model.base.input_format(training=True))
    assert frames.shape == (1, 1, 3, 28, 56) and frames[0, 0, :, :20, :30].eq(1).all()
    with pytest.raises(UserError, match=r"side of 24 px.*at least 28"):
        model(small_clips(size=(24, 56)), None)
    with stopped_at(3):
        run("toy", tmp_path, tiny_data)
    run("toy", tmp_path, tiny_data)
    weights, again = (load_file(x / "model" / "last.safetensors") for x in (out, tmp_path))
    assert weights["base.gain"] != 1, "the refinement's own weight got a gradient"
    assert all(torch.equal(value, again[name]) for name, value in weights.items())


def test_a_base_without_its_section_is_refused() -> None:
    raw = tiny_raw({"tiny": {"kind": "a2d_sentences"}}, model__base="toy")
    with pytest.raises(UserError, match=r"model\.base is toy, but there is no section toy"):
        check_params(raw)


USERS_OF_THE_CHOOSER = {"video_tool/chooser/objective.py", "video_tool/chooser/task.py"}
"""The base `objects` holds the parameters of the chooser's training."""


@pytest.mark.parametrize("name", ["mttr", "referformer", "sgmg", "deformable", "light", "objects"])
def test_no_file_outside_the_bases_names_a_pipeline(name: str) -> None:
    package = Path(bases.__file__).parents[1]
    named = re.compile(rf"losh\.bases(\.| import .*\b){name}\b")
    paths = [path for path in package.rglob("*.py") if named.search(path.read_text())]
    places = {path.relative_to(package).as_posix() for path in paths}
    outside = {place for place in places if not place.startswith("bases/")}
    assert places and outside == (USERS_OF_THE_CHOOSER if name == "objects" else set())
