"""A made-up folder data/ with the sizes of a training's datasets, in the stages' own formats."""

import json
import zipfile
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import cycle, islice
from pathlib import Path
from statistics import median_high
from typing import Any

import cv2
import numpy as np
import pandas as pd

from losh.core.media.masks import encode_mask
from losh.core.media.stores import FrameStore
from losh.core.params import MovingShapesParams, Params
from losh.core.runtime.files import add_to_zip, atomic_write, link, write_json
from losh.core.runtime.hashes import sha256_of
from losh.data.clips.samples import protocol_of, read_expressions
from losh.data.datasets.reader import reader_class
from losh.data.flow.compute import neighbour_pairs, write_fields
from losh.errors import UserError

_ACTIONS = {"jump": "jumping over", "run": "running past"}
"""Two of JHMDB's, so that `train.augmentation.pairs` finds partners."""


@dataclass(frozen=True)
class TypicalVideo:
    """What decides the cost of a dataset's clips. The defaults are Refer-YouTube-VOS's."""

    height: int = 720
    width: int = 1280
    objects: int = 2
    sentences: int = 4
    protocol: str = "youtube_vos"


_TYPICAL = {
    "a2d_sentences": TypicalVideo(320, 568, 2, 2),
    "jhmdb_sentences": TypicalVideo(240, 320, 1, 1),
    "jhmdb_pairs": TypicalVideo(240, 640, 2, 2),
    "mevis": TypicalVideo(objects=4, sentences=14),
    "refer_davis17": TypicalVideo(480, 854, 2, 8),
    **dict.fromkeys(("refcoco", "refcoco_plus"), TypicalVideo(480, 640, 3, 7)),
    "refcocog": TypicalVideo(480, 640, 2, 4),
}


def typical_video(name: str, params: Params, data: Path) -> TypicalVideo:
    """Return the median training video of a dataset in `data`, or else that of its kind."""
    dataset = params.datasets[name]
    with suppress(UserError):
        store = FrameStore(data / "frames" / name)
        counts = Counter(read_expressions(data / "short_text" / f"{name}.csv")["video"])
        rows = {v: row for v, row in store.videos.items() if row["split"] == "train" and counts[v]}
        if rows:
            return TypicalVideo(
                *median_high((row["height"], row["width"]) for row in rows.values()),
                max(
                    1,
                    median_high(len(set().union(*x["instances"].values())) for x in rows.values()),
                ),
                median_high(counts[video] for video in rows),
                protocol_of(store.index, "train"),
            )
    if isinstance(dataset, MovingShapesParams):
        return TypicalVideo(dataset.height, dataset.width, 3, 3, "a2d")
    video = _TYPICAL.get(dataset.kind, TypicalVideo())
    if dataset.kind == "folder":  # its protocol follows from its masks
        return video
    return replace(video, protocol=reader_class(dataset.kind)(name, dataset.kind, data).protocol)


def write_dataset(root: Path, name: str, params: Params, video: TypicalVideo, count: int) -> None:
    """Write the frames, masks, flow and sentences of `count` training videos, which are alike."""
    length = 1 if video.protocol == "refcoco" else 2 * max(params.frames.window, 2)
    stored = [*range(length)]
    annotated = [length // 2] if video.protocol == "a2d" else stored
    actions = {f"{i}_{one}_": one for i, one in enumerate(islice(cycle(_ACTIONS), count))}

    frames = root / "frames" / name
    _write_video(frames / "video", video, stored, annotated)
    row = {"split": "train", "num_frames": length, "usable_frames": length, "stored": stored}
    row |= {"height": video.height, "width": video.width, "annotated": annotated}
    row["instances"] = {str(t): [*map(str, range(video.objects))] for t in annotated}
    row["sha256"] = sha256_of(frames / "video")
    index: dict[str, Any] = {"name": name, "kind": params.datasets[name].kind}
    index |= {"protocol": video.protocol, "window": params.frames.window}
    _write_store(frames, ".zip", index | {"videos": dict.fromkeys(actions, row)})

    flow, neighbours = root / "flow" / name, params.flow.neighbours
    pairs = [x for a, b in neighbour_pairs(annotated, stored, neighbours) for x in ((a, b), (b, a))]
    write_fields(flow / "video", dict.fromkeys(pairs, np.zeros((2, 8, 8), np.int16)))
    rows = {clip: {"pairs": sorted(pairs)} for clip in actions}
    _write_store(flow, ".h5", {"neighbours": neighbours, "videos": rows})

    sentences = [
        {
            **{"split": "train", "video": clip, "expression_id": i, "expression_set": "made_up"},
            "instance": i % video.objects,
            "text": f"the red circle that is {_ACTIONS[action]} a small green square",
            "short_text": "the red circle",
        }
        for clip, action in actions.items()
        for i in range(video.sentences)
    ]
    with atomic_write(root / "short_text" / f"{name}.csv") as part:
        pd.DataFrame(sentences).to_csv(part, index=False)


def _write_video(path: Path, video: TypicalVideo, stored: list[int], annotated: list[int]) -> None:
    """Write a still of smooth noise, whose objects are boxes side by side."""
    size = video.height, video.width
    noise = np.random.default_rng(0).integers(256, size=(9, 16, 3), dtype=np.uint8)
    picture = cv2.imencode(".jpg", cv2.resize(noise, size[::-1]))[1].tobytes()
    labels = np.full(size, -1)
    labels[size[0] // 4 : -size[0] // 4] = np.arange(size[1]) * video.objects // size[1]
    runs = {i: encode_mask(labels == i)["counts"] for i in range(video.objects)}
    masks = json.dumps({"size": size, "instances": runs}).encode()
    with atomic_write(path) as part, zipfile.ZipFile(part, "w") as archive:
        for t in stored:
            add_to_zip(archive, f"frames/{t:06d}.jpg", picture)
        for t in annotated:
            add_to_zip(archive, f"masks/{t:06d}.json", masks)


def _write_store(folder: Path, suffix: str, index: dict[str, Any]) -> None:
    for name in index["videos"]:
        link(folder / "video", folder / f"{name}{suffix}")
    write_json(folder / "index.json", index)
