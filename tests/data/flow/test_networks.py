"""ptlflow's networks by name: the flow of ptlflow's own calls, and the refusals of `check`."""

import numpy as np
import pytest
import torch
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import TINY_FLOW, tiny_params
from frame_folder import textured
from safetensors.torch import save_file

from losh.checks.check import require_runnable
from losh.data.flow.checkpoints import import_ptlflow
from losh.data.flow.names import new_method
from losh.errors import UserError

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore:::ptlflow")]


def method(model, checkpoint):
    return new_method(TINY_FLOW.model_copy(update={"model": model, "checkpoint": str(checkpoint)}))


def random_weights(model):
    torch.manual_seed(1)
    return import_ptlflow().get_model(model).state_dict()


def ptlflows_flow(network, *frames):
    """Call a network as ptlflow's script infer.py does, on RGB frames."""
    from ptlflow.utils.io_adapter import IOAdapter

    adapter = IOAdapter(network.output_stride, frames[0].shape[:2])
    with torch.no_grad():
        outputs = network.eval()(adapter.prepare_inputs([x[..., ::-1].copy() for x in frames]))
    return adapter.unscale(outputs)["flows"][0, 0].numpy()


# The first resizes its input, the second pads it, and the third's checkpoint holds a mean colour.
@pytest.mark.parametrize(
    ("model", "side"), [("fastflownet", 70), ("rapidflow_it1", 100), ("vcn_small", 250)]
)
def test_the_flow_is_ptlflows_own_in_both_directions(model, side, tmp_path):
    settings = {"extra_params": {"mean_bgr_L": [0.1, 0.5, 0.9]}}
    path = tmp_path / "weights.ckpt"
    torch.save({"state_dict": random_weights(model), "hyper_parameters": settings}, path)
    own, frames = import_ptlflow().get_model(model, str(path)), textured(3, side, side + 9)
    a, b = frames[:, :-3], frames[:, 3:]
    found = method(model, path).estimate_both(np.stack([a, b]), [(0, 1)])
    for (ours,), pair in zip(found, [(a, b), (b, a)], strict=True):
        expected = ptlflows_flow(own, *pair)
        assert ours.shape == (2, side, side + 6) and expected.std() > 0
        np.testing.assert_allclose(ours, expected, atol=1e-5 * np.abs(expected).max())


def test_flow_on_a_cpu_seeds_no_gpu(tmp_path, monkeypatch):
    save_file(random_weights("fastflownet"), path := tmp_path / "own.safetensors")
    monkeypatch.setattr(torch.cuda, "manual_seed_all", (seeds := []).append)
    frames = textured(3, 70, 70)[None]
    assert method("fastflownet", path).estimate(frames, frames).shape[1] == 2 and not seeds


def test_a_pairs_flow_does_not_depend_on_earlier_pairs_or_random_numbers(tmp_path):
    save_file(random_weights("fastflownet"), path := tmp_path / "own.safetensors")
    own, memory = method("fastflownet", path), []

    def as_dip_and_memflow(_, inputs, outputs):
        if inputs[0].get("meta", {}).get("is_seq_start"):
            memory.clear()
        memory.append(torch.rand(1))
        return {"flows": outputs["flows"] + sum(memory)}

    own.network.register_forward_hook(as_dip_and_memflow)
    frames, state = np.stack([textured(1, 96, 128)] * 2), torch.get_rng_state()
    first, second = own.estimate(frames, frames)
    assert np.array_equal(first, second) and torch.equal(state, torch.get_rng_state())


def test_a_published_name_loads_its_link_as_a_file_does(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "kitti").mkdir()  # ptlflow would try to open it
    save_file(weights := random_weights("fastflownet"), "own.safetensors")
    links = import_ptlflow().get_model_reference("fastflownet").pretrained_checkpoints
    published = {links["kitti"]: {"state_dict": weights}}
    monkeypatch.setattr("torch.hub.load_state_dict_from_url", lambda url, **_: published[url])
    pair = textured(1, 96, 128)[None], textured(2, 96, 128)[None]
    by_name, by_file = (method("fastflownet", x) for x in ("kitti", tmp_path / "own.safetensors"))
    assert np.array_equal(by_name.estimate(*pair), by_file.estimate(*pair))


@pytest.mark.parametrize(
    ("model", "checkpoint", "words", "fixes"),
    [
        ("farnback", "embedded", "farneback", [{"flow.model": "farneback"}]),
        ("pwcnet", "embedded", "things, sintel", [{"flow.checkpoint": "things"}]),
        ("sea_raft", "things", "has none", []),
        ("fastflownet", "other.safetensors", "does not hold the weights", []),
        ("memfof", "things", "needs 3 frames", []),
        ("sea_raft", "own.safetensors", "too small", [{"flow.short_side": 128}]),
        ("separableflow", "things", "GANet", []),
    ],
)
def test_check_refuses_with_the_cause(model, checkpoint, words, fixes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    save_file({"a": torch.zeros(1)}, "other.safetensors")
    if checkpoint == "own.safetensors":
        save_file({key: x.clone() for key, x in random_weights(model).items()}, checkpoint)
    with pytest.raises(UserError, match=words) as caught:
        require_runnable(tiny_params(flow__model=model, flow__checkpoint=checkpoint))
    assert list(caught.value.fixes) == fixes and "\n" not in str(caught.value)


def fixed_size(inputs, flows):
    return flows.view(1, *flows.shape[1:])


def mean_of_the_batch(inputs, flows):
    return flows + 100 * inputs["images"].mean()


def little_memory(inputs, flows):
    if len(flows) > 3:
        raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate more")
    return flows


@pytest.mark.parametrize(
    ("change", "batches"),
    [
        (lambda _, flows: flows, [4]),
        (fixed_size, [1, 1, 1, 1]),
        (mean_of_the_batch, [1, 1, 1, 1]),
        (little_memory, [2, 2]),
    ],
)
def test_a_gpu_gives_batches_to_the_networks_that_take_them(change, batches, tmp_path):
    save_file(random_weights("fastflownet"), path := tmp_path / "own.safetensors")
    frames, sizes = np.stack([textured(seed, 70, 70) for seed in range(3)]), []

    def hook(_, inputs, outputs):
        sizes.append(len(outputs["flows"]))
        return {"flows": change(inputs[0], outputs["flows"])}

    def flow():
        own = method("fastflownet", path)
        own.network.register_forward_hook(hook)
        own.estimate_both(frames, [(0, 1), (1, 2)])
        sizes.clear()
        return np.array(own.estimate_both(frames, [(0, 1), (1, 2)]))

    expected = flow()
    with pretend_gpu("mps"):
        found = flow()
    assert sizes == batches
    np.testing.assert_allclose(found, expected, atol=1e-3 * np.abs(expected).max())
