"""The fused kernels against the plain forms in float64: values and all gradients.

Without a GPU they run in Triton's interpreter, which needs a process of its own.
"""

import os
import subprocess
import sys
from contextlib import nullcontext
from importlib.util import find_spec

import pytest
import torch

from losh.bases.deformable import transformer
from losh.core.runtime.compute import Compute
from losh.networks import kernels
from losh.networks.backbones import video_swin

pytestmark = pytest.mark.gpu
ON_GPU = torch.cuda.is_available()
DEVICE = torch.device("cuda" if ON_GPU else "cpu")
runs = pytest.mark.skipif(
    not (ON_GPU or os.environ.get("TRITON_INTERPRET")), reason="run by the last test"
)
PRECISIONS = {("fp32", False): 1e-5}
WINDOWS = [((2, 3, 9, 4, 32), (2, 7, 7), (1, 3, 3)), ((1, 1, 5, 9, 16), (2, 7, 7), (0, 0, 0))]
LEVELS = [([(4, 3), (2, 2)], 16)]
if ON_GPU:
    PRECISIONS |= {("fp32", True): 5e-3, ("fp16", False): 5e-3, ("bf16", False): 4e-2}
    WINDOWS += [((2, frames, 20, 36, 96), (8, 7, 7), (4, 3, 3)) for frames in (5, 10)]
    LEVELS += [([(48, 80), (24, 40), (12, 20), (6, 10)], 32)]


def errors(run, leaves, module, compute, monkeypatch):
    """Return the relative error of the fused result and of each gradient."""
    found = []
    for dtype in (torch.float64, torch.float32):
        is_fused = dtype == torch.float32
        monkeypatch.setattr(module, "can_fuse", lambda *_, fused=is_fused: fused)
        for leaf in leaves:
            leaf.data = leaf.data.to(dtype)
        with compute.switches():
            with compute.autocast() if is_fused else nullcontext():
                out = run()
            weights = torch.randn(out.shape, generator=torch.manual_seed(1)).to(DEVICE)
            found.append([out.detach(), *torch.autograd.grad((out * weights).sum(), leaves)])
    return [float((x - exact).norm() / exact.norm()) for exact, x in zip(*found, strict=True)]


@runs
@pytest.mark.parametrize("precision", PRECISIONS)
@pytest.mark.parametrize(("shape", "window", "shift"), WINDOWS)
def test_window_attention(shape, window, shift, precision, monkeypatch):
    torch.manual_seed(0)
    layer = video_swin.WindowAttention(shape[-1], max(1, shape[-1] // 32), window, shift).to(DEVICE)
    torch.nn.init.normal_(layer.relative_position_bias_table)
    x = torch.randn(shape, device=DEVICE, requires_grad=True)
    compute, leaves = Compute.choose(*precision, DEVICE), [x, *layer.parameters()]
    found = errors(lambda: layer(x), leaves, video_swin, compute, monkeypatch)
    assert all(error < PRECISIONS[precision] for error in found), found


@runs
@pytest.mark.parametrize(("shapes", "depth"), LEVELS)
def test_deformable_sampling(shapes, depth, monkeypatch):
    """Some points lie outside. None lies near a cell's centre, where the gradient jumps."""
    torch.manual_seed(0)
    cells, each = sum(h * w for h, w in shapes), (2, 37, 3, len(shapes), 2)
    sides = torch.tensor(shapes).flip(1)[:, None]
    places = (torch.rand(*each, 2) * 1.4 - 0.2) * sides
    points = (places.floor() + 0.5 + torch.rand_like(places).clamp(0.05, 0.95)) / sides
    given = torch.randn(2, cells, 3, depth), points, torch.rand(each)
    value, *rest = leaves = [x.to(DEVICE).requires_grad_() for x in given]

    def run():
        return transformer.DeformableAttention.sample(value, shapes, *rest)

    found = errors(run, leaves, transformer, Compute.choose(device=DEVICE), monkeypatch)
    assert all(error < 1e-5 for error in found), found


def test_without_a_working_triton_the_plain_form_runs_after_one_note(monkeypatch, capsys):
    def fail():
        raise RuntimeError("Failed to find C compiler")

    pytest.importorskip("triton")
    monkeypatch.setattr("losh.networks.kernels.deformable.try_launch", fail)
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda: (9, 0))
    assert not kernels._triton_runs.__wrapped__()
    assert "C compiler" in capsys.readouterr().err


@pytest.mark.needs_gpu
def test_a_gpu_takes_the_kernels_unless_they_are_switched_off(monkeypatch):
    x = torch.ones(1, device=DEVICE)
    assert kernels.can_fuse(x, 32) and not kernels.can_fuse(x, 24)
    monkeypatch.setenv("LOSH_KERNELS", "0")
    assert not kernels.can_fuse(x, 32)


@pytest.mark.integration
@pytest.mark.skipif(ON_GPU or not find_spec("triton"), reason="needs Triton, and no GPU")
def test_both_in_the_interpreter():
    words = [sys.executable, "-m", "pytest", __file__, "-k", "window or sampling"]
    variables = os.environ | {"TRITON_INTERPRET": "1"}
    done = subprocess.run(words, env=variables, capture_output=True, text=True)
    assert "3 passed" in done.stdout and not done.returncode, done.stdout
