"""When memory runs out, the advice names only what acts on the model in use."""

import re

import pytest
import torch
from video_tool.predict.made_clips import source

GPU, HOST = torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 2 GiB"), MemoryError()


@pytest.mark.parametrize(
    ("options", "error", "named"),
    [
        ("--model losh_sam2", GPU, {"--quality", "LOSH_DEVICE"}),
        ("--model losh_sam2 --quality fast", GPU, {"LOSH_DEVICE"}),
        ("--model losh_sam2", HOST, {"--start", "--end"}),
        ("--model clipseg", GPU, {"LOSH_DEVICE"}),
        ("--model {file}", GPU, {"--chunk", "LOSH_DEVICE"}),
        ("--model {file} --refine sam2", GPU, {"--chunk", "--quality", "LOSH_DEVICE"}),
        ("--model {file}", HOST, {"--chunk"}),
    ],
)
def test_the_advice_acts(command, scripted, untrained, options, error, named):
    def mask(*_):
        raise type(error)(*error.args)

    scripted.mask = mask
    source("in.mp4")
    (line,) = command(f"in.mp4 box --masks m {options.format(file=untrained)}", 1).err.splitlines()
    assert "memory ran out" in line and {*re.findall(r"--\w+|LOSH_\w+", line)} == named
