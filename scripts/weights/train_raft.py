"""Train the embedded RAFT-small on generated pairs with exact flow.

    python scripts/weights/train_raft.py --out /tmp/raft_small.safetensors

RAFT's own loss (eq. 7) learns slowly at first, so there are three phases, the first two with losses
of ours: the feature encoder learns to match, the update block learns to return from perturbed
starts, then all is trained together. A killed run resumes with the same command. The shipped
weights are one run with the defaults: 7,350 steps, 54 minutes on one thread of a 2.3 GHz Xeon.
"""

import argparse
import itertools
import json
import math
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import cv2
import torch
from ptlflow.models.raft.corr import CorrBlock
from ptlflow.models.raft.utils import coords_grid
from raft_pairs import batch_at
from safetensors.torch import save_file
from torch import Tensor
from torch.nn import functional

from losh.core.runtime.files import atomic_write
from losh.core.runtime.progress import Progress
from losh.data.flow.raft import EMBEDDED, STRIDE, new_network, pad_images, run_network
from losh.errors import friendly

GAMMA = 0.8  # weight of a refinement step against the next (RAFT, eq. 7)
MOVED = 0.7  # px: a pixel that moves farther counts as moving
MATCHING = 0.2  # weight of the matching loss along with RAFT's own
MOVING = 4.0  # additional weight of moving pixels; falls to 0 in the last phase


class SharedEncoder:
    """A replacement for a network's `fnet.forward` that encodes each frame once.

    The second half of a batch is the first half backwards: second images are the first ones with
    the halves swapped. `last` has the last features, for the matching loss.
    """

    def __init__(self, encode: Callable[[Tensor], Tensor]) -> None:
        self.encode = encode

    def __call__(self, images: list[Tensor]) -> tuple[Tensor, Tensor]:
        """Encode images[0], [B, 3, H, W] -> features [B, C, H/8, W/8] of first and second."""
        features = self.encode(images[0])
        self.last = features, torch.cat(features.chunk(2)[::-1])
        return self.last


def emphasis(field: Tensor, moving: float) -> Tensor:
    """Return weights [B, 1, H, W] of mean 1 for a field [B, 2, H, W] in px.

    Moving pixels count 1 + `moving` times as much as still ones, which are most: a fresh network
    would learn to predict zero.
    """
    weight = 1 + moving * (field.norm(dim=1, keepdim=True) > MOVED)
    return weight / weight.mean()


def sequence_loss(fields: list[Tensor], truth: Tensor, moving: float) -> Tensor:
    """Return RAFT's loss: the L1 distance of every refinement step's field from the truth.

    Fields are [B, 2, H, W]; later steps weigh more.
    """
    weight = emphasis(truth, moving)
    terms = [
        GAMMA ** (len(fields) - 1 - i) * (weight * (field - truth).abs()).mean()
        for i, field in enumerate(fields)
    ]
    return sum(terms, start=truth.new_zeros(()))


def matching_loss(features: Tensor, others: Tensor, truth: Tensor, moving: float) -> Tensor:
    """Return the cross-entropy of each cell's correlation with all cells of the other frame.

    The target is the cell's true position there, split over the four nearest cells.

    Args:
        features, others: [B, C, h, w] of both frames; padded images make them larger than `truth`.
        truth: [B, 2, H, W] px.
        moving: see `emphasis`.
    """
    batch, channels, height, width = features.shape
    full_height, full_width = truth.shape[-2:]
    top, left = (STRIDE * height - full_height) // 2, (STRIDE * width - full_width) // 2
    rows, columns = torch.meshgrid(torch.arange(height), torch.arange(width), indexing="ij")
    # A cell's middle in the field.
    y, x = STRIDE * rows + STRIDE // 2 - top, STRIDE * columns + STRIDE // 2 - left
    known = (y >= 0) & (y < full_height) & (x >= 0) & (x < full_width)
    field = truth[:, :, y.clamp(0, full_height - 1), x.clamp(0, full_width - 1)]  # [B, 2, h, w]
    column, row = columns + field[:, 0] / STRIDE, rows + field[:, 1] / STRIDE
    known = known & (column >= 0) & (column <= width - 1) & (row >= 0) & (row <= height - 1)
    importance = known * emphasis(field, moving)[:, 0]
    logits = torch.einsum("bcp,bcq->bpq", features.flatten(2), others.flatten(2)) / channels**0.5
    likely = logits.log_softmax(-1).view(batch, height, width, height * width)
    loss = torch.zeros(())
    for down, right in itertools.product((0, 1), repeat=2):
        i, j = row.floor().long() + down, column.floor().long() + right
        share = (1 - (row - i).abs()).clamp(min=0) * (1 - (column - j).abs()).clamp(min=0)
        cell = i.clamp(0, height - 1) * width + j.clamp(0, width - 1)
        loss = loss - (importance * share * likely.gather(-1, cell[..., None])[..., 0]).sum()
    return loss / importance.sum().clamp(min=1)


def residual_loss(
    network: Any, encoder: SharedEncoder, first: Tensor, truth: Tensor, moving: float
) -> Tensor:
    """Return the update block's error at 1/8 size in two steps from near the truth or from zero.

    Features get no gradient.

    Args:
        network: RAFT-small; its `fnet.forward` is `encoder`.
        first: RGB in 0 to 1, [B, 3, H, W]; the second half of the batch is the other end of each
            pair.
        truth: [B, 2, H, W] px.
        moving: see `emphasis`.
    """
    images = 2 * pad_images(first)[0] - 1
    with torch.no_grad():
        features, others = encoder([images])
        correlation = CorrBlock(features, others, network.corr_levels, network.corr_radius)
    hidden, context = network.cnet(images).split([network.hidden_dim, network.context_dim], 1)
    hidden, context = torch.tanh(hidden), torch.relu(context)
    batch, _, height, width = features.shape
    # The same alignment as in RAFT's own upsampling, which joins corners to corners.
    wanted = pad_images(truth)[0] / STRIDE
    wanted = functional.interpolate(wanted, (height, width), mode="bilinear", align_corners=True)
    origin = coords_grid(batch, height, width, dtype=images.dtype, device=images.device)
    spread = torch.tensor([0.15, 0.5, 1.2])[torch.randint(3, (batch, 1, 1, 1))]  # cells
    near = wanted + spread * torch.randn(batch, 2, 1, 1) + 0.3 * spread * torch.randn_like(wanted)
    place = origin + near * (torch.rand(batch, 1, 1, 1) > 0.4)
    weight = emphasis(STRIDE * wanted, moving)
    loss = torch.zeros(())
    for _ in range(2):
        place = place.detach()
        hidden, _, step = network.update_block(hidden, context, correlation(place), place - origin)
        place = place + step
        loss = loss + (weight * STRIDE * (place - origin - wanted).abs()).mean()
    return loss


def rate_at(done: float) -> float:
    """Return the relative learning rate: a rise over 3 % of a phase, then a cosine to 1 %."""
    if done < 0.03:
        return done / 0.03
    return 0.01 + 0.99 * 0.5 * (1 + math.cos(math.pi * (done - 0.03) / 0.97))


class Trainer:
    """The network, its optimizer and the three phases."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.phases = {name: getattr(options, name) for name in ("matching", "residual", "joint")}
        self.network = new_network("raft_small", options.iterations).train()
        self.encoder = self.network.fnet.forward = SharedEncoder(self.network.fnet.forward)
        others = [*self.network.cnet.parameters(), *self.network.update_block.parameters()]
        groups = [
            {"params": [*self.network.fnet.parameters()], "pace": 0.4},
            {"params": others, "pace": 1.0},
        ]
        self.optimizer = torch.optim.AdamW(groups, lr=options.rate, weight_decay=1e-5)
        self.step, self.steps = 0, sum(self.phases.values())
        self.means: dict[str, float] = {}
        if options.state.is_file():
            state = torch.load(options.state, weights_only=True)
            self.network.load_state_dict(state["network"])
            self.step = state["step"]
            self.optimizer.load_state_dict(state["optimizer"])

    def phase(self) -> tuple[str, float]:
        """Return the current phase and which part of it is done."""
        start = 0
        for name, length in self.phases.items():
            if self.step < start + length:
                return name, (self.step - start) / length
            start += length
        return name, 1.0

    def advance(self) -> None:
        """Do one step; `means` follow the loss, the end-point error in px and that of zero flow."""
        name, done = self.phase()
        torch.manual_seed(self.step)
        first, second, truth = self._batch(name, done)
        values = {"zero": truth.norm(dim=1).mean().item()}
        if name == "matching":
            loss = matching_loss(*self.encoder([2 * pad_images(first)[0] - 1]), truth, MOVING)
        elif name == "residual":
            loss = residual_loss(self.network, self.encoder, first, truth, MOVING)
        else:
            fields = run_network(self.network, first, second)
            moving = MOVING * (1 - done)
            loss = sequence_loss(fields, truth, moving) + MATCHING * matching_loss(
                *self.encoder.last, truth, moving
            )
            values["epe"] = (fields[-1].detach() - truth).norm(dim=1).mean().item()
        for group in self.optimizer.param_groups:
            group["lr"] = self.options.rate * group["pace"] * rate_at(done)
        self.optimizer.zero_grad(set_to_none=True)
        loss.backward()
        norm = torch.nn.utils.clip_grad_norm_(self.network.parameters(), 1.0)
        if not torch.isfinite(norm):
            raise RuntimeError(f"step {self.step}: the gradient is not finite (loss {loss.item()})")
        self.optimizer.step()
        self.step += 1
        for key, value in {**values, "loss": loss.item()}.items():
            self.means[key] = 0.98 * self.means.get(key, value) + 0.02 * value

    def _batch(self, name: str, done: float) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
        """Draw a batch. Matching has large motions alone; the cheaper phases twice the pairs."""
        batch, share, clips = self.options.batch, self.options.share, self.options.clips
        if name == "matching":
            return batch_at(self.step, 2 * batch, 0.0, 0.0, clips)
        if name == "residual":
            return batch_at(self.step, 2 * batch, 0.25, 0.75 * share, clips)
        return batch_at(self.step, batch, 0.3 + 0.7 * done, share, clips)

    def save(self) -> None:
        """Write the state to resume from, and the weights with where they come from."""
        with atomic_write(self.options.state) as part:
            state = {"network": self.network.state_dict(), "optimizer": self.optimizer.state_dict()}
            torch.save({**state, "step": self.step}, part)
        notes = {
            "source": "trained by scripts/weights/train_raft.py on generated clips",
            "licence": "Apache-2.0",
            "model": "raft_small",
            "steps": str(self.step),
            "epe": f"{self.means.get('epe', math.nan):.3f} in training",
        }
        weights = {name: value.clone().contiguous() for name, value in state["network"].items()}
        with atomic_write(self.options.out) as part:
            save_file(weights, part, {"losh": json.dumps(notes, sort_keys=True)})


@friendly
def main() -> None:
    """Train, resume, save."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    for name, default, meaning in (
        ("matching", 250, "steps of the first phase"),
        ("residual", 600, "steps of the second phase"),
        ("joint", 6500, "steps of the last phase"),
        ("batch", 4, "samples per step; even, since each pair is used in both directions"),
        ("iterations", 3, "refinement steps in the last phase"),
        ("rate", 1.3e-3, "highest learning rate; the feature encoder's is 0.4 times that"),
        ("share", 0.8, "share of MovingShapes pairs late in training"),
        ("clips", 400, "MovingShapes clips to draw pairs from"),
        ("threads", 1, "CPU threads"),
        ("state", Path("scratch/train_raft/state.pt"), "file to resume from"),
        ("out", EMBEDDED["raft_small"], "the weights"),
    ):
        parser.add_argument(f"--{name}", type=type(default), default=default, help=meaning)
    options = parser.parse_args()
    torch.set_num_threads(options.threads)
    cv2.setNumThreads(options.threads)
    torch.manual_seed(0)
    trainer, saved = Trainer(options), time.monotonic()
    with Progress(initial=trainer.step, total=trainer.steps, unit="step", mininterval=10) as bar:
        while trainer.step < trainer.steps:
            trainer.advance()
            bar.set_postfix(trainer.means, refresh=False)
            bar.update()
            if time.monotonic() - saved > 60 or trainer.step == trainer.steps:
                trainer.save()
                saved = time.monotonic()


if __name__ == "__main__":
    main()
