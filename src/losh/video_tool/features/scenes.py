"""Stage compute_features for the base objects: true boxes, detections, and their embeddings."""

import gzip
import hashlib
import json
from collections.abc import Callable, Sequence
from functools import partial
from itertools import batched
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from safetensors.numpy import save

from losh.core.media.masks import box_of, decode
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.reuse.items import read_item
from losh.core.reuse.store import note_output
from losh.core.runtime.files import atomic_write, is_file, read_json
from losh.core.runtime.hashes import fingerprint, sha256_of
from losh.core.runtime.parallel import WorkerRequirements, map_items, map_parts
from losh.core.runtime.progress import Progress
from losh.data.clips.samples import read_expressions
from losh.data.sampling import draw
from losh.errors import UserError
from losh.networks.pretrained.frozen.store import SCENES
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.chooser.appearance import PROBES, captions_of, colour_shares
from losh.video_tool.chooser.scenes import VECTORS
from losh.video_tool.chooser.words import WordVectors, words_of
from losh.video_tool.features.detections import detect_pictures
from losh.video_tool.features.plan import scene_settings
from losh.video_tool.features.region_embeddings import BATCH, Embedder, read_embeddings
from losh.video_tool.pretrained.siglip import VIEWS

REQUIREMENTS = WorkerRequirements(min_items=16, gpu=True, memory=3.5)


def compute_scenes(name: str, params: Params, root: Path, items: dict[str, Path]) -> dict[str, str]:
    """Write the scenes of a dataset to data/features/<name>; return the digests of their files.

    A dataset without true boxes has none, and is scored on whole videos.

    Args:
        items: the folders in scratch of the finished `detections`, `looks` and `captions`.

    Raises:
        UserError: a training dataset has no true boxes, or weights or a picture cannot be read.
    """
    source, out = root / "raw" / name / "boxes.json", root / "features" / name
    if not is_file(source):
        if name in params.train.datasets and params.train.epochs > 0:
            raise UserError(
                f"model.base objects trains on boxes and classes, and {name} has none",
                "Train on refcoco, refcoco_plus or refcocog (`losh recipe losh_objects`)",
            )
        return {}
    own: Any = params.pipeline
    scenes, frames = (
        read_json(source, f"dvc repro download@{name}"),
        FrameStore(root / "frames" / name),
    )
    table = read_expressions(root / "short_text" / f"{name}.csv")
    scenes = {key: scenes[key] for key in sorted(set(table["video"]))}
    seen = [
        key
        for key, row in frames.videos.items()
        if row["split"] != "train" or (not scenes[key]["held_out"] and draw(key) < own.pictures)
    ]
    for split in sorted(set(table["split"]) - {row["split"] for row in frames.videos.values()}):
        print(
            f"note: {name} {split} has no picture, so only true boxes are scored. Add its pictures"
        )
    search, matching = scene_settings(params)
    embedder, pictures = Embedder(matching, own.crop_side), frames.root.absolute()
    found = {key: items["detections"] / f"{_digest(frames.frame(key, 0))}.json" for key in seen}
    missing = [task for task in found.items() if read_item(task[1]) is None]
    _run(partial(detect_pictures, search, pictures), missing, f"objects {name}")
    stems = {key: fingerprint(path.stem, sha256_of(path)) for key, path in found.items()}
    files = {
        view: {key: items["looks"] / f"{stem}.{view}.safetensors" for key, stem in stems.items()}
        for view in VIEWS
    }
    for view, paths in files.items():
        unseen = [(key, found[key], x) for key, x in paths.items() if read_item(x) is None]
        _run(partial(embedder.pictures, pictures, view), unseen, f"{view} {name}")
    unscored = table[[not scenes[key]["held_out"] for key in table["video"]]]
    # The training's texts come first: a vector's last bits depend on the others in its batch.
    own_captions, embedded = (
        _captions(rows[rows["video"].isin(seen)], embedder, items["captions"], name)
        for rows in (unscored, table)
    )
    captions = {text: read_embeddings(path)[0] for text, path in embedded.items()}
    regions = [np.zeros((0, len(VIEWS), len(captions[PROBES[0]])), np.float16)]
    first = 0
    for key in seen:
        image, rows = frames.frame(key, 0), read_item(found[key])
        scenes[key]["regions"] = [_measured(one, image, first + i) for i, one in enumerate(rows)]
        regions.append(np.stack([read_embeddings(paths[key]) for paths in files.values()], 1))
        first += len(rows)
    if empty := [key for key in seen if not scenes[key]["regions"]]:
        print(
            f"note: no object is detected in {len(empty)} picture(s) of {name}, such as "
            f"{empty[0]}; scores count them as wrong. Lower zero_shot.threshold to find more"
        )
    encoder = WordVectors(find_weights(params.model.text_encoder, "model.text_encoder"))
    training = {"captions": [*own_captions], "words": [*_words(unscored, scenes, encoder)]}
    words = _words(table, scenes, encoder)
    listed = {"scenes": scenes, "captions": [*captions], "words": [*words], "training": training}
    vectors = {
        "regions": np.concatenate(regions),
        "captions": np.stack(list(captions.values())),
        "words": np.stack(list(words.values())).astype(np.float16),
    }
    packed = gzip.compress(json.dumps(listed).encode(), compresslevel=1, mtime=0)
    for file, data in ((SCENES, packed), (VECTORS, save(vectors))):
        with atomic_write(out / file) as part:
            part.write_bytes(data)
    looks = [path for paths in files.values() for path in paths.values()]
    used = {"detections": [*found.values()], "looks": looks, "captions": [*embedded.values()]}
    for kind, folder in items.items():
        note_output(folder, used[kind], merged_into=out / SCENES)
    return {file: sha256_of(out / file) for file in (SCENES, VECTORS)}


def _run(work: Callable[[Sequence[Any]], list[None]], pictures: Sequence[Any], title: str) -> None:
    with map_parts(work, pictures, REQUIREMENTS) as done:
        list(Progress(done, title, len(pictures), unit="picture"))


def _digest(image: np.ndarray) -> str:
    return fingerprint(image.shape, hashlib.sha256(image.tobytes()).hexdigest())


def _captions(table: pd.DataFrame, embedder: Embedder, items: Path, name: str) -> dict[str, Path]:
    """Embed the captions of a table's sentences; return each one's item."""
    sentences = {*table["text"], *table["short_text"]}
    texts = sorted({*PROBES, *(one for text in sentences for one in captions_of(text))})
    files = {text: items / f"{fingerprint(text)}.safetensors" for text in texts}
    missing = [task for task in files.items() if read_item(task[1]) is None]
    batches = [*batched(missing, BATCH, strict=False)]
    with map_items(embedder.captions, batches, REQUIREMENTS) as done:
        list(Progress(done, f"captions {name}", len(batches), unit="batch"))
    return files


def _measured(region: dict[str, Any], image: np.ndarray, row: int) -> dict[str, Any]:
    """Return a region as `Scene.regions` has it."""
    mask, (height, width) = decode(region["mask"]), image.shape[:2]
    box = np.divide(box_of(region["mask"]), (width, height, width, height))
    return {
        "label": region["label"],
        "confidence": round(region["confidence"], 4),
        "box": box.round(4).tolist(),
        "area": float(mask.mean()),
        "colours": colour_shares(image, mask).astype(float).round(3).tolist(),
        "row": row,
    }


def _words(
    table: pd.DataFrame, scenes: dict[str, Any], vectors: WordVectors
) -> dict[str, np.ndarray]:
    """Add the words and classes of a table's sentences and scenes; return all that are known."""
    labels = {label for key in {*table["video"]} for _, label, _ in scenes[key]["objects"]}
    vectors.add({*labels, *words_of(" ".join(table["text"]))})
    return vectors.known
