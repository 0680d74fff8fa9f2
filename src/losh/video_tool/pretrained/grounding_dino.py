"""GroundingDINO: boxes of what an expression names, in single pictures."""

import re
from functools import lru_cache

import numpy as np
import torch
import transformers
from torch import Tensor
from torchvision.ops import nms

from losh.networks.pretrained.weights import find_weights
from losh.video_tool.words.noun_phrases import subject_of

SAME = 0.7
"""IoU above which two boxes are one object's."""


class Detector:
    """Finds boxes."""

    def __init__(self, name: str, device: torch.device) -> None:
        """Load the model; see `find_weights`."""
        weights = find_weights(name)
        self.processor = weights.load(transformers.AutoProcessor)
        self.model = weights.network(transformers.AutoModelForZeroShotObjectDetection, device)

    @torch.inference_mode()
    def boxes(
        self, image: np.ndarray, expression: str, threshold: float = 0.0
    ) -> tuple[Tensor, Tensor]:
        """Return boxes [N, 4] (left, top, right, bottom in px) and scores [N], the best first.

        A score is that of the subject's head noun: in "a woman with a dog" the dog is not meant.

        Args:
            image: uint8 [H, W, 3] RGB.
            threshold: the lowest score.
        """
        # The model was trained on lower case and reads a dot as the end of a name.
        text = " ".join(expression.lower().replace(".", " ").split()) + "."
        inputs = self.processor(images=image, text=text, truncation=True, return_tensors="pt")
        outputs = self.model(**inputs.to(self.model.device))
        if head := self._head_tokens(text, outputs.logits.shape[-1]):
            others = [i for i in range(outputs.logits.shape[-1]) if i not in head]
            outputs.logits[..., others] = -torch.inf
        (result,) = self.processor.post_process_grounded_object_detection(
            outputs, inputs["input_ids"], threshold, threshold, [image.shape[:2]]
        )
        boxes, scores = result["boxes"].float().cpu(), result["scores"].float().cpu()
        kept = nms(boxes, scores, SAME)
        return boxes[kept], scores[kept]

    def _head_tokens(self, text: str, length: int) -> list[int]:
        """Return the positions of the head noun among the first `length` tokens."""
        noun = re.search(rf"\b{re.escape(subject_of(text).rpartition(' ')[2])}\b", text)
        if noun is None:
            return []
        spans = self.processor.tokenizer(text, return_offsets_mapping=True)["offset_mapping"]
        return [i for i, (a, b) in enumerate(spans[:length]) if noun.start() <= a < b <= noun.end()]


load_detector = lru_cache(maxsize=1)(Detector)
