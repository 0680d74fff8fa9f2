"""Run the trained head through a video, and return its objects as tracks (ours)."""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np

from losh.core.media.resizing import resize_frame
from losh.core.media.tiles import whole_scale
from losh.core.media.videos import Video
from losh.core.runtime.progress import Progress
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.trained_head.instances import (
    guided_filter,
    hysteresis,
    smoothed_over_time,
    split_instances,
)
from losh.video_tool.trained_head.requests import MaskQuery, Request
from losh.video_tool.trained_head.scaling import at_scale
from losh.video_tool.trained_head.subjects import CORES
from losh.video_tool.trained_head.tiled_tracker import TiledTracker
from losh.video_tool.trained_head.tracks import Flow, Tracks, add_mask, empty_track

GAP = 0.02
"""Half the width of an object that may lie across another, as a share of the height of a frame
that is read whole."""


def detect(
    network: TiledTracker, record: dict[str, Any], video: Video, requests: Sequence[Request]
) -> tuple[dict[MaskQuery, Candidate], dict[MaskQuery, Tracks]]:
    """Return each query's mask as one object and, where a request needs that, as several."""
    likes = {one.query: one.like for one in requests if not one.is_whole}
    likes = dict.fromkeys(one.like for one in requests if one.like) | likes
    parts = {query: Tracks(video.count) for query in likes}
    wholes = {x: empty_track(video.count) for x in (*parts, *(r.query for r in requests))}
    pairs = sorted({pair for one in wholes for pair in (*one.shown, *one.excluded)})
    has_cores = record.get("cores")
    pairs += [CORES] * bool(parts and has_cores)
    network, size = at_scale(network, record, video), video.size
    zoom = max((network.tile_scale or 0) / whole_scale(size, network.predictor.input_size), 1)
    frames, flow = smoothed_over_time(network.start(video, pairs)), Flow(zoom)
    bar = Progress(frames, "mask frames", video.count, unit="frame", leave=False)
    for t, (image, objects) in enumerate(bar):
        image = resize_frame(image, size)  # pictures of a folder may differ by a pixel
        cell = math.ceil(size[0] / objects[0].logits[0].shape[1])  # in px
        radius = max(cell // 2, 1) if has_cores else cell
        maps = {pair: one.probability(size) for pair, one in zip(pairs, objects, strict=True)}
        masks, probabilities = {}, {one: one.probability(maps) for one in wholes}
        for query, probability in probabilities.items():
            mask = guided_filter(probability, image, radius) > network.predictor.threshold
            masks[query] = hysteresis(mask, probability)
            add_mask(wholes[query], t, masks[query], probability)
        moves = flow.add(image) if parts else np.empty(0)
        cores = maps[CORES] if CORES in maps else np.ones(size)
        for query, like in likes.items():
            kind = masks[like] if like else None
            labels = split_instances(masks[query], cores, kind, round(GAP * size[0] / zoom))
            parts[query].add(t, labels, probabilities[query], moves)
    for tracks in parts.values():
        tracks.finish()
    return wholes, parts
