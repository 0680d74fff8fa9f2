"""Fit full LoSh, at a recipe's own width, to a few real clips with two people each.

    python scripts/scores/fit_real_clips.py REFER_DAVIS17 mttr|sgmg [--raft CHECKPOINT]

This checks that the code learns. It is no evidence of a gain: the clips are memorised. It writes
the base's entry of metrics/real_video/losh_fit.json, and draws the masks in
scratch/fit_real_clips/BASE/ENTRY/masks.png. The same command resumes a stopped run.

SgMg runs without its coarsest feature level, unless `--side 160` makes room for it.
With `--short-only`, the base is fitted alone first. LoSh then starts from it, and only the short
text tells the two people apart: the long stream can choose only through the cross blocks.
"""

import argparse
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import small_runs as runs
import torch
import torch.nn.functional as F
from PIL import Image
from torch import Tensor

from losh.core.media.drawing import outline, overlay
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.data.clips.batches import Batch, make_batch
from losh.data.clips.dataset import ClipDataset, readable
from losh.data.clips.samples import build_samples, group_samples, read_expressions
from losh.data.datasets.published.refer_davis17 import Reader
from losh.errors import UserError, friendly
from losh.experiments.ablation.gradient_shares import shares
from losh.inference.predictor import Predictor
from losh.networks.losh.cross_attention import ShortAttention
from losh.networks.losh.losh import LoSh
from losh.networks.losh.structures import FrameSizes
from losh.train.consistency import consistency_loss

RECIPES = {"mttr": "losh_a2d_sentences", "sgmg": "losh_sgmg_a2d_sentences"}
STEPS = {"mttr": 800, "sgmg": 480}
SHORT_ONLY_STEPS = 120
"""After those of the base alone."""
OBJECTS = {"judo": (1, 2), "india": (1, 3), "loading": (1, 3)}
FRAMES = {2: "train", 8: "train", 14: "test"}
"""Annotated frame -> its split. A clip is that frame between its two neighbours."""
SIDE = 160
"""Pixels of a stored frame, at which masks are scored."""
EPOCHS = 10
NAME = "clips"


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


def for_a_cpu(base: str, raft: str, steps: int, side: int) -> dict[str, Any]:
    """Return the changes that scale a recipe down. Width, depth, text encoder and losses stay."""
    raft = str(Path(raft).resolve()) if Path(raft).is_file() else raft
    changes: dict[str, Any] = {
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
    if base == "sgmg" and side <= 128:  # the level of stride 64 needs three cells a side
        changes["sgmg"] = {"feature_levels": 3}
        changes["model"]["cross_attention_levels"] = [1, 2]
    return changes


def load_clips(predictor: Predictor, name: str, training: bool) -> Batch:
    """Load all clips of a dataset's split; the sentences of a clip follow each other."""
    store, table = FrameStore(runs.DATA / "frames" / name), read_expressions(runs.texts_file(name))
    groups = group_samples(build_samples(store, table, training)[0], 2)
    dataset = ClipDataset(runs.DATA, groups, predictor.input_size, with_flow=training)
    clips = readable([dataset[i] for i in range(len(dataset))])
    return make_batch(clips, runs.CPU, predictor.model.base.window_format())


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


@torch.no_grad()
def _predict(
    predictor: Predictor, batch: Batch, short_stream: bool = False
) -> tuple[dict[str, float], np.ndarray]:
    """Return `_mask_scores`, and a picture: a column per clip, the true outline in white."""
    output = predictor.model(batch.clips, *map(predictor.texts.inputs, (batch.long, batch.short)))
    if short_stream:
        output = replace(output, long=output.short)
    sizes = FrameSizes(output.video.size, output.video.size, (SIDE, SIDE))
    best = predictor.predictions(output, best_only=True)
    masks = np.concatenate([predictor.masks(one, 0, sizes, "a2d") for one in best])
    store, samples = (
        FrameStore(runs.DATA / "frames" / NAME),
        [sample for _, sample in batch.samples()],
    )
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
def measure_features(model: LoSh, batch: Batch, params: Params) -> dict[str, float]:
    """Measure the consistency loss, also with zero flow, and the mean `_spread` of its levels."""
    video = model.eval().base.encode_video(batch.clips.frames, batch.clips.pad)
    options, flow = params.train.consistency, batch.flow
    assert flow is not None
    zeros = torch.zeros_like(flow.forward)
    still = replace(flow, forward=zeros, backward=zeros)
    spread = pd.DataFrame([_spread(video.levels[i][:, 1]) for i in options.levels]).mean()
    return spread.to_dict() | {
        name: float(consistency_loss(video, batch.clips.annotated, one, options) / one.valid.sum())
        for name, one in (("consistency", flow), ("consistency_with_zero_flow", still))
    }


def _measure(params: Params, file: Path) -> dict[str, Any]:
    """Measure a trained model file, and draw its masks beside it."""
    predictor = runs.predictor_of(file, params)
    model = predictor.model
    seen, later = (load_clips(predictor, NAME, training) for training in (True, False))
    scores, pictures = zip(*(_predict(predictor, batch) for batch in (seen, later)), strict=True)
    Image.fromarray(np.hstack(pictures)).save(file.with_name("masks.png"))
    gradients = shares(params, file, batches=len(seen.clips.frames))
    entry = {
        "steps": params.train.epochs * params.train.steps_per_epoch,
        "training_frames": scores[0],
        "training_frames_short_stream": _predict(predictor, seen, short_stream=True)[0],
        "later_frames": scores[1],
        "cross_block_change": _cross_block_changes(predictor, seen),
        "features_before": measure_features(runs.model_before_training(params), seen, params),
        "features_after": measure_features(model, seen, params),
        "gradient_share": gradients.xs("share", axis=1, level=1).to_dict(),
    }
    del model.cross_blocks[:]
    return entry | {"training_frames_without_cross_blocks": _predict(predictor, seen)[0]}


def _fit(
    recipe: str, changes: dict[str, Any], start: str, short_only: bool, name: str
) -> dict[str, Any]:
    """Run the stages in the working folder; return the measures."""
    blocks = {"model": {"cross_attention_start": start}}
    params = runs.recipe_params(recipe, changes, blocks)
    table, entry = runs.prepare_dataset(params, NAME), {}
    if short_only:
        alone = runs.recipe_params(recipe, changes, runs.BASE_ALONE)
        base = runs.train_model(alone, "base")
        options = {"start_from": str(base), "steps_per_epoch": -(-SHORT_ONLY_STEPS // EPOCHS)}
        params = runs.recipe_params(recipe, changes, blocks, {"train": options})
        for key, model in (("base", base), ("before_training", runs.model_before_training(params))):
            predictor = runs.predictor_of(model, params)
            entry[key] = _predict(predictor, load_clips(predictor, NAME, training=True))[0]
        table = table.assign(text="a person", short_text=table["text"])
        table.to_csv(runs.texts_file(NAME), index=False)
    return entry | _measure(params, runs.train_model(params, name))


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
    parser.add_argument(
        "--start", choices=("aligned", "zero"), default="aligned", help="of the cross blocks"
    )
    parser.add_argument("--out", type=Path, default=runs.ROOT / "metrics/real_video/losh_fit.json")
    options = parser.parse_args()
    base, work = options.base, SCRATCH / "fit_real_clips" / options.base
    name = f"{base}_short_only" if options.short_only else base
    if options.start == "zero":
        name += "_zero"
    changes = for_a_cpu(base, options.raft, options.steps or STEPS[base], options.side)
    if options.short_only:
        # On so few clips, MTTR alone learns to tell its queries apart by dropout's noise, and then
        # fails without that noise.
        changes.setdefault(base, {})["dropout"] = 0.0
    keep_freed_memory()  # as the stages do
    _write_clips(options.davis, work / runs.DATA / "sources" / NAME)
    with chdir(work):
        entry = _fit(RECIPES[base], changes, options.start, options.short_only, name)
    runs.record(options.out, name, {"recipe": RECIPES[base], "input_side": options.side} | entry)
    print(f"drew the masks in {work / name / 'masks.png'}")


if __name__ == "__main__":
    main()
