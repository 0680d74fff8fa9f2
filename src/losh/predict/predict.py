"""`losh predict`: a clip and sentences in; an overlay video, masks and scores out.

The network's libraries take seconds to import. They come last, after all other checks.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.errors import UserError, reason
from losh.media.decoding import encode_mask
from losh.media.drawing import overlay
from losh.media.resizing import resize_frame
from losh.predict.clips import Clip, MaskedFrame, open_clip, spans
from losh.predict.outputs import OutputPaths, mask_folder, write_frames, write_masks
from losh.predict.ownership import VIDEO_MARK
from losh.predict.settings import Expression, Settings, check_model_file, check_sentences
from losh.predict.video import COLOURS, legend, video_writer
from losh.runtime.memory import check_memory
from losh.runtime.progress import Progress
from losh.zero_shot import MODELS

if TYPE_CHECKING:
    from losh.predict.model import Model

UNCALIBRATED = (
    "the network's score of the chosen query, 0 to 1; not calibrated: it may be high where the "
    "object is absent"
)


@dataclass(frozen=True)
class Summary:
    """The result of a prediction."""

    frames: int
    covered: list[float]
    """The part of the pixels that each sentence's masks cover."""
    notes: list[str]
    """Warnings, each one line."""


def predict(
    path: Path,
    sentences: Sequence[str],
    files: OutputPaths,
    model: Path,
    shorts: Sequence[str] | None = None,
    settings: Settings | None = None,
    rate: float | None = None,
    say: Callable[[str], None] = lambda line: None,
) -> Summary:
    """Mask what each sentence refers to in every frame of a clip.

    Args:
        path: a video file, or a folder of images.
        model: a LoSh model file.
        shorts: the short expression of each sentence; None: the workflow's rule makes them.
        rate: frames per second of a folder of images.
        say: receives lines to show before the work begins.

    Raises:
        UserError: an input cannot be used, or an output cannot be written; nothing is left then.
    """
    check_sentences(sentences, shorts)
    files.check(path)
    check_model_file(model)
    clip = open_clip(path, rate)
    settings = settings or Settings()
    held = 1 if str(model) in MODELS else min(clip.count, settings.chunk or clip.count)
    check_memory(clip.name, clip.size, held)
    from losh.predict.model import load

    loaded = load(model, settings=settings)
    say(f"weights: {loaded.trained_on}")
    if loaded.settings != settings:
        say("a zero-shot model ignores --rule, --threshold and --chunk (params.yaml: zero_shot)")
    expressions = loaded.expressions(sentences, shorts)
    for warning in warnings_about(sentences, loaded):
        say(warning)
    if loaded.reads_short:
        for expression in expressions:
            say(f"short expression: {expression.short}")
    elif shorts or loaded.settings.rule != "long":
        say("this model has no short stream: --short and --rule change nothing")
    return mask_into_files(clip, loaded, expressions, files)


def warnings_about(sentences: Sequence[str], model: Model) -> list[str]:
    """Return a line about words that the weights never saw, and one per sentence that is cut."""
    warnings = [
        f'"{sentence[:40]}..." is too long: the model reads only its beginning'
        for sentence in sentences
        if model.is_cut(sentence)
    ]
    if words := model.unknown_words(sentences):
        quoted = ", ".join(f'"{word}"' for word in words[:9])
        warnings.append(
            f"the weights have never seen {quoted}: do not rely on masks for these words"
        )
    return warnings


def mask_into_files(
    clip: Clip,
    model: Model,
    expressions: Sequence[Expression],
    files: OutputPaths,
    watch: Callable[[int, MaskedFrame, float], None] | None = None,
) -> Summary:
    """Mask what each sentence refers to in every frame, and write the files.

    Args:
        watch: called with each frame's index, the frame with its masks, also those that each stream
            makes alone, and its time in seconds.

    Raises:
        UserError: the clip does not decode, or a file cannot be written; nothing is left then.
    """
    sentences = [{"sentence": long, "short": short} for long, short in expressions]
    head = {"clip": clip.name, "frames_per_second": float(clip.rate), "expressions": sentences}
    head["said"] = sentences  # the key of earlier releases
    scores, rles, notes = [], [], [*clip.notes]
    try:
        with ExitStack() as stack:
            folder = stack.enter_context(mask_folder(files.masks)) if files.masks else None
            video = (
                stack.enter_context(video_writer(files.overlay, clip)) if files.overlay else None
            )
            if video:
                video.container.metadata.update(VIDEO_MARK)
            strip = legend([pair.long for pair in expressions], *clip.size)
            stream = stack.enter_context(closing(model.mask(clip, expressions, watch is not None)))
            # The search for the objects ends with the first frame, and has a bar of its own.
            found = chain([next(stream)], stream)
            bar = Progress(found, total=clip.count, unit="frame", smoothing=0.1, leave=False)
            for t, masked in enumerate(bar):
                name = masked.frame.name or f"{t:05d}"
                row: dict[str, Any] = {"frame": t}
                row |= {"image": name} if masked.frame.name else {}
                row["time"] = round(float(masked.frame.pts * clip.time_base), 6)
                covered = [round(float(mask.mean()), 6) for mask in masked.masks]
                confidences = [round(float(score), 4) for score in masked.scores]
                scores.append(row | {"scores": confidences, "covered": covered})
                if files.rle:
                    rles.append(row | {"masks": [encode_mask(mask) for mask in masked.masks]})
                if folder:
                    write_masks(folder, name, masked.masks)
                if video:
                    picture = resize_frame(_overlay(masked), clip.size)
                    video.write(np.concatenate([picture, strip]), masked.frame)
                if watch:
                    watch(t, masked, row["time"])
            if files.rle:
                write_frames(files.rle, head, rles)
            if files.scores:
                write_frames(files.scores, head | {"about_scores": UNCALIBRATED}, scores)
    except OSError as error:
        names = ", ".join(map(str, files.requested().values()))
        raise UserError(f"{names} cannot be written ({reason(error)})") from None
    notes += video.notes if video else []
    table = np.array([row["covered"] for row in scores])  # [T, N]
    for column, pair in zip(table.T, expressions, strict=True):
        if not column.all():
            frames = spans(np.flatnonzero(column == 0).tolist())
            notes.append(f'no object for "{pair.long}" in frames {frames}')
    covered = table.mean(0).tolist()
    return Summary(len(scores), covered, notes)


def _overlay(masked: MaskedFrame) -> np.ndarray:
    picture = masked.frame.image
    for i, mask in enumerate(masked.masks):
        picture = overlay(picture, mask, COLOURS[i % len(COLOURS)])
    return picture
