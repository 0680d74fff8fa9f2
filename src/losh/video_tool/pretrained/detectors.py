"""Detectors of objects in single pictures: by fixed classes (DETR), and by phrases (OWL-ViT)."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

import numpy as np
import torch
import transformers
from torch import Tensor
from torchvision.ops import batched_nms

from losh.core.media.masks import Box
from losh.errors import UserError
from losh.networks.pretrained.weights import find_weights
from losh.networks.products import with_fast_products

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
            _fetched(outputs), threshold=threshold, target_sizes=[image.shape[:2]]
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
        with_fast_products(self.model, few_shapes=True)

    @torch.inference_mode()
    def detect(
        self, image: np.ndarray, phrases: Sequence[str], threshold: float
    ) -> list[Detection]:
        """Return the objects of each phrase, the surest first; the picture is encoded once."""
        texts = [f"a photo of a {phrase}" for phrase in phrases]
        inputs = self.processor(images=image, text=texts, truncation=True, return_tensors="pt")
        outputs = _fetched(self.model(**inputs.to(self.model.device)))
        detections = []
        for phrase, logits in zip(phrases, outputs.logits.split(1, -1), strict=True):
            (found,) = self.processor.post_process_grounded_object_detection(
                replace(outputs, logits=logits), threshold, [image.shape[:2]]
            )
            detections += _detections(found, {0: phrase})
        return detections


def _fetched(outputs: Any) -> Any:
    """Move logits and boxes to the CPU at once, in float32: scores in bfloat16 would tie."""
    logits, boxes = outputs.logits.float().cpu(), outputs.pred_boxes.float().cpu()
    return replace(outputs, logits=logits, pred_boxes=boxes)


def _detections(found: dict[str, Tensor], names: dict[int, str]) -> list[Detection]:
    boxes, scores, labels = found["boxes"].float(), found["scores"].float(), found["labels"]
    return [
        Detection(tuple(boxes[i].tolist()), float(scores[i]), names[int(labels[i])])
        for i in batched_nms(boxes, scores, labels, SAME)
    ]


load_class_detector = lru_cache(maxsize=1)(ClassDetector)
load_phrase_detector = lru_cache(maxsize=1)(PhraseDetector)
