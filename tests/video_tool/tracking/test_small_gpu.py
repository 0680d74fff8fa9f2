"""SAM 2 on a GPU with little memory. The GPU is pretended: nothing here measures a real one."""

import numpy as np
import pytest
import torch
from fixtures.pretend_gpu import on_gpu, pretend_gpu

from losh.video_tool.candidates.key_frames import KeyFrame
from losh.video_tool.candidates.proposals import Proposer
from losh.video_tool.pretrained import sam2

IMAGES = np.random.default_rng(0).integers(0, 255, (24, 48, 64, 3), np.uint8)


@pytest.fixture
def gpu():
    sam2._load.cache_clear()
    with pretend_gpu("cuda") as gpu:
        yield gpu
    sam2._load.cache_clear()


@pytest.mark.parametrize(
    ("gigabytes", "precision", "batch"),
    [(2, "fp32", 1), (3.6, "fp32", 3), (3.6, "bf16", 6), (20, "fp32", 8)],
)
def test_the_batch_fits_the_free_memory(params, gpu, gigabytes, precision, batch):
    params = params.model_copy(update={"sam2_side": 1024, "precision": precision})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("torch.cuda.mem_get_info", lambda _: (gigabytes * 1e9, 24e9))
        assert sam2.load_sam2(params, gpu.device).batch == batch


def test_a_batch_that_does_not_fit_is_halved_for_good(params, gpu):
    sam, batches, room = sam2.load_sam2(params, gpu.device), [], 3
    expected = sam.encode_all(IMAGES[:8])

    def allocate(_, given):
        batches.append(len(given[0]))
        if batches[-1] > room:
            raise torch.OutOfMemoryError("CUDA out of memory")

    with sam.model.vision_encoder.register_forward_pre_hook(allocate):
        found, _ = sam.encode_all(IMAGES[:8]), sam.encode_all(IMAGES[:3])
        assert batches == [8, 4, 2, 2, 2, 2, 2, 1]
        room = 0
        with pytest.raises(torch.OutOfMemoryError):
            sam.encode(IMAGES[0])
    for one, other in zip(found, expected, strict=True):
        assert torch.allclose(one.levels[-1], other.levels[-1], atol=1e-5)


def test_the_features_of_many_key_frames_wait_on_the_host(params, gpu):
    frames = {t: KeyFrame(image, np.zeros((192, 320, 2))) for t, image in enumerate(IMAGES)}
    proposer, box = Proposer(frames, params, gpu.device), (4, 4, 30, 30)
    proposer._outline_all([(t, box) for t in frames])
    assert sum(on_gpu(one.levels[0]) for one in proposer.encoded.values()) == 16
    assert len(proposer.outlines) == len(frames) and any(proposer.outlines.values())
