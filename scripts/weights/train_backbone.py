"""Train the embedded visual backbone: a small Video-Swin, on dense labels of generated clips.

    python scripts/weights/train_backbone.py \\
        --out src/losh/networks/backbones/embedded/model.safetensors \\
        --log tmp/backbone

LoSh's default starts from it, as published systems start from Kinetics weights. The clips are
MovingShapes with seeds that no dataset uses. Predicted at each pixel (our choice): colour, shape,
size, texture and motion of the object there, or background; its centre relative to the pixel and to
the frame; how far it moves.

`--steps` has the length of each cycle of the learning rate. A killed run resumes with the same
command, a finished one with one more cycle. `--log` gets training.csv and curves.png.
"""

import argparse
import copy
import json
import math
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import cast

import numpy as np
import pandas as pd
import torch
import torch.nn.functional as F
from matplotlib.figure import Figure
from safetensors.torch import save_file
from torch import Tensor, nn

from losh.core.configuration import load_params
from losh.core.params import MovingShapesParams
from losh.core.runtime.files import atomic_write
from losh.core.runtime.progress import Progress
from losh.data.clips.batches import pad_frames
from losh.data.moving_shapes.render import RenderedClip, render_clip
from losh.data.moving_shapes.scene import COLOURS, MOTIONS, RADII, SHAPES, TEXTURES
from losh.networks.backbones.video_swin import VideoSwin
from losh.networks.backbones.weights import build_backbone

# below 1,000,000, where the datasets' seeds begin; RAFT and the text encoder take others
FIRST_SEED = 400_000
ATTRIBUTES = {
    "colour": tuple(COLOURS),
    "shape": SHAPES,
    "size": tuple(RADII),
    "texture": TEXTURES,
    "motion": tuple(MOTIONS),
}
DISTANCES = {"centre": 8, "place": 16, "move": 1}
"""Vectors (x, y) to regress, and their unit in px: the visible object's centre relative to the
pixel and to the frame's middle, and its move to the next frame. They distinguish twins.
"""
OUTPUTS = {name: 1 + len(words) for name, words in ATTRIBUTES.items()} | dict.fromkeys(DISTANCES, 2)
"""Channels of each prediction; class 0 of an attribute is the background."""
STRIDE = 4
HELD_OUT = 40  # clips, from each its windows without overlap
BACKGROUND_WEIGHT = 0.15  # most pixels are background
EARLY_MOTION = 4.0  # weight of the motion read from the embedding, in the first cycle
WARM_UP = 50  # steps
EVERY = 500  # steps between two rows of the log
SPREADS = (1.0, 1.0, math.sqrt(3))
"""Standard deviation of each level's features in the saved weights. MTTR's untrained 1 x 1
projection divides it by the square root of 3; cells and words then have the same spread.
"""

Labelled = tuple[np.ndarray, np.ndarray, np.ndarray]
Truth = dict[str, Tensor]


class DenseHeads(nn.Module):
    """Predictions at stride 4, from the embedding and from the coarsest level.

    The embedding decides how much motion all later stages can see. The coarsest level is the input
    of LoSh's transformer; each of its cells predicts 4 x 4.
    """

    def __init__(self, channels: list[int]) -> None:
        super().__init__()
        first, last, count = channels[0], channels[-1], sum(OUTPUTS.values())
        side = 2 ** (len(channels) - 1)
        self.embedded = nn.Conv2d(first, count, 1)
        self.coarse = nn.Sequential(
            nn.GroupNorm(1, last),
            nn.Conv2d(last, last, 1),
            nn.ReLU(),
            nn.Conv2d(last, side**2 * count, 1),
            nn.PixelShuffle(side),
        )

    def early(self, embedding: Tensor) -> dict[str, Tensor]:
        """Embedding [B, T, h, w, C] -> name of OUTPUTS -> [B * T, channels, h, w]."""
        return _named(self.embedded(embedding.flatten(0, 1).permute(0, 3, 1, 2)))

    def late(self, level: Tensor) -> dict[str, Tensor]:
        """Coarsest level [B, T, C, h / 4, w / 4] -> the same; h and w multiples of 4."""
        return _named(self.coarse(level.flatten(0, 1)))


def _named(values: Tensor) -> dict[str, Tensor]:
    return dict(zip(OUTPUTS, values.split(list(OUTPUTS.values()), 1), strict=True))


def label_maps(clip: RenderedClip) -> np.ndarray:
    """uint8 [attributes, T, h, w] at stride 4: 0 background, else 1 + the word's place."""
    here = slice(STRIDE // 2, None, STRIDE)  # the pixel at a cell's middle
    masks = clip.masks[:, :, here, here]
    labels = np.zeros((len(ATTRIBUTES), masks.shape[0], *masks.shape[2:]), np.uint8)
    for i, shape in enumerate(clip.scene.shapes):
        attributes = asdict(shape.look) | {"motion": shape.motion.kind}
        for a, (name, words) in enumerate(ATTRIBUTES.items()):
            labels[a][masks[:, i]] = 1 + words.index(attributes[name])
    return labels


def distance_maps(clip: RenderedClip) -> np.ndarray:
    """Compute DISTANCES in their units, float16 [2 * DISTANCES, T, h, w] at stride 4, 0 outside."""
    here = slice(STRIDE // 2, None, STRIDE)
    count, _, height, width = clip.masks.shape
    rows, columns = np.mgrid[:height, :width][:, here, here].astype(np.float32)
    cells = clip.masks[:, :, here, here]
    pixels = clip.masks.sum((2, 3)).clip(1)
    maps = np.zeros((2 * len(DISTANCES), count, *rows.shape), np.float32)
    for k, (at, side) in enumerate(((columns, width), (rows, height))):
        # [T, n, side], how many pixels of an object each column, or row, has
        tally = clip.masks.sum(2 + k)
        centres = ((tally * np.arange(side)).sum(2) / pixels)[:, :, None, None]  # [T, n, 1, 1]
        maps[k] = ((centres - at) * cells).sum(1) / DISTANCES["centre"]
        maps[2 + k] = ((centres - side / 2) * cells).sum(1) / DISTANCES["place"]
    # An object's pixels all move alike. The last frame repeats the move before it.
    fields = np.concatenate([clip.flow_forward, -clip.flow_backward[-1:]])
    moves = (fields[:, :, None] * clip.masks[:, None]).sum((3, 4)) / pixels[:, None]  # [T, 2, n]
    maps[4:] = (moves.swapaxes(0, 1)[..., None, None] * cells).sum(2)
    return maps.astype(np.float16)


def labelled_clip(shapes: MovingShapesParams, seed: int) -> Labelled:
    """One clip: frames uint8 [T, H, W, 3], its labels and its distances."""
    clip = render_clip(seed, shapes.num_frames, shapes.height, shapes.width)
    return clip.frames, label_maps(clip), distance_maps(clip)


def make_clips(count: int, shapes: MovingShapesParams) -> list[Labelled]:
    """Make clips of the default's size, from FIRST_SEED on."""
    seeds = range(FIRST_SEED, FIRST_SEED + count)
    with ProcessPoolExecutor() as pool:
        clips = pool.map(partial(labelled_clip, shapes), seeds, chunksize=8)
        return list(Progress(clips, total=count, desc="clips"))


def cut(clip: Labelled, start: int, window: int, mirrored: bool) -> Labelled:
    """Cut a window out of a clip, mirrored or not."""
    frames, labels, distances = clip
    shown = slice(start, start + window)
    frames, labels, distances = frames[shown], labels[:, shown], distances[:, shown]
    if mirrored:
        frames, labels = frames[:, :, ::-1], labels[..., ::-1].copy()
        distances = distances[..., ::-1].copy()
        left, right = (1 + ATTRIBUTES["motion"].index(word) for word in ("left", "right"))
        swap = np.arange(1 + len(ATTRIBUTES["motion"]))
        swap[[left, right]] = right, left
        labels[-1] = swap[labels[-1]]
        distances[0::2] *= -1
    return frames, labels, distances


def to_batch(windows: list[Labelled]) -> tuple[Tensor, Truth]:
    """Return the frames [B, T, 3, H, W], normalised, and the truth by name of OUTPUTS.

    Labels are [B * T, h, w], distances [B * T, 2, h, w].
    """
    frames = [torch.from_numpy(np.ascontiguousarray(frames)) for frames, _, _ in windows]
    labels = torch.from_numpy(np.stack([labels for _, labels, _ in windows])).long()
    distances = torch.from_numpy(np.stack([values for _, _, values in windows])).float()
    truth = {name: labels[:, i].flatten(0, 1) for i, name in enumerate(ATTRIBUTES)}
    for i, name in enumerate(DISTANCES):
        truth[name] = distances[:, 2 * i : 2 * i + 2].transpose(1, 2).flatten(0, 1)
    return pad_frames(frames, torch.device("cpu"))[0], truth


def draw_batch(clips: list[Labelled], size: int, window: int, step: int) -> tuple[Tensor, Truth]:
    """Draw random windows, half of them mirrored; `step` is the seed."""
    rng = np.random.default_rng((0, step))
    drawn = []
    for i in rng.integers(len(clips), size=size):
        start = int(rng.integers(len(clips[i][0]) - window + 1))
        drawn.append(cut(clips[i], start, window, rng.random() < 0.5))
    return to_batch(drawn)


def predict(
    backbone: VideoSwin, heads: DenseHeads, frames: Tensor, early_only: bool = False
) -> list[dict[str, Tensor]]:
    """Return the heads' predictions from the embedding and from the coarsest level.

    With `early_only` from the embedding alone, in a quarter of the time.
    """
    assert backbone.motion is not None
    if early_only:
        return [heads.early(backbone.motion(backbone.patch_embed(frames.transpose(1, 2))))]
    embeddings: list[Tensor] = []
    hook = backbone.motion.register_forward_hook(lambda _, __, x: embeddings.append(x))
    levels = backbone(frames)
    hook.remove()
    return [heads.early(embeddings[0]), heads.late(levels[-1])]


def total_loss(outputs: list[dict[str, Tensor]], truth: Truth, early_motion: float) -> Tensor:
    """Sum cross-entropies and L1 distances; `early_motion` weighs the embedding's motion."""
    total = torch.zeros(())
    seen = (truth["motion"] > 0)[:, None]
    for level, output in enumerate(outputs):
        for name, values in output.items():
            if name in ATTRIBUTES:
                weights = torch.ones(values.shape[1])
                weights[0] = BACKGROUND_WEIGHT
                loss = F.cross_entropy(values, truth[name], weights)
            else:
                loss = ((values - truth[name]).abs() * seen).sum() / seen.sum().clamp(min=1)
            early = level == 0 and name in ("motion", "move")
            total = total + (early_motion if early else 1.0) * loss
    return total


@torch.no_grad()
def measure(
    backbone: VideoSwin, heads: DenseHeads, clips: list[Labelled], window: int
) -> dict[str, float]:
    """Measure the predictions on these clips' object pixels, in windows without overlap.

    Returns:
        The accuracy of each attribute; `*_px`: the mean error of a coordinate; `motion_early`: the
        accuracy of the motion read from the embedding.
    """
    sums, pixels = dict.fromkeys([*OUTPUTS, "motion_early"], 0.0), 0
    for clip in clips:
        starts = range(0, len(clip[0]) - window + 1, window)
        frames, truth = to_batch([cut(clip, start, window, False) for start in starts])
        early, output = predict(backbone, heads, frames)
        seen = truth["motion"] > 0
        pixels += int(seen.sum())
        sums["motion_early"] += float((early["motion"].argmax(1) == truth["motion"])[seen].sum())
        for name in ATTRIBUTES:
            sums[name] += float((output[name].argmax(1) == truth[name])[seen].sum())
        for name, unit in DISTANCES.items():
            error = (output[name] - truth[name]).abs() * seen[:, None]
            sums[name] += unit * float(error.sum()) / 2
    return {
        f"{name}_px" if name in DISTANCES else name: value / pixels for name, value in sums.items()
    }


def rate_factor(place: int, length: int, early: int) -> float:
    """Return a cosine to 2 % over a cycle, with a warm-up at its start and after `early` steps."""
    since = place - early if place >= early else place
    cosine = 0.5 * (1 + math.cos(math.pi * place / length))
    return min(1.0, (since + 1) / WARM_UP) * (0.02 + 0.98 * cosine)


def main() -> None:
    """Train, log what is reached on held-out clips, and save the backbone alone."""
    parser = argparse.ArgumentParser(description=__doc__.split(":")[0])
    parser.add_argument("--out", type=Path, required=True, help="the weights")
    parser.add_argument("--log", type=Path, required=True, help="folder of the log and its curves")
    parser.add_argument("--steps", type=int, nargs="+", default=[4000, 7000, 6000])
    for name, default, meaning in (
        ("early", 1500, "steps of the first cycle that train the embedding alone"),
        ("clips", 2400, "clips to train on"),
        ("windows", 3, "windows per step"),
        ("rate", 2.5e-3, "highest learning rate"),
        ("threads", 1, "CPU threads"),
        ("scratch", Path("scratch/train_backbone"), "folder of the state"),
    ):
        parser.add_argument(f"--{name}", type=type(default), default=default, help=meaning)
    arguments = parser.parse_args()
    torch.manual_seed(0)
    params = load_params()
    window = params.frames.window
    backbone = build_backbone(params.model.backbone.model_copy(update={"checkpoint": None}))
    assert isinstance(backbone, VideoSwin)
    heads = DenseHeads(backbone.channels)
    learner = nn.ModuleList([backbone, heads])
    optimizer = torch.optim.AdamW(learner.parameters(), lr=arguments.rate, weight_decay=1e-4)
    state, first, spent, rows = arguments.scratch / "state.pt", 0, 0.0, []
    if state.exists():
        kept = torch.load(state, weights_only=True)
        learner.load_state_dict(kept["learner"])
        optimizer.load_state_dict(kept["optimizer"])
        first, spent, rows = kept["step"], kept["seconds"], kept["rows"]
    count = arguments.clips + HELD_OUT
    clips = make_clips(count, params.datasets["moving_shapes"])
    clips, held_out = clips[:-HELD_OUT], clips[-HELD_OUT:]
    torch.set_num_threads(arguments.threads)
    arguments.log.mkdir(parents=True, exist_ok=True)
    began, losses, steps = time.monotonic() - spent, [], sum(arguments.steps)
    cycles = [(k, place) for k, length in enumerate(arguments.steps) for place in range(length)]
    for step in Progress(
        range(first, steps), initial=first, total=steps, desc="train", unit="step"
    ):
        k, place = cycles[step]
        factor = rate_factor(place, arguments.steps[k], 0 if k else arguments.early)
        for group in optimizer.param_groups:
            group["lr"] = arguments.rate * factor
        frames, truth = draw_batch(clips, arguments.windows, window, step)
        weight = 1.0 if k else EARLY_MOTION
        outputs = predict(backbone, heads, frames, early_only=step < arguments.early)
        loss = total_loss(outputs, truth, weight)
        loss.backward()
        nn.utils.clip_grad_norm_(learner.parameters(), 1.0)
        optimizer.step()
        optimizer.zero_grad(set_to_none=True)
        losses.append(float(loss.detach()))
        if (step + 1) % EVERY and step + 1 < steps:
            continue
        reached = measure(backbone, heads, held_out, window)
        seconds = time.monotonic() - began
        rows.append(
            {"step": step + 1, "minutes": seconds / 60, "loss": float(np.mean(losses)), **reached}
        )
        losses.clear()
        Progress.write(" ".join(f"{name} {value:.3f}" for name, value in rows[-1].items()))
        write_log(rows, arguments.log)
        save(arguments.out, backbone, rows[-1], draw_batch(held_out, HELD_OUT, window, 0)[0])
        with atomic_write(state) as part:
            kept = {"learner": learner.state_dict(), "optimizer": optimizer.state_dict()}
            torch.save({**kept, "step": step + 1, "seconds": seconds, "rows": rows}, part)


def write_log(rows: list[dict[str, float]], folder: Path) -> None:
    """Write the rows as training.csv, and as curves in curves.png."""
    table = pd.DataFrame(rows).set_index("step")
    table.to_csv(folder / "training.csv", float_format="%.4f")
    panels = {
        "loss": ["loss"],
        "object pixels named right": [*ATTRIBUTES, "motion_early"],
        "error, px": [f"{name}_px" for name in DISTANCES],
    }
    figure = Figure(figsize=(12, 3.2), layout="constrained")
    for axis, (title, names) in zip(figure.subplots(1, 3), panels.items(), strict=True):
        table[names].plot(ax=axis, title=title, grid=True)
    figure.savefig(folder / "curves.png", dpi=80, metadata={"Software": None})


@torch.no_grad()
def scale_levels(model: VideoSwin, factors: Sequence[float]) -> None:
    """Multiply each level by its factor (above 0), in place; nothing else changes (ours).

    All blocks read the features through a LayerNorm and add to them. So a level is scaled where
    everything that writes to its stage is, but for the LayerNorm's epsilon. Why training needs it:
    docs/reference/weights.md#embedded-weights.
    """
    for number, (stage, factor) in enumerate(zip(model.layers, factors, strict=True)):
        written = [
            parameter
            for name, parameter in stage.named_parameters()
            if ".attn.proj." in name or ".mlp.fc2." in name
        ]
        source = model.downsamples[number - 1].reduction if number else model.patch_embed.norm
        written += cast(nn.Module, source).parameters()
        if number == 0 and model.motion is not None:
            written += model.motion.out.parameters()
            cast(nn.Conv3d, model.motion.convs[0]).weight.div_(factor)  # its input is scaled
        for parameter in written:
            parameter.mul_(factor)


def save(out: Path, backbone: VideoSwin, row: dict[str, float], frames: Tensor) -> None:
    """Save the backbone with metadata, its levels scaled to SPREADS on `frames`."""
    scaled = copy.deepcopy(backbone)
    with torch.no_grad():
        spreads = [float(level.std()) for level in scaled(frames)]
    scale_levels(scaled, [wanted / has for wanted, has in zip(SPREADS, spreads, strict=True)])
    facts = {
        "source": "scripts/weights/train_backbone.py",
        "licence": "Apache-2.0",
        "steps": row["step"],
    }
    facts["held_out"] = {name: round(row[name], 3) for name in list(row)[3:]}
    weights = {name: value.contiguous() for name, value in scaled.state_dict().items()}
    with atomic_write(out) as part:
        save_file(weights, part, {"losh": json.dumps(facts, sort_keys=True)})


if __name__ == "__main__":
    main()
