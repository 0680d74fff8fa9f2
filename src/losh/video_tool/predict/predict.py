"""`losh predict`: a clip and sentences in; videos, masks and labels out.

The network's libraries take seconds to import. They come last, after all other checks.
"""

import sys
from array import array
from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import chain, repeat
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import atomic_write
from losh.core.runtime.manifests import write_manifest
from losh.core.runtime.memory import check_memory
from losh.core.runtime.progress import Progress
from losh.errors import UserError, memory_advice
from losh.networks.losh.header import is_zero_shot_file
from losh.video_tool.predict.candidate_picture import draw_candidates
from losh.video_tool.predict.clips import Clip, open_clip, spans
from losh.video_tool.predict.corrections import Choice, Correction, in_part, needs_search
from losh.video_tool.predict.dataset import check_entry, name_of
from losh.video_tool.predict.inverse import Subjects, rank
from losh.video_tool.predict.job import Job
from losh.video_tool.predict.marks import marked_png
from losh.video_tool.predict.masked import MaskedFrame
from losh.video_tool.predict.merged_labels import ENTRIES, check_merge, read_merged
from losh.video_tool.predict.outputs import OutputPaths, is_merged
from losh.video_tool.predict.ranges import Bound
from losh.video_tool.predict.settings import (
    READY_MODEL,
    Expression,
    Settings,
    check_sentences,
    find_model,
)
from losh.video_tool.predict.writers import check_sizes, write_outputs
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking.shot_boundaries import ChangeMeter

if TYPE_CHECKING:
    from losh.video_tool.predict.model import Model

CORRECT_IT = "to correct a choice: --candidates FILE.png shows all; then --pick, --point or --box"
SAME = 0.9
"""IoU over a clip from which two masks are taken for one object's (our choice)."""
Say = Callable[[str], None]
Watch = Callable[[MaskedFrame, float], None]
"""Takes a frame with its masks, and its time in seconds."""


@dataclass(frozen=True)
class Summary:
    """The result of a prediction."""

    frames: int
    covered: list[float]
    """The part of the pixels that each sentence's masks cover; empty if nothing was tracked."""
    notes: list[str]
    """Warnings, each one line."""

    def show(self) -> None:
        """Print it."""
        for note in self.notes:
            print(f"note: {note}", file=sys.stderr)
        if covered := ", ".join(f"{100 * part:.1f} %" for part in self.covered):
            print(f"the masks cover {covered} of the pixels of {self.frames} frames", flush=True)


@dataclass(frozen=True)
class Request:
    """What to mask in one clip, and where to write it."""

    path: Path
    """A video file, a picture, or a folder of images."""
    sentences: Sequence[str]
    files: OutputPaths
    shorts: Sequence[str] | None = None
    """The short expression of each sentence; None or empty: the workflow's rule makes it."""
    rate: float | None = None
    """Frames per second of a folder of images."""
    corrections: Sequence[Correction | None] = ()
    """One or None per sentence, or none. Their frames count from the whole clip's first."""
    invert: bool = False
    """Give one mask, of all that no sentence means."""
    start: Bound = None
    """The first frame to mask, by its number or time."""
    end: Bound = None
    """The first frame that is left out."""
    split: str = ""
    """Of the clip in a dataset; see Job."""
    classes: Sequence[str] = ()
    """What labels call each sentence's objects; see Job."""
    polygons: bool = False
    """Give COCO polygons in place of run lengths."""

    @property
    def is_corrected(self) -> bool:
        """Whether it needs a model with candidates."""
        return bool(self.files.candidates) or any(self.corrections)


class Session:
    """A model that is loaded once, when the first clip has passed its checks."""

    def __init__(
        self,
        model: Path | None,
        settings: Settings | None,
        say: Say,
        is_corrected: bool = False,
        device: str | None = None,
    ) -> None:
        """Choose the model.

        Args:
            model: as in `losh.load`. None: the model trained here; losh_sam2 if there is none, or
                where `is_corrected` and that one takes no corrections.
            say: receives lines to show before the work begins.
            device: as in `losh.load`.

        Raises:
            UserError: there is no such model.
        """
        if model is None and is_corrected and not is_zero_shot_file(find_model(None)):
            model = READY_MODEL
        self.named, self.model = model, find_model(model)
        self.name = (model or self.model).name
        self.settings, self.say, self.device = settings or Settings(), say, device
        self.is_zero_shot = str(self.model) in MODELS or is_zero_shot_file(Path(self.model))
        self.loaded: Model | None = None

    def predict(self, request: Request) -> Summary:
        """Mask what each sentence refers to in every frame of a clip.

        Raises:
            UserError: an input cannot be used, or an output cannot be written; nothing is left.
        """
        with memory_advice(*self._less_memory()):
            return self._predict(as_entry(request))

    def _less_memory(self) -> tuple[str, str]:
        """Return what lowers this model's need of memory: on a GPU, and on the host."""
        is_other = str(self.model) in MODELS.keys() - {str(READY_MODEL)}
        follows = not is_other if self.is_zero_shot else self.settings.refine
        lower = [] if self.is_zero_shot else ["lower --chunk"]
        fast = ["give --quality fast"] * bool(follows and self.settings.quality != "fast")
        part = ["mask a part with --start and --end"] * self.is_zero_shot
        of_gpu = [*lower, *fast, "set LOSH_DEVICE=cpu"]
        of_host = [*lower, *fast * (self.settings.quality == "best"), *part, "shrink the video"]
        return f"To need less, {', or '.join(of_gpu)}", f"To need less, {', or '.join(of_host)}"

    def _predict(self, request: Request) -> Summary:
        clip, files = self._open(request), request.files
        subjects = Subjects.of(request.sentences, request.invert, self.is_zero_shot)
        corrections = _checked_corrections(request, subjects, clip)
        pairs = zip(subjects.searched, corrections, strict=True)
        read = [text for text, one in pairs if files.candidates or needs_search(one)]
        model = self._load(request.is_corrected, search=bool(read))
        model.check_wording(read)
        expressions = self._expressions(model, subjects, request.shorts, read)
        targets = None
        if model.correctable:
            rankings = rank(model.corrector(), clip, expressions) if read else repeat(None)
            choices = [*map(Choice.of, rankings, corrections, strict=False)]
            self._show(choices, subjects.searched, clip, files.candidates)
            if [*files.requested()] == ["--candidates"]:
                return Summary(clip.count, [], [*clip.notes])
            targets = [choice.target_in(clip) for choice in choices]
        job = Job(clip, subjects.named(expressions), self.name, request.path, request.split)
        classes = () if request.invert else request.classes  # all but the dog is no dog
        job = replace(job, classes=classes, polygons=request.polygons)
        stream = model.track(clip, targets) if targets else model.mask(clip, expressions)
        return write_stream(job, subjects.apply(stream), files)

    def _show(
        self, choices: list[Choice], sentences: Sequence[str], clip: Clip, picture: Path | None
    ) -> None:
        """Say and draw what was chosen: now, so that it can be looked at during the tracking."""
        for sentence, choice in zip(sentences, choices, strict=True):
            self.say(choice.describe(sentence) + ": see --candidates" * choice.is_close)
        if picture:
            with atomic_write(picture) as part:
                part.write_bytes(marked_png(draw_candidates(clip, choices)[..., ::-1]))
            write_manifest(picture)

    def _open(self, request: Request) -> Clip:
        """Check all that needs no network, and open the clip."""
        check_sentences(request.sentences)
        request.files.check(request.path, request.sentences)
        meter = ChangeMeter()
        watch = meter.add if self.is_zero_shot else None  # which spares the model one pass
        clip = open_clip(request.path, request.rate, request.start, request.end, watch)
        meter.store_in(clip)
        request.files.check_count(clip.count)
        check_sizes(clip, request.sentences, request.files)
        if request.files.dataset:
            check_entry(request.files, request.path, request.sentences, clip)
        check_merge(request.files, request.path, clip)
        held = min(clip.count, self.settings.chunk or clip.count)
        check_memory(clip.name, clip.size, 1 if self.is_zero_shot else held)
        return clip

    def check_wording(self, sentences: Sequence[str]) -> None:
        """Refuse what `Model.check_wording` does; only strict mode loads the model for that."""
        if self.loaded or self.settings.strict:
            self._load(False, True).check_wording(sentences)

    def _load(self, is_corrected: bool, search: bool) -> "Model":
        if self.loaded is None:
            from losh.video_tool.predict.model import load

            model = load(self.named, device=self.device, settings=self.settings)
            if is_corrected:
                model.corrector()
            introduce(model, self.say, search)
            if model.settings != self.settings:
                self.say(
                    "a zero-shot model ignores --rule, --threshold and --chunk "
                    "(params.yaml: zero_shot)"
                )
            is_given = self.settings.chunk != Settings.chunk
            if is_given and (own := model.own_chunk) not in (None, self.settings.chunk):
                self.say(f"this model reads {own} frame(s) at a time: --chunk changes nothing")
            if not model.reads_short and model.settings.rule != "long":
                self.say("this model has no short stream: --rule changes nothing")
            if self.settings.quality and not (model.correctable or self.settings.refine):
                self.say("this model runs no SAM 2 without --refine: --quality changes nothing")
            if model.correctable and not is_corrected:
                self.say(CORRECT_IT)
            self.loaded = model
        return self.loaded

    def _expressions(
        self, model: "Model", subjects: Subjects, shorts: Sequence[str] | None, read: list[str]
    ) -> list[Expression]:
        """Return the sentences as the model reads them, and say what the user should know.

        Args:
            read: those that no box or point replaces. Only they need a tagger.
        """
        given = subjects.of_searched(shorts) if shorts else [""] * len(subjects.searched)
        expressions = [
            model.expressions(sentence, short or None)[0]
            if sentence in read
            else Expression(sentence, short or sentence)
            for sentence, short in zip(subjects.searched, given, strict=True)
        ]
        for line in (*subjects.lines, *warnings_about(subjects.searched, model)):
            self.say(line)
        if model.reads_short:
            for expression in (one for one in expressions if one.long in read):
                self.say(f"short expression: {expression.short}")
        elif any(given):
            network = model.segmenter.network
            if network and network.predictor.model.short_stream:
                why = "has no cross-attention, and the rule long reads only the long stream"
            else:
                why = "has no short stream"
            self.say(f"this model {why}: --short changes nothing")
        return expressions


def _checked_corrections(request: Request, subjects: Subjects, clip: Clip) -> list[Correction]:
    """Return the correction of each sentence that is searched for; refuse an impossible one."""
    given = request.corrections or [None] * len(request.sentences)
    corrections = [one or () for one in subjects.of_searched(given)]
    if sum(map(bool, corrections)) < sum(map(bool, given)):
        raise UserError("the background takes no correction", "Correct the other sentences")
    for one in chain(*corrections):
        if isinstance(one, Prompt):
            in_part(one, clip)
    return corrections


def as_entry(request: Request) -> Request:
    """Have one clip added to labels that hold several videos, so that the others stay.

    It keeps the split, the classes and the polygons that it has there.
    """
    paths = request.files.requested()
    shared = tuple(option for option in ENTRIES if option in paths and is_merged(paths[option]))
    if request.files.shared or not shared:
        return request
    for option in shared:
        if entry := read_merged(paths[option]).entries.get(name_of(request.path)):
            classes = [dict(entry["classes"]).get(text, "") for text in request.sentences]
            request = replace(
                request,
                split=request.split or entry["split"],
                classes=request.classes or classes,
                polygons=request.polygons or entry["polygons"],
            )
    return replace(request, files=replace(request.files, shared=shared))


def introduce(model: "Model", say: Callable[[str], None], search: bool = True) -> None:
    """Say what the weights are, and how much of them is still to be downloaded."""
    say(f"weights: {model.trained_on}")
    try:
        if size := model.segmenter.download_size(search):
            say(f"the first use downloads {size / 1e6:,.0f} MB from the Hugging Face hub")
    except UserError:  # the question is asked once, but the download is tried again
        say("the first use downloads weights from the Hugging Face hub")


def warnings_about(sentences: Sequence[str], model: "Model") -> list[str]:
    """Return a line about words that the weights never saw, if there are any."""
    if not (words := model.unknown_words(sentences)):
        return []
    quoted = ", ".join(f'"{word}"' for word in words[:9])
    return [f"the weights have never seen {quoted}: do not rely on masks for these words"]


def write_stream(
    job: Job, stream: Generator[MaskedFrame], files: OutputPaths, watch: Watch | None = None
) -> Summary:
    """Write the files of a clip's frames with their masks, and sum them up.

    Raises:
        UserError: the clip does not decode, or a file cannot be written; nothing is left then.
    """
    clip, covered = job.clip, array("d")
    shared = np.zeros((len(job.sentences),) * 2)

    def numbered() -> Generator[tuple[int, MaskedFrame]]:
        # The search for the objects ends with the first frame, and has a bar of its own.
        found = chain([next(stream)], stream)
        bar = Progress(
            found, "write masks", total=clip.count, unit="frame", smoothing=0.1, leave=False
        )
        for t, masked in enumerate(bar, clip.first):
            covered.extend(np.count_nonzero(mask) / mask.size for mask in masked.masks)
            shared[:] += masked.overlaps() / masked.masks[0].size
            yield t, masked
            if watch:
                watch(masked, job.seconds(masked.frame))

    with closing(stream), closing(numbered()) as frames:
        write_outputs(job, frames, files)
    notes = [*clip.notes, *dict.fromkeys(job.notes)]
    table = np.reshape(covered, (-1, len(job.sentences)))  # [T, N]
    for column, sentence in zip(table.T, job.sentences, strict=True):
        if not column.all():
            empty = spans((clip.first + np.flatnonzero(column == 0)).tolist())
            notes.append(f'no object for "{sentence}" in frames {empty}')
    notes += _same_masks(job.sentences, table.sum(0), shared)
    return Summary(len(table), table.mean(0).tolist(), notes)


def _same_masks(sentences: Sequence[str], areas: np.ndarray, shared: np.ndarray) -> list[str]:
    """Return a note for each sentence whose mask is an earlier one's, unless both are empty.

    Args:
        areas: [N], over the whole clip.
        shared: [N, N], the same of `MaskedFrame.overlaps`.
    """
    ious = shared / np.maximum(areas[:, None] + areas - shared, np.finfo(float).tiny)
    return [
        f'"{sentences[row.argmax()]}" and "{sentence}" got the same mask (IoU {row.max():.2f}). '
        "If they mean different objects, one of the masks is wrong"
        for sentence, row in zip(sentences, ious, strict=True)
        if row.max() >= SAME and sentence != sentences[row.argmax()]
    ]
