"""SAM 2 at any input side: encode a part of a frame, segment in it, carry a mask to the next."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import numpy as np
import torch
import transformers
from torch import Tensor

from losh.media.masks import Box, Rle, box_of, decode, encode, mask_iou
from losh.media.videos import Size
from losh.params import ZeroShotParams
from losh.pretrained.prompts import Outline, Prompt
from losh.pretrained.weights import find_weights, set_existing

FAST_SIDE = 448
"""The encoder's attention windows divide it, so that no work goes into padding."""
FAST_MEMORY = 2
LOOK_BACK = 16
"""Frames whose object pointers the trackers of SAM 2 and SAM 3 read."""
POINT, CORNERS = [1], [2, 3]
"""SAM 2's labels of a point on the object, and of a box's two corners."""
SURE = 8.0
"""Logit of the pixels of a mask that points correct."""

Window = tuple[int, int, int, int]
"""The part of a frame that is encoded: left, top, right and bottom in pixels."""


@dataclass(frozen=True)
class Encoded:
    """The features of a window of a frame."""

    size: Size
    """Of the whole frame."""
    window: Window
    levels: list[Tensor]
    """[h * w, 1, C] at strides 4, 8 and 16."""
    positions: Tensor
    """Position encoding of the last level."""

    def paste(self, logits: Tensor) -> Rle | None:
        """Turn the window's logits [h, w] into a mask of the whole frame."""
        return paste(logits, self.window, self.size)


def paste(logits: Tensor, window: Window, size: Size) -> Rle | None:
    """Turn a window's logits [h, w] into a mask of a frame of `size`; None if it is empty."""
    left, top, right, bottom = window
    enlarged = torch.nn.functional.interpolate(
        logits[None, None].float(), (bottom - top, right - left), mode="bilinear"
    )
    mask = np.zeros(size, bool)
    mask[top:bottom, left:right] = (enlarged[0, 0] > 0).cpu().numpy()
    return encode(mask)


class Sam2:
    """The network and its processor."""

    def __init__(
        self, name: str, side: int | None, memory: int | None, fast: bool, device: torch.device
    ) -> None:
        """Load the weights; see `load_sam2`."""
        weights = find_weights(name)
        config = weights.load(transformers.Sam2VideoConfig)
        self.side = side or (min(FAST_SIDE, config.image_size) if fast else config.image_size)
        self.is_reduced = self.side < config.image_size
        set_existing(config.prompt_encoder_config, image_size=self.side)
        set_existing(
            config, image_size=self.side, memory_attention_rope_feat_sizes=[self.side // 16] * 2
        )
        levels = [[self.side // n] * 2 for n in (4, 8, 16)]
        set_existing(config.vision_config, backbone_feature_sizes=levels)
        self.device = device
        self.model = weights.network(transformers.Sam2VideoModel, device, config=config)
        if memory := memory or (FAST_MEMORY if fast else None):
            # Set after loading: in the configuration it would change the shape of a weight.
            set_existing(self.model, num_maskmem=min(memory + 1, config.num_maskmem))
        self.processor = weights.load(transformers.Sam2VideoProcessor)
        set_existing(self.processor, target_size=self.side)

    @torch.inference_mode()
    def encode(self, image: np.ndarray, window: Window | None = None) -> Encoded:
        """Encode a frame, uint8 [H, W, 3] RGB, or a window of it."""
        height, width = image.shape[:2]
        left, top, right, bottom = window = window or (0, 0, width, height)
        pixels = self.processor.image_processor(
            image[top:bottom, left:right].copy(),
            size={"height": self.side, "width": self.side},
            input_data_format="channels_last",
            return_tensors="pt",
        )["pixel_values"]
        output = self.model.get_image_features(pixels.to(self.device), return_dict=True)
        return Encoded(
            (height, width), window, output.fpn_hidden_states, output.fpn_position_encoding[-1]
        )

    def segment(
        self, frame: Encoded, where: Box | tuple[float, float], several: bool
    ) -> list[tuple[Rle, float]]:
        """Return the masks of a box or a point, each with the IoU that SAM 2 expects of it.

        Args:
            several: three readings (whole, part, subpart) instead of one. Empty ones are left out.
        """
        logits, qualities = self.logits(frame, where, several)
        masks = zip(map(frame.paste, logits), qualities.tolist(), strict=True)
        return [(mask, quality) for mask, quality in masks if mask]

    @torch.inference_mode()
    def logits(
        self, frame: Encoded, where: Box | tuple[float, float], several: bool
    ) -> tuple[Tensor, Tensor]:
        """Return the R readings of `segment` as logits [R, side / 4, side / 4] and IoUs [R]."""
        return self._decode(frame, *self.points(frame, where), several)

    @torch.inference_mode()
    def corrected(self, frame: Encoded, mask: np.ndarray, clicks: Sequence[Prompt]) -> Rle | None:
        """Return what SAM 2 makes of a mask, bool [H, W], and of points on it or beside it."""
        left, top, right, bottom = frame.window
        cover = torch.tensor(mask[top:bottom, left:right]).float()[None, None]
        cover = torch.nn.functional.adaptive_avg_pool2d(cover, self.side // 4).to(self.device)
        points = torch.cat([self.points(frame, one.point)[0] for one in clicks if one.point], 2)
        labels = torch.tensor([[[not one.exclude for one in clicks]]]).int().to(self.device)
        return frame.paste(self._decode(frame, points, labels, False, SURE * (2 * cover - 1))[0][0])

    def _decode(
        self,
        frame: Encoded,
        points: Tensor,
        labels: Tensor,
        several: bool,
        earlier: Tensor | None = None,
    ) -> tuple[Tensor, Tensor]:
        model = self.model
        levels = [*frame.levels[:-1], frame.levels[-1] + model.no_memory_embedding]
        *fine, coarse = (
            level.permute(1, 2, 0).unflatten(2, size)
            for level, size in zip(levels, model.backbone_feature_sizes, strict=True)
        )
        sparse, dense = model.get_prompt_embeddings(points, labels, input_masks=earlier)
        logits, qualities, *_ = model.mask_decoder(
            image_embeddings=coarse,
            image_positional_embeddings=model.get_image_wide_positional_embeddings(),
            sparse_prompt_embeddings=sparse,
            dense_prompt_embeddings=dense,
            multimask_output=several,
            high_resolution_features=fine,
        )
        return logits[0, 0], qualities[0, 0]

    def redraw(self, frame: Encoded, rough: Rle) -> Rle:
        """Return SAM 2's outline of the object under a rough mask; that mask if it sees none."""
        box = box_of(rough)
        masks = self.segment(frame, box, several=False) + self.segment(frame, box, several=True)
        overlaps = [mask_iou(mask, rough) for mask, _ in masks]
        return masks[np.argmax(overlaps)][0] if max(overlaps, default=0) > 0.5 else rough

    def points(self, frame: Encoded, where: Box | tuple[float, float]) -> tuple[Tensor, Tensor]:
        """Return a box or a point as the network reads it: [1, 1, P, 2] and labels [1, 1, P]."""
        corner, end = torch.tensor(frame.window).view(2, 2)
        points = (torch.tensor(where).float().view(-1, 2) - corner) * (self.side / (end - corner))
        labels = torch.tensor(POINT if len(points) == 1 else CORNERS, dtype=torch.int32)
        return points[None, None].to(self.device), labels[None, None].to(self.device)


class Track:
    """One object's memory in one direction of time; it does not grow with the video."""

    def __init__(self, sam: Sam2, frame: Encoded, prompt: Prompt, length: int) -> None:
        """Start at a prompt, for at most `length` frames including that one."""
        self.sam, self.steps = sam, 0
        self.session: Any = sam.processor.init_video_session(inference_device=sam.device)
        # The session gets features instead of pixels, but counts its frames here.
        set_existing(self.session, processed_frames=range(length))
        if where := prompt.box or prompt.point:
            points, labels = sam.points(frame, where)
            inputs = {"point_coords": points, "point_labels": labels}
            self.session.add_point_inputs(self.session.obj_id_to_idx(0), 0, inputs)
            set_existing(self.session, obj_with_new_inputs=[0])
        else:
            assert prompt.mask is not None
            left, top, right, bottom = frame.window
            outline = prompt.mask if isinstance(prompt, Outline) else sam.redraw(frame, prompt.mask)
            mask = decode(outline)[top:bottom, left:right]
            sam.processor.add_inputs_to_inference_session(self.session, 0, [0], input_masks=mask)
        self.mask: Rle | None = None
        """In the latest frame; None where the object is not seen."""
        self.advance(frame)

    def advance(self, frame: Encoded) -> None:
        """Find the object in the next frame."""
        features = {"vision_feats": frame.levels, "vision_pos_embeds": [frame.positions]}
        self.session.cache.cache_vision_features(self.steps, features)
        self.mask = frame.paste(self.sam.model(self.session, self.steps).pred_masks[0, 0])
        outputs = self.session.output_dict_per_obj[0]["non_cond_frame_outputs"]
        outputs.pop(self.steps - LOOK_BACK, None)
        self.steps += 1


_load = lru_cache(maxsize=1)(Sam2)


def load_sam2(params: ZeroShotParams, device: torch.device, fast: bool = True) -> Sam2:
    """Return SAM 2, loaded once per process.

    Args:
        fast: where the parameters leave side and memory open, take ours instead of the published.
    """
    return _load(params.sam2, params.sam2_side, params.sam2_memory, fast, device)
