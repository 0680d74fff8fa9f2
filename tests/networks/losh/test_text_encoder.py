"""The text encoder: the embedded one, one's own folders, freezing, padding."""

import itertools
import json
import re
import shutil
from pathlib import Path

import pytest
import torch
from fixtures.small_models import TEXT_CONFIG
from safetensors.torch import load_file, save_file
from torch import Tensor, nn
from transformers import DistilBertConfig

from losh.errors import UserError
from losh.networks.losh.text_encoder import (
    EMBEDDED,
    SentenceFeatures,
    TextEncoder,
    pad_features,
)

SENTENCES = [
    "the red circle moving left",
    "a large dotted blue square that is to the left of the green star",
    "star",
]


@pytest.fixture(scope="module")
def embedded() -> TextEncoder:
    return TextEncoder("embedded")


def tiny_roberta() -> TextEncoder:
    torch.manual_seed(0)
    return TextEncoder({**TEXT_CONFIG, "hidden_dropout_prob": 0.5})


@pytest.mark.parametrize(
    "text", ["the 2nd xylophone!", "grünes Fahrrad", "犬が走る🙂", "", "A  Red\tO"]
)
def test_embedded_tokenizer_knows_every_text(embedded: TextEncoder, text: str) -> None:
    ids, mask = embedded.tokenize([text])
    assert mask.all() and ids[0, 0] == 0 and ids[0, -1] == 2  # <s> ... </s>, RoBERTa's numbers
    assert embedded.tokenizer.unk_token_id not in ids
    folded = " ".join(text.lower().split())
    assert embedded.tokenizer.decode(ids[0], skip_special_tokens=True).strip() == folded
    assert embedded(ids, mask).words.isfinite().all()


@pytest.mark.parametrize("limit", [256, 10**30], ids=["tokenizer's limit", "encoder's limit"])
def test_very_long_sentences_are_cut_to_the_encoders_length(
    embedded: TextEncoder, monkeypatch: pytest.MonkeyPatch, limit: int
) -> None:
    monkeypatch.setattr(embedded.tokenizer, "model_max_length", limit)
    ids, mask = embedded.tokenize(["red " * 1000])
    assert ids.shape == (1, 256)
    assert embedded(ids, mask).words.shape == (1, 256, embedded.width)


def cosine(a: Tensor, b: Tensor) -> float:
    return float(nn.functional.cosine_similarity(a, b, 0))


def test_embedded_features_tell_words_and_their_order(embedded: TextEncoder) -> None:
    """The encoder is frozen, and MTTR gives its words no positions."""
    colours = ["red", "green", "blue", "yellow", "orange", "purple"]
    features = embedded.features([f"the {colour} circle moving left" for colour in colours])
    for one, other in itertools.combinations(features, 2):
        assert cosine(one.words[2], other.words[2]) < 0.9
    sentences = ["the red circle left of the blue square", "the blue circle left of the red square"]
    one, other = (features.words for features in embedded.features(sentences))
    assert cosine(one[2], other[7]) < 0.95 and cosine(one[7], other[2]) < 0.95


def test_features_do_not_depend_on_the_batch(embedded: TextEncoder) -> None:
    together, by_twos = embedded.features(SENTENCES), embedded.features(SENTENCES, batch_size=2)
    for sentence, a, b in zip(SENTENCES, together, by_twos, strict=True):
        assert a.words.shape == (len(sentence.split()) + 2, embedded.width)
        assert torch.allclose(a.words, b.words, atol=1e-5)
        assert torch.allclose(a.words, embedded.features([sentence])[0].words, atol=1e-5)
        assert not a.words.is_inference()  # they could not be saved for a backward pass


def test_pad_features_marks_padding() -> None:
    feats = pad_features([SentenceFeatures(torch.ones(n, 4), torch.ones(4) * n) for n in (2, 3, 1)])
    assert feats.words.shape == (3, 3, 4)
    assert feats.pad.tolist() == [[False, False, True], [False] * 3, [False, True, True]]
    assert feats.words[feats.pad].eq(0).all() and feats.words[~feats.pad].eq(1).all()
    assert feats.sentence.tolist() == [[2] * 4, [3] * 4, [1] * 4]
    assert pad_features([SentenceFeatures(torch.ones(2, 4), None)]).sentence is None


def test_a_frozen_encoder_stays_in_eval_mode() -> None:
    parent = nn.ModuleList([tiny_roberta()])
    encoder, ids = parent[0], torch.tensor([[0, 5, 6, 2]])
    for frozen in (True, False, True):
        encoder.frozen = frozen
        parent.train()
        assert all(module.training != frozen for module in encoder.modules())
        assert all(parameter.requires_grad != frozen for parameter in encoder.parameters())
        assert torch.equal(encoder(ids, ids > 0).words, encoder(ids, ids > 0).words) == frozen


def test_features_of_a_trained_encoder_are_without_dropout_and_leave_its_mode() -> None:
    encoder = tiny_roberta()
    encoder.tokenizer = lambda sentences, **_: {
        "input_ids": torch.tensor([[0, 5, 2]]),
        "attention_mask": torch.ones(1, 3, dtype=torch.long),
    }
    encoder.tokenizer.model_max_length = 32
    encoder.frozen = False
    encoder.train()
    assert torch.equal(encoder.features(["x"])[0].words, encoder.features(["x"])[0].words)
    assert encoder.training and encoder.model.training


def test_a_folder_of_ones_own_is_loaded_with_its_pooler(
    embedded: TextEncoder, tmp_path: Path
) -> None:
    """The sentence vector is the first word's features through it, in a batch as alone."""
    trained = TextEncoder("embedded", pooled=True)
    trained.model.pooler.dense.weight.data.normal_()
    trained.model.save_pretrained(tmp_path)
    embedded.tokenizer.save_pretrained(tmp_path)
    loaded = TextEncoder(str(tmp_path), pooled=True)
    assert torch.equal(loaded.model.pooler.dense.weight, trained.model.pooler.dense.weight)
    for features, plain in zip(
        loaded.features(SENTENCES), embedded.features(SENTENCES), strict=True
    ):
        assert torch.equal(features.words, plain.words) and plain.sentence is None
        expected = loaded.model.pooler.dense(features.words[0]).tanh()
        assert torch.allclose(features.sentence, expected, atol=1e-5)


def test_a_lacking_pooler_starts_afresh_the_same_way_every_time() -> None:
    """Features of a frozen encoder are kept in scratch/, whatever a training's seed."""
    weights = []
    for seed in (0, 1):
        torch.manual_seed(seed)
        weights.append(TextEncoder("embedded", pooled=True).model.pooler.dense.weight)
    assert torch.equal(*weights)
    assert float(weights[0].std()) == pytest.approx(0.02, rel=0.1)


def test_without_a_pooler_the_sentence_is_the_mean_of_its_own_words() -> None:
    config = DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=16, vocab_size=40)
    ids = torch.tensor([[5, 6, 0, 0], [5, 6, 7, 8]])
    found = TextEncoder(config, pooled=True)(ids, (ids > 0).long())
    torch.testing.assert_close(found.sentence[0], found.words[0, :2].mean(0))


@pytest.mark.parametrize(("key", "value"), [("padding_side", "left"), ("pad_token", None)])
def test_the_tokenizers_own_padding_does_not_count(embedded, key, value) -> None:
    other = TextEncoder("embedded")
    setattr(other.tokenizer, key, value)
    alone = embedded.features(SENTENCES[-1:])[0].words
    torch.testing.assert_close(other.features(SENTENCES)[-1].words, alone, atol=1e-5, rtol=0)


def test_an_encoder_that_reads_padding_is_refused(embedded) -> None:
    embedded.require_masked_padding()
    sizes = {"hidden_size": 16, "num_hidden_layers": 1, "intermediate_size": 16}
    mixing = TextEncoder({"model_type": "fnet", **sizes})  # a Fourier transform over all tokens
    mixing.use_tokenizer("embedded")
    with pytest.raises(UserError, match=r"model\.text_encoder"):
        mixing.require_masked_padding()


@pytest.mark.parametrize(
    ("fault", "named"),
    [
        ("config.json", ""),
        ("model.safetensors", ""),
        ("tokenizer.json", ""),
        ("a weight", r"layer\.1\.output\.dense\.bias"),
        ("another encoder", "40"),
        ("encoder and decoder", ""),
    ],
)
def test_a_folder_that_is_not_a_whole_encoder_is_refused(
    tmp_path: Path, fault: str, named: str
) -> None:
    shutil.copytree(EMBEDDED, tmp_path, dirs_exist_ok=True)
    weights = load_file(tmp_path / "model.safetensors")
    if fault == "a weight":
        del weights["encoder.layer.1.output.dense.bias"]
        save_file(weights, tmp_path / "model.safetensors", {"format": "pt"})
    elif fault == "another encoder":
        tiny_roberta().model.save_pretrained(tmp_path)
    elif fault == "encoder and decoder":
        config = json.dumps({"model_type": "t5", "is_encoder_decoder": True})
        (tmp_path / "config.json").write_text(config)
    else:
        (tmp_path / fault).unlink()
        (tmp_path / "tokenizer_config.json").unlink()
    with pytest.raises(UserError, match=named or re.escape(str(tmp_path))):
        TextEncoder(str(tmp_path))


@pytest.mark.parametrize(("kind", "longest"), [("roberta", 20), ("bert", 22), ("modernbert", 22)])
def test_a_long_sentence_is_cut_to_the_positions_of_each_kind(kind, longest):
    sizes = {"hidden_size": 16, "intermediate_size": 16, "num_attention_heads": 2}
    config = {"model_type": kind, "num_hidden_layers": 1, "max_position_embeddings": 22, **sizes}
    encoder = TextEncoder(config | ({"pad_token_id": 1} if kind == "roberta" else {}))
    encoder.tokenizer = TextEncoder("embedded").tokenizer
    assert len(encoder.features(["a red square " * 20])[0].words) == longest
