"""Stage compute_features: the frozen encoders' features of a dataset's frames and sentences.

Finished items wait in scratch/compute_features/, named by their pixels or words and by the
encoder. So a killed run continues, and datasets and experiments share what they have in common.
"""

import hashlib
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import batched
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.media.resizing import InputSize
from losh.core.media.stores import FrameStore
from losh.core.media.tiles import Tiling
from losh.core.params import BackboneParams, Params, ZeroShotParams
from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.code import imported_code
from losh.core.reuse.store import note_output, shared_items
from losh.core.reuse.video_cache import VideoCache, gather_output
from losh.core.runtime.files import atomic_write, resolve_in_repo, write_json
from losh.core.runtime.hashes import fingerprint, sha256_of
from losh.core.runtime.layout import PACKAGE, SCRATCH
from losh.core.runtime.locks import keep_newest
from losh.core.runtime.machine import pick_device
from losh.core.runtime.parallel import WorkerRequirements
from losh.data.clips.samples import fold_text, read_expressions
from losh.data.clips.scale import video_scales
from losh.errors import UserError
from losh.model_kinds import kind_of
from losh.networks.pretrained.frozen.recipe import VisionRecipe
from losh.networks.pretrained.frozen.weights import Weights, text_weights
from losh.train.features.plan import (
    Wanted,
    caches_frames,
    input_size,
    recipes,
    video_bytes,
    wanted_frames,
)

if TYPE_CHECKING:
    from torch import Tensor

    from losh.core.runtime.compute import Compute
    from losh.networks.pretrained.frozen.text import TextTower
    from losh.networks.pretrained.frozen.vision import FrameEncoders

REQUIREMENTS = WorkerRequirements(min_items=32, gpu=True, memory=3.0)
KEPT = 3
"""Encoders and sizes whose items stay in scratch: those used last."""
BATCH = 16
"""Frames that are sent to the device, and fetched from it, at once."""
MOST_BYTES = 3e9
"""Of a video in tiles that is cached: its file is written at once. A larger one is encoded when it
is read."""


@dataclass(frozen=True)
class _Video:
    name: str
    wanted: Wanted
    target: Path


@dataclass(frozen=True)
class _Sentence:
    text: str
    target: Path


def compute_features(
    name: str, params: Params, root: Path = Path("data"), scratch: Path = SCRATCH
) -> dict[str, Any]:
    """Write data/features/<name> and return its index; without frozen encoders it is empty.

    Raises:
        UserError: an encoder cannot be fetched or loaded, a frame cannot be read, or the disk is
            too small.
    """
    asked = params.train.cache_precision if caches_frames(params) or params.caches_scenes else None
    params = _settled(params) if asked else params
    out, wanted = root / "features" / name, recipes(params)
    items = resolve_in_repo(scratch / "compute_features").absolute()
    shutil.rmtree(out, ignore_errors=True)
    index: dict[str, Any] = {"recipes": wanted, "videos": {}, "sentences": []}
    if not wanted:
        print(f"compute_features: nothing to do for {name}, as this run caches no frozen encoder")
    if asked == "auto":
        index["cache_precision"] = params.train.cache_precision
        print(f"features {name}: train.cache_precision auto is {index['cache_precision']} here")
    kind_of(params).part("features", _cache_encoders)(name, params, root, items, index)
    return index


def _cache_encoders(
    name: str, params: Params, root: Path, items: Path, index: dict[str, Any]
) -> None:
    """Compute what the index's `recipes` ask for, add it to the index, and write that."""
    out, wanted = root / "features" / name, index["recipes"]
    if "frames" in wanted:
        recipe = wanted["frames"], params.train.cache_precision
        frames = FrameStore(root / "frames" / name)
        with items_folder(name, items / "frames", recipe, _frozen_code("vision.py")) as videos:
            index["videos"] = _videos(frames, params, videos, out)
        if scales := _scales(frames, params):
            index["scales"] = scales
    if "text" in wanted and (weights := text_weights(params.model.text_encoder)):
        table = read_expressions(root / "short_text" / f"{name}.csv")
        index["sentences"] = sorted({*map(fold_text, [*table["text"], *table["short_text"]])})
        with items_folder(name, items / "text", wanted["text"], _frozen_code("text.py")) as folder:
            index["sentences_sha256"] = _sentences(index["sentences"], weights, folder, out)
    write_json(out / "index.json", index)
    if "frames" in wanted:
        gather_output(out, videos)


def _settled(params: Params) -> Params:
    """Replace `auto` by what this machine takes: items of two machines must not mix."""
    quality = params.zero_shot.quality if params.caches_scenes else None
    if "auto" not in (params.train.cache_precision, quality):
        return params
    from losh.networks.pretrained.computing import settled

    asked = ZeroShotParams(precision=params.train.cache_precision, quality=quality)
    networks = settled(asked, pick_device())
    train = params.train.model_copy(update={"cache_precision": networks.precision})
    zero_shot = params.zero_shot.model_copy(update={"quality": networks.quality})
    return params.model_copy(update={"train": train, "zero_shot": zero_shot})


def _frozen_code(module: str) -> set[str]:
    encoder = PACKAGE / "networks" / "pretrained" / "frozen" / module
    return {Path(__file__).relative_to(PACKAGE).as_posix(), *imported_code([encoder])}


@contextmanager
def items_folder(dataset: str, parent: Path, recipe: Any, code: set[str]) -> Iterator[Path]:
    """Make and lock the folder of a recipe's items; these files of the package compute them."""
    mark = cache_key("compute_features", dataset, only=code).digest(recipe)
    with shared_items(parent / mark) as folder:
        keep_newest({*parent.glob("*/")} - {folder}, KEPT - 1)
        yield folder


def _scales(frames: FrameStore, params: Params) -> dict[str, float]:
    asked = params.train.scale if params.fallback_model else None
    return video_scales(frames, input_size(params), asked)


def _videos(frames: FrameStore, params: Params, items: Path, out: Path) -> dict[str, str]:
    """Encode the videos that `items` lacks and link all into `out`; return their digests."""
    from losh.networks.pretrained.frozen.store import VIDEOS

    size, recipe = input_size(params), VisionRecipe(params.model.backbone)
    cache, needed = VideoCache("compute_features", out.name, out, items), 0
    targets, missing, scales = {}, list[_Video](), _scales(frames, params)
    for video, wanted in wanted_frames(frames.index, params).items():
        row, scale = frames.videos[video], scales.get(video)
        if scale and row["split"] == "train" and not params.train.losses.consistency:
            wanted = {t: True for t in wanted if wanted[t]}
        tiling = Tiling.of((row["height"], row["width"]), size, scale)
        cached = len(tiling) * video_bytes(recipe, tiling.tile, wanted)
        if scale and cached > MOST_BYTES:
            print(f"features {out.name}: {video} has too many tiles to cache, so it will be slow")
            continue
        images = (_tiles(frames, video, t, size, scale) for t in wanted)
        pixels = [(image.shape, hashlib.sha256(image.tobytes()).hexdigest()) for image in images]
        targets[video] = items / f"{fingerprint(wanted, pixels)}.safetensors"
        if not cache.is_finished(targets[video]):
            missing.append(_Video(video, wanted, targets[video]))
            needed += cached
    if needed > (free := shutil.disk_usage(items).free):
        raise UserError(
            f"the features of {out.name} need {needed / 1e9:.1f} GB more, and the disk has "
            f"{free / 1e9:.1f} GB free",
            "Make room, or set train.cache_features to false; finished videos are kept",
        )
    backbone, precision = params.model.backbone.model_dump_json(), params.train.cache_precision
    work = partial(_encode_videos, frames.root.absolute(), backbone, precision, size, scales)
    cache.compute(work, missing, len(targets), REQUIREMENTS)
    cache.link(targets, ".safetensors", VIDEOS)
    return {video: cache.rows[target]["sha256"] for video, target in targets.items()}


def _tiles(
    frames: FrameStore, video: str, t: int, size: InputSize, scale: float | None
) -> np.ndarray:
    """Return uint8 [n, h, w, 3]; without a scale the whole frame is the one tile."""
    row = frames.videos[video]
    return Tiling.of((row["height"], row["width"]), size, scale).cut(frames.frame(video, t), size)


def _encode_videos(
    root: Path,
    backbone: str,
    precision: str,
    size: InputSize,
    scales: dict[str, float],
    tasks: Sequence[_Video],
) -> Iterator[dict[str, str]]:
    from losh.networks.pretrained.frozen.vision import normalised

    frames, compute = FrameStore(root), _compute(precision)
    for task in tasks:
        video, target = task.name, task.target
        encoders, tensors = _frame_encoders(backbone, precision, target.parent), dict[str, Any]()
        for annotated, batch in _batches(task.wanted, 1 if video in scales else BATCH):
            images = np.stack([_tiles(frames, video, t, size, scales.get(video)) for t in batch])
            with compute.switches():
                parts = encoders.encode(normalised(images, compute.device), annotated)
            for i, part in enumerate(parts):
                sheets = zip(batch, part.cpu().flatten(1, 2), strict=True)
                tensors |= {f"{i}/{t}": x.clone() for t, x in sheets}
        yield {"sha256": _save(target, tensors)}


def _batches(wanted: Wanted, most: int) -> Iterator[tuple[bool, list[int]]]:
    """Yield a video's frames in batches, each with whether its frames are annotated."""
    for annotated in (True, False):
        frames = [t for t in wanted if wanted[t] == annotated]
        for batch in batched(frames, most, strict=False):
            yield annotated, [*batch]


def _sentences(sentences: list[str], weights: Weights, items: Path, out: Path) -> str:
    """Encode the sentences that `items` lacks and write all to `out`; return the file's digest."""
    from safetensors.torch import load_file

    from losh.networks.pretrained.frozen.store import SENTENCES

    tasks = [_Sentence(text, items / f"{fingerprint(text)}.safetensors") for text in sentences]
    cache = VideoCache("compute_features", out.name, out, items)
    missing = [task for task in tasks if not cache.is_finished(task.target)]
    cache.compute(
        partial(_encode_sentences, weights), missing, len(tasks), REQUIREMENTS, "sentence"
    )
    merged = {str(i): load_file(task.target)["text"] for i, task in enumerate(tasks)}
    digest = _save(out / SENTENCES, merged)
    note_output(items, (task.target for task in tasks), merged_into=out / SENTENCES)
    return digest


def _encode_sentences(weights: Weights, tasks: Sequence[_Sentence]) -> Iterator[dict[str, str]]:
    compute = _compute("fp32")
    for task in tasks:
        with compute.switches():
            features = _text_tower(weights, task.target.parent).encode(task.text, compute.device)
        yield {"sha256": _save(task.target, {"text": features})}


def _compute(precision: str) -> "Compute":
    """Return how a worker computes. The stage has no parameter of TF32, and keeps PyTorch's."""
    from losh.core.runtime.compute import Compute

    return Compute.choose(precision, "convolutions")


# Once per process. `items` stands for the weights: a cluster's worker may outlive their files.
@lru_cache(maxsize=1)
def _frame_encoders(backbone: str, precision: str, items: Path) -> "FrameEncoders":
    from losh.networks.pretrained.frozen.vision import FrameEncoders

    recipe = VisionRecipe(BackboneParams.model_validate_json(backbone))
    return FrameEncoders(recipe, _compute(precision).dtype)


@lru_cache(maxsize=1)
def _text_tower(weights: Weights, items: Path) -> "TextTower":
    from losh.networks.pretrained.frozen.text import TextTower

    return TextTower(weights)


def _save(path: Path, tensors: "dict[str, Tensor]") -> str:
    """Write tensors; return the file's digest."""
    from safetensors.torch import save_file

    with atomic_write(path) as part:
        save_file({name: x.cpu().contiguous() for name, x in tensors.items()}, part)
    return sha256_of(path)
