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
from losh.predict.candidate_picture import draw_candidates
from losh.predict.clips import Clip, MaskedFrame, open_clip, spans
from losh.predict.corrections import Choice, Correction, Target
from losh.predict.outputs import OutputPaths, mask_folder, write_frames, write_masks
from losh.predict.ownership import VIDEO_MARK, marked_png
from losh.predict.settings import (
    READY_MODEL,
    Expression,
    Settings,
    check_model_file,
    check_sentences,
    default_model,
)
from losh.predict.video import COLOURS, legend, video_writer
from losh.runtime.files import atomic_write
from losh.runtime.memory import check_memory
from losh.runtime.progress import Progress
from losh.zero_shot import MODELS
from losh.zero_shot.prompts import Prompt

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
    """The part of the pixels that each sentence's masks cover; empty if nothing was tracked."""
    notes: list[str]
    """Warnings, each one line."""


def predict(
    path: Path,
    sentences: Sequence[str],
    files: OutputPaths,
    model: Path | None,
    shorts: Sequence[str] | None = None,
    settings: Settings | None = None,
    rate: float | None = None,
    say: Callable[[str], None] = lambda line: None,
    corrections: Sequence[Correction] = (),
) -> Summary:
    """Mask what each sentence refers to in every frame of a clip.

    Args:
        path: a video file, or a folder of images.
        model: a model's file or name. None: the model trained here; losh_sam2 if there is none,
            and for candidates and corrections.
        shorts: the short expression of each sentence; None: the workflow's rule makes them.
        rate: frames per second of a folder of images.
        say: receives lines to show before the work begins.
        corrections: one per sentence, or none.

    Raises:
        UserError: an input cannot be used, or an output cannot be written; nothing is left then.
    """
    check_sentences(sentences, shorts)
    files.check(path)
    corrections = corrections or [None] * len(sentences)
    is_corrected = bool(files.candidates) or any(one is not None for one in corrections)
    model = model or (READY_MODEL if is_corrected else default_model())
    check_model_file(model)
    clip = open_clip(path, rate)
    settings = settings or Settings()
    held = 1 if str(model) in MODELS else min(clip.count, settings.chunk or clip.count)
    check_memory(clip.name, clip.size, held)
    prompts = [one for one in corrections if isinstance(one, Prompt)]
    for prompt in prompts:
        prompt.check(clip)
    search = bool(files.candidates) or len(prompts) < len(sentences)
    from losh.predict.model import load

    loaded = load(model, settings=settings)
    if is_corrected:
        loaded.corrector()
    introduce(loaded, say, search)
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
    if not loaded.correctable:
        return mask_into_files(clip, loaded, expressions, files)
    choices = [Choice(prompt) for prompt in prompts]
    if search:
        rankings = loaded.corrector().propose(clip, expressions)
        choices = [Choice.of(*pair) for pair in zip(rankings, corrections, strict=True)]
    for sentence, choice in zip(sentences, choices, strict=True):
        say(choice.describe(sentence))
    if not is_corrected:
        say("to correct it: --candidates FILE.png shows all, --pick N or --box takes another")
    if files.candidates:  # first, so that it can be looked at during the tracking
        with atomic_write(files.candidates) as part:
            part.write_bytes(marked_png(draw_candidates(clip, choices)[..., ::-1]))
        if len(files.requested()) == 1:
            return Summary(clip.count, [], [*clip.notes])
    targets = [choice.target for choice in choices]
    return mask_into_files(clip, loaded, expressions, files, targets=targets)


def introduce(model: Model, say: Callable[[str], None], search: bool = True) -> None:
    """Say what the weights are, and how much of them is still to be downloaded.

    Raises:
        UserError: weights are missing and the hub cannot be reached.
    """
    say(f"weights: {model.trained_on}")
    if size := model.segmenter.download_size(search):
        say(f"the first use downloads {size / 1e6:,.0f} MB from the Hugging Face hub")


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
    targets: Sequence[Target] | None = None,
) -> Summary:
    """Mask what each sentence refers to in every frame, and write the files.

    Args:
        watch: called with each frame's index, the frame with its masks, also those that each stream
            makes alone, and its time in seconds.
        targets: what to track for each sentence; None: the model chooses.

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
            stream = (
                model.track(clip, targets, streams=watch is not None)
                if targets
                else model.mask(clip, expressions, watch is not None)
            )
            stack.enter_context(closing(stream))
            # The search for the objects ends with the first frame, and has a bar of its own.
            found = chain([next(stream)], stream)
            bar = Progress(
                found, "write masks", total=clip.count, unit="frame", smoothing=0.1, leave=False
            )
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
    for i, (column, pair) in enumerate(zip(table.T, expressions, strict=True)):
        if not column.all() and (not targets or targets[i]):
            frames = spans(np.flatnonzero(column == 0).tolist())
            notes.append(f'no object for "{pair.long}" in frames {frames}')
    covered = table.mean(0).tolist()
    return Summary(len(scores), covered, notes)


def _overlay(masked: MaskedFrame) -> np.ndarray:
    picture = masked.frame.image
    for i, mask in enumerate(masked.masks):
        picture = overlay(picture, mask, COLOURS[i % len(COLOURS)])
    return picture
