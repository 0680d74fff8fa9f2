"""Models of others, whose candidates come with their masks in the whole video."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import dropwhile
from typing import Any, Protocol

import cv2
import numpy as np
import torch
import transformers
from torchvision.ops import box_iou

from losh.core.media.masks import Rle, box_of, encode
from losh.core.media.videos import Video
from losh.core.params import ZeroShotParams
from losh.core.runtime.progress import Progress
from losh.networks.pretrained.computing import compute_of
from losh.networks.pretrained.weights import find_weights, set_existing
from losh.video_tool.candidates.candidate import Candidate, Candidates, Chooser, Expressions
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.rules import BestFit
from losh.video_tool.candidates.stored import prompt_of
from losh.video_tool.pretrained.grounding_dino import Detector, load_detector
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.pretrained.sam2 import LOOK_BACK, load_sam2
from losh.video_tool.tracking.track import Tracking
from losh.video_tool.zero_shot.model import MOST_TOKENS, CandidateModel


@dataclass(frozen=True)
class FinderModel(CandidateModel):
    """A model of `FINDERS`: its finder has followed every candidate that it proposes."""

    def proposals(
        self, video: Video, sentences: Expressions
    ) -> tuple[list[list[Candidate]], KeyFrames]:
        """See CandidateModel. They have no regions, and so no key frames."""
        found = self.find(video, sentences)
        return [found[prompt_of(pair, self.params.prompt)] for pair in sentences], {}

    def is_cut(self, sentence: str) -> bool:
        """See CandidateModel; the finder too may read the long expression."""
        is_prompt = self.params.prompt == "long"
        return self.is_prompt_cut(sentence) if is_prompt else super().is_cut(sentence)

    def is_prompt_cut(self, prompt: str) -> bool:
        """Whether the finder reads only the beginning of a prompt."""
        return self.exceeds(self.name if self.name in MOST_TOKENS else "detector", prompt)

    def find(self, video: Video, sentences: Expressions) -> Candidates:
        """See CandidateModel. Where a prompt has several, GroundingDINO sets their `fits`."""
        params, device = self.params, self.device
        prompts = sorted({prompt_of(pair, params.prompt) for pair in sentences})
        wanted = np.linspace(0, video.count - 1, params.sampled_frames).round().astype(int).tolist()
        images = {t: frame.image for t, frame in enumerate(video.frames()) if t in wanted}
        with compute_of(params, device).running():
            found = _load(self.name, params, device).find(video, prompts, images)
            for long, short in sentences if params.prompt == "short" else ():
                if len(found[short]) > 1:
                    set_fits(load_detector(params.detector, device), images, found[short], long)
        return found

    @property
    def own_chooser(self) -> Chooser:
        """See CandidateModel."""
        return BestFit()


def set_fits(
    detector: Detector,
    images: Mapping[int, np.ndarray],
    candidates: Sequence[Candidate],
    expression: str,
) -> None:
    """Set how well an expression fits each candidate.

    That is the highest product of a box's score and its IoU with the candidate's box, averaged
    over the pictures (ours).

    Args:
        images: frame -> picture.
    """
    fits = torch.zeros(len(candidates))
    for t, image in images.items():
        boxes, scores = detector.boxes(image, expression)
        seen = {i: box_of(mask) for i, one in enumerate(candidates) if (mask := one.masks[t])}
        if len(boxes) and seen:
            overlaps = box_iou(torch.tensor([*seen.values()]), boxes)
            fits[[*seen]] += (overlaps * scores).amax(1) / len(images)
    for candidate, fit in zip(candidates, fits.tolist(), strict=True):
        candidate.fits[expression] = fit


class Finder(Protocol):
    """Finds the candidates of prompts."""

    def find(
        self, video: Video, prompts: list[str], images: Mapping[int, np.ndarray]
    ) -> Candidates:
        """Return the candidates of each prompt, without `fits`.

        Args:
            images: some frames of the video, by their index.
        """


class ClipSeg:
    """CLIPSeg: a mask in each frame by itself, so that a prompt has one candidate."""

    def __init__(self, params: ZeroShotParams, device: torch.device) -> None:
        weights = find_weights(params.clipseg)
        self.params, self.device = params, device
        self.processor = weights.load(transformers.AutoProcessor)
        self.model = weights.network(transformers.CLIPSegForImageSegmentation, device)

    @torch.inference_mode()
    def find(
        self, video: Video, prompts: list[str], images: Mapping[int, np.ndarray]
    ) -> Candidates:
        """See Finder. The score is that of the most certain pixel, averaged over the frames."""
        candidates: Candidates = {prompt: [Candidate(0.0, [])] for prompt in prompts}
        for frame in video.frames():
            inputs = self.processor(
                text=prompts,
                images=[frame.image] * len(prompts),
                padding=True,
                truncation=True,
                return_tensors="pt",
            )
            logits = self.model(**inputs.to(self.device)).logits
            for prompt, picture in zip(
                prompts, logits.sigmoid().float().cpu().numpy(), strict=True
            ):
                (candidate,) = candidates[prompt]
                enlarged = cv2.resize(picture, frame.image.shape[1::-1])
                candidate.masks.append(encode(enlarged > self.params.threshold))
                candidate.score += float(picture.max()) / video.count
        return candidates


class GroundedSam2:
    """GroundingDINO's boxes in the frame where it is most certain, followed by SAM 2 both ways."""

    def __init__(self, params: ZeroShotParams, device: torch.device) -> None:
        self.params, self.device = params, device
        self.sam = load_sam2(params, device, fast=False)

    def find(
        self, video: Video, prompts: list[str], images: Mapping[int, np.ndarray]
    ) -> Candidates:
        """See Finder. The objects of all prompts are tracked together."""
        detector = load_detector(self.params.detector, self.device)
        candidates: Candidates = {prompt: [] for prompt in prompts}
        starts = []
        for prompt in prompts:
            detected = {
                t: detector.boxes(image, prompt, self.params.threshold)
                for t, image in images.items()
            }
            start = max(
                detected, key=lambda t: float(detected[t][1].max()) if len(detected[t][1]) else 0.0
            )
            pairs = list(zip(*detected[start], strict=True))
            _say_limit(len(pairs) > self.params.max_objects, self.params)
            for box, score in pairs[: self.params.max_objects]:
                candidates[prompt].append(Candidate(float(score), []))
                starts.append([Prompt(start, tuple(box.tolist()))])
        every = (candidate for found in candidates.values() for candidate in found)
        for candidate, masks in zip(every, Tracking(self.sam, video).track(starts), strict=True):
            candidate.masks = masks
        return candidates


class Sam3:
    """SAM 3: all objects that fit a prompt, found and followed by one model."""

    def __init__(self, params: ZeroShotParams, device: torch.device) -> None:
        weights = find_weights(params.sam3)
        self.params, self.device = params, device
        self.processor = weights.load(transformers.Sam3VideoProcessor)
        self.model = weights.network(transformers.Sam3VideoModel, device)

    def find(
        self, video: Video, prompts: list[str], images: Mapping[int, np.ndarray]
    ) -> Candidates:
        """See Finder. An object's score is the mean of its scores in the frames that show it."""
        read, limit = {prompt: self._cut(prompt) for prompt in prompts}, self.params.max_objects
        found, was_full = self._search(video, list(dict.fromkeys(read.values())))
        for text in found:
            if was_full and len(found) > 1 and len(found[text]) < limit:
                found[text] = self._search(video, [text])[0][text]  # others took its places
            if len(found[text]) > limit:
                found[text] = sorted(found[text], key=lambda one: -one.score)[:limit]
        _say_limit(any(len(objects) >= limit for objects in found.values()), self.params)
        return {prompt: found[text] for prompt, text in read.items()}

    def _search(self, video: Video, texts: list[str]) -> tuple[Candidates, bool]:
        """Return the objects of texts, and whether they reached the limit that they share."""
        set_existing(self.model, max_num_objects=self.params.max_objects * len(texts))
        session = self.processor.init_video_session(inference_device=self.device)
        self.processor.add_text_prompt(session, texts)
        masks: dict[int, list[Rle | None]] = defaultdict(lambda: [None] * video.count)
        scores = defaultdict(list)
        texts_of: dict[int, str] = {}
        was_full = False
        for output in _realigned(self._follow(session, video)):
            was_full |= len(output.object_ids) >= self.model.max_num_objects
            detected = self.processor.postprocess_outputs(session, output, [[*video.size]])
            for text, numbers in detected["prompt_to_obj_ids"].items():
                texts_of |= dict.fromkeys(numbers, text)
            for number, mask in zip(
                detected["object_ids"].tolist(), detected["masks"], strict=True
            ):
                masks[number][output.frame_idx] = encode(mask.cpu().numpy())
                scores[number].append(output.obj_id_to_tracker_score[number])
        found: Candidates = {text: [] for text in texts}
        for number in masks:
            found[texts_of[number]].append(Candidate(float(np.mean(scores[number])), masks[number]))
        return found, was_full

    def _follow(self, session: Any, video: Video) -> Iterator[Any]:
        """Yield the model's output of each frame, and drop the memories that it reads no more."""
        images = (frame.image for frame in video.frames())
        set_existing(session, processed_frames=_Frames(images, video.count, self.processor))
        frames = self.model.propagate_in_video_iterator(session, start_frame_idx=0)
        read = self.model.config.tracker_config.max_cond_frame_num
        for output in Progress(frames, "find objects", video.count, unit="frame", leave=False):
            yield output
            old = output.frame_idx - LOOK_BACK
            for outputs in session.output_dict_per_obj.values():
                outputs["non_cond_frame_outputs"].pop(old, None)
                anchors = outputs["cond_frame_outputs"]
                for t in sorted(anchors)[:-read] if read > 0 else ():
                    if t <= old:
                        anchors[t] = {"object_pointer": anchors[t]["object_pointer"]}

    def _cut(self, prompt: str) -> str:
        """Leave out the last words that the model cannot read, and say so."""
        words, tokenizer, most = prompt.split(), self.processor.tokenizer, MOST_TOKENS["sam3"]
        while len(tokenizer(" ".join(words))["input_ids"]) > most and len(words) > 1:
            words.pop()
        text = " ".join(words)
        if len(words) < len(prompt.split()):
            print(f'sam3 reads at most {most} tokens: "{prompt}" became "{text}"')
        return text


FINDERS: dict[str, Any] = {"clipseg": ClipSeg, "grounded_sam2": GroundedSam2, "sam3": Sam3}
"""`train.start_from` -> its finder."""


@lru_cache(maxsize=1)
def _load(name: str, params: ZeroShotParams, device: torch.device) -> Finder:
    """Load the networks, once per process."""
    return FINDERS[name](params, device)


def _say_limit(reached: bool, params: ZeroShotParams) -> None:
    """Say that there may be more objects than are followed."""
    if reached:
        print(f"zero_shot.max_objects is {params.max_objects}: others are not followed")


class _Frames:
    """The frames of a session, each read when the model asks for it; the last one is kept."""

    def __init__(self, images: Iterable[np.ndarray], count: int, processor: Any) -> None:
        self.count, self.processor = count, processor
        self.images, self.current = enumerate(images), -1

    def __len__(self) -> int:
        return self.count

    def __getitem__(self, t: int) -> torch.Tensor:
        while self.current < t:
            self.current, image = next(self.images)
            self.pixels = self.processor(images=image, return_tensors="pt")["pixel_values"][0]
        return self.pixels


def _realigned(outputs: Iterable[Any]) -> Iterator[Any]:
    """Yield SAM 3's outputs with no object under another's number.

    In the frame where it removes an object, transformers 5.23 hands each later object the mask and
    the score of its predecessor, and loses the last. These keep those of the frame before.
    """
    before = None
    for output in outputs:
        if before is not None:
            for number in dropwhile(output.object_ids.__contains__, before.object_ids):
                if number in output.obj_id_to_mask and number in before.obj_id_to_mask:
                    output.obj_id_to_mask[number] = before.obj_id_to_mask[number]
                    output.obj_id_to_tracker_score[number] = before.obj_id_to_tracker_score[number]
        before = output
        yield output
