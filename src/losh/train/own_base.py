"""Try a user's base before its training, for what would otherwise fail only afterwards."""

import math
from collections.abc import Collection, Iterator
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor

from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.compute import Compute
from losh.core.runtime.unrecorded import unrecorded
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import LoadedClip
from losh.errors import UserError, first_line, is_out_of_memory
from losh.inference.predictor import Predictor
from losh.inference.text_cache import TextCache
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.losh import LoSh
from losh.networks.losh.own_encoders import OwnBackbone, OwnTextEncoder
from losh.networks.losh.structures import InputFormat, VideoFeats, size_of

_MULTIPLE = "let the base's `input_format` return InputFormat(multiple=N), which pads the frames"


def require_levels(model: LoSh, params: Params) -> None:
    """Refuse, by a UserError, a level that the built backbone does not have."""
    base, levels = params.model.base, len(model.base.backbone.strides)
    is_read = params.train.losses.consistency and isinstance(model.base.backbone, OwnBackbone)
    if is_read and max(params.train.consistency.levels) >= levels:
        raise UserError(
            f"train.consistency.levels: the backbone of {base} has only levels 0 to {levels - 1}",
            "Name these",
            {"train.consistency.levels": [levels - 1]},
        )


def require_separate_encoders(model: LoSh) -> None:
    """Refuse, by a UserError, a weight of both encoders: freezing one would freeze the other."""
    of_text = {id(x) for x in model.text_encoder.parameters()}
    shared = [name for name, x in model.base.backbone.named_parameters() if id(x) in of_text]
    if shared and isinstance(model.text_encoder, OwnTextEncoder):
        raise UserError(
            f"{len(shared)} weights of the backbone, such as {shared[0]}, are also among the text "
            "encoder's layers",
            "Give each encoder only its own layers and parameters",
        )


def own_encoder_notes(model: LoSh, base: str, changed: Collection[str]) -> Iterator[str]:
    """Name those of the `changed` keys of params.yaml that a base's own encoders ignore."""
    own = {
        "model.backbone": isinstance(model.base.backbone, OwnBackbone),
        "model.text_encoder": isinstance(model.text_encoder, OwnTextEncoder),
    }
    for key in (key for key in changed if own.get(".".join(key.split(".")[:2]))):
        yield f"note: no effect of {key} here: {base} has its own"


def reloaded(model: LoSh, config: dict[str, Any], folder: Path) -> LoSh:
    """Write a model file below `folder`, and return the network that it loads as."""
    folder.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as temporary:
        save_model(path := Path(temporary, "model.safetensors"), model, config, probe=False)
        try:
            return load_model(path)[0]
        except UserError as error:  # its advice is for a file that the user has kept
            raise UserError(
                f"this base's model file would not load: {error.what.removeprefix(f'{path}: ')}",
                "Build the same layers each time. Register a buffer that a pass fills or resizes "
                "with persistent=False",
            ) from None


def try_saved_model(
    model: LoSh, params: Params, config: dict[str, Any], clip: LoadedClip, root: Path, folder: Path
) -> Iterator[str]:
    """Save and load a network, and mask a clip with both on its device; yield notes.

    An error in the base's own code keeps its traceback.

    Args:
        root: the stages' data folder.
        folder: for a temporary model file.

    Raises:
        UserError: the two differ, or see `_stride_warning`.
    """
    device, base = next(model.parameters()).device, params.model.base
    gpus = [device] if device.type == "cuda" else []
    with torch.random.fork_rng(gpus):  # after its seed, a copy could draw the same unsaved tensors
        ours, video = _predict(model, clip)  # first, since a pass may add buffers to the file
    with torch.random.fork_rng(gpus):
        loaded = reloaded(model, config, folder).to(device)
        theirs, _ = _predict(loaded, clip)
        if any((a - b).norm() > 1e-3 * a.norm() for a, b in zip(ours, theirs, strict=True)):
            raise UserError(
                f"{base} predicts other masks after it is saved and loaded",
                "Make all its layers attributes of the pipeline, and its random tensors persistent "
                "buffers. Keep its vocabulary fixed",
            )
        sample = clip.samples[0]  # an own vocabulary may know no other words
        if loaded.text_encoder.reads_padding(sample.long, device):
            yield (
                f"warning: the text encoder of {base} reads padding, so a sentence's masks depend "
                "on the others in its batch. Mask or pack its input"
            )
        yield from _try_odd_size(loaded, params, clip, video)
        if len(sample.annotated) == 1:
            yield (
                f"note: after the backbone, {base} gets one frame of these clips, so temporal "
                "layers there learn no motion (docs/method.md#which-frames-the-decoder-sees)"
            )
        try:
            _predict(loaded, clip, every_frame=True)
        except Exception as error:
            if not is_out_of_memory(error) and (names := _scored_as_videos(params, root)):
                error.add_note(f"{base} must mask several frames at once for {', '.join(names)}")
                raise
            yield (
                f"warning: {base} cannot mask several frames at once ({first_line(error)}). "
                "Whole videos and `losh predict` need that"
            )


def _scored_as_videos(params: Params, root: Path) -> list[str]:
    """Name the extracted datasets that are scored on several frames at once.

    The kind does not tell: that of a user's folder has either protocol, and may hold pictures.
    """
    folders = {name: root / "frames" / name for name in params.datasets}
    with unrecorded():  # no weight depends on it, so a changed test set must not retrain
        stores = {name: FrameStore(one) for name, one in folders.items() if one.is_dir()}
    return [
        name
        for name, store in stores.items()
        if store.index["protocol"] not in ("a2d", "refcoco")
        and any(x["split"] != "train" and x["usable_frames"] > 1 for x in store.videos.values())
    ]


def _predict(
    model: LoSh, clip: LoadedClip, every_frame: bool = False, padding: InputFormat | None = None
) -> tuple[list[Tensor], VideoFeats]:
    """Go from a clip to its masks; return the last sentence's scores and logits, and the maps."""
    device, size = next(model.parameters()).device, size_of(clip.frames.shape[1:3])
    texts = TextCache(model.text_encoder, device)
    predictor = Predictor(model, texts, InputSize(min(size), max(size)), Compute(texts.device))
    batch = make_batch([clip], device, model.base.padded(padding or model.base.window_format()))
    clips = batch.clips
    if every_frame:
        clips = replace(clips, annotated=torch.arange(len(clip.frames), device=device)[None])
    torch.manual_seed(0)  # for a network that draws random numbers at inference
    output = predictor.run(clips, batch.long, batch.short)
    found, sizes = predictor.predictions(output)[-1], batch.sizes(clip, size)
    predictor.masks(found, clips.annotated.shape[1] - 1, sizes, "a2d")
    return [found.scores, *found.logits], output.video


def _try_odd_size(model: LoSh, params: Params, clip: LoadedClip, usual: VideoFeats) -> set[str]:
    """Mask frames of an odd size that is not square, as a user's video may have; return warnings.

    Args:
        usual: the maps of the clip at its own size.
    """
    base, (height, width) = model.base, clip.frames.shape[1:3]
    # One above and one below a multiple: layers may round a size down or up.
    height = _padded(height) + 1
    width = min(_padded(max(width, height)) + 63, (params.train.long_side - 1) | 1)
    if height >= width:
        height = max(height - 128, width // 16 * 8 + 1)
    height, width = max(height, base.min_side), max(width, base.min_side)
    frames = F.interpolate(clip.frames.movedim(3, 1), (height, width)).movedim(1, 3)
    odd, warnings = replace(clip, frames=frames, features=()), set()
    formats = base.window_format(), base.input_format(False), base.input_format(True)
    for padding in {one.multiple: one for one in map(base.padded, formats)}.values():
        try:
            video = _predict(model, odd, padding=padding)[1]
        except Exception as error:
            video = usual
            if is_out_of_memory(error):  # the training, at its own size, may still fit
                warnings.add(f"note: memory ran out in a trial of {height} x {width} px")
            else:
                warnings.add(
                    f"warning: {params.model.base} cannot mask every video: it fails on {height} x "
                    f"{width} px ({first_line(error)}). If sides must be multiples of N, "
                    f"{_MULTIPLE}. If it takes one size only, resize the frames in the backbone's "
                    "`maps`"
                )
        if isinstance(base.backbone, OwnBackbone):
            _require_strides(video, usual, params)
            warnings.add(_stride_warning(video, usual, params))
    return warnings - {""}


def _require_strides(odd: VideoFeats, usual: VideoFeats, params: Params) -> None:
    """Refuse a map without a stride, and one that the consistency loss would warp wrongly.

    Only the `usual` maps decide, those of the data's own size.
    """
    if len(usual.levels) != len(usual.strides):
        raise _wrong_strides(usual)
    for level, stride in enumerate(usual.strides):
        if not stride or level not in _warped_levels(params):
            continue
        for cells, side in zip(usual.levels[level].shape[-2:], usual.size, strict=True):
            error = abs(cells - side / stride)
            may_pad = side <= cells * stride <= _padded(max(usual.size))
            is_far = error > max(1, cells / 4) and not may_pad
            if is_far or (error >= 1 and _is_resized(odd, usual, level)):
                raise _wrong_strides(usual)


def _stride_warning(odd: VideoFeats, usual: VideoFeats, params: Params) -> str:
    """Compare the `odd` maps' heights and widths with their strides; return a warning, or ""."""
    warning = ""
    for level, stride in enumerate(usual.strides):
        if not stride:
            continue
        size, is_resized = size_of(odd.levels[level].shape[-2:]), _is_resized(odd, usual, level)
        surplus = [cells - side / stride for cells, side in zip(size, odd.size, strict=True)]
        is_far = any(abs(x) > max(1, n / 4) for x, n in zip(surplus, size, strict=True))
        if min(surplus) < 0 and not (is_resized or is_far):
            warning = (
                f"warning: at stride {stride}, the backbone's map covers {size[0] * stride} x "
                f"{size[1] * stride} px of a frame of {odd.size[0]} x {odd.size[1]}, so masks are "
                f"stretched. Check the stride. If it drops what is left of N px, {_MULTIPLE}"
            )
        elif level in _warped_levels(params) and (is_resized or is_far or max(surplus) > 1):
            warning = warning or f"warning: {_wrong_strides(odd)}"
    return warning


def _warped_levels(params: Params) -> list[int]:
    return params.train.consistency.levels if params.train.losses.consistency else []


def _is_resized(odd: VideoFeats, usual: VideoFeats, level: int) -> bool:
    """Whether a map keeps its size although the frames differ by more than padding."""
    is_same = odd.levels[level].shape[-2:] == usual.levels[level].shape[-2:]
    return is_same and [*map(_padded, odd.size)] != [*map(_padded, usual.size)]


def _padded(side: int) -> int:
    return math.ceil(side / 64) * 64


def _wrong_strides(video: VideoFeats) -> UserError:
    height, width = video.size
    down = [round(height / level.shape[-2]) for level in video.levels]
    across = [round(width / level.shape[-1]) for level in video.levels]
    return UserError(
        f"the backbone declares the strides {[x or None for x in video.strides]}, but its maps "
        f"have {down} and {across} down and across a frame of {height} x {width} px",
        "Declare one for each map [M, C, h, w] that it returns. If it resizes the frames, declare "
        "None for each",
    )
