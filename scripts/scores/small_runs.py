"""Run the stages without DVC in the working folder, for the scripts that check LoSh's parts."""

from pathlib import Path
from typing import Any

import pandas as pd
import torch

from losh.core.configuration import check_params, read_yaml
from losh.core.media.resizing import InputSize
from losh.core.params import Params
from losh.core.recipes import merge, use_recipe
from losh.core.runtime.compute import Compute
from losh.core.runtime.files import read_json, write_json
from losh.data.download.prepare import download
from losh.data.flow.compute import compute_flow
from losh.data.frames import extract_frames
from losh.data.train_data import describe_train_data
from losh.inference.predictor import Predictor, TextCache
from losh.networks.losh.checkpoint import build_model, load_model
from losh.networks.losh.losh import LoSh
from losh.short_text.parse import parse_text
from losh.train.start_weights import load_start
from losh.train.training import train

ROOT = Path(__file__).resolve().parents[2]
DATA, CPU = Path("data"), torch.device("cpu")
BASE_ALONE = {"model": {"short_stream": False}, "train": {"losses": {"consistency": 0.0}}}


def recipe_params(recipe: str, *changes: dict[str, Any]) -> Params:
    """Return a recipe's parameters with nested changes, applied in order."""
    Path("params.yaml").unlink(missing_ok=True)
    use_recipe(recipe, ROOT / "recipes")
    values = read_yaml(Path("params.yaml"))
    for change in changes:
        merge(values, change)
    return check_params(values)


def texts_file(dataset: str) -> Path:
    """Return the table of a dataset's long and short texts."""
    return DATA / "short_text" / f"{dataset}.csv"


def prepare_dataset(params: Params, name: str) -> pd.DataFrame:
    """Run a dataset's stages up to the short texts; return their table."""
    raw, frames = DATA / "raw" / name, DATA / "frames" / name
    download(name, params.datasets[name], raw)
    extract_frames(raw, frames, params.frames)
    compute_flow(frames, DATA / "flow" / name, params.flow, wanted=bool(params.flow_datasets))
    parse_text(raw / "expressions.csv", texts_file(name), params.short_text)
    return pd.read_csv(texts_file(name), dtype=str)


def train_model(params: Params, name: str) -> Path:
    """Train, resume or reuse a training in the folder `name`; return its model file."""
    describe_train_data(params.train.datasets, DATA / "train_data.json")
    train(params, Path(name), Path(name, "metrics"), scratch=Path(name, "scratch"))
    return Path(name, "model.safetensors")


def model_before_training(params: Params) -> LoSh:
    """Build the model that a training of these parameters starts with."""
    torch.manual_seed(params.train.seed)
    model = build_model(params.model, params.pipeline)
    load_start(model, params)
    return model.eval()


def predictor_of(model: LoSh | Path, params: Params) -> Predictor:
    """Return a predictor of a model or model file, on the CPU and at the training's input size."""
    network, options = load_model(model)[0] if isinstance(model, Path) else model, params.train
    size = InputSize(options.short_side, options.long_side, options.resize_filter)
    return Predictor(network, TextCache(network.text_encoder, CPU), size, Compute())


def record(out: Path, name: str, entry: dict[str, Any]) -> None:
    """Write one entry of a JSON file of results, rounded; the other entries stay."""
    others = read_json(out, f"rm '{out}'") if out.exists() else {}
    write_json(out, others | {name: _rounded(entry)})
    print(f"wrote {name} in {out}")


def _rounded(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _rounded(part) for key, part in value.items()}
    return round(value, 4) if isinstance(value, float) else value
