"""SigLIP: how well a text describes a region of a picture."""

import sys
from collections.abc import Sequence
from functools import lru_cache

import cv2
import numpy as np
import torch
import torch.nn.functional as F
import transformers
from torch import Tensor

from losh.core.media.masks import Rle, box_of, decode
from losh.networks.pretrained.weights import find_weights
from losh.networks.products import with_fast_products


class Matcher:
    """SigLIP: how well a text describes a region."""

    def __init__(self, name: str, device: torch.device) -> None:
        weights = find_weights(name)
        self.processor = weights.load(transformers.AutoProcessor)
        self.model = weights.network(transformers.SiglipModel, device)
        with_fast_products(self.model, few_shapes=True)
        self.text = lru_cache(maxsize=1024)(lambda text: self._texts([text])[0])
        self.caption = lru_cache(maxsize=1024)(lambda text: self.captions([text])[0])

    @torch.inference_mode()
    def _texts(self, texts: Sequence[str]) -> Tensor:
        ids = torch.tensor([*map(self._tokens, texts)], device=self.model.device)
        return self.model.get_text_features(ids).pooler_output.float()

    def _tokens(self, text: str) -> list[int]:
        tokenizer = self.processor.tokenizer
        length = self.model.config.text_config.max_position_embeddings
        if len(tokenizer(text.lower(), verbose=False)["input_ids"]) > length:
            print(
                f'note: only the first {length} tokens of "{text[:40]}..." are read',
                file=sys.stderr,
            )
        # As in training: lower case, padded to the full length, without an attention mask.
        tokens = tokenizer(text.lower(), padding="max_length", truncation=True, max_length=length)
        return tokens["input_ids"]

    def captions(self, texts: Sequence[str]) -> np.ndarray:
        """Return the unit vectors of one or more texts, float32 [N, C]."""
        return F.normalize(self._texts(texts)).cpu().numpy()

    @torch.inference_mode()
    def regions(
        self, masked: Sequence[tuple[np.ndarray, Rle]], side: int, view: str = "spotlight"
    ) -> np.ndarray:
        """Return the unit vectors of masks in their pictures: [N, C].

        Args:
            side: in px, at which they are seen.
            view: of `VIEWS`.
        """
        if not masked:
            return np.zeros((0, self.model.config.vision_config.hidden_size), np.float32)
        crops = [VIEWS[view](image, mask, side) for image, mask in masked]
        inputs = self.processor.image_processor(crops, do_resize=False, return_tensors="pt")
        pixels = inputs["pixel_values"].to(self.model.device)
        output = self.model.get_image_features(pixels, interpolate_pos_encoding=True)
        return F.normalize(output.pooler_output.float()).cpu().numpy()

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


def surroundings(image: np.ndarray, mask: Rle, side: int) -> np.ndarray:
    """Return a mask's box with what lies around it, unblurred: uint8 [side, side, 3].

    It shows what the object holds and does. The box grows halfway to a square: a whole square
    would show too much of the neighbours.
    """
    left, top, right, bottom = box_of(mask)
    sides = np.array([right - left, bottom - top])
    centre, reach = np.array([left + right, top + bottom]) / 2, 0.6 * np.sqrt(sides * sides.max())
    (x, y), (x_end, y_end) = (centre - reach).clip(0).astype(int), (centre + reach).astype(int) + 1
    crop = image[y:y_end, x:x_end]
    method = cv2.INTER_AREA if max(crop.shape[:2]) > side else cv2.INTER_CUBIC
    return cv2.resize(crop, (side, side), interpolation=method)


VIEWS = {"spotlight": spotlight, "surroundings": surroundings}
"""The ways in which the trained chooser sees a region."""
load_matcher = lru_cache(maxsize=1)(Matcher)
