"""MovingShapes' own short texts stand in for a missing tagger; a user's get no look-alikes."""

import pandas as pd
import pytest
from fixtures.tiny_training import TINY_SHAPES, shipped, tiny_params

from losh.checks import check
from losh.core.configuration import check_params
from losh.core.params import MovingShapesParams, ShortTextParams
from losh.core.runtime import tagger
from losh.data.download import download
from losh.errors import UserError
from losh.short_text import words
from losh.short_text.parse import parse_text


@pytest.fixture(scope="module")
def raw(tmp_path_factory):
    folder = tmp_path_factory.mktemp("raw") / "shapes"
    download("shapes", MovingShapesParams(**TINY_SHAPES | {"ambiguous": 0.5}), folder)
    return folder


def parsed(raw, out, mode="subject_with_position", overrides=None):
    params = ShortTextParams(
        mode=mode, prefer_published=False, overrides=overrides, on_error="stop"
    )
    parse_text(raw / "expressions.csv", out / "short.csv", params)
    return pd.read_csv(out / "short.csv", dtype=str, keep_default_na=False)


def remove_tagger(monkeypatch):
    def refuse(offline):
        raise UserError("spacy/en_core_web_sm cannot be fetched (no socksio)")

    monkeypatch.setattr(tagger, "find_tagger", lambda: None)
    monkeypatch.setattr(tagger, "_from_hub", refuse)
    monkeypatch.setattr(words, "load_tagger", tagger.load_tagger.__wrapped__)


@pytest.mark.parametrize("mode", ["subject", "subject_with_position"])
def test_without_a_tagger_the_generators_texts_are_used(raw, mode, tmp_path, monkeypatch, capsys):
    by_rule = parsed(raw, tmp_path, mode)
    assert "note" not in capsys.readouterr().out
    remove_tagger(monkeypatch)
    generated = parsed(raw, tmp_path, mode)
    assert set(generated["step"]) == {"generated"} and "note" in capsys.readouterr().out
    assert generated.drop(columns="step").equals(by_rule.drop(columns="step"))


def test_check_notes_the_missing_tagger_for_dvc_and_stops_for_real_data(raw, tmp_path, monkeypatch):
    shapes = check_params(shipped())
    with_tagger = check.fetch_models(shapes)["parse_text"]
    remove_tagger(monkeypatch)
    assert check.fetch_models(shapes)["parse_text"] != with_tagger
    with pytest.raises(UserError, match=r"socksio.*spacy-model-en_core_web_sm"):
        check.fetch_models(tiny_params())
    (tmp_path / "expressions.csv").write_bytes((raw / "expressions.csv").read_bytes())
    with pytest.raises(tagger.NoTagger):
        parsed(tmp_path, tmp_path)


def test_a_users_short_text_keeps_look_alikes_only_if_it_is_the_rules(raw, tmp_path):
    usual = parsed(raw, tmp_path)
    assert usual["alike"].any()
    file = tmp_path / "mine.csv"
    for column, expected in (("short_text", usual["alike"].tolist()), ("text", [""] * len(usual))):
        pd.DataFrame({"long": usual["text"], "short": usual[column]}).to_csv(file, index=False)
        found = parsed(raw, tmp_path, overrides=str(file))
        assert set(found["step"]) == {"override"} and found["alike"].tolist() == expected
