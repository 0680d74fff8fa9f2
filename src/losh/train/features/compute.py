"""Stage compute_features: the frozen encoders' features of a dataset's frames and sentences.

Finished items wait in scratch/compute_features/, named by their pixels or words and by the
encoder. So a killed run continues, and datasets and experiments share what they have in common.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterator, Sequence
from functools import lru_cache, partial
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.params import BackboneParams, Params
from losh.core.runtime.files import atomic_write, link, resolve_in_repo, sha256_of, write_json
from losh.core.runtime.layout import PACKAGE
from losh.core.runtime.machine import pick_device, pick_precision
from losh.core.runtime.parallel import WorkerRequirements, map_items, map_parts
from losh.core.runtime.progress import Progress
from losh.core.runtime.stage import SCRATCH, fingerprint, keep_newest
from losh.data.clips.samples import fold_text, read_expressions
from losh.errors import UserError
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import Weights, text_weights
from losh.train.features.plan import Wanted, input_size, recipes, video_bytes, wanted_frames

if TYPE_CHECKING:
    from torch import Tensor

    from losh.networks.pretrained.frozen.text import TextTower
    from losh.networks.pretrained.frozen.vision import FrameEncoders

REQUIREMENTS = WorkerRequirements(min_items=32, gpu=True, memory=3.0)
KEPT = 3
"""Encoders and sizes whose items stay in scratch: those used last."""
SCENE_CODE = {
    "detections": (
        *(
            "train/features/detections.py",
            "masking/candidates/proposals.py",
            "masking/candidates/close_ups.py",
        ),
        *("networks/pretrained/detectors.py", "networks/pretrained/sam2.py"),
    ),
    "looks": ("train/features/looks.py", "networks/pretrained/siglip.py"),
    "captions": ("train/features/looks.py", "networks/pretrained/siglip.py"),
}
"""The kinds of items of a scene -> the files that compute them."""
BATCH = 16
"""Frames that are sent to the device, and fetched from it, at once."""
Task = tuple[str, Wanted, Path]
"""A video, its frames, and its file in scratch."""


def compute_features(
    name: str, params: Params, root: Path = Path("data"), scratch: Path = SCRATCH
) -> dict[str, Any]:
    """Write data/features/<name> and return its index; without frozen encoders it is empty.

    Raises:
        UserError: an encoder cannot be fetched or loaded, a frame cannot be read, or the disk is
            too small.
    """
    out, wanted = root / "features" / name, recipes(params)
    items = resolve_in_repo(scratch / "compute_features").absolute()
    shutil.rmtree(out, ignore_errors=True)
    index: dict[str, Any] = {"recipes": wanted, "videos": {}, "sentences": []}
    if "frames" in wanted:
        recipe = wanted["frames"], params.train.cache_precision
        folder = _items_folder(items / "frames", recipe, "networks/pretrained/frozen/vision.py")
        index["videos"] = _videos(FrameStore(root / "frames" / name), params, folder, out)
    if "text" in wanted and (weights := text_weights(params.model.text_encoder)):
        table = read_expressions(root / "short_text" / f"{name}.csv")
        index["sentences"] = sorted({*map(fold_text, [*table["text"], *table["short_text"]])})
        folder = _items_folder(items / "text", wanted["text"], "networks/pretrained/frozen/text.py")
        index["sentences_sha256"] = _sentences(index["sentences"], weights, folder, out)
    if "scenes" in wanted:
        from losh.train.features.scenes import compute_scenes  # imports the detectors

        folders = {
            kind: _items_folder(items / kind, wanted["scenes"][kind], *code)
            for kind, code in SCENE_CODE.items()
        }
        index["scenes"] = compute_scenes(name, params, root, folders, _is_whole)
    write_json(out / "index.json", index)
    return index


def _items_folder(parent: Path, recipe: Any, *modules: str) -> Path:
    """Make the folder of a recipe's items; these files of the package compute them."""
    code = [
        sha256_of(PACKAGE / name) for name in (*modules, "networks/pretrained/frozen/weights.py")
    ]
    folder = parent / fingerprint(recipe, code, version("torch"), version("transformers"))
    folder.mkdir(parents=True, exist_ok=True)
    os.utime(folder)
    keep_newest([path for path in parent.iterdir() if path.is_dir()], KEPT)
    return folder


def _videos(frames: FrameStore, params: Params, items: Path, out: Path) -> dict[str, str]:
    """Encode the videos that `items` lacks and link all into `out`; return their digests."""
    from losh.networks.pretrained.frozen.store import video_file

    size, recipe = input_size(params), VisionRecipe(params.model.backbone)
    finished, needed = set(items.iterdir()), 0
    targets, missing = {}, list[Task]()
    for video, wanted in wanted_frames(frames.index).items():
        images = [_resized(frames, video, t, size) for t in wanted]
        pixels = [(image.shape, hashlib.sha256(image.tobytes()).hexdigest()) for image in images]
        targets[video] = items / f"{fingerprint(wanted, pixels)}.safetensors"
        if not (targets[video] in finished and _is_whole(targets[video])):
            missing.append((video, wanted, targets[video]))
            needed += video_bytes(recipe, images[0].shape[:2], wanted)
    if needed > (free := shutil.disk_usage(items).free):
        raise UserError(
            f"the features of {out.name} need {needed / 1e9:.1f} GB more, and the disk has "
            f"{free / 1e9:.1f} GB free",
            "Make room, or set train.cache_features to false; finished videos are kept",
        )
    backbone, precision = params.model.backbone.model_dump_json(), params.train.cache_precision
    work = partial(_encode_videos, frames.root.absolute(), backbone, precision, size)
    with map_parts(work, missing, REQUIREMENTS) as done:
        list(Progress(done, f"features {out.name}", len(missing), unit="video"))
    for video, target in targets.items():
        link(target, video_file(out, video))
    return {video: sha256_of(target) for video, target in targets.items()}


def _resized(frames: FrameStore, video: str, t: int, size: InputSize) -> np.ndarray:
    row = frames.videos[video]
    return size.resize(frames.frame(video, t), size.size_of(row["height"], row["width"]))


def _encode_videos(
    root: Path, backbone: str, precision: str, size: InputSize, tasks: Sequence[Task]
) -> list[None]:
    from losh.networks.pretrained.frozen.vision import normalised

    frames, device = FrameStore(root), pick_device()
    for video, wanted, target in tasks:
        encoders, tensors = _frame_encoders(backbone, precision, target.parent), dict[str, Any]()
        for annotated, batch in _batches(wanted):
            images = np.stack([_resized(frames, video, t, size) for t in batch])
            for i, part in enumerate(encoders.encode(normalised(images, device), annotated)):
                tensors |= {f"{i}/{t}": x.clone() for t, x in zip(batch, part.cpu(), strict=True)}
        _save(target, tensors)
    return [None] * len(tasks)


def _batches(wanted: Wanted) -> Iterator[tuple[bool, list[int]]]:
    """Yield a video's frames in batches, each with whether its frames are annotated."""
    for annotated in (True, False):
        frames = [t for t in wanted if wanted[t] == annotated]
        for start in range(0, len(frames), BATCH):
            yield annotated, frames[start : start + BATCH]


def _sentences(sentences: list[str], weights: Weights, items: Path, out: Path) -> str:
    """Encode the sentences that `items` lacks and write all to `out`; return the file's digest."""
    from safetensors.torch import load_file

    from losh.networks.pretrained.frozen.store import SENTENCES

    tasks = [(text, items / f"{fingerprint(text)}.safetensors") for text in sentences]
    missing = [task for task in tasks if not _is_whole(task[1])]
    with map_items(partial(_encode_sentence, weights), missing, REQUIREMENTS) as done:
        list(Progress(done, f"features {out.name}", len(missing), unit="sentence"))
    _save(out / SENTENCES, {str(i): load_file(task[1])["text"] for i, task in enumerate(tasks)})
    return sha256_of(out / SENTENCES)


def _encode_sentence(weights: Weights, task: tuple[str, Path]) -> None:
    text, target = task
    _save(target, {"text": _text_tower(weights, target.parent).encode(text, pick_device())})


# Once per process. `items` stands for the weights: a cluster's worker may outlive their files.
@lru_cache(maxsize=1)
def _frame_encoders(backbone: str, precision: str, items: Path) -> FrameEncoders:
    from losh.networks.pretrained.frozen.vision import FrameEncoders

    recipe = VisionRecipe(BackboneParams.model_validate_json(backbone))
    return FrameEncoders(recipe, pick_precision(precision, pick_device()))


@lru_cache(maxsize=1)
def _text_tower(weights: Weights, items: Path) -> TextTower:
    from losh.networks.pretrained.frozen.text import TextTower

    return TextTower(weights)


def _is_whole(path: Path) -> bool:
    """Whether an item is there and not cut: damage to its link in data/ is damage to it."""
    from safetensors import SafetensorError, safe_open

    try:
        with safe_open(path, "np"):
            return True
    except (OSError, SafetensorError):
        return False


def _save(path: Path, tensors: dict[str, Tensor]) -> None:
    from safetensors.torch import save

    try:
        with atomic_write(path) as part:
            part.write_bytes(save({name: x.cpu().contiguous() for name, x in tensors.items()}))
    except OSError as error:
        what = f"{path.parent} cannot be written ({error.strerror})"
        raise UserError(what, "Make room; finished features are kept") from None
