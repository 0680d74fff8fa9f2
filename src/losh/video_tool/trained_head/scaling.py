"""At which scale the head reads a video, and whether it is then in the training's domain (ours).

A frame that is larger than those of the training shows a wider field, or the same view in more
pixels. Its size cannot tell which. So both scales are tried, and the one stands at which the frame
looks more like the training frames.
"""

import math
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from losh.core.media.tiles import Tiling, likely_scales, whole_scale
from losh.core.media.videos import Size, StoredVideo, Video, measures_of
from losh.video_tool.trained_head.domain_shift import (
    TrainingDomain,
    frame_embedding,
    max_similarity,
)
from losh.video_tool.trained_head.tiled_tracker import TiledTracker

FAR = 0.5
"""A model that does not know its training's scale has a note for frames that shrink below this."""
CLEARLY = 0.85
"""A scale that training did not have is taken below this share of the other's unlikeness."""


@dataclass(frozen=True)
class _Choice:
    """What is kept with a video, so that it is tried once for a network."""

    asked: TiledTracker
    scaled: TiledTracker
    note: str
    is_in_domain: bool = False
    """True if the frame that was tried has shown that already."""


def at_scale(network: TiledTracker, record: dict[str, Any], video: Video) -> TiledTracker:
    """Return the network at the scale for a video; say so, once, if the choice may be wrong."""
    choice = _choice(network, record, video)
    if choice.note and not isinstance(video, StoredVideo) and choice.note not in network.noted:
        network.noted.add(choice.note)
        print(f"note: {choice.note}", file=sys.stderr)
    return choice.scaled


def is_in_domain(network: TiledTracker, record: dict[str, Any], video: Video) -> bool:
    """Whether any of three frames resembles a training frame; True while that is not known."""
    if "footage" not in record:
        return True
    choice, domain = _choice(network, record, video), TrainingDomain(**record["footage"])
    return choice.is_in_domain or any(map(domain.contains, _embeddings(choice.scaled, video)))


def _choice(network: TiledTracker, record: dict[str, Any], video: Video) -> _Choice:
    measures = measures_of(video)
    if _Choice not in measures or measures[_Choice].asked is not network:
        measures[_Choice] = _choose(network, record, video)
    return measures[_Choice]


def _choose(network: TiledTracker, record: dict[str, Any], video: Video) -> _Choice:
    if network.scale is not None:
        return _Choice(network, network, "")
    predictor, size = network.predictor, video.size
    whole = whole_scale(size, predictor.input_size)
    if not predictor.scales:
        note = (
            f"frames of {_px(size)} are shrunk {1 / whole:.1f} times, and this model does not "
            "record how far its training frames were. If objects are missed, pass --scale 1 to "
            "read them in tiles, or train it again"
        )
        return _Choice(network, network, note if whole < FAR else "")
    scales = likely_scales(predictor.scales, predictor.input_size, size)
    options = [replace(network, scale=scale or "whole") for scale in scales]
    if len(options) == 1 or "footage" not in record:
        return _Choice(network, options[0], "")
    domain = TrainingDomain(**record["footage"])
    had = np.array([s or whole_scale((h, w), predictor.input_size) for h, w, s in predictor.scales])
    options.sort(key=lambda one: abs(np.log(had / (one.tile_scale or whole))).min())
    similarity = max_similarity(
        np.array(domain.scenes), np.array([next(_embeddings(x, video)) for x in options])
    )
    best, other = options[::-1] if 1 - similarity[1] < CLEARLY * (1 - similarity[0]) else options
    count = len(Tiling.of(size, predictor.input_size, best.tile_scale))
    how = f"at scale {best.scale:.3g}, in {count} tile(s)" if best.tile_scale else "whole"
    instead = f"{other.scale:.3g}" if other.tile_scale else "whole"
    sides = sorted((one[:2] for one in predictor.scales), key=math.prod)
    trained = " to ".join(dict.fromkeys(map(_px, (sides[0], sides[-1]))))
    note = (
        f"training had frames of {trained}. These of {_px(size)} are read {how}, as they then "
        f"look most alike. If objects are missed or split, pass --scale {instead}"
    )
    return _Choice(network, best, note, bool(similarity[int(best is options[1])] >= domain.least))


def _embeddings(network: TiledTracker, video: Video) -> Iterator[np.ndarray]:
    """Yield the `frame_embedding` of up to three frames."""
    cache = network.cache_of(video)
    for t in dict.fromkeys(video.count * part // 6 for part in (1, 3, 5)):
        if cache and isinstance(video, StoredVideo):
            yield frame_embedding(
                network.predictor, cache.window(video.name, [video.indices[t]])[0][0]
            )
        else:
            image = next(video.frames(t)).image
            yield frame_embedding(network.predictor, image, network.tile_scale or "whole")


def _px(size: Size) -> str:
    return f"{size[1]} x {size[0]} px"
