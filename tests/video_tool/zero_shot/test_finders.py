"""transformers' own classes with small random weights: what reaches them, and what comes back."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch
from pycocotools import mask as coco_mask
from transformers import (
    CLIPSegForImageSegmentation,
    CLIPSegProcessor,
    Sam2VideoModel,
    Sam2VideoProcessor,
    Sam3VideoModel,
    Sam3VideoProcessor,
)

from losh.core.media.masks import encode
from losh.core.runtime.compute import Compute
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.predict.clips import ArrayClip
from losh.video_tool.pretrained.grounding_dino import Detector
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.zero_shot import finders
from losh.video_tool.zero_shot.find import find_in_video, make_model

LONG, SHORT = "the red square that moves left", "the red square"
SIZE = (48, 64)
LENGTH = 20
"""More frames than the trackers look back."""


@pytest.fixture(scope="module")
def clip() -> ArrayClip:
    return ArrayClip(np.random.default_rng(0).integers(0, 255, (LENGTH, *SIZE, 3), np.uint8))


def decoded(candidate: Candidate) -> np.ndarray:
    empty = np.zeros(SIZE, bool)
    return np.stack([coco_mask.decode(m).astype(bool) if m else empty for m in candidate.masks])


def test_clipseg_masks_each_frame_by_the_prompt(params, clip):
    (found,) = find_in_video("clipseg", params, clip, [(LONG, SHORT)])[SHORT]
    processor = CLIPSegProcessor.from_pretrained(params.clipseg)
    model = CLIPSegForImageSegmentation.from_pretrained(params.clipseg)
    inputs = processor(text=[SHORT], images=[clip.array[3]], return_tensors="pt")
    with torch.no_grad():
        logits = model(**inputs).logits[None]
    expected = torch.nn.functional.interpolate(logits.sigmoid(), SIZE, mode="bilinear")[0, 0] > 0.5
    assert (decoded(found)[3] == expected.numpy()).mean() > 0.99  # two bilinear filters
    assert 0 < expected.float().mean() < 1


def test_every_model_ranks_its_candidates_and_follows_a_pick_or_a_box(params, clip):
    model, short = make_model("clipseg", params), ArrayClip(clip.array[:3])
    (ranking,) = model.propose(short, [(LONG, SHORT)])
    targets = [ranking.pick(1), Prompt(1, box=(4, 4, 30, 30))]
    picked, boxed = zip(*(objects for _, objects in model.follow(short, targets)), strict=True)
    assert [one.rles for one in picked] == [[mask] for mask in ranking.best.masks]
    assert picked[ranking.best.frame].rles == [ranking.best.mask] and boxed[1].rles


BOXES = [[4.0, 4.0, 30.0, 30.0], [30.0, 20.0, 60.0, 40.0]]


class FixedDetector:
    """Sees two objects in frame 10, and one, less surely, in the others."""

    def __init__(self, clip: ArrayClip) -> None:
        self.clip = clip

    def boxes(self, image: np.ndarray, expression: str, threshold: float = 0.0):
        (t,) = (t for t in range(LENGTH) if np.array_equal(self.clip.array[t], image))
        if t == 10:
            return torch.tensor(BOXES), torch.tensor([0.8, 0.7])
        return torch.tensor([[0.0, 0.0, 5.0, 5.0]]), torch.tensor([0.6])


def test_grounded_sam2_follows_the_surest_boxes_both_ways(params, clip, monkeypatch):
    """The masks are those that transformers gives for the same boxes on the whole video."""
    fixed = FixedDetector(clip)
    monkeypatch.setattr(finders, "load_detector", lambda *_: fixed)
    monkeypatch.setattr(Compute, "choose", lambda *_: Compute(dtype=torch.float16))  # as on a T4
    found = find_in_video("grounded_sam2", params, clip, [(LONG, SHORT)])[SHORT]
    assert [round(one.score, 3) for one in found] == [0.8, 0.7]
    processor = Sam2VideoProcessor.from_pretrained(params.sam2)
    model = Sam2VideoModel.from_pretrained(params.sam2)
    expected = np.zeros((2, LENGTH, *SIZE), bool)
    for frames in (range(10, LENGTH), range(10, -1, -1)):
        session = processor.init_video_session(video=[clip.array[t] for t in frames])
        processor.add_inputs_to_inference_session(
            session, frame_idx=0, obj_ids=[1, 2], input_boxes=[BOXES]
        )
        for t in range(len(frames)):
            (masks,) = processor.post_process_masks([model(session, t).pred_masks], [SIZE])
            expected[:, frames[t]] = masks[:, 0].numpy()
    assert expected.any((1, 2, 3)).all() and not expected.all()
    for one, masks in zip(found, expected, strict=True):
        np.testing.assert_array_equal(decoded(one), masks)


def test_sam3_limits_each_prompt_by_itself(params, clip):
    sam3 = finders.Sam3(params.model_copy(update={"max_objects": 1}), torch.device("cpu"))
    found = sam3.find(ArrayClip(clip.array[:2]), ["a", "b", "c"], {})
    assert [len(objects) for objects in found.values()] == [1, 1, 1]


def test_sam3_keeps_few_memories(params, clip, monkeypatch):
    """As SAM 3 does, the script makes every 16th frame a conditioning frame."""
    sam3 = finders.Sam3(params, torch.device("cpu"))
    anchors, recent = {}, {}
    outputs = {"cond_frame_outputs": anchors, "non_cond_frame_outputs": recent}

    def propagate(session, start_frame_idx):
        for t in range(160):
            (recent if t % 16 else anchors)[t] = {"object_pointer": t, "maskmem_features": t}
            yield SimpleNamespace(frame_idx=t)

    monkeypatch.setattr(sam3.model, "propagate_in_video_iterator", propagate)
    list(
        sam3._follow(SimpleNamespace(output_dict_per_obj={0: outputs}, processed_frames=None), clip)
    )
    assert [t for t in anchors if "maskmem_features" in anchors[t]] == [96, 112, 128, 144]
    assert len(anchors) == 10 and len(recent) <= 16


def test_sam3_removing_an_object_gives_no_other_its_mask():
    def output(masks):
        return SimpleNamespace(
            object_ids=[*masks], obj_id_to_mask=masks, obj_id_to_tracker_score=dict(masks)
        )

    given = [output({0: "a", 1: "b", 2: "c", 3: "d"}), output({0: "A", 2: "B", 3: "C", 4: "E"})]
    _, last = finders._realigned(given)
    assert last.obj_id_to_mask == last.obj_id_to_tracker_score == {0: "A", 2: "c", 3: "d", 4: "E"}


def test_the_detector_scores_the_subject_and_no_other_noun(params):
    detector = Detector(params.detector, torch.device("cpu"))

    def script(module, inputs, outputs):
        outputs.logits[:] = -9.0
        outputs.logits[0, 0, 2] = 0.0  # a token is a letter: the m of "man"
        outputs.logits[0, 1, 10] = 9.0  # the d of "dog"

    detector.model.register_forward_hook(script)
    _, scores = detector.boxes(np.zeros((*SIZE, 3), np.uint8), "a man with a dog", 0.3)
    assert scores.tolist() == [0.5]


def test_sam3_is_asked_once_for_each_short_text(params, clip, capsys):
    """It gives what it gives for the whole video at once; a long prompt is cut at a word."""
    short = ArrayClip(clip.array[:6])
    endless = "square " * 9
    sentences = [(LONG, SHORT), ("the red square on the left", SHORT), ("x", endless.strip())]
    found = find_in_video("sam3", params, short, sentences)
    assert found.keys() == {SHORT, endless.strip()}
    cut = "square " * 5  # 6 letters each, between two tokens of the model's own
    assert f'became "{cut.strip()}"' in capsys.readouterr().out
    processor = Sam3VideoProcessor.from_pretrained(params.sam3)
    model = Sam3VideoModel.from_pretrained(params.sam3)
    session = processor.init_video_session(video=list(short.array))
    processor.add_text_prompt(session, [cut.strip(), SHORT])  # in their order
    raw = list(model.propagate_in_video_iterator(session))
    assert raw[-1].removed_obj_ids, "so that transformers' own numbers are off in one frame"
    outputs = [processor.postprocess_outputs(session, one) for one in finders._realigned(raw)]
    numbers = sorted({n for one in outputs for n in one["prompt_to_obj_ids"].get(SHORT, [])})
    assert len(numbers) == len(found[SHORT]) > 0
    for number, one in zip(numbers, found[SHORT], strict=True):
        for t, output in enumerate(outputs):
            ids = output["object_ids"].tolist()
            mask = output["masks"][ids.index(number)].numpy() if number in ids else None
            assert one.masks[t] == (None if mask is None else encode(mask))


def test_the_detector_reads_lower_case_and_one_dot(params, monkeypatch):
    detector = Detector(params.detector, torch.device("cpu"))
    read = []
    call = type(detector.processor).__call__
    monkeypatch.setattr(
        type(detector.processor),
        "__call__",
        lambda self, **given: read.append(given["text"]) or call(self, **given),
    )
    boxes, scores = detector.boxes(np.zeros((*SIZE, 3), np.uint8), "The Red. Square")
    assert read == ["the red square."]
    assert len(boxes) == len(scores) > 0 and (scores.diff() <= 0).all()


def test_a_long_expression_fits_the_object_where_its_box_is(clip):
    """By hand: IoU 1 and score 0.8 for the first, nothing near the second."""
    there, elsewhere = np.zeros((2, *SIZE), bool)
    there[4:30, 4:30], elsewhere[40:, :3] = True, True
    candidates = [Candidate(0.9, [encode(mask)] * LENGTH) for mask in (there, elsewhere)]
    finders.set_fits(FixedDetector(clip), {10: clip.array[10]}, candidates, LONG)
    assert [one.fits[LONG] for one in candidates] == pytest.approx([0.8, 0.0])
