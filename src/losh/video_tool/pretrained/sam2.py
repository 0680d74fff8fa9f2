"""SAM 2 at any input side: encode a part of a frame, segment in it, propagate a mask."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache, partial
from itertools import batched
from typing import Any

import numpy as np
import torch
import transformers
from scipy.ndimage import binary_dilation
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d, interpolate, max_pool2d
from transformers.image_utils import SizeDict

from losh.core.media.masks import Box, Rle, Window, box_of, decode, encode, mask_iou
from losh.core.media.videos import Size
from losh.core.params import ZeroShotParams
from losh.core.runtime.compute import Compute
from losh.networks.pretrained.computing import compute_of, is_best
from losh.networks.pretrained.hiera import trim_encoder
from losh.networks.pretrained.weights import find_weights, set_existing
from losh.networks.products import with_fast_products
from losh.video_tool.pretrained.prompts import Outline, Prompt
from losh.video_tool.pretrained.token_pruning import pruned_attention

FAST_SIDE, DETAIL_SIDE = 448, 672
"""The encoder's attention windows divide both, so that no work goes into padding."""
FAST_MEMORY = 2
BATCH = 8
"""Most frames that a GPU encodes at once. It outlines four times as many boxes at once."""
PEAK = 80
"""Numbers per pixel of its input that the encoder holds at once: 0.33 GB at 1024 px in float32."""
RESERVED = 2.5e9
"""Bytes of a GPU that a batch leaves to the weights of all networks and to kept features."""
LOOK_BACK = 16
"""Frames whose object pointers the trackers of SAM 2 and SAM 3 read."""
POINT, CORNERS = [1], [2, 3]
"""SAM 2's labels of a point on the object, and of a box's two corners."""
SURE = 8.0
"""Logit of the pixels of a mask that points correct."""
RECENT = "non_cond_frame_outputs"
"""The key of the memories in a session."""
EXPECTED = 0.8
"""Share of a mask that must lie where tokens were not pruned, or all tokens are read again."""

Where = Box | tuple[float, float]
"""A box or a point."""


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

    def to(self, device: torch.device) -> "Encoded":
        """Return the features on a device; they are not copied if they are there."""
        levels = [level.to(device) for level in self.levels]
        return replace(self, levels=levels, positions=self.positions.to(device))

    def paste(self, logits: Tensor) -> Rle | None:
        """Turn the window's logits [h, w] into a mask of the whole frame."""
        return paste(logits, self.window, self.size)


def paste(logits: Tensor, window: Window, size: Size) -> Rle | None:
    """Turn a window's logits [h, w] into a mask of a frame of `size`; None if it is empty."""
    return paste_all([logits], window, size)[0]


def paste_all(logits: Iterable[Tensor], window: Window, size: Size) -> list[Rle | None]:
    """Do what `paste` does for one or more masks, and wait for a GPU only once."""
    left, top, right, bottom = window
    shape, masks = (bottom - top, right - left), []
    enlarged = [interpolate(one[None, None].float(), shape, mode="bilinear") > 0 for one in logits]
    for inside in torch.cat(enlarged).cpu().numpy():
        mask = np.zeros(size, bool)
        mask[top:bottom, left:right] = inside[0]
        masks.append(encode(mask))
    return masks


def batch_for(device: torch.device, side: int, dtype: torch.dtype) -> int:
    """Return how many frames to encode at once: on CUDA, those that fit its free memory."""
    if device.type != "cuda":
        return 1 if device.type == "cpu" else BATCH
    room = torch.cuda.mem_get_info(device)[0] - RESERVED
    return int(np.clip(room // (PEAK * side**2 * dtype.itemsize), 1, BATCH))


class Sam2:
    """The network and its processor."""

    def __init__(
        self,
        name: str,
        side: int | None,
        memory: int | None,
        fast: bool,
        device: torch.device,
        dtype: torch.dtype = torch.float32,
    ) -> None:
        """Load the weights; see `load_sam2`."""
        weights = find_weights(name)
        config = weights.load(transformers.Sam2VideoConfig)
        self.side = side or (min(FAST_SIDE, config.image_size) if fast else config.image_size)
        self.published_side = config.image_size
        self.is_reduced = self.side < self.published_side
        set_existing(config.prompt_encoder_config, image_size=self.side)
        set_existing(
            config, image_size=self.side, memory_attention_rope_feat_sizes=[self.side // 16] * 2
        )
        levels = [[self.side // n] * 2 for n in (4, 8, 16)]
        set_existing(config.vision_config, backbone_feature_sizes=levels)
        self.device, self.dtype = device, dtype
        self.batch = self._fitting = batch_for(device, self.side, dtype)
        self.model = weights.network(transformers.Sam2VideoModel, device, config=config)
        trim_encoder(self.model.vision_encoder, self.side)
        for part in (self.model.vision_encoder, self.model.mask_decoder):
            with_fast_products(part, few_shapes=True)
        for layer in self.model.modules():
            if isinstance(layer, torch.nn.Linear | torch.nn.Conv2d):
                layer.to(dtype)  # or autocast would convert it at every call
        if memory := memory or (FAST_MEMORY if fast else None):
            # Set after loading: in the configuration it would change the shape of a weight.
            set_existing(self.model, num_maskmem=min(memory + 1, config.num_maskmem))
        self.processor = weights.load(transformers.Sam2VideoProcessor)
        set_existing(self.processor, target_size=self.side)
        self._another = partial(Sam2, name, memory=memory, fast=fast, device=device)
        self._others: dict[int, Sam2] = {}

    def at_most(self, side: int) -> "Sam2":
        """Return SAM 2 with an input of at most `side` px; it shares these weights."""
        return self._at(min(side, self.side))

    def at_full_detail(self) -> "Sam2":
        """Return SAM 2 with the input for close-ups; it shares these weights."""
        return self._at(max(self.side, min(DETAIL_SIDE, self.published_side)))

    def _at(self, side: int) -> "Sam2":
        if side != self.side and side not in self._others:
            other = self._another(side)  # in float32: converting would read all its weights
            other.model.load_state_dict(self.model.state_dict(), assign=True)
            other.dtype, self._others[side] = self.dtype, other
        return self._others.get(side, self)

    def computing(self) -> AbstractContextManager[object]:
        """Return the context in which the network must run."""
        return Compute(self.device, self.dtype, "convolutions").running()

    def encode(self, image: np.ndarray, window: Window | None = None) -> Encoded:
        """Encode a frame, uint8 [H, W, 3] RGB, or a window of it."""
        return self.encode_all([image], window)[0]

    def encode_all(
        self, images: Sequence[np.ndarray], window: Window | None = None
    ) -> list[Encoded]:
        """Encode frames of one size in one pass; give at most `batch` of them.

        Once a GPU's memory has run out, as another program may cause, the passes are smaller.
        """
        encoded: list[Encoded] = []
        while len(some := images[len(encoded) : len(encoded) + self._fitting]):
            try:
                encoded += self._encode(some, window)
            except torch.OutOfMemoryError:
                if len(some) == 1:
                    raise
                self._fitting = len(some) // 2
        return encoded

    @torch.inference_mode()
    def _encode(self, images: Sequence[np.ndarray], window: Window | None) -> list[Encoded]:
        height, width = images[0].shape[:2]
        left, top, right, bottom = window = window or (0, 0, width, height)
        processor, shape = self.processor.image_processor, SizeDict(self.side, self.side)
        # The processor's own steps, but with the channels last and in 8 bits until the device.
        crops = (
            torch.from_numpy(image[top:bottom, left:right].copy()).permute(2, 0, 1)
            for image in images
        )
        resized = [processor.resize(crop, shape, processor.resample) for crop in crops]
        pixels = processor.rescale_and_normalize(
            torch.stack(resized).to(self.device).contiguous(),
            processor.do_rescale,
            processor.rescale_factor,
            processor.do_normalize,
            processor.image_mean,
            processor.image_std,
        )
        with self.computing():
            output = self.model.get_image_features(pixels, return_dict=True)
        maps = [*output.fpn_hidden_states, output.fpn_position_encoding[-1]]
        return [
            Encoded((height, width), window, levels, positions)
            for *levels, positions in zip(*(one.split(1, 1) for one in maps), strict=True)
        ]

    def segment(self, frame: Encoded, where: Where, several: bool) -> list[tuple[Rle, float]]:
        """Return the masks of a box or a point, each with the IoU that SAM 2 expects of it.

        Args:
            several: three readings (whole, part, subpart) instead of one. Empty ones are left out.
        """
        return self.segment_all(frame, [where], several)[0]

    @torch.inference_mode()
    def segment_all(
        self, frame: Encoded, places: Sequence[Where], several: bool
    ) -> list[list[tuple[Rle, float]]]:
        """Do what `segment` does for boxes, or for points. A GPU takes them in batches."""
        found, most = [], 4 * self.batch if self.batch > 1 else 1
        for batch in batched(places, most, strict=False):
            points, labels = zip(*(self.points(frame, where) for where in batch), strict=True)
            logits, ious = self._decode(frame, torch.cat(points, 1), torch.cat(labels, 1), several)
            masks = iter(paste_all(logits.flatten(0, 1), frame.window, frame.size))
            found += [[(mask, q) for q in row if (mask := next(masks))] for row in ious.tolist()]
        return found

    @torch.inference_mode()
    def logits(self, frame: Encoded, where: Where, several: bool) -> tuple[Tensor, Tensor]:
        """Return the R readings of `segment` as logits [R, side / 4, side / 4] and IoUs [R]."""
        logits, qualities = self._decode(frame, *self.points(frame, where), several)
        return logits[0], qualities[0]

    @torch.inference_mode()
    def corrected(self, frame: Encoded, mask: np.ndarray, clicks: Sequence[Prompt]) -> Rle | None:
        """Return what SAM 2 makes of a mask, bool [H, W], and of points on it or beside it."""
        left, top, right, bottom = frame.window
        cover = torch.tensor(mask[top:bottom, left:right]).float()[None, None]
        cover = adaptive_avg_pool2d(cover, self.side // 4).to(self.device)
        points = torch.cat([self.points(frame, one.point)[0] for one in clicks if one.point], 2)
        labels = torch.tensor([[[not one.exclude for one in clicks]]]).int().to(self.device)
        logits, _ = self._decode(frame, points, labels, False, SURE * (2 * cover - 1))
        return frame.paste(logits[0, 0])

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
        with self.computing():
            sparse, dense = model.get_prompt_embeddings(points, labels, input_masks=earlier)
            logits, qualities, *_ = model.mask_decoder(
                image_embeddings=coarse,
                image_positional_embeddings=model.get_image_wide_positional_embeddings(),
                sparse_prompt_embeddings=sparse,
                dense_prompt_embeddings=dense,
                multimask_output=several,
                high_resolution_features=fine,
            )
        return logits[0].float(), qualities[0].float()

    def redrawn(self, frame: Encoded, rough: Rle) -> tuple[Rle, float]:
        """Return SAM 2's outline of the object under a rough mask, and the IoU that it expects.

        If it sees no object, they are that mask and 0.5.
        """
        box = box_of(rough)
        masks = self.segment(frame, box, several=False) + self.segment(frame, box, several=True)
        overlaps = [mask_iou(mask, rough) for mask, _ in masks]
        return masks[np.argmax(overlaps)] if max(overlaps, default=0) > 0.5 else (rough, 0.5)

    def points(self, frame: Encoded, where: Where) -> tuple[Tensor, Tensor]:
        """Return a box or a point as the network reads it: [1, 1, P, 2] and labels [1, 1, P]."""
        corner, end = torch.tensor(frame.window).view(2, 2)
        points = (torch.tensor(where).float().view(-1, 2) - corner) * (self.side / (end - corner))
        labels = torch.tensor(POINT if len(points) == 1 else CORNERS, dtype=torch.int32)
        return points[None, None].to(self.device), labels[None, None].to(self.device)


class Track:
    """One object's memory in one direction of time; it does not grow with the video.

    A frame enters the memory when the next one is given. Until then `suppress` and `forget` may
    change what is remembered of it.
    """

    def __init__(self, sam: Sam2, frame: Encoded, prompt: Prompt, length: int) -> None:
        """Start at a prompt, for at most `length` frames including that one."""
        self.sam, self.steps, self.is_pending = sam, 0, False
        self._covered: list[np.ndarray] = []
        self._last: Rle | None = None
        self._prunes = sam.is_reduced and sam.device.type == "cpu"  # a GPU would have to wait
        # Pruning cuts off what moves beyond the kept cells, and a user has asked for this outline.
        self._prunes &= not prompt.by_user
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
            outline, quality = prompt.mask, 1.0
            if not isinstance(prompt, Outline):
                outline, quality = sam.redrawn(frame, outline)
            mask = decode(outline)[top:bottom, left:right]
            sam.processor.add_inputs_to_inference_session(self.session, 0, [0], input_masks=mask)
        self.advance(frame)
        if not where:  # a given mask is passed through, so the decoder's IoU says nothing of it
            self.confidence: Tensor = torch.full_like(self.confidence, quality)

    def advance(self, frame: Encoded) -> None:
        """Find the object in the next frame."""
        if self.is_pending:
            self._remember()
        features = {"vision_feats": frame.levels, "vision_pos_embeds": [frame.positions]}
        self.session.cache.cache_vision_features(self.steps, features)
        is_first, near = self.steps == 0, self._near(frame)
        self._find(frame, near)
        if near is not None:
            cells = self._cells()
            if (cells & near).sum() <= EXPECTED * cells.sum():
                self._find(frame, None)
        self.steps, self.is_pending = self.steps + is_first, not is_first
        if is_first:
            self._note_cells()

    def _near(self, frame: Encoded) -> np.ndarray | None:
        """Return the cells around the object in its memories and at its last place; None: all."""
        if not (self._covered and self._last and self.mask):
            return None
        cells = np.any(self._covered, 0)
        corner, end = np.reshape(frame.window, (2, 2))
        box = (np.reshape(box_of(self._last), (2, 2)) - corner) / (end - corner) * len(cells)
        left, top, right, bottom = box.clip(0).astype(int).ravel()
        cells[top : bottom + 1, left : right + 1] = True
        return binary_dilation(cells, np.ones((3, 3)))

    def _cells(self) -> np.ndarray:
        """Return the cells of the last level that the mask touches: bool [h, w]."""
        return (max_pool2d(self.logits[None].float(), 4)[0] > 0).numpy()

    def _note_cells(self) -> None:
        if self._prunes:
            self._last = self.mask
            self._covered.append(self._cells())
            del self._covered[1 : 1 - self.sam.model.num_maskmem]

    def _find(self, frame: Encoded, near: np.ndarray | None) -> None:
        model, ious = self.sam.model, []
        cells = frame.levels[-1][:, 0]
        focus = (
            nullcontext() if near is None else pruned_attention(model.memory_attention, cells, near)
        )
        # The network's output lacks the IoU that its decoder expects of the mask.
        hook = model.mask_decoder.register_forward_hook(lambda *call: ious.append(call[2][1].max()))
        with hook, focus, self.sam.computing():
            output = model(self.session, self.steps, run_mem_encoder=self.steps == 0)
        self.frame, self.logits = frame, output.pred_masks[0, 0]
        self.presence = output.object_score_logits.float().max()
        self.confidence = self.presence.sigmoid() * ious[0].float()
        """That the object is in the latest frame, times the expected IoU of its mask."""
        self.__dict__.pop("mask", None)

    def suppress(self, cells: Tensor) -> None:
        """Take cells of the latest frame, bool in the shape of `logits`, out of the mask."""
        self.logits = torch.where(cells & (self.logits > 0), -self.logits, self.logits)
        self.__dict__.pop("mask", None)

    def checkpoint(self) -> Callable[[], None]:
        """Return a function that takes back all frames which are given from now on."""
        outputs = self.session.output_dict_per_obj[0]
        state, memories = dict(vars(self), _covered=[*self._covered]), dict(outputs[RECENT])

        def restore() -> None:
            self.__dict__, outputs[RECENT] = state, memories

        return restore

    def forget(self) -> None:
        """Keep the latest frame out of the memory, so that it or an earlier one may follow."""
        self.is_pending = False

    @torch.inference_mode()
    def _remember(self) -> None:
        model, side = self.sam.model, self.sam.side
        cover = interpolate(self.logits[None, None].float(), side, mode="bilinear").sigmoid()
        cover = (
            cover * model.config.sigmoid_scale_for_mem_enc + model.config.sigmoid_bias_for_mem_enc
        )
        picture = self.frame.levels[-1].permute(1, 2, 0).unflatten(2, (side // 16, side // 16))
        with self.sam.computing():
            memory, positions = (
                one.flatten(2).permute(2, 0, 1) for one in model.memory_encoder(picture, cover)
            )
        if (hidden := model.occlusion_spatial_embedding_parameter) is not None:
            memory = memory + (self.presence <= 0) * hidden
        outputs = self.session.output_dict_per_obj[0][RECENT]
        outputs[self.steps].update(maskmem_features=memory.bfloat16(), maskmem_pos_enc=positions)
        self._note_cells()
        self.steps += 1
        outputs.pop(self.steps - LOOK_BACK, None)

    @cached_property
    def mask(self) -> Rle | None:
        """In the latest frame; None where the object is not seen. Reading it waits for a GPU."""
        return self.frame.paste(self.logits)


_load = lru_cache(maxsize=1)(Sam2)


def load_sam2(params: ZeroShotParams, device: torch.device, fast: bool = True) -> Sam2:
    """Return SAM 2, loaded once per process.

    Args:
        fast: where the parameters leave side and memory open, take ours instead of the published.
    """
    dtype = compute_of(params, device).dtype
    if is_best(params, device):
        return _load(params.sam2, None, None, False, device, dtype)
    return _load(params.sam2, params.sam2_side, params.sam2_memory, fast, device, dtype)
