"""The best, median and worst cases as pictures.

Each case is one overlay in pictures/, and up to nine are also a strip of pictures in cases/, which
the page of the stage `report` shows. Of one annotated frame these are the frames around it, the
truth, what each stream masked, and the sentence's worst frame. Of a whole video they are its first,
middle and worst frame, with the masks that were scored. A pair of clips also shows its other
sentence. Where sentences have outcomes, the worst of each kind get a strip too.
"""

import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator
from operator import attrgetter
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np

from losh.core.media.drawing import caption, overlay
from losh.core.media.masks import areas_of, decode, iou
from losh.core.media.resizing import resize_frame, resize_mask
from losh.core.media.stores import FrameStore
from losh.core.runtime.files import atomic_write, write_json
from losh.data.clips.samples import Sample
from losh.evaluate.oracles import OUTCOMES
from losh.evaluate.overlays import TINT, TRUTH, draw_masks, encode_jpeg, enlarged, grey
from losh.evaluate.setup import (
    DIGITS,
    ExpressionRow,
    Setup,
    ShownMask,
    ShownSample,
)

STRIPS = 9
"""Strips at most: three of each group fit a page that people still scroll through."""
LONG_SIDE = 320, 640
"""The least and the most of a picture in a strip, in pixels."""
MASKS = {"long": "long stream", "short": "short stream", "joint": "joint mask"}
"""Mask -> its label on the page."""
_SENTENCE = attrgetter("video", "split", "expression_set", "expression_id")
Tile = tuple[dict[str, Any], np.ndarray]
"""A picture's entry in cases.json, and the picture: uint8 [h, w, 3] RGB."""


def write_cases(setup: Setup, rows: list[ExpressionRow]) -> None:
    """Write as many cases as `pictures` says: a third best, a third median, a third worst.

    pictures/ holds an overlay of each; file names begin with the quality. cases/ holds the strips
    of up to nine of them and of the worst of each outcome, and cases.json, which names their files.
    """
    ranked, count, folder = _ranked(rows), setup.params.pictures, setup.out / "cases"
    for earlier in (setup.out / "pictures", folder):  # DVC removes them, torchrun does not
        shutil.rmtree(earlier, ignore_errors=True)
    for _, row in choose(ranked, count):
        assert row.shown is not None
        video, expression = _plain(row.video), _plain(row.expression_id)
        name = f"{row.quality:.3f}_{video}_{row.shown.frame:05d}_{expression}.jpg"
        picture = _draw_scored(setup.store, row, row.shown, enlarged)
        picture = caption(picture, f"{row.quality:.2f}  {row.text}")
        _write_picture(setup.out / "pictures" / name, picture, quality=92)
    cases = []
    strips = [(group, row, row.shown) for group, row in choose(ranked, min(count, STRIPS))]
    for kind in OUTCOMES:
        of_kind = [row for row in ranked if row.kind == kind]
        worst = _of_many_videos(of_kind, (min(count, STRIPS) + 2) // 3)
        strips += [(kind, row, row.of_outcome) for row in worst]
    for number, (group, row, shown) in enumerate(strips):
        assert shown is not None
        tiles = []
        strip = (
            draw_moments(setup.store, row, shown)
            if row.over_time
            else draw_strip(setup, row, shown)
        )
        frames = [
            one for one in ranked if one.frame is not None and _SENTENCE(one) == _SENTENCE(row)
        ]
        further = *_worse_frame(setup.store, row, frames), *_partner(setup.store, row, ranked)
        for tile, picture in (*strip, *further):
            moment = f"-{tile['frame']}" if "frame" in tile else ""
            file = f"{number}-{tile['name']}{moment}.jpg"
            _write_picture(folder / file, picture, quality=85)
            tiles.append(tile | {"file": file})
        cases.append(
            {
                "group": group,
                "quality": round(row.quality, DIGITS),
                "measure": "IoU" if row.j_and_f is None else "J&F",
                "frame": shown.frame,
                "score": None if row.score is None else round(row.score, DIGITS),
                "tiles": tiles,
                "video": row.video,
                "expression_set": row.expression_set,
                "text": row.text,
                "short_text": row.short_text,
                "kind": row.kind,
            }
            | _over_time(row, frames)
        )
    if ranked:
        write_json(folder / "cases.json", cases)


def _ranked(rows: list[ExpressionRow]) -> list[ExpressionRow]:
    # Rows without a mask to show are without a score: their true masks are not public.
    return sorted((row for row in rows if row.shown), key=lambda row: (row.quality, row.key))


def samples_of_strips(setup: Setup, rows: list[ExpressionRow]) -> list[Sample]:
    """Return the samples whose strips show each stream, even one that the rule does not run.

    None of a user's folder, where an edit of one video must predict no other.
    """
    count = 0 if setup.store.traits.is_edited else min(setup.params.pictures, STRIPS)
    shown = (row.shown for _, row in choose(_ranked(rows), count)) if count else ()
    return [one.sample for one in shown if isinstance(one, ShownSample)]


def _over_time(row: ExpressionRow, frames: list[ExpressionRow]) -> dict[str, Any]:
    """Return a sentence's IoU in each scored frame, and the frames that lack the object.

    Args:
        frames: the sentence's rows, where each is of one annotated frame.
    """
    course = row.over_time or sorted((x.frame or 0, x.quality, not x.is_absent) for x in frames)
    return {
        "over_time": [[t, round(j, DIGITS)] for t, j, _ in course],
        "absent": [t for t, _, is_visible in course if not is_visible],
    }


def _worse_frame(
    store: FrameStore, row: ExpressionRow, frames: list[ExpressionRow]
) -> Iterator[Tile]:
    """Yield the first of a sentence's annotated `frames`, its worst, if `row` is better."""
    if frames and frames[0].quality < row.quality and (shown := frames[0].shown):
        t, overlap = shown.frame, round(frames[0].quality, DIGITS)
        entry = {"name": "frame-worst", "label": f"frame {t}", "frame": t, "iou": overlap}
        yield entry | {"worst": True}, _draw_scored(store, row, shown)


def write_comparison(
    setup: Setup, cases: list[tuple[str, ExpressionRow, float, np.ndarray]]
) -> None:
    """Write strips of a frame and its masks by losh_sam2 and by the trained model to subjects/.

    Args:
        cases: each one's group, its row, and losh_sam2's quality and mask, bool [H, W].
    """
    folder, written = setup.out / "subjects", []
    shutil.rmtree(folder, ignore_errors=True)
    for number, (group, row, quality, untrained) in enumerate(cases):
        assert row.shown is not None
        frame = _small(setup.store.frame(row.video, row.shown.frame))
        truth = setup.store.annotation(row.video, row.shown.frame).get(row.instance)
        pictures = {f"frame {row.shown.frame}": frame} | {
            label: draw_masks(grey(frame), mask, truth, TINT)
            for label, mask in (
                (f"losh_sam2: J&F {quality:.2f}", untrained),
                (f"trained: J&F {row.quality:.2f}", decode(row.shown.scored)),
            )
        }
        tiles = [{"label": label, "file": f"{number}-{i}.jpg"} for i, label in enumerate(pictures)]
        for tile, picture in zip(tiles, pictures.values(), strict=True):
            _write_picture(folder / tile["file"], picture, quality=85)
        written.append({"group": group, "video": row.video, "text": row.text, "tiles": tiles})
    write_json(folder / "cases.json", written)


def choose(rows: list[ExpressionRow], count: int) -> list[tuple[str, ExpressionRow]]:
    """Pick a third best, a third median and a third worst rows, each with its group's name.

    The best and the median come from their third of the rows. The worst lie below these, and are
    of the videos with the lowest means. Within a group each row is of another video if possible:
    the frames of one clip fail alike.

    Args:
        rows: worst first.
        count: how many at most.
    """
    low, high = (len(rows) + 2) // 3, len(rows) - (len(rows) + 1) // 3
    middle = (len(rows) - 1) / 2
    median = [rows[i] for i in sorted(range(low, high), key=lambda i: (abs(i - middle), i))]
    groups = {
        "best": _of_many_videos(rows[high:][::-1], (count + 1) // 3),
        "median": _of_many_videos(median, count // 3),
    }
    below = rows[: min(map(rows.index, groups["median"]), default=low)]
    # The table ranks videos by their means, and names each one's worst sentence.
    video, qualities = attrgetter("video", "split"), defaultdict[tuple, list[float]](list)
    for row in rows:
        qualities[video(row)].append(row.quality)
        qualities[_SENTENCE(row)].append(row.quality)
    means = {key: fmean(own) for key, own in qualities.items()}
    below.sort(key=lambda row: (means[video(row)], row.video, means[_SENTENCE(row)]))
    groups["worst"] = _of_many_videos(below, (count + 2) // 3)
    return [(name, row) for name, group in groups.items() for row in group]


def _of_many_videos(rows: list[ExpressionRow], count: int) -> list[ExpressionRow]:
    """Return `count` rows in order, if possible each of another video."""
    first: dict[str, int] = {}
    for i, row in enumerate(rows):
        first.setdefault(row.video, i)
    chosen = sorted(range(len(rows)), key=lambda i: (first[rows[i].video] != i, i))[:count]
    return [rows[i] for i in sorted(chosen)]


def _small(picture: np.ndarray) -> np.ndarray:
    height, width = picture.shape[:2]
    scale = float(np.clip(max(height, width), *LONG_SIDE)) / max(height, width)
    return resize_frame(picture, (max(1, round(height * scale)), max(1, round(width * scale))))


def _draw_scored(
    store: FrameStore, row: ExpressionRow, shown: ShownMask, sized: Callable = _small
) -> np.ndarray:
    """Draw the scored mask and the true outline on their frame: uint8 [h, w, 3] RGB."""
    truth = store.annotation(row.video, shown.frame).get(row.instance)
    return draw_masks(sized(store.frame(row.video, shown.frame)), decode(shown.scored), truth)


def draw_moments(store: FrameStore, row: ExpressionRow, shown: ShownMask) -> Iterator[Tile]:
    """As `draw_strip`, for a whole video: its first, middle and worst frame, with mask and truth.

    If `shown` is another frame than the middle one, it stands in place of the first. The streams'
    own masks follow where both were scored.
    """
    assert row.first and row.shown and row.worst
    ious = {t: round(j, DIGITS) for t, j, _ in row.over_time}
    moments = row.first if shown is row.shown else shown, row.shown, row.worst
    for t, moment in sorted({one.frame: one for one in moments}.items()):
        entry = {"name": "moment", "label": f"frame {t}", "frame": t, "iou": ious[t]}
        yield entry | {"worst": t == row.worst.frame}, _draw_scored(store, row, moment)
    t = row.shown.frame
    for name, code in row.shown.streams.items():
        mask, true = decode(code), store.annotation(row.video, t).mask(row.instance)
        entry = {"name": name, "label": f"{MASKS[name]}, frame {t}"}
        entry["iou"] = round(float(iou(*areas_of(mask, true))), DIGITS)
        yield entry, draw_masks(grey(_small(store.frame(row.video, t))), mask, true, TINT)


def draw_strip(setup: Setup, row: ExpressionRow, shown: ShownMask) -> Iterator[Tile]:
    """Yield the pictures of a case.

    They are frames before and after, the truth (where the frame shows the object), and the mask of
    each stream and of both.
    """
    store, t = setup.store, shown.frame
    stored, span = store.videos[row.video]["stored"], max(1, store.index["window"] // 2)
    # The stored frames about half a window before t, at t, and as much after it.
    moments = {min(stored, key=lambda s: (abs(s - at), s)) for at in (t - span, t, t + span)}
    for i, moment in enumerate(sorted(moments), 1):
        frame = _small(store.frame(row.video, moment))
        yield {"name": f"frame-{i}", "label": f"frame {moment}"}, frame
    frame = grey(_small(store.frame(row.video, t)))
    truth = store.annotation(row.video, t).get(row.instance)
    if truth is not None:
        picture = overlay(frame, resize_mask(truth, (frame.shape[0], frame.shape[1])), TRUTH, TINT)
        yield {"name": "truth", "label": "truth"}, picture
    masks, scored = _masks_of(setup, shown)
    for name in (name for name in MASKS if name in masks):
        entry: dict[str, Any] = {"name": name, "label": MASKS[name]}
        if name == scored:
            entry["label"] = f"{MASKS[name]}, scored" if len(masks) > 1 else "mask"
        if truth is not None or row.is_absent:
            true = np.zeros_like(masks[name]) if truth is None else truth
            entry["iou"] = round(float(iou(*areas_of(masks[name], true))), DIGITS)
        yield entry, draw_masks(frame, masks[name], truth, TINT)


def _partner(store: FrameStore, row: ExpressionRow, rows: list[ExpressionRow]) -> Iterator[Tile]:
    """For a pair of joined clips, yield the other sentence's mask in the same frame."""
    for other in rows if len((row.sources or "").split()) > 1 else ():
        is_beside = (other.video, other.frame) == (row.video, row.frame)
        if is_beside and other.instance != row.instance and other.shown:
            frame = grey(_small(store.frame(other.video, other.shown.frame)))
            truth = store.annotation(other.video, other.shown.frame).get(other.instance)
            entry = {"name": "other", "label": f"the other sentence: {other.text}"}
            picture = draw_masks(frame, decode(other.shown.scored), truth, TINT)
            yield entry | {"iou": round(other.quality, DIGITS)}, picture
            return


def _masks_of(setup: Setup, shown: ShownMask) -> tuple[dict[str, np.ndarray], str]:
    """Return the masks of MASKS that there are, bool [H, W] each, and which of them is scored."""
    scored = decode(shown.scored)
    if shown.streams:
        streams = {name: decode(code) for name, code in shown.streams.items()}
        return streams | {"joint": scored}, "joint"
    both = None
    if isinstance(shown, ShownSample):
        both = setup.streams.get(shown.sample)
    if both is None:
        return {"joint": scored}, "joint"
    short, joint = decode(both.streams[1]), decode(both.masks[both.best])
    return {"long": scored, "short": short, "joint": joint}, "long"


def _write_picture(path: Path, picture: np.ndarray, quality: int) -> None:
    with atomic_write(path) as part:  # not cv2.imwrite, which raises nothing on a full disk
        part.write_bytes(encode_jpeg(picture, quality))


def _plain(name: str) -> str:
    return "".join(c if c.isalnum() or c in "-_" else "-" for c in name)[:60]
