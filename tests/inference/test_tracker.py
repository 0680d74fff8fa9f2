"""Whole videos: one query per sentence, chosen over the video, in memory that does not grow."""

import tracemalloc

import numpy as np
import pytest
import torch
from fixtures.tiny_training import tiny_params

from losh.core.media.resizing import InputSize
from losh.core.runtime.compute import Compute
from losh.data.clips.batches import pad_frames
from losh.errors import UserError
from losh.inference import first_pass
from losh.inference.predictor import Predictor, TextCache
from losh.inference.tracker import WholeVideoTracker
from losh.networks.losh.checkpoint import build_model
from losh.networks.losh.structures import Clips, FrameSizes
from losh.video_tool.predict.clips import ArrayClip

SENTENCES = [
    ("the red square is moving right", "the red square"),
    ("the green disc", "the green disc"),
]
CHUNK = 4


@pytest.fixture(scope="module")
def parts():
    torch.manual_seed(0)
    params = tiny_params()
    model = build_model(params.model, params.pipeline).eval()
    return model, TextCache(model.base.text_encoder, torch.device("cpu"))


def images(count: int) -> np.ndarray:
    random = np.random.default_rng(0)
    return random.integers(0, 255, (-(-count // 4), 48, 64, 3), np.uint8).repeat(4, 0)[:count]


def predictor_of(parts, rule: str = "long") -> Predictor:
    return Predictor(*parts, InputSize(48, 576), Compute(), rule)


def tracked(parts, frames: np.ndarray, chunk: int | None, rule: str = "long"):
    tracker = WholeVideoTracker(predictor_of(parts, rule), "youtube_vos", chunk)
    return list(tracker.start(ArrayClip(frames), SENTENCES))


def model_itself(parts, frames: np.ndarray, pair: tuple[str, str], rule: str):
    """What one forward pass over these frames predicts for all queries."""
    model, texts = parts
    pixels, pad = pad_frames([torch.from_numpy(frames)], torch.device("cpu"))
    with torch.no_grad():
        clips = Clips(pixels, pad, torch.arange(len(frames))[None])
        output = model(clips, *(texts.inputs([text]) for text in pair))
    return predictor_of(parts, rule).predictions(output)[0]


@pytest.mark.parametrize("rule", ["long", "product", "intersection", "mean"])
@pytest.mark.parametrize("chunk", [None, CHUNK])
def test_masks_and_scores_are_the_models_own(parts, rule, chunk):
    """Of several chunks too: the query is the best of all frames, the masks those of each chunk."""
    frames = images(8)
    sizes = FrameSizes((48, 64), (48, 64), (96, 128))
    step = chunk or len(frames)
    wanted = [
        model_itself(parts, frames[t : t + step], SENTENCES[0], rule) for t in (0, 4)[: 8 // step]
    ]
    query = int(torch.cat([part.scores for part in wanted]).mean(0).argmax())
    for t, (frame, (found, _)) in enumerate(tracked(parts, frames, chunk, rule)):
        assert np.array_equal(frame.image, frames[t])
        part = wanted[t // step]
        logits = [x[t % step, query][None] for x in part.logits]
        expected = predictor_of(parts, rule).joint_masks(logits, sizes, "youtube_vos")[0]
        assert np.array_equal(found.mask((96, 128)), expected)
        assert found.score == pytest.approx(float(part.scores[t % step, query]), rel=1e-4)
        assert found.probability((96, 128)).shape == (96, 128)
        streams = found.stream_masks((96, 128))
        assert len(streams) == (1 if rule == "long" else 2)
        assert rule != "long" or np.array_equal(streams[0], expected)


def test_memory_does_not_grow_with_the_videos_length(parts):
    tracker, peaks = WholeVideoTracker(predictor_of(parts), "youtube_vos", 4), []
    for count in (16, 64):
        clip = ArrayClip(images(count))
        tracemalloc.start()
        for _, objects in tracker.start(clip, SENTENCES):
            objects[0].mask((48, 64))
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[1] - peaks[0] < 200_000


def test_the_second_pass_predicts_only_what_the_first_has_not(parts, monkeypatch):
    frames, runs, run = images(12), [], Predictor.run
    monkeypatch.setattr(Predictor, "run", lambda *given: runs.append(given[2]) or run(*given))

    def logits(leaders: list[int]) -> list[torch.Tensor]:
        """Track one sentence, given twice, with this best query after each chunk and at the end."""
        runs.clear()
        monkeypatch.setattr("losh.inference.tracker.best_query", lambda _: leaders.pop(0))
        tracker = WholeVideoTracker(predictor_of(parts), "youtube_vos", CHUNK)
        found = tracker.start(ArrayClip(frames), SENTENCES[:1] * 2)
        return [one.logits[0] for _, objects in found for one in objects]

    kept = logits([1, 1, 1, 1])
    assert len(runs) == 3
    assert all(map(torch.equal, logits([0, 1, 1, 1]), kept, strict=True)) and len(runs) == 4
    monkeypatch.setattr(first_pass, "MOST_BYTES", 0)
    assert all(map(torch.equal, logits([1, 1, 1, 1]), kept, strict=True)) and len(runs) == 6


def test_a_video_that_becomes_shorter_is_an_error(parts):
    clip = ArrayClip(images(8))
    clip.count = 9
    tracker = WholeVideoTracker(predictor_of(parts), "youtube_vos", 4)
    with pytest.raises(UserError, match="shorter"):
        list(tracker.start(clip, SENTENCES))
