"""Fit full LoSh, at a recipe's own width, to a few real clips with two people each.

    python scripts/scores/fit_real_clips.py REFER_DAVIS17 mttr|sgmg [--raft CHECKPOINT]

This checks that the code learns. It is no evidence of a gain: the clips are memorised. It writes
the base's entry of metrics/real_video/losh_fit.json, and draws the masks in
scratch/fit_real_clips/BASE/masks.png. The same command resumes a stopped run.

SgMg runs without its coarsest feature level, unless `--side 160` makes room for it.
With `--short-only`, only the short text tells the two people apart. The long stream, which is
scored, can then choose only through the cross blocks.
"""

import argparse
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import torch
import torch.nn.functional as F
from PIL import Image
from torch import Tensor

from losh.commands.ablation.shares import shares
from losh.commands.recipe import merge, use_recipe
from losh.core.configuration import check_params, read_yaml
from losh.core.media.drawing import outline, overlay
from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.files import read_json, write_json
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.stage import SCRATCH
from losh.data.clips.batches import Batch, make_batch
from losh.data.clips.dataset import ClipDataset, readable
from losh.data.clips.samples import build_samples, group_samples, read_expressions
from losh.data.datasets.published.refer_davis17 import Reader
from losh.data.download import download
from losh.data.flow.compute import compute_flow
from losh.data.frames import extract_frames
from losh.data.train_data import describe_train_data
from losh.errors import UserError, friendly
from losh.masking.inference.predictor import Predictor, TextCache
from losh.networks.losh.checkpoint import build_model, load_model
from losh.networks.losh.cross_attention import ShortAttention
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import FrameSizes
from losh.short_text.parse import parse_text
from losh.train.consistency import consistency_loss
from losh.train.training import train

ROOT = Path(__file__).resolve().parents[2]
RECIPES = {"mttr": "losh_a2d_sentences", "sgmg": "losh_sgmg_a2d_sentences"}
STEPS = {"mttr": 800, "sgmg": 480}
OBJECTS = {"judo": (1, 2), "india": (1, 3), "loading": (1, 3)}
FRAMES = {2: "train", 8: "train", 14: "test"}
"""Annotated frame -> its split. A clip is that frame between its two neighbours."""
SIDE = 160
"""Pixels of a stored frame, at which masks are scored."""
EPOCHS = 10
NAME, DATA, CPU = "clips", Path("data"), torch.device("cpu")
STORE, TEXTS = DATA / "frames" / NAME, DATA / "short_text" / f"{NAME}.csv"
MODEL = DATA / "model/model.safetensors"


def _write_clips(davis: Path, out: Path) -> None:
    """Write a dataset of kind `folder`: squares around the two objects, with a sentence each."""
    if missing := Reader.layout.missing(davis):
        raise UserError(f"{davis} lacks {missing[0]}", "Name the folder of Refer-DAVIS17")
    reader = Reader("refer_davis17", "refer_davis17", davis)
    videos = {video.video: video for video in reader.videos()}
    if missing := sorted(OBJECTS.keys() - videos.keys()):
        raise UserError(f"{davis} lacks the video {missing[0]}", "Add the validation videos")
    sentences = {
        (one.video, int(one.instance)): one.text
        for one in reader.expressions()
        if one.expression_set == "annot2_full_video"
    }
    rows = []
    for name, objects in OBJECTS.items():
        for t, split in FRAMES.items():
            clip, masks = f"{name}_{t}", reader.masks(videos[name], t)
            labels = np.select([masks[str(i)] for i in objects], objects).astype(np.uint8)
            (height, width), columns = labels.shape, labels.any(0).nonzero()[0]
            left = np.clip((columns[0] + columns[-1] - height) // 2, 0, width - height)
            box = (left, 0, left + height, height)
            for folder in ("videos", "masks"):
                (out / folder / clip).mkdir(parents=True, exist_ok=True)
            for i in (t - 1, t, t + 1):
                with Image.open(videos[name].frame_files[i]) as frame:
                    frame.resize((SIDE, SIDE), box=box).save(out / f"videos/{clip}/{i}.png")
            small = Image.fromarray(labels).resize((SIDE, SIDE), Image.Resampling.NEAREST, box)
            small.save(out / f"masks/{clip}/{t}.png")
            rows += [(clip, sentences[name, i], split, i) for i in objects]
    table = pd.DataFrame(rows, columns=["video", "expression", "split", "object"])
    table.to_csv(out / "expressions.csv", index=False)


def _params(base: str, raft: str, steps: int, side: int) -> Params:
    """Return the recipe, scaled down to a CPU. Width, depth, text encoder and losses stay."""
    use_recipe(RECIPES[base], ROOT / "recipes")
    values = read_yaml(Path("params.yaml"))
    changes = {
        "datasets": {NAME: {"kind": "folder"}},
        "frames": {"window": 3},
        "flow": {"model": "raft_small", "checkpoint": raft},
        "model": {"backbone": {"name": "timm/resnet18.a1_in1k", "checkpoint": "timm"}},
        "train": {
            "start_from": None,
            "start_without": [],
            "datasets": [NAME],
            "epochs": EPOCHS,
            "steps_per_epoch": -(-steps // EPOCHS),
            "milestones": [8],
            "learning_rate": 1e-4,  # MTTR's; that of SgMg is for a pretrained transformer
            "batch_size": 1,
            "expressions_per_window": 2,
            "short_side": side,
            "precision": "fp32",
            "flip": 0.0,
            "augmentation": {
                "clips": "windows",
                "short_sides": [],
                "crop": {"probability": 0.0},
                "colour": {"probability": 0.0, "permutation": 0.0},
            },
        },
    }
    merge(values, changes)
    if base == "sgmg" and side <= 128:  # the level of stride 64 needs three cells a side
        values["sgmg"]["feature_levels"] = 3
    return check_params(values)


def _run_stages(params: Params, short_only: bool) -> dict[str, Any]:
    """Run the stages up to train; return its summary."""
    raw = DATA / "raw" / NAME
    download(NAME, params.datasets[NAME], raw)
    extract_frames(raw, STORE, params.frames)
    compute_flow(STORE, DATA / "flow" / NAME, params.flow)
    parse_text(raw / "expressions.csv", TEXTS, params.short_text)
    if short_only:
        table = pd.read_csv(TEXTS, dtype=str)
        table.assign(text="a person", short_text=table["text"]).to_csv(TEXTS, index=False)
    describe_train_data([NAME], DATA / "train_data.json")
    return train(params, MODEL.parent, Path("metrics"))


def _batch(model: LoSh, size: InputSize, training: bool) -> Batch:
    """Load all clips of a split; the two sentences of a clip follow each other."""
    samples, _ = build_samples(FrameStore(STORE), read_expressions(TEXTS), training)
    dataset = ClipDataset(DATA, group_samples(samples, 2), size, with_flow=training)
    clips = readable([dataset[i] for i in range(len(dataset))])
    return make_batch(clips, CPU, model.base.window_format())


def _mask_scores(masks: np.ndarray, truth: np.ndarray) -> dict[str, float]:
    """Score masks [E, H, W] against their own objects, and against the other one of their clip."""
    swapped = truth[np.arange(len(truth)) ^ 1]
    own, other = ((masks & x).sum((1, 2)) / (masks | x).sum((1, 2)) for x in (truth, swapped))
    return {
        "samples": len(masks),
        "mean_iou": own.mean(),
        "lowest_iou": own.min(),
        "mean_iou_with_other_object": other.mean(),
        "follow_the_sentence": int(((own > 0.5) & (own > other)).sum()),
    }


def _predict(predictor: Predictor, batch: Batch) -> tuple[dict[str, float], np.ndarray]:
    """Return `_mask_scores`, and a picture: a column per clip, the true outline in white."""
    output = predictor.run(batch.clips, batch.long, batch.short)
    sizes = FrameSizes(output.video.size, output.video.size, (SIDE, SIDE))
    best = predictor.predictions(output, best_only=True)
    masks = np.concatenate([predictor.masks(one, 0, sizes, "a2d") for one in best])
    store, samples = FrameStore(STORE), [sample for _, sample in batch.samples()]
    truth = np.stack([store.masks(one.video, 1)[one.instance] for one in samples])
    tiles = [
        outline(overlay(store.frame(one.video, 1), mask), true, (255, 255, 255))
        for one, mask, true in zip(samples, masks, truth, strict=True)
    ]
    return _mask_scores(masks, truth), np.vstack([np.hstack(tiles[i::2]) for i in (0, 1)])


def _cross_block_changes(predictor: Predictor, batch: Batch) -> dict[str, float]:
    """Return |output - input| / |input| of each attention in the cross blocks; 0 is an identity."""
    names = {m: name for name, m in predictor.model.named_modules() if type(m) is ShortAttention}
    changes = {}

    def note(module: torch.nn.Module, inputs: tuple[Any, ...], output: Tensor) -> None:
        x, _, tokens, _ = inputs
        changes[names[module]] = float((output - x)[~tokens.pad].norm() / x[~tokens.pad].norm())

    hooks = [module.register_forward_hook(note) for module in names]
    predictor.run(batch.clips, batch.long, batch.short)
    for hook in hooks:
        hook.remove()
    return changes


def _spread(level: Tensor) -> dict[str, float]:
    """Measure how the cells of features [B, C, h, w] differ within a frame.

    Collapsed features have a cosine distance of 0, and an effective rank (the exponential of the
    entropy of the singular values) of 1.
    """
    cells = F.normalize(level.flatten(2), dim=1)
    singular = F.normalize(torch.linalg.svdvals(cells), p=1, dim=1)
    return {
        "distance_between_cells": float(1 - (cells.mT @ cells).mean()),
        "effective_rank": float(torch.special.entr(singular).sum(1).exp().mean()),
    }


@torch.no_grad()
def _features(model: LoSh, batch: Batch, params: Params) -> dict[str, float]:
    """Measure the level that the consistency loss reads, and that loss; wrong flow is a control."""
    video = model.eval().base.encode_video(batch.clips.frames, batch.clips.pad)
    options, flow = params.train.consistency, batch.flow
    assert flow is not None
    negated = replace(flow, forward=-flow.forward, backward=-flow.backward)
    return _spread(video.levels[options.levels[0]][:, 1]) | {
        name: float(consistency_loss(video, batch.clips.annotated, one, options) / one.valid.sum())
        for name, one in (("consistency", flow), ("consistency_with_negated_flow", negated))
    }


def _measure(params: Params) -> dict[str, Any]:
    """Measure the trained model file, and draw its masks."""
    model, config = load_model(MODEL)
    size = InputSize.from_config(config)
    predictor = Predictor(model, TextCache(model.text_encoder, CPU), size, torch.float32)
    seen, later = (_batch(model, size, training) for training in (True, False))
    scores, pictures = zip(*(_predict(predictor, batch) for batch in (seen, later)), strict=True)
    Image.fromarray(np.hstack(pictures)).save("masks.png")
    untrained = build_model(params.model, params.pipeline, model.text_encoder)
    gradients = shares(params, MODEL, batches=len(seen.clips.frames))
    changes = _cross_block_changes(predictor, seen)
    gains = [x for name, x in model.cross_blocks.state_dict().items() if "norm.weight" in name]
    del model.cross_blocks[:]
    return {
        "training_frames": scores[0],
        "training_frames_without_cross_blocks": _predict(predictor, seen)[0],
        "later_frames": scores[1],
        "cross_block_change": changes,
        "cross_block_mean_gain": float(torch.cat(gains).abs().mean()),
        "features_before": _features(untrained, seen, params),
        "features_after": _features(model, seen, params),
        "gradient_share": gradients.xs("share", axis=1, level=1).to_dict(),
    }


def _rounded(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _rounded(part) for key, part in value.items()}
    return round(value, 4) if isinstance(value, float) else value


@friendly
def main() -> None:
    """Train one base, and write its entry of the results."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("davis", type=Path, help="the folder of Refer-DAVIS17")
    parser.add_argument("base", choices=RECIPES)
    parser.add_argument("--raft", default="things", help="RAFT-small's weights: flow.checkpoint")
    parser.add_argument("--steps", type=int, help=f"default: {STEPS}")
    parser.add_argument("--side", type=int, choices=(96, 160), default=96, help="of the input, px")
    parser.add_argument("--short-only", action="store_true", help='each long text is "a person"')
    parser.add_argument("--out", type=Path, default=ROOT / "metrics/real_video/losh_fit.json")
    options = parser.parse_args()
    base, out = options.base, options.out
    raft = str(Path(options.raft).resolve()) if Path(options.raft).is_file() else options.raft
    name = f"{base}_short_only" if options.short_only else base
    work = SCRATCH / "fit_real_clips" / name
    keep_freed_memory()  # as the stages do
    _write_clips(options.davis, work / DATA / "sources" / NAME)
    with chdir(work):
        params = _params(base, raft, options.steps or STEPS[base], options.side)
        steps = _run_stages(params, options.short_only)["steps"]
        entry = {"recipe": RECIPES[base], "steps": steps, "input_side": options.side}
        entry |= _rounded(_measure(params))
    others = read_json(out, f"rm '{out}'") if out.exists() else {}
    write_json(out, others | {name: entry})
    print(f"wrote {out} and {work / 'masks.png'}")


if __name__ == "__main__":
    main()
