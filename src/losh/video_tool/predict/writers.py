"""Write a clip's masks to all requested outputs in one pass, frame by frame."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from losh.core.media.drawing import paint, shade
from losh.core.runtime.files import atomic_write
from losh.core.runtime.manifests import Manifest, digests_of, manifest_of
from losh.errors import UserError
from losh.video_tool.predict.clips import Clip, refusing
from losh.video_tool.predict.dataset import dataset_entry, write_runs
from losh.video_tool.predict.job import Job, Write, file_stem
from losh.video_tool.predict.labels import write_coco, write_yolo
from losh.video_tool.predict.marks import marked_jpeg, marked_png
from losh.video_tool.predict.masked import MaskedFrame
from losh.video_tool.predict.merged_labels import ENTRIES
from losh.video_tool.predict.objects import write_label_images, write_tracks
from losh.video_tool.predict.outputs import (
    KINDS,
    STILLS,
    OutputPaths,
    json_lists,
    mask_folder,
    write_masks,
)
from losh.video_tool.predict.video import (
    COLOURS,
    CUTOUTS,
    MATTES,
    OVERLAY,
    Encoding,
    colour_chunk,
    encoded,
    legend,
    trial_encode,
)

UNCALIBRATED = (
    "0 to 1, not calibrated. losh_sam2, boxes and points: SAM 2's confidence that the object is in "
    "the frame, times the IoU that it expects of the mask; 0 for an empty mask. Other models: the "
    "score of the chosen object, which may be high where it is absent"
)
SQUARE = ("-o", "--dataset")
"""Outputs with square pixels, as players and training show a video; all others are as stored."""
VIDEOS = {"-o": {".mp4": OVERLAY}, "--matte": MATTES, "--cutout": CUTOUTS}
JPEG_SIDE = 65500
Writer = Callable[[Path, Job], AbstractContextManager[Write]]
"""Fills a file or an empty folder, which is complete when the block ends."""


class Unwritable(UserError):
    """The disk takes no more: the next clip would fail too."""


def check_sizes(clip: Clip, sentences: Sequence[str], files: OutputPaths) -> None:
    """Raise a UserError if an output's format cannot hold the clip's frames, rate or sound."""
    for option, path in files.requested().items():
        (height, width), ending = clip.size if option in SQUARE else clip.stored_size, path.suffix
        if option == "-o":
            height += len(legend(sentences, height, width))
        if encoding := VIDEOS.get(option, {}).get(ending.lower()):
            encoding.check(f"{option} {path}", height, width)
            trial_encode(f"{option} {path}", clip, encoding)
        is_jpeg = option == "--yolo" or (option == "-o" and ending.lower() != ".png")
        if is_jpeg and max(height, width) > JPEG_SIDE:
            what = f"{option} {path} would be {width} x {height}"
            raise UserError(f"{what}, and JPEG holds {JPEG_SIDE:,} pixels a side", "Shrink it")


def write_outputs(job: Job, frames: Iterable[tuple[int, MaskedFrame]], files: OutputPaths) -> None:
    """Write numbered frames with their masks. No output appears before all are complete.

    Raises:
        Unwritable: nothing is left then.
    """
    wanted = [one for one in files.each(job.sentences) if one[0] in WRITERS]
    # An entry writes as it appears, so it comes last, to end first.
    wanted.sort(key=lambda one: (one[0] in files.shared, one[0] == "--dataset"))
    names = ", ".join(str(path) for _, path, _ in wanted)
    refusal = refusing(f"{names} cannot be written", "", OSError, kind=Unwritable)
    with refusal, ExitStack() as places, ExitStack() as writers:
        writes, manifests = [], {}
        stored = writers.enter_context(closing(job.clip.stored()))
        for option, path, sentence in wanted:
            place = _place_of(option, path, job, files)
            if option in ("--dataset", "--yolo", *files.shared) or job.is_download:
                part = places.enter_context(place)  # the first three write their own manifests
            else:
                manifest = places.enter_context(atomic_write(manifest_of(path)))
                part = places.enter_context(place)
                manifests[manifest] = part, job.sentences if option == "--masks" else []
            writes.append((option, sentence, writers.enter_context(WRITERS[option](part, job))))
        for t, masked in frames:
            own = masked if job.clip.aspect == 1 else _as_stored(masked, next(stored))
            for option, sentence, write in writes:
                write(t, masked if option in SQUARE else _alone(own, sentence))
        writers.close()
        for manifest, (part, sentences) in manifests.items():
            numbered = {str(n): text for n, text in enumerate(sentences, 1)}
            Manifest(digests_of(part), sentences=numbered).write(manifest)


def _place_of(
    option: str, path: Path, job: Job, files: OutputPaths
) -> AbstractContextManager[Path]:
    """Return a context with the file or folder to fill; the output appears when that ends."""
    if option == "--dataset":
        return dataset_entry(path, job)
    if option in files.shared:
        return ENTRIES[option](path, job)
    return mask_folder(path, option) if KINDS[option].is_folder(path) else atomic_write(path)


def _alone(masked: MaskedFrame, place: int | None) -> MaskedFrame:
    """Return a frame with the mask of one sentence; of None, with all."""
    if place is None:
        return masked
    return MaskedFrame(masked.frame, masked.masks[[place]], masked.scores[[place]])


@contextmanager
def _pictures(
    path: Path, job: Job, draw: Callable[[MaskedFrame], np.ndarray], videos: dict[str, Encoding]
) -> Iterator[Write]:
    """Write what `draw` gives, uint8 grey, RGB or RGBA: as a video, a picture or PNGs."""

    def write_still(t: int, masked: MaskedFrame) -> None:
        file = path / f"{file_stem(t, masked.frame)}.png" if path.is_dir() else path
        image = draw(masked)
        if file.suffix.lower() != ".png":
            file.write_bytes(marked_jpeg(image))
        elif image.ndim == 2:
            file.write_bytes(marked_png(image))
        else:
            file.write_bytes(marked_png(image[..., [2, 1, 0, 3][: image.shape[2]]], tags))

    def write_frame(t: int, masked: MaskedFrame) -> None:
        # A folder's images may differ by a pixel or two.
        masked = masked.resized(job.clip.stored_size if video.encoding.is_stored else job.clip.size)
        if videos is CUTOUTS:
            video.cut_out(_matte(masked), masked.frame)
            return
        image = draw(masked)
        is_grey = image.ndim == 2
        video.write(cv2.cvtColor(image, cv2.COLOR_GRAY2RGB) if is_grey else image, masked.frame)

    if path.is_dir() or path.suffix.lower() in STILLS:
        tags = colour_chunk(job.clip)
        yield write_still
        return
    with encoded(path, job.clip, videos[path.suffix.lower()], job.clip.is_part) as video:
        yield write_frame
    job.notes.extend(video.notes)


def _as_stored(masked: MaskedFrame, image: np.ndarray) -> MaskedFrame:
    """Return the masks of a stretched frame at the size of its stored picture, with that."""
    masked = masked.resized((image.shape[0], image.shape[1]))
    return replace(masked, frame=replace(masked.frame, image=image))


def _write_overlay(path: Path, job: Job) -> AbstractContextManager[Write]:
    strip = legend(job.sentences, *job.clip.size)

    def draw(masked: MaskedFrame) -> np.ndarray:
        picture = np.ascontiguousarray(np.concatenate([masked.frame.image, strip]))
        for one in masked.boxed:
            colour = shade(COLOURS[one.sentence % len(COLOURS)], one.number)
            paint(picture[: masked.masks.shape[1]], one.patch.pixels, colour, corner=one.bbox[:2])
        return picture

    return _pictures(path, job, draw, VIDEOS["-o"])


def _matte(masked: MaskedFrame) -> np.ndarray:
    return np.asarray(masked.masks.any(0), np.uint8) * 255


def _cutout(masked: MaskedFrame) -> np.ndarray:
    """Return RGBA that is black where it is transparent.

    It is then right as straight and as premultiplied alpha, and hides what was cut away.
    """
    alpha = _matte(masked)
    return np.dstack([masked.frame.image & alpha[..., None], alpha])


@contextmanager
def _write_pngs(folder: Path, job: Job) -> Iterator[Write]:
    yield lambda t, masked: write_masks(folder, file_stem(t, masked.frame), masked.masks)


@contextmanager
def _frame_rows(
    path: Path, job: Job, values: Callable[[MaskedFrame], dict[str, Any]], **about: str
) -> Iterator[Write]:
    """Write JSON with a row of `values` per frame."""

    def write(t: int, masked: MaskedFrame) -> None:
        image = {"image": masked.frame.name} if masked.frame.name else {}
        add("frames", {"frame": t, **image, "time": job.seconds(masked.frame), **values(masked)})

    with json_lists(path, job.head() | about, "frames") as add:
        yield write


def _scores(masked: MaskedFrame) -> dict[str, Any]:
    return {
        "scores": [round(float(score), 4) for score in masked.scores],
        "covered": [round(float(mask.mean()), 6) for mask in masked.masks],
    }


WRITERS: dict[str, Writer] = {
    "-o": _write_overlay,
    "--masks": _write_pngs,
    "--matte": partial(_pictures, draw=_matte, videos=MATTES),
    "--cutout": partial(_pictures, draw=_cutout, videos=CUTOUTS),
    "--coco": write_coco,
    "--yolo": write_yolo,
    "--dataset": write_runs,
    "--label-images": write_label_images,
    "--tracks": write_tracks,
    "--rle": partial(_frame_rows, values=MaskedFrame.codes),
    "--scores": partial(_frame_rows, values=_scores, about_scores=UNCALIBRATED),
}
