"""The networks by which losh_sam2 finds and recognises objects in single pictures."""

import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

import cv2
import numpy as np
import torch
import transformers
from torch import Tensor
from torchvision.ops import batched_nms

from losh.errors import UserError
from losh.zero_shot.candidates import Rle, box_of, decode
from losh.zero_shot.prompts import Box
from losh.zero_shot.weights import find_weights

DETECTION_SIDES = 320, 480
"""Limits of a frame's shorter side, for detectors that take any size."""
SAME = 0.6
"""IoU above which two boxes are one object's."""


@dataclass(frozen=True)
class Detection:
    """A box of a class or of a phrase."""

    box: Box
    score: float
    label: str


class ClassDetector:
    """A detector of fixed classes, such as DETR."""

    def __init__(self, name: str, device: torch.device) -> None:
        weights = find_weights(name)
        self.processor = weights.load(transformers.AutoImageProcessor)
        self.model = weights.network(transformers.AutoModelForObjectDetection, device)
        self.model.to(memory_format=torch.channels_last)
        self.classes = {i: name.lower() for i, name in self.model.config.id2label.items()}

    @torch.inference_mode()
    def detect(
        self, image: np.ndarray, threshold: float, *, side: int | None = None
    ) -> list[Detection]:
        """Return the objects of a picture, uint8 [H, W, 3] RGB, the surest first.

        Args:
            side: the shorter one, to which the picture is resized; None: see `DETECTION_SIDES`.
        """
        options: dict[str, Any] = {"input_data_format": "channels_last", "return_tensors": "pt"}
        if self.processor.size.get("shortest_edge"):
            side = side or int(np.clip(min(image.shape[:2]), *DETECTION_SIDES))
            options["size"] = {"shortest_edge": side, "longest_edge": 3 * side}
        outputs = self.model(**self.processor(image, **options).to(self.model.device))
        (found,) = self.processor.post_process_object_detection(
            outputs, threshold=threshold, target_sizes=[image.shape[:2]]
        )
        return _detections(found, self.classes)


class PhraseDetector:
    """An open-vocabulary detector that scores each phrase by itself: OWL-ViT or OWLv2."""

    def __init__(self, name: str, device: torch.device) -> None:
        weights = find_weights(name)
        if not weights.load(transformers.AutoConfig).model_type.startswith("owl"):
            raise UserError(f"{name} is no OWL-ViT or OWLv2", "Correct zero_shot.phrase_detector")
        self.processor = weights.load(transformers.AutoProcessor)
        self.model = weights.network(transformers.AutoModelForZeroShotObjectDetection, device)

    @torch.inference_mode()
    def detect(
        self, image: np.ndarray, phrases: Sequence[str], threshold: float
    ) -> list[Detection]:
        """Return the objects of each phrase, the surest first; the picture is encoded once."""
        texts = [f"a photo of a {phrase}" for phrase in phrases]
        inputs = self.processor(images=image, text=texts, truncation=True, return_tensors="pt")
        outputs = self.model(**inputs.to(self.model.device))
        detections = []
        for phrase, logits in zip(phrases, outputs.logits.split(1, -1), strict=True):
            (found,) = self.processor.post_process_grounded_object_detection(
                replace(outputs, logits=logits), threshold, [image.shape[:2]]
            )
            detections += _detections(found, {0: phrase})
        return detections


def _detections(found: dict[str, Tensor], names: dict[int, str]) -> list[Detection]:
    boxes, scores, labels = found["boxes"].float(), found["scores"].float(), found["labels"]
    return [
        Detection(tuple(boxes[i].tolist()), float(scores[i]), names[int(labels[i])])
        for i in batched_nms(boxes, scores, labels, SAME)
    ]


class Matcher:
    """SigLIP: how well a text describes a region."""

    def __init__(self, name: str, device: torch.device) -> None:
        weights = find_weights(name)
        self.processor = weights.load(transformers.AutoProcessor)
        self.model = weights.network(transformers.SiglipModel, device)
        self.text = lru_cache(maxsize=1024)(self._text)

    @torch.inference_mode()
    def _text(self, text: str) -> Tensor:
        tokenizer = self.processor.tokenizer
        length = self.model.config.text_config.max_position_embeddings
        if len(tokenizer(text.lower(), verbose=False)["input_ids"]) > length:
            print(
                f'note: only the first {length} tokens of "{text[:40]}..." are read',
                file=sys.stderr,
            )
        # As in training: lower case, padded to the full length, without an attention mask.
        tokens = tokenizer(text.lower(), padding="max_length", truncation=True, max_length=length)
        ids = torch.tensor([tokens["input_ids"]], device=self.model.device)
        return self.model.get_text_features(ids).pooler_output[0].float()

    @torch.inference_mode()
    def region(self, image: np.ndarray, mask: Rle) -> Tensor:
        """Return the embedding [C] of what a mask covers in a picture."""
        crop = spotlight(image, mask, self.model.config.vision_config.image_size)
        pixels = self.processor.image_processor(crop, return_tensors="pt")["pixel_values"]
        return self.model.get_image_features(pixels.to(self.model.device)).pooler_output[0].float()

    @torch.inference_mode()
    def logit(self, region: Tensor, text: str) -> float:
        """Return SigLIP's log odds that a text is the caption of an embedded region."""
        cosine = torch.cosine_similarity(region, self.text(text), 0)
        return float(cosine * self.model.logit_scale.exp() + self.model.logit_bias)


def as_caption(text: str) -> str:
    """Return an expression with "a" or "an" in front, whichever article it had.

    SigLIP learned from captions: it gives "the woman" 7 to 11 log odds less than "a woman".
    """
    bare = re.sub(r"^((an?|the|this|that|these|those)\s+)+", "", text.strip().lower())
    return f"{'an' if bare.startswith(tuple('aeiou')) else 'a'} {bare}"


def spotlight(image: np.ndarray, mask: Rle, side: int) -> np.ndarray:
    """Return a square around a mask, blurred and faded outside it: uint8 [side, side, 3].

    The blur keeps the scene and hides the neighbours (Fine-Grained Visual Prompting, 2023).
    """
    left, top, right, bottom = box_of(mask)
    extent = round(1.15 * max(right - left, bottom - top)) + 2
    shift = np.array([[1, 0, (extent - left - right) // 2], [0, 1, (extent - top - bottom) // 2]])
    method = cv2.INTER_AREA if extent > side else cv2.INTER_CUBIC

    def cut(picture: np.ndarray, border: int) -> np.ndarray:
        square = cv2.warpAffine(picture, shift, (extent, extent), borderValue=(border,) * 3)
        return cv2.resize(square, (side, side), interpolation=method)

    crop, inside = cut(image, 128), cut(decode(mask).astype(np.float32), 0)
    inside = np.clip(2 * cv2.GaussianBlur(inside, (0, 0), side / 100), 0, 1)[..., None]
    outside = cv2.GaussianBlur(crop, (0, 0), side / 40) / 2 + 64
    return (inside * crop + (1 - inside) * outside).astype(np.uint8)


load_class_detector = lru_cache(maxsize=1)(ClassDetector)
load_phrase_detector = lru_cache(maxsize=1)(PhraseDetector)
load_matcher = lru_cache(maxsize=1)(Matcher)
