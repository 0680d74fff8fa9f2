"""A published figure stands only beside scores of its own release."""

from dataclasses import replace

import pytest
from fixtures.scored_datasets import score, take_dataset
from fixtures.tiny_training import ROOT

from losh.core.published_scores import benchmark_of, methods
from losh.core.recipes import recipe_values
from losh.data.datasets.published.mevis import RELEASES


@pytest.mark.integration
def test_the_figure_of_mevis_v1_stands_beside_no_other_release(untrained, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    take_dataset("mevis")
    ours = recipe_values("samwise_mevis", ROOT / "recipes")["evaluate"]["published_j_and_f"]
    scores = score(untrained, published_j_and_f={"d": ours["mevis"]})
    assert "beside_published" not in scores
    assert "60.0 published" in score(untrained, published_j_and_f={"d": 0.6})["beside_published"]
    as_v1 = replace(benchmark_of("mevis"), samples=scores["samples"])
    monkeypatch.setattr("losh.core.published_scores.benchmark_of", lambda _: as_v1)
    scores = score(untrained, published_j_and_f={"d": ours["mevis"]})
    assert "57.1 published" in scores["beside_published"]


def test_each_published_row_has_a_method_and_shares():
    assert benchmark_of("mevis").samples == RELEASES["v1"]["valid_u"]
    for kind in ("a2d_sentences", "jhmdb_sentences", "refer_youtube_vos", "refer_davis17", "mevis"):
        for name, scores in benchmark_of(kind).scores.items():
            assert methods()[name].citation and all(0.3 < x < 0.8 for x in scores.values())
