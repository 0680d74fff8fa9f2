"""Try a user's base before its training, for what would otherwise fail only afterwards."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import torch
from torch import Tensor

from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.unrecorded import unrecorded
from losh.data.clips.batches import make_batch
from losh.data.clips.dataset import LoadedClip
from losh.errors import UserError, first_line, is_out_of_memory
from losh.inference.predictor import Predictor
from losh.inference.text_cache import TextCache
from losh.networks.losh.checkpoint import load_model, save_model
from losh.networks.losh.losh import LoSh
from losh.networks.losh.own_encoders import OwnBackbone, OwnTextEncoder
from losh.networks.losh.structures import FrameSizes, VideoFeats, size_of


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


def own_encoder_notes(model: LoSh, base: str) -> Iterator[str]:
    """Name the parameters that a base's own encoders ignore."""
    if isinstance(model.base.backbone, OwnBackbone):
        yield f"note: no effect of model.backbone here: {base} has its own"
    if isinstance(model.text_encoder, OwnTextEncoder):
        yield f"note: no effect of model.text_encoder here: {base} has its own"


def reloaded(model: LoSh, config: dict[str, Any], folder: Path) -> LoSh:
    """Write a model file below `folder`, and return the network that it loads as."""
    folder.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as temporary:
        save_model(path := Path(temporary, "model.safetensors"), model, config)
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
        UserError: the two differ, or the backbone has other strides than it declares.
    """
    device, base = next(model.parameters()).device, params.model.base
    gpus = [device] if device.type == "cuda" else []
    with torch.random.fork_rng(gpus):  # after its seed, a copy could draw the same unsaved tensors
        ours = _predict(model, clip)  # first, since a pass may add buffers to the file
    with torch.random.fork_rng(gpus):
        loaded = reloaded(model, config, folder).to(device)
        theirs = _predict(loaded, clip)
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
        if _reads_padded_words(loaded, clip):
            yield (
                f"warning: {base} reads the features of padded words. Evaluation and a frozen text "
                "encoder drop these, so its scores will be wrong. Mask them by `text.pad`, or "
                "return a `pad` that is all False from the text encoder"
            )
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


def _reads_padded_words(model: LoSh, clip: LoadedClip) -> bool:
    """Whether cached word features, which lack the padding's, change the masks or scores."""
    if not any(model.text_encoder.named_parameters()):  # it never trains, so all use the cache
        return False
    batch = make_batch([clip, clip], next(model.parameters()).device, model.base.window_format())
    texts, found = [*batch.long[0].split()[:1], *batch.long[1:]], []
    for is_cached in (True, False):
        torch.manual_seed(0)
        last = _predictor(model, clip, is_cached).run(batch.clips, texts, texts).long[-1]
        found.append((last.masks, last.scores))
    return any((a - b).norm() > 1e-3 * a.norm() for a, b in zip(*found, strict=True))


def _predictor(model: LoSh, clip: LoadedClip, caches_text: bool = True) -> Predictor:
    texts = TextCache(model.text_encoder, next(model.parameters()).device, caches_text)
    sides = clip.frames.shape[1:3]
    return Predictor(model, texts, InputSize(min(sides), max(sides)), torch.float32)


def _predict(model: LoSh, clip: LoadedClip, every_frame: bool = False) -> list[Tensor]:
    """Go from a clip to its masks; return the last sentence's scores and logits."""
    predictor = _predictor(model, clip)
    device, size = predictor.texts.device, size_of(clip.frames.shape[1:3])
    batch = make_batch([clip], device, model.base.window_format())
    clips = batch.clips
    if every_frame:
        clips = replace(clips, annotated=torch.arange(len(clip.frames), device=device)[None])
    torch.manual_seed(0)  # for a network that draws random numbers at inference
    output = predictor.run(clips, batch.long, batch.short)
    if isinstance(model.base.backbone, OwnBackbone):
        _require_strides(output.video)
    found, sizes = predictor.predictions(output)[-1], FrameSizes(output.video.size, size, size)
    predictor.masks(found, clips.annotated.shape[1] - 1, sizes, "a2d")
    return [found.scores, *found.logits]


def _require_strides(video: VideoFeats) -> None:
    """Refuse wrong strides, by which the consistency loss would warp to wrong places."""
    width, cells = video.size[1], [level.shape[-1] for level in video.levels]
    fits = len(cells) == len(video.strides) and all(
        abs(count - width / stride) <= max(1, count / 4)
        for count, stride in zip(cells, video.strides, strict=True)
    )
    if not fits:
        found = [round(width / count) for count in cells]
        raise UserError(
            f"the backbone declares the strides {video.strides}, but its maps have {found}",
            "Declare one for each map [M, C, h, w] that it returns",
        )
