"""`losh ablation shares`: each part's share of the gradient."""

from pathlib import Path

import pandas as pd
import torch
from torch import Tensor, nn

from losh.core.media.resizing import InputSize
from losh.core.params import Params
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import ClipDataset, readable
from losh.data.clips.samples import group_samples
from losh.errors import UserError
from losh.inference.cached_features import open_features
from losh.inference.predictor import TextCache
from losh.networks.losh.checkpoint import load_model
from losh.networks.losh.losh import LoSh
from losh.train.criterion import Criterion, learns_absence
from losh.train.inputs import load_train_samples, load_validation
from losh.train.short_texts import with_filter

WEIGHTS = {"main": "transformer", "backbone": "backbone"}
"""Group of parameters -> its name in the table."""


def shares(
    params: Params, model_file: Path, batches: int, root: Path = Path("data")
) -> pd.DataFrame:
    """Measure each part's gradient on held-out training clips, with the weights of `params`.

    Where none is held out, as in a folder with the split valid, all training clips count.

    Returns:
        A row per part (`Criterion.losses_by_part`). For the transformer with its heads, and for the
        backbone: `share`, the norm of the part's gradient as a part of the sum of all norms, and
        `cosine`, its cosine with the gradient of the long stream. Means over the batches.

    Raises:
        UserError: there is no model file, or no training data.
    """
    options = params.train
    model, config = load_model(model_file)
    model.base.backbone.freeze_stages(options.backbone_frozen_stages)
    samples, _ = load_train_samples(options.datasets, root)
    if options.losses.ambiguous_short == "skip":
        samples = with_filter(samples, root)
    held_out = {(s.dataset, s.video) for s in load_validation(params, samples, root)}
    samples = [s for s in samples if (s.dataset, s.video) in held_out] or samples
    groups = group_samples(samples, options.expressions_per_window)
    if len(groups) < batches:
        raise UserError(f"there are only {len(groups)} held-out windows", "Lower --batches")
    size = InputSize.from_config(config)
    dataset = ClipDataset(
        root, groups, size, True, open_features(model, size, root, options.datasets)
    )
    criterion = Criterion(model.base, options.losses, options.consistency, learns_absence(params))
    texts = TextCache(model.text_encoder, torch.device("cpu"))
    rows = []
    for first in range(batches):
        chosen = range(first, len(groups), batches)[: options.batch_size]
        clips = readable([dataset[index] for index in chosen])
        batch = make_batch(
            clips, torch.device("cpu"), model.base.padded(model.base.input_format(training=True))
        )
        output = model(batch.clips, texts.inputs(batch.long), texts.inputs(batch.short))
        counts = criterion.count(batch.targets, batch.flow)
        parts: dict[str, Tensor] = {}
        for (part, _), loss in criterion.losses_by_part(output, batch.targets, batch.flow).items():
            parts[part] = parts.get(part, 0) + loss.weight * loss.mean(counts)
        # The loss `absent` is a constant in a batch that shows all its objects.
        rows += _compare(model, {part: x for part, x in parts.items() if x.requires_grad})
    table = pd.DataFrame(rows, columns=["part", "of", "share", "cosine"])
    return table.pivot_table(["share", "cosine"], "part", "of", sort=False).swaplevel(axis=1)


def _compare(model: LoSh, parts: dict[str, Tensor]) -> list[tuple[str, str, float, float]]:
    """Return (part, weights, share, cosine) for each part and group of weights."""
    rows = []
    for group, name in WEIGHTS.items():
        weights = [p for p in model.parameter_groups()[group] if p.requires_grad]
        gradients = {part: _gradient(value, weights) for part, value in parts.items()}
        total = sum(float(gradient.norm()) for gradient in gradients.values())
        for part, gradient in gradients.items():
            cosine = nn.functional.cosine_similarity(gradient, gradients["long"], dim=0)
            rows.append((part, name, float(gradient.norm()) / total, float(cosine)))
    return rows


def _gradient(value: Tensor, weights: list[nn.Parameter]) -> Tensor:
    """Return the gradient of a loss as one vector; zeros where it does not reach."""
    gradients = torch.autograd.grad(value, weights, retain_graph=True, materialize_grads=True)
    return torch.cat([gradient.flatten() for gradient in gradients])
