"""Turn what a model has found into the run lengths that are kept."""

from contextlib import closing

import numpy as np

from losh.core.media.masks import Rle, area, encode_mask
from losh.core.media.packed_masks import Masks, PackedMasks, encode_masks
from losh.core.media.patches import encode_labels
from losh.core.media.videos import Size, StoredVideo
from losh.core.runtime.threads import WorkBehind
from losh.inference.interface import CandidateObject, TrackedObject, Tracker, refusal_of
from losh.inference.masks import FrameMask, SampleMasks, VideoMasks, label_map
from losh.inference.segmenter import SamplePrediction


def sample_masks(found: SamplePrediction) -> SampleMasks:
    """Encode the masks of a sample's queries."""
    masks = encode_masks(found.masks)
    return SampleMasks(masks, found.scores.tolist(), found.best, _streams(found.streams))


def track_video(
    video: StoredVideo,
    sentences: list[tuple[str, str]],
    sizes: dict[int, Size],
    order: list[int],
    behind: WorkBehind,
    tracker: Tracker,
) -> VideoMasks:
    """Mask every frame of a video. A GPU's masks are filled in by jobs `behind`.

    Args:
        sizes: of the annotations, by frame.
        order: the sentences' indices in the order of their labels; empty: no label maps.
    """
    row, frames, labels = video.store.videos[video.name], {}, dict[int, dict[int, Rle]]()
    shown = [*sizes][len(sizes) // 2] if sizes else None

    def fill_masks(masks: list[FrameMask], packed: PackedMasks, first: int) -> None:
        for mask, code in zip(masks, packed.codes[first : first + len(masks)], strict=True):
            mask.mask = code

    def fill_labels(t: int, packed: PackedMasks, first: int) -> None:
        codes = enumerate(packed.codes[first : first + len(order)], 1)
        labels[t] = {label: code for label, code in codes if area(code)}

    with closing(tracker.start(video, sentences)) as tracked:
        for t, (_, found) in zip(video.indices, tracked, strict=False):
            size = sizes.get(t, (row["height"], row["width"]))
            # Another tracker may have passed on only some objects of a chunk, or reordered them.
            place = getattr(found[0], "place", None)
            whole = place and [place._replace(sentence=e) for e in range(place.sentences)]
            place = place if whole == [getattr(one, "place", None) for one in found] else None
            frames[t] = [_frame_mask(one, size, t == shown, bool(place)) for one in found]
            if place:
                behind.add(fill_masks, frames[t], place.masks(size, ()), place.frame * len(found))
            if order and t in sizes and place:
                behind.add(fill_labels, t, place.masks(size, (*order,)), place.frame * len(order))
            elif order and t in sizes:
                probabilities = np.stack([found[i].probability(size) for i in order])
                labels[t] = encode_labels(label_map(probabilities).astype(np.uint8))
    return VideoMasks(frames, labels if order else None, len(order))


def _frame_mask(found: TrackedObject, size: Size, with_streams: bool, later: bool) -> FrameMask:
    """Encode a tracked object at a size; but for its mask, if that comes `later`."""
    code = {} if later else encode_mask(found.mask(size))
    mask = FrameMask(code, float(found.score), refusal=refusal_of(found))
    if with_streams:
        mask.streams = _streams(found.stream_masks(size))
    if isinstance(found, CandidateObject):
        mask.objects, mask.outlines = found.objects(size), found.first_outlines(size)
        mask.is_start = found.is_start
    return mask


def _streams(masks: Masks) -> list[Rle]:
    return encode_masks(masks) if len(masks) > 1 else []
