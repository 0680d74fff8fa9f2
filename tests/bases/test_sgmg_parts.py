"""What the parity fixture does not show of SgMg's own parts: precision, no masks, odd pixels."""

import pytest
import torch
import torch.nn.functional as F
from fixtures.small_models import small_model

from losh.bases.sgmg.network import LowFrequencyModulation, SgMgObjective, masks_of, patches_of
from losh.networks.losh.structures import LayerPred, Targets


def test_modulation_is_per_frame_in_float32_and_has_gradients() -> None:
    torch.manual_seed(0)
    module, x = LowFrequencyModulation(4), torch.randn(2, 4, 6, 7)
    expected = torch.cat([module(frame[None])[0] for frame in x])
    with torch.autocast("cpu", dtype=torch.bfloat16):
        ours, _ = module(x)
    assert ours.dtype == torch.float32
    torch.testing.assert_close(ours, expected)
    ours.square().sum().backward()
    assert all(bool((p.grad != 0).any()) for p in module.parameters())


def test_patches_are_masks_unshuffled() -> None:
    masks = torch.randn(3, 2, 12, 20)
    assert torch.equal(patches_of(masks), F.pixel_unshuffle(masks[:, :, None], 4))
    assert torch.equal(masks_of(patches_of(masks)), masks)
    none = patches_of(masks[:0]).requires_grad_()
    assert none.shape == (0, 2, 16, 3, 5) and masks_of(none).shape == (0, 2, 12, 20)
    masks_of(none).sum().backward()  # torch's own fails here


def test_low_masks_are_compared_at_odd_rows_and_columns() -> None:
    """The parity fixture's object has even sides, which do not tell odd from even."""
    objective = SgMgObjective(small_model(base="sgmg").base.params.losses)
    mask = torch.zeros(1, 1, 8, 8, dtype=torch.bool)
    mask[:, :, 1::2, 1::2] = True
    targets = objective.prepare_targets([Targets(mask, 0, torch.tensor([True]))], (8, 8))
    low = torch.full((1, 1, 1, 4, 4), 50.0)
    pred = LayerPred(torch.zeros(1, 1, 1, 1), low, torch.full((1, 1, 1, 4), 0.5))
    full = (100 * mask.float() - 50)[0]
    pair = [(torch.tensor([0]), torch.tensor([0]))]
    losses = objective.losses(pred, full[None], targets, pair, (8, 8))
    for name in ("focal", "dice", "focal_low", "dice_low"):
        assert float(losses[name].sum) == pytest.approx(0, abs=1e-6)
