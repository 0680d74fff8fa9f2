"""The hook of docs/own_network.md, run as the page has it, and the example's under DDP."""

import copy
import re
import runpy
import textwrap

import pytest
import safetensors.torch
import torch
import transformers
from fixtures.repository import ROOT
from torch import nn
from torch.utils.checkpoint import checkpoint

PAGE = (ROOT / "docs/own_network.md").read_text("utf-8")
SIZES = {"hidden_size": 256, "num_attention_heads": 8, "num_hidden_layers": 2}


@pytest.fixture(scope="module")
def page():
    exec(re.search(r"```python\n(.*?)```", PAGE, re.DOTALL)[1], names := {})
    return names


@pytest.fixture(scope="module")
def example():
    return runpy.run_path(str(ROOT / "examples/own_network.py"))


def as_if_trained(layer):
    for stream in (layer.long_short.long, layer.long_short.short):
        nn.init.constant_(stream.norm.weight, 0.5)


def padding(*lengths):
    return torch.arange(6) >= torch.tensor(lengths)[:, None]


def torchs_layer():
    return nn.TransformerEncoderLayer(256, 8, 16, dropout=0.0, batch_first=True)


@pytest.mark.filterwarnings("ignore:.*nested tensors")
def test_torchs_encoder_evaluates_what_it_trains_and_reads_no_padding(page):
    encoder = nn.TransformerEncoder(torchs_layer(), 2)
    page["add_cross_attention"](encoder.layers[0])
    as_if_trained(encoder.layers[0])
    tokens, pad = torch.randn(4, 6, 256), padding(6, 5, 2, 4)
    trained = encoder(tokens, src_key_padding_mask=pad)
    with torch.no_grad():
        evaluated = encoder.eval()(tokens, src_key_padding_mask=pad)
    assert not evaluated[pad].any(), "it took the path of nested tensors"
    torch.testing.assert_close(evaluated[~pad], trained[~pad], atol=1e-4, rtol=0)


def test_a_recomputed_layer_reads_the_padding_of_its_own_pass(page):
    page["add_cross_attention"](layer := torchs_layer())
    as_if_trained(layer)
    tokens, pads = torch.randn(2, 6, 256), (padding(6, 2), padding(6, 6))

    def gradient(run):
        loss = sum(run(tokens, None, pad).square().sum() for pad in pads)
        return torch.autograd.grad(loss, layer.long_short.long.attention.in_proj_weight)

    recomputed = gradient(lambda *x: checkpoint(layer, *x, use_reentrant=False))
    torch.testing.assert_close(recomputed, gradient(layer))


@pytest.mark.integration
@pytest.mark.parametrize("source", ["page", "example"])
def test_hidden_states_have_the_layers_result_even_if_the_network_ran_before(source, request):
    add = request.getfixturevalue(source)["add_cross_attention"]
    fresh = transformers.BertModel(transformers.BertConfig(**SIZES, vocab_size=8)).eval()
    used, ids = copy.deepcopy(fresh), torch.randint(8, (2, 5))
    used(ids, output_hidden_states=True)
    for network in (used, fresh):
        add(network.encoder.layer[0], *((256, 8) if source == "example" else ()))
    as_if_trained(used.encoder.layer[0])
    fresh.load_state_dict(used.state_dict())
    states = [x.eval()(ids, output_hidden_states=True).hidden_states[1] for x in (used, fresh)]
    torch.testing.assert_close(*states)


@pytest.mark.integration
def test_the_pages_lines_load_what_save_pretrained_wrote(page, tmp_path):
    network = transformers.Dinov2Model(transformers.Dinov2Config(**SIZES, image_size=28))
    page["add_cross_attention"](network.encoder.layer[0])
    as_if_trained(network.encoder.layer[0])
    network.save_pretrained(tmp_path)
    names = page | {"YourModel": type(network), "folder": tmp_path, "safetensors": safetensors}
    exec(textwrap.dedent(re.search(r"(?m)^    network = .*\n(    .*\n)+", PAGE)[0]), names)
    torch.testing.assert_close(names["network"].state_dict(), network.state_dict())


@pytest.mark.integration
def test_ddp_reduces_the_gradients_of_the_examples_two_streams(example, tmp_path):
    network = example["tiny_sam3"]()
    example["add_cross_attention"](network.detr_encoder.layers[0], example["DIM"], 2)
    store, reduced = torch.distributed.FileStore(str(tmp_path / "store"), 1), set()

    def note(_, bucket):
        reduced.update(bucket.parameters())
        (done := torch.futures.Future()).set_result(bucket.buffer())
        return done

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GLOO_SOCKET_IFNAME", "lo")
        torch.distributed.init_process_group("gloo", store=store, rank=0, world_size=1)
    try:
        both = example["BothStreams"](network)
        wrapped = nn.parallel.DistributedDataParallel(both, find_unused_parameters=True)
        wrapped.register_comm_hook(None, note)
        outputs = wrapped(torch.rand(2, 3, 112, 112), torch.randint(1, 9, (2, 4)))
        sum(x.square().mean() for x in outputs).backward()
    finally:
        torch.distributed.destroy_process_group()
    gain = network.detr_encoder.layers[0].long_short.long.norm.weight
    assert gain in reduced and gain.grad.any()
