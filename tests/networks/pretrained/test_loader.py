"""The loader of pretrained weights, with the hub's real client and a local server as the hub."""

from types import SimpleNamespace

import pytest
import torch
import transformers as hf
from fixtures.dataset_fixtures import one_line_error
from fixtures.local_hub import COMMIT
from fixtures.local_hub import hub as hub
from huggingface_hub import constants, hf_hub_download
from safetensors.torch import load_file

from losh.core.runtime.hub import model_identity
from losh.networks.losh.text_encoder import EMBEDDED, TextEncoder, load_tokenizer
from losh.networks.pretrained.frozen.text import TextTower
from losh.networks.pretrained.frozen.weights import Weights as FrozenWeights
from losh.networks.pretrained.weights import find_weights, is_at_hand, set_existing

NAME = "some/model"
PINNED = f"{NAME}@{COMMIT}"
WORDS = {"tokenizer.json", "tokenizer_config.json"}


@pytest.fixture
def siglip(hub):
    small = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1}
    small["num_attention_heads"] = 1
    text = small | {"vocab_size": len(load_tokenizer("embedded")), "projection_size": 8}
    config = hf.SiglipConfig(text_config=text, vision_config=small | {"image_size": 16})
    hf.SiglipModel(config).save_pretrained(hub.folder)
    hf.SiglipImageProcessor().save_pretrained(hub.folder)


def cache(*files):
    """Fetch single files, as transformers does: the cache gets no list of the others."""
    for file in ("config.json", *files):
        hf_hub_download(NAME, file)


def test_a_model_cached_without_its_tokenizer_is_completed_once(hub, siglip):
    cache("model.safetensors", "preprocessor_config.json")
    assert not is_at_hand(PINNED)
    hub.sent.clear()
    assert len(TextTower(FrozenWeights(PINNED, "siglip", "key")).encode("a red star", "cpu")) > 3
    assert hub.sent == WORDS
    hub.requests = 0
    for name in (NAME, PINNED):
        assert is_at_hand(name) and find_weights(name).version == COMMIT
        assert not find_weights(name).network(hf.SiglipModel).training
    assert hub.requests == 0


@pytest.mark.parametrize("cached", [[], ["video_preprocessor_config.json"]])
def test_a_model_cached_without_its_processor_is_completed(hub, siglip, cached):
    (hub.folder / "video_preprocessor_config.json").write_text("{}")
    cache("model.safetensors", *WORDS, *cached)
    assert find_weights(PINNED).load(hf.SiglipImageProcessor).size["height"] == 224


def test_what_transformers_cached_whole_needs_no_network(hub):
    cache("model.safetensors", *WORDS)
    hub.requests = 0
    assert TextEncoder(NAME).features(["a star"]) and hub.requests == 0


def test_offline_the_cached_part_loads_and_the_rest_is_one_line(hub, siglip, monkeypatch):
    cache("model.safetensors")
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    weights = find_weights(PINNED)
    assert weights.network(hf.SiglipVisionModel).config.hidden_size == 8
    with one_line_error(NAME, "network"):
        weights.load(hf.SiglipImageProcessor)
    with one_line_error("model.text_encoder", "other/model", "network"):
        TextEncoder("other/model")


def test_a_failed_download_is_one_line_and_then_continues(hub):
    hub.refused = "model.safetensors"
    with one_line_error(NAME, "cannot be fetched"):
        TextEncoder(NAME)
    assert not is_at_hand(NAME)
    hub.refused = None
    assert TextEncoder(NAME).features(["a star"])


def test_only_the_files_that_are_read_are_fetched(hub):
    for name in ("pytorch_model.bin", "data_config.json", "onnx/tokenizer.json", "a/x_vocab.txt"):
        (hub.folder / name).parent.mkdir(exist_ok=True)
        (hub.folder / name).write_text("{}")
    assert load_tokenizer(NAME).get_vocab() == load_tokenizer("embedded").get_vocab()
    assert hub.sent == {"config.json", *WORDS}
    TextEncoder(NAME)
    assert hub.sent == {"config.json", "model.safetensors", *WORDS}


def test_a_tokenizer_that_the_cache_lacks_is_fetched(hub):
    cache("model.safetensors")
    assert load_tokenizer(NAME).get_vocab() == load_tokenizer("embedded").get_vocab()


def test_an_encoder_without_safetensors_loads(hub):
    weights = load_file(EMBEDDED / "model.safetensors")
    torch.save(weights, hub.folder / "pytorch_model.bin")
    (hub.folder / "model.safetensors").unlink()
    loaded = TextEncoder(NAME).model.state_dict()
    assert all(torch.equal(loaded[key], value) for key, value in weights.items() if key in loaded)
    assert is_at_hand(NAME)


def test_a_missing_shard_is_fetched(hub):
    model = hf.AutoModel.from_pretrained(EMBEDDED)
    (hub.folder / "model.safetensors").unlink()
    model.save_pretrained(hub.folder, max_shard_size=2 * model.num_parameters())
    cache("model.safetensors.index.json", min(hub.folder.glob("model-*")).name, *WORDS)
    assert not is_at_hand(NAME)
    assert TextEncoder(NAME).features(["a star"])


def test_no_network_may_fetch_kernels(siglip, hub, monkeypatch):
    asked, original = [], hf.PreTrainedModel.from_pretrained.__func__

    def from_pretrained(kind, *args, **options):
        asked.append(options.get("use_kernels"))
        return original(kind, *args, **options)

    monkeypatch.setattr(hf.PreTrainedModel, "from_pretrained", classmethod(from_pretrained))
    TextEncoder("embedded")
    FrozenWeights(str(hub.folder), "siglip", "key").load("vision")
    find_weights(str(hub.folder)).network(hf.SiglipModel, "cpu")
    assert asked == [False] * 3


def test_loading_leaves_the_programs_progress_bars_on():
    hf.logging.enable_progress_bar()
    TextEncoder("embedded")
    assert hf.logging.is_progress_bar_enabled()


def test_an_attribute_that_is_gone_is_named():
    model = SimpleNamespace(num_maskmem=7)
    set_existing(model, num_maskmem=3)
    with one_line_error("transformers", "SimpleNamespace.target_size"):
        set_existing(model, target_size=448)
    assert vars(model) == {"num_maskmem": 3}


def test_a_model_is_known_by_its_owner_and_the_commit_that_is_loaded(hub, monkeypatch):
    assert model_identity(PINNED) == PINNED and hub.requests == 0
    assert model_identity(NAME) == PINNED and "model.safetensors" not in hub.sent
    assert model_identity("hf://other/model") == f"other/model@{COMMIT}"
    hub.commit = "b" * 40
    assert model_identity(NAME) == PINNED == f"{NAME}@{find_weights(NAME).version}"
    assert model_identity("hf://other/model") == f"other/model@{hub.commit}"
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert model_identity("hf://other/model") == f"other/model@{hub.commit}"
    with one_line_error("third/model", "cannot be fetched"):
        model_identity("hf://third/model")
