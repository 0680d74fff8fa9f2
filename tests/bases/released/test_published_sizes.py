"""A released checkpoint runs at the size at which its authors scored that dataset."""

from argparse import Namespace
from functools import cache
from pathlib import Path

import pytest
import torch
from fixtures.dataset_fixtures import MAKERS, make_refer_youtube_vos, one_line_error
from fixtures.small_models import small_released
from fixtures.tiny_training import ROOT, changed, prepare_dataset, tiny_params

from losh.bases.released.convert import export_released, import_checkpoint, import_for_scoring
from losh.bases.released.formats import FORMATS
from losh.checks.named_files import import_released
from losh.checks.stage_needs import require_scored_model
from losh.core.configuration import check_params
from losh.core.dotted import value_at
from losh.core.recipes import recipe_values
from losh.data.datasets.reader import reader_class
from losh.evaluate.evaluation import evaluate
from losh.inference.options import Options
from losh.networks.losh.header import config_of
from losh.networks.losh.text_encoder import EMBEDDED


@cache
def weights(base: str) -> dict[str, torch.Tensor]:
    return export_released(small_released(base), FORMATS[base])


def released(base: str, folder: Path, **more: object) -> Path:
    torch.save({FORMATS[base].weights_key: weights(base), **more}, path := folder / "in.pth.tar")
    return path


def sizes(path: Path, kind: str = "folder") -> tuple[int, int, int]:
    """Return the window and the sides at which a model file is scored on a kind of dataset."""
    protocol = "youtube_vos" if kind == "folder" else reader_class(kind).protocol
    size = Options(protocol, own_text=kind == "folder").input_size(config_of(path))
    return config_of(path)["window"], size.short_side, size.long_side


@pytest.mark.parametrize("data", ["a2d_to_jhmdb", "youtube_vos_to_davis"])
@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_both_routes_have_the_sides_of_the_published_recipe(base, data, tmp_path):
    source, values = released(base, tmp_path), recipe_values(f"{base}_{data}", ROOT / "recipes")
    params = check_params(changed(values, train__epochs=0, train__start_from=str(source)))
    import_released(params)
    require_scored_model(params)
    published = params.train.short_side, params.train.long_side
    for dataset in params.datasets.values():
        protocol = reader_class(dataset.kind).protocol
        options = Options.of(params.evaluate, protocol=protocol, own_text=False)
        size = options.input_size(config_of(params.train.start.file))
        assert (size.short_side, size.long_side) == published
        import_for_scoring(source, dataset.kind, out := tmp_path / "out.safetensors")
        assert sizes(out, dataset.kind)[1:] == published


@pytest.mark.parametrize(
    ("base", "more", "kind", "expected"),
    [
        ("mttr", {"best_loss": 1.0}, "folder", (12, 360, 640)),
        ("mttr", {"best_mAP": 0.4}, "mevis", (10, 320, 576)),
        ("mttr", {"best_mAP": 0.4}, "refer_youtube_vos", (10, 360, 640)),
        ("referformer", {"args": Namespace(num_frames=6)}, "a2d_sentences", (6, 360, 640)),
        ("sgmg", {"args": Namespace(num_frames=1)}, "folder", (5, 360, 640)),
    ],
)
def test_the_file_tells_the_rest(base, more, kind, expected, tmp_path):
    import_for_scoring(released(base, tmp_path, **more), kind, out := tmp_path / "m.safetensors")
    assert sizes(out, kind) == expected


@pytest.mark.parametrize("kind", ["mevis", "refcoco", "folder"])
def test_an_unknown_size_is_refused_until_it_is_given(kind, tmp_path):
    source, out = released("mttr", tmp_path), tmp_path / "out.safetensors"
    scoring = {"train__epochs": 0, "train__start_from": str(source), "datasets__tiny__kind": kind}
    params, sized = tiny_params(**scoring), tiny_params(**scoring, evaluate__short_side=48)
    with one_line_error(kind, "320", "360", "--short-side"):
        import_for_scoring(source, kind, out)
    assert not out.exists()
    import_released(params)
    with one_line_error(kind, "evaluate.short_side"):
        require_scored_model(params)
    require_scored_model(sized)
    import_for_scoring(source, kind, out, sized)

    import_checkpoint(source, params.train.start.file, window=8, short_side=48, long_side=96)
    require_scored_model(params)
    for scored in (kind, "refer_davis17"):
        import_for_scoring(source, scored, out)
        assert sizes(out, scored) == (8, 48, 96)


@pytest.mark.integration
def test_the_published_size_is_scored_and_has_no_mark(tmp_path):
    source = make_refer_youtube_vos(tmp_path / "source", train=0, valid=1, num_frames=2)
    prepare_dataset(tmp_path, data := tmp_path / "data", "tiny", "refer_youtube_vos", source)
    model = tmp_path / "model.safetensors"
    import_checkpoint(released("mttr", tmp_path), model, str(EMBEDDED))

    def scored(**sides):
        options = tiny_params(evaluate__pictures=0).evaluate.model_copy(update=sides)
        scores = evaluate("tiny", options, data, tmp_path / "metrics", model)
        return scores.get("scored_with"), (data / "evaluate/tiny/submission.zip").read_bytes()

    assert scored() == scored(short_side=360, long_side=640)
    assert scored(short_side=320, long_side=576)[0] == "an input of 320 by at most 576 px"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("kind", "more", "key"),
    [
        ("refer_youtube_vos", {"valid_masks": "expressions"}, "j_and_f"),
        ("refer_davis17", {}, "davis_unsupervised.mean.j_and_f"),
    ],
)
def test_the_published_j_and_f_stands_beside_ours(kind, more, key, untrained, tmp_path):
    source = MAKERS[kind](tmp_path / "source", train=1, num_frames=3, **more)
    prepare_dataset(tmp_path, data := tmp_path / "data", "tiny", kind, source)
    options = tiny_params(evaluate__published_j_and_f={"tiny": 0.611}).evaluate
    scores = evaluate("tiny", options, data, tmp_path / "metrics", untrained)
    ours = 100 * value_at(scores, key)
    assert scores["beside_published"] == f"J&F {ours:.1f} here, 61.1 published"
