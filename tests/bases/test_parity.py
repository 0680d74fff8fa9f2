"""Parity with the published codes: every array and loss of the three fixtures, in float32."""

import json

import numpy as np
import pytest
from fixtures import parity_deformable, parity_mttr
from fixtures.parity_harness import FOLDER, RecipeFixture, faults

from losh.bases.released.convert import export_released
from losh.bases.released.formats import FORMATS

DEFORMABLE = ("referformer", "sgmg")
# In theory zero: all queries start alike.
NO_GRADIENT = "transformer.decoder.layers.0.self_attn.in_proj_weight"


@pytest.mark.parametrize("case", ["A", "B", "Cfix"])
def test_parity_mttr_arrays(case: str) -> None:
    compared = parity_mttr.forward_arrays(case)
    assert not (found := faults(compared)), "; ".join(found)
    assert parity_mttr.stored(case) <= {name for name, *_ in compared}


@pytest.mark.parametrize("case", ["A", "B"])
def test_parity_mttr_gradient_norms(case: str) -> None:
    data, ours = parity_mttr.arrays(), parity_mttr.gradient_norms(case)
    expected = dict(zip(data[f"{case}.grad_names"], data[f"{case}.grad_l2"], strict=True))
    assert set(ours) == set(expected)
    # Under recipe A many gradients are noise around zero: only B's are all compared.
    names = [n for n in expected if n != NO_GRADIENT and expected[n] > 1e-3]
    worst = max(names, key=lambda n: abs(ours[n] / expected[n] - 1))
    assert ours[worst] == pytest.approx(expected[worst], rel=2e-3), worst
    total = float(data[f"{case}.grad_total_l2"])
    assert np.linalg.norm(list(ours.values())) == pytest.approx(total, rel=2e-3)


@pytest.mark.parametrize("case", ["A", "B", "C"])
@pytest.mark.parametrize("base", DEFORMABLE)
def test_parity_forward(base: str, case: str) -> None:
    compared = parity_deformable.forward_arrays(base, case)
    assert not (found := faults(compared)), "; ".join(found)
    assert RecipeFixture(base).stored(case) == {name for name, *_ in compared}


@pytest.mark.parametrize("base", DEFORMABLE)
def test_parity_losses_and_boxes(base: str) -> None:
    fixture, compared = RecipeFixture(base), parity_deformable.loss_arrays(base)
    assert not (found := faults(compared)), "; ".join(found)
    stored = fixture.stored("L") | fixture.stored("loss") | {"L/in/boxes"}
    assert stored == {name for name, *_ in compared}


def test_parity_norm_epsilons() -> None:
    """No output shows these constants within the tolerances, so they are read."""
    mttr = parity_mttr.parity_model("B").base
    referformer, sgmg = (parity_deformable.parity_model(base).base for base in DEFORMABLE)
    assert referformer.encoder.layers[0].norm1.eps == 1e-5
    projections = (mttr.text_projection, referformer.text_projection, sgmg.word_projection)
    assert {p.norm.eps for p in (*projections, sgmg.sentence_projection)} == {1e-12}
    for base in (mttr, referformer, sgmg):
        assert base.text_encoder.model.config.layer_norm_eps == 1e-5
        assert base.text_encoder.model.embeddings.LayerNorm.eps == 1e-5


def test_parity_weights_and_names() -> None:
    """Names and shapes of the reference model, and first values and sums of its weights."""
    rows = json.loads((FOLDER / "losh_mttr_parity_weights.json").read_text())
    for kind in ("A", "B"):
        state = export_released(parity_mttr.parity_model(kind), FORMATS["mttr"])
        shapes = {key: list(value.shape) for key, value in state.items()}
        assert {row["key"]: row["shape"] for row in rows} == shapes
        for row in rows:
            if kind in row:
                values = state[row["key"]].double()
                assert values.flatten()[:3].tolist() == pytest.approx(row[kind]["first3"])
                assert float(values.square().sum()) == pytest.approx(row[kind]["sumsq"])
