"""The demo's work, without a browser: mask a clip, and write other formats of its masks."""

import json
import shutil
import tempfile
import zipfile
from dataclasses import replace
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pandas as pd

from losh.core.media.decoding import VideoDecoder
from losh.core.media.drawing import overlay
from losh.core.media.masks import Rle, area
from losh.core.media.resizing import resize_frame
from losh.core.runtime.files import exists
from losh.errors import UserError
from losh.video_tool.predict.clips import PLAYABLE, Clip, VideoFile
from losh.video_tool.predict.corrections import Choice
from losh.video_tool.predict.inverse import SAY_WHAT, Subjects
from losh.video_tool.predict.job import Job
from losh.video_tool.predict.masked import MaskedFrame
from losh.video_tool.predict.model import Model
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import warnings_about, write_stream
from losh.video_tool.predict.settings import Expression
from losh.video_tool.predict.video import COLOURS, OVERLAY, legend, video_writer

STREAMS = {"long": COLOURS[1], "short": COLOURS[2], "joint": COLOURS[0]}
PANEL = 480
"""Longest side of one of the pictures side by side, pixels."""
FORMATS = {
    "Cut-out, ProRes 4444": ("cutout", "cutout.mov"),
    "Cut-out, WebM": ("cutout", "cutout.webm"),
    "Cut-out, PNGs": ("cutout", "cutout"),
    "Matte, H.264": ("matte", "matte.mp4"),
    "COCO instances": ("coco", "coco.json"),
    "YOLO segmentation": ("yolo", "yolo"),
}
"""Label -> the field of OutputPaths, and the file; one without an ending is a zipped folder."""
IN_BROWSERS = {(".mp4", "h264"), (".webm", "vp8"), (".webm", "vp9")}
"""The endings and codecs of the files that all browsers play."""
SAY_EXCEPT = 'to choose what is left out, write "everything except the car"'


def open_upload(path: Path, max_seconds: float, max_side: int | None) -> VideoFile:
    """Open a visitor's clip.

    Raises:
        UserError: it has expired, or is no video, too long or too large.
    """
    if not exists(path):
        raise UserError(f"{path.name} has expired after an idle hour", "Upload it again")
    try:
        clip = VideoFile(path, max_seconds)
    except UserError as error:
        if PLAYABLE in str(error):  # the page takes no folder
            raise UserError(error.what, "Upload a video file") from None
        raise
    clip.name = path.name  # where it lies on this machine is not the visitor's business
    if max_side is not None and max(clip.size) > max_side:
        raise UserError(
            f"{clip.name} is {clip.size[1]} x {clip.size[0]}, and this page takes {max_side} px",
            "Shrink it, or start the demo with a larger --max-side",
        )
    OVERLAY.check("the overlay", *clip.size)
    return clip


def playable(clip: VideoFile, folder: Path) -> Path:
    """Return the clip's file if browsers play it, else a small copy that is written to `folder`."""
    if (clip.path.suffix, VideoDecoder(clip.path).codec) in IN_BROWSERS:
        return clip.path
    path, size = folder / f"{clip.path.stem}.mp4", _panel_size(clip)
    with video_writer(path, clip) as writer:
        for frame in clip.frames():
            writer.write(resize_frame(frame.image, size), frame)
    return path


def _panel_size(clip: Clip) -> tuple[int, int]:
    height, width = (2 * max(1, round(n * PANEL / max(clip.size) / 2)) for n in clip.size)
    return height, width


def shows_streams(model: Model) -> bool:
    """Whether a model's mask is joined from those of the long and the short stream."""
    return model.settings.rule != "long" and model.reads_short and not model.settings.refine


def mask_clip(
    model: Model, clip: Clip, sentence: str, short: str, folder: Path, choice: Choice | None = None
) -> tuple[list[str], pd.DataFrame]:
    """Mask a clip; write overlay.mp4, streams.mp4 and masks.zip into `folder`.

    Args:
        short: the short text; blank: the workflow's rule makes it.
        choice: what to track; None: the model chooses.

    Returns:
        Notes, and a table with a row for each frame and mask: seconds, score (not calibrated),
        stream (long, short, joint), covered (per cent of the frame).

    Raises:
        UserError: the clip or a text cannot be used.
    """
    subjects = Subjects.of([sentence], False, model.correctable)
    expressions = model.expressions(subjects.searched, short.strip() or None)
    texts, masks = {"long": sentence}, folder / "masks"
    if shows_streams(model) and not subjects.inverted:
        texts |= {"short": expressions[0].short}
        texts |= {"joint": f"both, by the rule {model.settings.rule}"}
    height, width = _panel_size(clip)
    captions = [f"{name}: {text}" for name, text in texts.items()]
    colours = [STREAMS[name] for name in texts]
    # Twice the picture's height: the page shows the wide video small.
    strip = legend(captions, 2 * height, width * len(texts), colours)
    rows: list[dict[str, Any]] = []
    with video_writer(folder / "streams.mp4", clip) as writer:

        def watch(masked: MaskedFrame, seconds: float) -> None:
            """Draw the masks of both streams and the joint one side by side; note the numbers."""
            frame = resize_frame(masked.frame.image, (height, width))
            assert masked.streams is not None
            panels = []
            found = [*masked.streams[0], masked.masks[0]][-len(texts) :]
            for name, mask in zip(texts, found, strict=True):
                small = cv2.resize(mask.astype(np.float32), (width, height)) > 0.5
                panels.append(overlay(frame, small, STREAMS[name]))
                row = {"seconds": seconds, "score": float(masked.scores[0]), "stream": name}
                rows.append(row | {"covered": 100 * float(mask.mean())})
            writer.write(np.concatenate([np.concatenate(panels, 1), strip]), masked.frame)

        files = OutputPaths(
            folder / "overlay.mp4", masks / "png", masks / "masks.json", masks / "scores.json"
        )
        stream = (
            model.track(clip, [choice.target_in(clip)], streams=True)
            if choice
            else model.mask(clip, expressions, True)
        )
        job = Job(clip, subjects.named(expressions), is_download=True)
        summary = write_stream(job, subjects.apply(stream), files, watch)
    shutil.make_archive(str(folder / "masks"), "zip", masks)
    shutil.rmtree(masks)
    lines = [line.replace(SAY_WHAT, SAY_EXCEPT) for line in subjects.lines]
    warnings = [*lines, *warnings_about(subjects.searched, model)]
    chosen = _described(choice, subjects.searched[0]) if choice else []
    masked = f"masked {summary.frames} frame{'s' * (summary.frames != 1)}"
    notes = [masked, *chosen, *warnings, *summary.notes]
    return notes, pd.DataFrame(rows)


def _described(choice: Choice, sentence: str) -> list[str]:
    """Say what was tracked, and what a box has taken the place of."""
    lines = [choice.describe(sentence, "a click on it takes it")]
    if not (choice.chosen and any(prompt.box for prompt in choice.prompts)):
        return lines
    if len(choice.chosen) > 1:
        return [*lines, 'a box replaces the nearest candidate; "Undo" brings it back']
    boxed = replace(choice, chosen=()).describe(sentence)
    return [boxed, 'a box replaces the candidate; "Undo" brings it back']


def stored(folder: Path, name: str = "masks") -> dict[str, Any]:
    """Return the masks or the scores that `mask_clip` wrote.

    Raises:
        UserError: they are gone.
    """
    try:
        with zipfile.ZipFile(folder / "masks.zip") as archive:
            return json.loads(archive.read(f"{name}.json"))
    except FileNotFoundError:
        raise UserError("the masks have expired after an idle hour", 'Click "Mask it"') from None


def stored_masks(folder: Path) -> list[Rle]:
    """Return each frame's mask that `mask_clip` wrote."""
    return [row["masks"][0] for row in stored(folder)["frames"]]


def export(
    clip: Clip, folder: Path, label: str, invert: bool, made_by: str
) -> tuple[Path, list[str]]:
    """Write the masks of `mask_clip` in one of FORMATS, without the model; also return notes."""
    rows, scores = stored(folder)["frames"], stored(folder, "scores")
    texts = Expression(*scores["expressions"][0].values())
    stream = (
        MaskedFrame.of_codes(frame, row, scored["scores"])
        for frame, row, scored in zip(clip.frames(), rows, scores["frames"], strict=True)
    )
    subjects = Subjects([texts.long], invert, [texts.long], [0])
    field, name = FORMATS[label]
    path = Path(tempfile.mkdtemp(dir=folder)) / name
    # The stored masks are the sentence's own, but an inverse of an inverse has its object's name.
    job = Job(clip, Subjects.of([texts.long], invert, False).named([texts]), made_by)
    write_stream(job, subjects.apply(stream), replace(OutputPaths(), **{field: path}))  # type: ignore[arg-type]
    if path.is_dir():
        archive = shutil.make_archive(str(path), "zip", path)
        shutil.rmtree(path)
        path = Path(archive)
    notes = [note.partition("; --class")[0] for note in job.notes]  # the page has no options
    if not any(area(row["masks"][0]) for row in rows):
        notes.append(f"the mask is empty in every frame{', so all is kept' * invert}")
    return path, notes
