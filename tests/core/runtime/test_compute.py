"""One value sets the backend's switches, for its own networks alone, and names itself in keys."""

import subprocess
import sys

import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from fixtures.pretend_gpu import pretend_gpu
from fixtures.tiny_training import tiny_params
from PIL import Image
from typer.testing import CliRunner

import losh
from losh.core.media.stores import FrameStore
from losh.core.params import ZeroShotParams
from losh.evaluate.evaluation import evaluate
from losh.inference.job import Job
from losh.networks.found_file import ModelFile
from losh.networks.pretrained.computing import compute_of
from losh.video_tool.commands.app import app

FRAMES = np.zeros((2, 48, 64, 3), np.uint8)


@pytest.fixture
def switches():
    """Collect TF32 in products and in convolutions, and cuDNN's attention, in the GPU's layers."""
    seen, backends = set(), torch.backends

    def now():
        cuda = backends.cuda
        return cuda.matmul.allow_tf32, backends.cudnn.allow_tf32, cuda.cudnn_sdp_enabled()

    def note(layer, _):
        if any(x.is_cuda for x in layer.parameters(recurse=False)):  # a file is tried on the CPU
            seen.add(now())

    yield seen, lambda: torch.nn.modules.module.register_module_forward_pre_hook(note)
    assert now() == (False, True, True), "PyTorch's own are back"


@pytest.mark.integration
@pytest.mark.parametrize("tf32", [False, "convolutions", True])
def test_an_evaluation_computes_as_its_section_says(tf32, copied_data, untrained, switches):
    (seen, watching), params = switches, tiny_params(evaluate__tf32=tf32).evaluate
    with pretend_gpu("cuda"), watching():
        evaluate("tiny", params, copied_data, copied_data / "metrics", untrained)
    assert seen == {(tf32 is True, bool(tf32), False)}


def test_a_named_gpu_is_checked_and_computes_as_the_one_that_is_found(
    untrained, switches, monkeypatch
):
    seen, watching = switches
    with pretend_gpu("cuda"):
        model = losh.load(untrained, device="cuda")
        with watching():
            model.segment(FRAMES, "a red square", short="a square")
        assert seen == {(False, True, False)}
        with monkeypatch.context() as patch, one_line_error("sm_86", "sm_90"):
            patch.setattr("torch.cuda.get_arch_list", lambda: ["sm_90"])
            losh.load(untrained, device="cuda")


def test_predict_takes_the_device_that_its_messages_advise(untrained, tmp_path):
    Image.fromarray(FRAMES[0]).save(picture := tmp_path / "a.png")
    asked = ["predict", str(picture), "a square", "--short", "a square", "--model", str(untrained)]
    with pretend_gpu("cuda") as gpu:
        done = CliRunner().invoke(app, [*asked, "--masks", f"{tmp_path}/m", "--device", "cpu"])
    assert done.exit_code == 0 and gpu.operations == 0
    done = CliRunner().invoke(app, [*asked, "--masks", f"{tmp_path}/n", "--device", "abacus"])
    assert "device abacus" in str(done.exception)


def test_a_null_precision_of_the_pretrained_networks_is_float32_on_a_gpu_too():
    with pretend_gpu("cuda") as gpu:
        null, auto = (compute_of(ZeroShotParams(precision=x), gpu.device) for x in (None, "auto"))
    assert (null.dtype, auto.dtype, null.tf32) == (torch.float32, torch.bfloat16, "convolutions")


def test_kept_masks_are_named_by_their_arithmetic(tiny_data, untrained):
    def inputs(device, **changes):
        params, store = tiny_params(**changes).evaluate, FrameStore(tiny_data / "frames/tiny")
        return str(Job(ModelFile.of(untrained), params, store, tiny_data, device).inputs())

    with pretend_gpu("cuda") as gpu:
        names = {inputs(gpu.device, evaluate__tf32=x) for x in (False, "convolutions", True)}
        names |= {inputs(gpu.device, evaluate__precision="fp16"), inputs(torch.device("cpu"))}
    assert len(names) == 5


@pytest.mark.integration
@pytest.mark.parametrize(
    "choice",
    ["matmul.fp32_precision = 'tf32'", "torch.set_float32_matmul_precision('medium')"],
)
def test_a_callers_own_tf32_comes_back(choice):
    program = f"""
import torch
from losh.core.runtime.compute import Compute
matmul = torch.backends.cuda.matmul
{choice}
with Compute(torch.device("cuda")).switches():
    assert not matmul.allow_tf32
assert matmul.fp32_precision == "tf32"
assert torch.get_float32_matmul_precision() == {"medium" if "medium" in choice else "high"!r}
"""
    subprocess.run([sys.executable, "-c", program], check=True)
