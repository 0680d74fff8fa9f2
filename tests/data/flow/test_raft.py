"""RAFT through ptlflow: the network's input, where weights come from, the sense of its flow."""

from contextlib import nullcontext
from dataclasses import replace

import numpy as np
import pytest
import torch
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import TINY_FLOW
from frame_folder import textured
from safetensors.torch import load_file, save_file, save_model

from losh.data.flow.checkpoints import load_weights
from losh.data.flow.raft import EMBEDDED, FlowEstimator, load_network, new_network, run_network
from losh.errors import UserError

PARAMS = TINY_FLOW.model_copy(update={"short_side": 96, "iterations": 8})


@pytest.fixture(scope="module")
def estimator():
    torch.set_num_threads(1)
    return FlowEstimator(PARAMS)


class Recorder:
    """A network that keeps its input and answers with the column of each pixel."""

    training = False

    def __call__(self, inputs: dict) -> dict:
        self.images = inputs["images"]
        batch, _, _, height, width = self.images.shape
        columns = torch.arange(width).float().expand(batch, 1, 2, height, width)
        return {"flows": columns}


def test_the_network_gets_blue_first_in_0_to_1_with_the_pair_in_order():
    first, second = torch.zeros(2, 2, 3, 128, 136)
    first[:, 0] = 1  # red
    second[:, 2] = 0.5  # blue
    recorder = Recorder()
    run_network(recorder, first, second)
    assert recorder.images.shape == (2, 2, 3, 128, 136)
    assert recorder.images[1].mean((2, 3)).tolist() == [[0, 0, 1], [0.5, 0, 0]]


@pytest.mark.parametrize("size", [(96, 128), (64, 80), (129, 170), (128, 136)])
def test_padding_is_taken_off_again(size):
    image = torch.rand(1, 3, *size)
    recorder = Recorder()
    (field,) = run_network(recorder, image, image)
    height, width = recorder.images.shape[-2:]
    # ptlflow's sampler divides by zero on images smaller than 128 px.
    assert height % 8 == width % 8 == 0 and min(height, width) >= 128
    assert field.shape[-2:] == size
    left = (width - size[1]) // 2
    assert field[0, 0, 0].tolist() == list(range(left, left + size[1]))


def test_right_and_down_are_positive_in_a_batch_of_both_directions(estimator):
    wide = textured(2, 108, 140)
    moves = [(0, 0), (3, 0), (0, 3)]  # px to the right and down
    frames = np.stack([wide[6 - y : 102 - y, 6 - x : 134 - x] for x, y in moves])
    forward, backward = estimator.estimate_both(frames, [(0, 1), (0, 2)])
    assert forward.dtype == np.float32 and forward.shape == (2, 2, 96, 128)
    for fields, sign in ((forward, 1), (backward, -1)):
        middle = fields[:, :, 16:-16, 16:-16].mean((2, 3))
        assert np.abs(sign * middle - moves[1:]).max() < 0.6
    alone = estimator.estimate(frames[2:], frames[:1])
    assert np.abs(backward[1] - alone[0]).max() < 1e-3


def moving(count):
    """Frames that need uneven padding."""
    wide = textured(3, 101, 160)
    return np.stack([wide[:, 2 * t : 2 * t + 131] for t in range(count)])


@pytest.mark.parametrize(
    "device", ["cpu", "cuda", pytest.param("cuda:0", marks=pytest.mark.needs_gpu)]
)
@pytest.mark.parametrize("model", ["raft_small", "raft"])
def test_the_flow_is_that_of_ptlflows_forward(model, device, tmp_path):
    torch.manual_seed(0)
    weights = EMBEDDED.get(model, tmp_path / "random.pt")
    if model not in EMBEDDED:
        torch.save(new_network(model, 1).state_dict(), weights)
    params = PARAMS.model_copy(update={"model": model, "checkpoint": str(weights), "iterations": 3})
    frames = moving(2)
    images = torch.from_numpy(frames).permute(0, 3, 1, 2) / 255
    with torch.no_grad():
        (expected,) = run_network(load_network(model, str(weights), 3), images, images.flip(0))
    with pretend_gpu(device) if device == "cuda" else nullcontext():
        found = np.concatenate(FlowEstimator(params, device).estimate_both(frames, [(0, 1)]))
    most = 0.05 if device == "cuda:0" else 1e-3  # a real GPU's convolutions use TF32
    assert np.abs(found - expected.numpy()).max() < most and expected.abs().max() > 0.1


def test_a_frame_is_encoded_once_and_a_pairs_bits_do_not_depend_on_its_batch():
    estimator, frames = FlowEstimator(PARAMS.model_copy(update={"iterations": 2})), moving(4)
    encoded = []
    estimator.network.fnet.register_forward_hook(lambda _, __, out: encoded.append(len(out)))
    first = estimator.estimate_both(frames[:3], [(0, 1), (1, 2)])
    second = estimator.estimate_both(frames[2:], [(0, 1)])
    assert sum(encoded) == 4
    whole = estimator.estimate_both(frames, [(0, 1), (1, 2), (2, 3)])
    assert np.array_equal(np.concatenate([first, second], 1), whole)


def test_a_gpus_batch_is_cut_to_its_budget():
    params, pairs = PARAMS.model_copy(update={"iterations": 1}), [(0, 1), (1, 2)]
    expected, batches = FlowEstimator(params).estimate_both(moving(3), pairs), []
    with pretend_gpu("cuda") as gpu:
        estimator = FlowEstimator(params, gpu.device)
        estimator.compute = replace(estimator.compute, budget=35_000_000)
        head = estimator.network.update_block.flow_head
        head.register_forward_hook(lambda _, __, out: batches.append(len(out)))
        found = estimator.estimate_both(moving(3), pairs)
    assert batches == [3, 1] and gpu.peak < estimator.compute.budget
    np.testing.assert_allclose(found, expected, atol=1e-3)


def test_a_gpu_encodes_a_batchs_frames_together_and_iterates_with_few_operators():
    operations, encoded = [], []
    for iterations in (1, 2):
        with pretend_gpu("cuda") as gpu:
            params = PARAMS.model_copy(update={"iterations": iterations})
            estimator = FlowEstimator(params, gpu.device)
            estimator.network.fnet.register_forward_hook(lambda _, __, x: encoded.append(len(x)))
            estimator.estimate_both(moving(3), [(0, 1), (1, 2)])
        operations.append(gpu.operations)
    assert encoded == [3, 3]
    assert operations[1] - operations[0] < 50  # with views; ptlflow's modules take over 120


def test_a_path_to_safetensors_or_to_a_torch_file(tmp_path, estimator):
    state = load_file(EMBEDDED["raft_small"])
    save_file(state, tmp_path / "own.safetensors")
    torch.save({"state_dict": state, "hyper_parameters": {}}, tmp_path / "own.ckpt")
    image = textured(1, 64, 80)[None]
    expected = estimator.estimate(image, image)
    assert np.isfinite(expected).all()
    for name in ("own.safetensors", "own.ckpt"):
        own = FlowEstimator(PARAMS.model_copy(update={"checkpoint": str(tmp_path / name)}))
        assert np.array_equal(own.estimate(image, image), expected)


@pytest.mark.parametrize(
    "checkpoint", ["some/where.safetensors", "other.safetensors", "broken.safetensors"]
)
def test_a_wrong_checkpoint_is_one_clear_line(tmp_path, monkeypatch, checkpoint):
    monkeypatch.chdir(tmp_path)
    save_file({"a": torch.zeros(1)}, "other.safetensors")  # another network's weights
    (tmp_path / "broken.safetensors").write_bytes(b"not weights")
    with pytest.raises(UserError, match=r"^flow\.checkpoint") as caught:
        load_network("raft_small", checkpoint, 1)
    assert checkpoint in str(caught.value)
    assert "\n" not in str(caught.value)


def test_other_layouts_of_weights_load_and_misfits_are_named(tmp_path):
    network = new_network("raft", 1)  # its norms have two names each
    state = {key: x.add_(1) for key, x in network.state_dict().items()}
    torch.save({"model": state, "epoch": 3}, tmp_path / "a.pth")
    save_model(network, str(tmp_path / "b.safetensors"))
    for name in ("a.pth", "b.safetensors"):
        loaded = load_network("raft", str(tmp_path / name), 1).state_dict()
        assert all(torch.equal(x, loaded[key]) for key, x in state.items())
    state["head"] = state["cnet.conv1.weight"] = state.pop("fnet.conv1.bias")
    torch.save(state, tmp_path / "c.pth")
    words = "1 missing: fnet.conv1.bias; 1 unknown: head; 1 of another shape: cnet.conv1.weight"
    with pytest.raises(UserError, match=words):
        load_weights(network, "raft", str(tmp_path / "c.pth"))


def test_a_checkpoint_brings_the_length_that_scales_memflows_attention(tmp_path):
    network, settings = torch.nn.Identity(), {"train_avg_length": 9720}
    torch.save({"state_dict": {}, "hyper_parameters": settings}, tmp_path / "a.ckpt")
    load_weights(network, "memflow", str(tmp_path / "a.ckpt"))
    assert network.train_avg_length == 9720
