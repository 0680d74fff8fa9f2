"""`check` warns where augmentation takes the consistency loss's pairs, or spoils them."""

import pytest
from fixtures.tiny_training import ROOT, tiny_params

from losh.core.configuration import check_params
from losh.core.params.risks import risks
from losh.core.recipes import recipe_files, recipe_values

SPARSE = {"train__augmentation__clips": "sparse", "frames__keep": "all"}
COLOURED = {"train__augmentation__colour__probability": 0.5}


def cures(params):
    return [fix for what, fix in risks(params) if "consistency" in what]


@pytest.mark.parametrize(("changes", "count"), [(SPARSE, 1), (COLOURED, 1), (SPARSE | COLOURED, 2)])
def test_the_printed_options_cure_it(changes, count):
    found = cures(tiny_params(**changes))
    assert len(found) == count
    assert not cures(tiny_params(**changes, **{k: v for fix in found for k, v in fix.items()}))
    assert not cures(tiny_params(**changes, train__losses__consistency=0.0))


def test_no_shipped_recipe_is_warned():
    folder = ROOT / "recipes"
    names = (name for name in recipe_files(folder) if name.startswith("losh_"))
    assert [name for name in names if cures(check_params(recipe_values(name, folder)))] == []


@pytest.mark.parametrize(
    ("model", "checkpoint", "iterations", "is_noted"),
    [
        ("raft", "things", 2, True),
        ("raft_small", "raft-small.pth", 2, True),
        ("raft_small", "things", 4, False),
        ("raft_small", "embedded", 2, False),
        ("pwcnet", "things", 2, False),
    ],
)
def test_published_raft_weights_need_more_iterations(model, checkpoint, iterations, is_noted):
    params = tiny_params(
        flow__model=model, flow__checkpoint=checkpoint, flow__iterations=iterations
    )
    assert ({"flow.iterations": 20} in dict(risks(params)).values()) == is_noted
