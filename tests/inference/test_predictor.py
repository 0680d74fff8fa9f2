"""From the model's output to scores and masks: the joint rules, worked by hand; and batches."""

import numpy as np
import pytest
import torch
from fixtures.small_models import run, small_model

from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.runtime.compute import Compute
from losh.data.clips.padding import PaddedClips
from losh.data.clips.samples import build_samples, read_expressions
from losh.inference.predictor import Predictor, TextCache
from losh.networks.losh.checkpoint import load_model
from losh.networks.losh.structures import FrameSizes, LayerPred, LoShOutput, VideoFeats


def output() -> LoShOutput:
    """One clip, one frame, two queries, one pixel each."""

    def layer(scores: list[float], masks: list[float]) -> LayerPred:
        # Softmax of (logit p, 0) is (p, 1 - p)
        two = torch.stack([torch.logit(torch.tensor(scores)), torch.zeros(2)], -1)
        return LayerPred(two.view(1, 1, 2, 2), torch.logit(torch.tensor(masks)).view(1, 1, 2, 1, 1))

    streams = [layer([0.6, 0.7], [0.8, 0.6])], [layer([0.9, 0.5], [0.4, 0.9])]
    video = VideoFeats([], [], [], torch.zeros(1, 1, 1, 1, dtype=torch.bool))
    frames = torch.zeros(1, 1, dtype=torch.long)
    return LoShOutput(streams[0], streams[1], video, frames, video, [])


MODEL = small_model()


def predictor(rule: str) -> Predictor:
    texts = TextCache(MODEL.text_encoder, torch.device("cpu"))
    return Predictor(MODEL, texts, InputSize(48, 576), Compute(), rule)


@pytest.mark.parametrize(
    ("rule", "scores", "masks"),
    [
        ("long", [0.6, 0.7], [0.8, 0.6]),
        ("product", [0.54, 0.35], [0.32, 0.54]),
        ("intersection", [0.6, 0.5], [0.4, 0.6]),
        ("mean", [0.75, 0.6], [0.6, 0.75]),
    ],
)
def test_rules(rule: str, scores: list[float], masks: list[float]) -> None:
    one_pixel = FrameSizes((1, 1), (1, 1), (1, 1))
    for best_only in (False, True):
        (found,) = predictor(rule).predictions(output(), best_only)
        assert found.scores.tolist() == [pytest.approx(scores)] and found.best == np.argmax(scores)
        logits = [stream[0] for stream in found.logits]
        joint = predictor(rule).joint_probabilities(logits, one_pixel, "a2d").flatten()
        assert joint == pytest.approx([masks[found.best]] if best_only else masks)


def test_shapes_of_a_real_output() -> None:
    with torch.no_grad():
        real = run(MODEL)
    for stream in (real.long, real.short):
        for b, query in enumerate((4, 1)):
            stream[-1].scores[b, :, query, 0] += 20
    every = predictor("mean").predictions(real)
    best = predictor("mean").predictions(real, best_only=True)
    for one, alone, query in zip(every, best, (4, 1), strict=True):
        assert one.scores.shape == (2, 6) and one.best == query
        assert one.logits[1].shape == (2, 6, 10, 14)
        assert torch.equal(alone.logits[1][:, 0], one.logits[1][:, query])


def test_in_the_files_order_each_expression_is_a_clip_of_its_own(tiny_data, untrained) -> None:
    network, config = load_model(untrained)
    texts = TextCache(network.text_encoder, torch.device("cpu"))
    table = read_expressions(tiny_data / "short_text" / "tiny.csv")
    samples, _ = build_samples(FrameStore(tiny_data / "frames" / "tiny"), table, train=True)
    names = [sample.sample_id for sample in samples]

    def batches(by_window: bool, share: slice = slice(None)) -> list[list[str]]:
        size = InputSize.from_config(config)
        given = Predictor(network, texts, size, Compute(), batch_size=3, by_window=by_window)
        found = given.windows(samples, tiny_data, best_only=True, share=share)
        return [[sample.sample_id for _, sample in batch.samples()] for batch, _ in found]

    assert batches(by_window=False) == [names[i : i + 3] for i in range(0, len(names), 3)]
    whole = batches(by_window=True)
    assert sorted(name for batch in whole for name in batch) == sorted(names)
    assert batches(True, slice(1, None, 2)) == whole[1::2], "padding would differ by process"


def test_the_loaders_workers_pad_the_batches_and_change_no_logit(tiny_data, untrained, monkeypatch):
    network, config = load_model(untrained)
    texts = TextCache(network.text_encoder, torch.device("cpu"))
    size = InputSize.from_config(config)
    table = read_expressions(tiny_data / "short_text" / "tiny.csv")
    samples, _ = build_samples(FrameStore(tiny_data / "frames" / "tiny"), table, train=True)
    given, here, pad = Predictor(network, texts, size, Compute(), batch_size=2), [], PaddedClips.of
    monkeypatch.setattr(PaddedClips, "of", lambda *clips: here.append(1) or pad(*clips))

    def logits(workers: int) -> list[torch.Tensor]:
        monkeypatch.setenv("LOSH_WORKERS", str(workers))
        found = given.windows(samples[:6], tiny_data, best_only=False)
        return [one.logits[0] for _, predictions in found for one in predictions]

    by_workers = logits(1)
    assert len(here) == 1 < len(given.batches(samples[:6]))
    torch.testing.assert_close(by_workers, logits(0), rtol=0, atol=0)


def test_a_batch_that_a_worker_has_no_memory_to_pad_is_halved(tiny_data, untrained, monkeypatch):
    network, config = load_model(untrained)
    texts = TextCache(network.text_encoder, torch.device("cpu"))
    table = read_expressions(tiny_data / "short_text" / "tiny.csv")
    samples, _ = build_samples(FrameStore(tiny_data / "frames" / "tiny"), table, train=True)
    size, pad, halved = InputSize.from_config(config), PaddedClips.of, []
    given = Predictor(network, texts, size, Compute(), batch_size=2, by_window=False)

    def padded(clips, input_format):
        if len(clips) > 1 and clips[0].samples[0] != samples[0]:  # no worker loads the first
            raise MemoryError
        return pad(clips, input_format)

    monkeypatch.setattr(PaddedClips, "of", padded)
    monkeypatch.setenv("LOSH_WORKERS", "1")
    found = given.windows(samples[:4], tiny_data, best_only=True, halved=halved)
    assert [len(predictions) for _, predictions in found] == [2, 1, 1] and halved == [1]
