"""A key that no training reads changes neither its cache key nor the bytes of a clean run."""

import pytest
from fixtures.tiny_training import tiny_raw

from losh.core.params import check_params
from losh.core.runtime.files import content_digest
from losh.evaluate.report.unread import unread_keys
from losh.train import training
from losh.train.run_folder import planned_run

BRIEF = {"model.base": "sgmg", "train.epochs": 2, "train.steps_per_epoch": 1, "train.batch_size": 1}
BRIEF |= {"train.schedule": "cosine", "train.validation_fraction": 0.0, "train.milestones": []}
BRIEF |= {"train.losses.consistency": 0.0, "train.augmentation.colour.probability": 0.0}
OTHER_VALUES = {
    **{"train.gamma": 0.25, "train.milestones": [1], "train.fallback_clips": 3, "sgmg.epochs": 9},
    **{"train.consistency.levels": [0], "train.consistency.distance": "l2"},
    **{"train.consistency.occlusion": False, "flow.iterations": 7, "mttr.epochs": 9},
    **{"model.cross_attention_blocks": 2, "model.cross_attention_place": "after"},
    **{"model.cross_attention_levels": [1], "model.cross_attention_start": "zero"},
    **{"model.cross_attention": False, "train.losses.intersection": 0.125},
    "train.losses.ambiguous_short": "skip",
}
ALWAYS_UNREAD = {"train.cache_precision": "bf16", "train.augmentation.colour.hue": 5.0}


def raw_of(changes):
    named = {key.replace(".", "__"): value for key, value in (BRIEF | changes).items()}
    return tiny_raw({"tiny": {"kind": "a2d_sentences"}}, **named)


def with_unread_changed(switches):
    unread = unread_keys(raw_of(switches))
    return switches | ALWAYS_UNREAD | {k: v for k, v in OTHER_VALUES.items() if k in unread}


SWITCHES = [{"model.short_stream": False}, {"model.cross_attention": False}]


@pytest.mark.parametrize("switches", [{}, *SWITCHES])
def test_the_key_holds_none_of_them_and_all_others(switches, tiny_data):
    def run(changes):
        return planned_run(check_params(raw_of(switches | changes)), tiny_data)

    changes, first = with_unread_changed(switches), run({})
    assert run(changes).folder == first.folder
    for key in {"model.cross_attention_place", "train.losses.intersection"} - changes.keys():
        assert run({key: OTHER_VALUES[key]}).folder != first.folder


@pytest.mark.integration
@pytest.mark.parametrize("switches", SWITCHES)
def test_a_clean_run_has_the_same_bytes(switches, tiny_data, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", "0")
    monkeypatch.setattr(training, "draw_curves", lambda *_: None)

    def outputs(name, changes):
        out, params = tmp_path / name, check_params(raw_of(changes))
        training.train(params, out / "model", out / "metrics", tiny_data, out / "scratch")
        return [
            content_digest(out / one) for one in ("model", "metrics/train", "metrics/train.json")
        ]

    assert outputs("first", switches) == outputs("other", with_unread_changed(switches))
