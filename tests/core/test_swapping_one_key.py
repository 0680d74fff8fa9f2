"""A user who changes one key of the default gets no setting that suits only the default."""

import pytest

import losh
from losh.checks.stage_needs import require_settings
from losh.errors import UserError

RATE = "train.text_encoder_learning_rate"


def default(**changes):
    return losh.load_params(recipe="moving_shapes_losh", overrides=changes)


@pytest.mark.parametrize(("encoder", "rate"), [("embedded", 1e-3), ("roberta-base", 1e-5)])
def test_the_text_encoders_rate_follows_the_encoder(encoder, rate):
    params = default(**{"model.text_encoder": encoder})
    require_settings(params)
    assert params.train.text_encoder_learning_rate == rate


def test_a_stored_rate_of_our_encoder_opens_and_is_refused_for_a_pretrained_one():
    require_settings(default(**{RATE: 1e-3}))
    stored = default(**{"model.text_encoder": "roberta-base", RATE: 1e-3})
    with pytest.raises(UserError, match=RATE) as refusal:
        require_settings(stored)
    assert refusal.value.fixes == ({RATE: None},)


@pytest.mark.parametrize("rate", [0.0, 2e-5, 2e-3])
def test_a_chosen_rate_stays(rate):
    require_settings(params := default(**{"model.text_encoder": "roberta-base", RATE: rate}))
    assert params.train.text_encoder_learning_rate == rate


@pytest.mark.parametrize("base", ["mttr", "referformer", "sgmg"])
def test_no_base_trains_with_our_encoder_loss(base):
    assert default(**{"model.base": base}).pipeline.losses.encoder_reference == 0


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("model.backbone.motion_channels", 10**9),
        ("model.backbone.window_size", [256, 256, 256]),
        ("model.backbone.depths", [1] * 40),
        ("model.backbone.layers", [1] * 10**4),
        ("model.cross_attention_blocks", 10**9),
        ("objects.generated", 1e9),
    ],
)
def test_a_size_that_would_take_all_memory_is_refused_by_its_key(key, value):
    with pytest.raises(UserError, match=key) as refusal:
        default(**{"model.cross_attention_place": "after", key: value})
    assert len(str(refusal.value)) < 300
