"""The library's entrance: load a model file, mask frames."""

import sys
from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any, overload

import numpy as np
import torch
from PIL import Image

from losh.core.media.masks import Rle, union
from losh.core.runtime.compute import named_device
from losh.core.runtime.limits import excerpt
from losh.core.runtime.tagger import NoTagger
from losh.errors import UserError, first_line
from losh.inference.factory import make_segmenter
from losh.inference.interface import TrackedObject, refusal_of
from losh.inference.options import Options
from losh.networks.losh.header import SHORT_TEXT_MODE
from losh.video_tool.candidates.candidate import FoundObject, Ranking, Target
from losh.video_tool.predict.clips import ArrayClip, Clip, Frame, open_clip
from losh.video_tool.predict.inverse import FOREGROUND, Subjects, rank
from losh.video_tool.predict.masked import MaskedFrame, decode_parts
from losh.video_tool.predict.photos import upright
from losh.video_tool.predict.settings import Expression, Settings, check_sentences, find_model
from losh.video_tool.predict.vocabulary import require_trained_subject, trained_words
from losh.video_tool.trained_head.model import HeadWithFallback
from losh.video_tool.zero_shot.model import CandidateModel

_Pictures = Sequence[np.ndarray] | Sequence[Image.Image] | Image.Image
Frames = np.ndarray | torch.Tensor | _Pictures | str | Path
_KINDS_OF_FRAMES = "Give uint8 [T, H, W, 3], a list of frames, an opened picture, or a path"


class Model:
    """A trained or zero-shot model, ready for frames.

    Attributes:
        name: its file's, its experiment's, or a zero-shot model's.
        device: where it runs.
        window: frames that it saw at once in training (LoSh).
        trained_on: one line about what its weights were trained on.
        reads_short: whether the short expression has a say in the masks.
        tracker: what follows objects through a clip; another `Tracker` may take its place.
    """

    own_chunk: int | None = None
    """Frames at once, if the network fixes them."""
    _no_tagger: NoTagger | None = None
    _trained_words: set[str] | None = None
    """Of a network that nobody named; it refuses other subjects."""

    def __init__(self, model: str | Path | None, device: torch.device, settings: Settings) -> None:
        """Load; see `load`."""
        path = find_model(model)
        self.name = Path(model or path).name
        options = Options(
            rule=settings.rule,
            threshold=settings.threshold,
            chunk=settings.chunk,
            refine=settings.refine,
            zero_shot=settings.zero_shot_params,
            scale=settings.scale,
        )
        self.segmenter = make_segmenter(path, device, options)
        self.device, self.settings = device, settings
        self.tracker = self.segmenter.tracker
        head = self.tracker if isinstance(self.tracker, HeadWithFallback) else None
        if (settings.strict or settings.fixed_camera) and not head:
            option = "--strict" if settings.strict else "--fixed-camera"
            what = f"{option} is for models of the recipe my_videos, not for {model or path}"
            raise UserError(what, "Leave it out")
        if head and settings.strict:
            self.tracker = replace(head, strict=True)
        self.reads_short, self.trained_on = self.segmenter.reads_short, self.segmenter.description
        if network := self.segmenter.network:
            self.settings = settings.for_model(network.config.get(SHORT_TEXT_MODE))
            self.predictor, self.config = network.predictor, network.config
            self.own_chunk = network.predictor.model.base.chunk
            self.window: int = network.config["window"]
            self._trained_words = trained_words(network.config) if model is None else None
        elif not (head and head.network):
            # The other settings are a network's.
            self.settings = Settings(
                mode=settings.mode,
                refine=settings.refine,
                zero_shot=settings.zero_shot,
                quality=settings.quality,
            )

    @overload
    def segment(
        self,
        frames: torch.Tensor,
        sentence: str | Sequence[str],
        *,
        short: str | Sequence[str] | None = None,
    ) -> torch.Tensor: ...
    @overload
    def segment(
        self,
        frames: np.ndarray | _Pictures | str | Path,
        sentence: str | Sequence[str],
        *,
        short: str | Sequence[str] | None = None,
    ) -> np.ndarray: ...
    def segment(
        self,
        frames: Frames,
        sentence: str | Sequence[str],
        *,
        short: str | Sequence[str] | None = None,
    ) -> np.ndarray | torch.Tensor:
        """Mask what a sentence refers to in each frame.

        All masks are in memory at the end; `stream` yields frame by frame.

        Args:
            frames: uint8 [T, H, W, 3] RGB (NumPy or torch), a list of T frames, one opened
                picture, or the path of a video or of a folder of images.
            sentence: one, or several. "Everything except the man" gives the inverse of "the man",
                and "the background" all that the other sentences do not mean.
            short: the short expression of each; None: the workflow's rule makes it.

        Returns:
            bool [T, H, W], of several sentences [N, T, H, W]: a tensor on the frames' device for a
            tensor, else NumPy.

        Raises:
            UserError: frames or a sentence cannot be used.
        """
        masks = [masked.masks for masked in self.stream(frames, sentence, short=short)]
        try:
            stacked = np.stack(masks, 1)
        except ValueError:  # images of a folder may differ by a pixel or two
            raise UserError(
                f"the images of {frames} are not all of one size", "Use `stream`, or resize them"
            ) from None
        whole = stacked[0] if isinstance(sentence, str) else stacked
        if isinstance(frames, torch.Tensor):
            return torch.from_numpy(np.ascontiguousarray(whole)).to(frames.device)
        return whole

    def stream(
        self,
        frames: Frames | Clip,
        sentence: str | Sequence[str],
        *,
        short: str | Sequence[str] | None = None,
        streams: bool = False,
    ) -> Generator[MaskedFrame]:
        """Yield frame by frame what `segment` returns at once, with scores; memory is flat.

        Args:
            streams: also the mask that each stream gives alone (`MaskedFrame.streams`).

        Raises:
            UserError: frames or a sentence cannot be used.
        """
        clip, (subjects, pairs) = clip_of(frames), self._read(sentence, short)
        if self.correctable and FOREGROUND in subjects.searched:
            targets = [ranking.chosen for ranking in rank(self.corrector(), clip, pairs)]
            yield from subjects.apply(self.track(clip, targets, streams=streams))
        else:
            yield from subjects.apply(self.mask(clip, pairs, streams))

    def _read(
        self, sentence: str | Sequence[str], short: str | Sequence[str] | None
    ) -> tuple[Subjects, list[Expression]]:
        """Read sentences as `losh predict` does; also return what to search for."""
        sentences, shorts = _checked(sentence, short)
        self.check_wording(sentences)
        subjects = Subjects.of(sentences, False, self.segmenter.network is None)
        for line in subjects.lines:
            print(f"note: {line}", file=sys.stderr)
        return subjects, self.expressions(
            subjects.searched, shorts and subjects.of_searched(shorts)
        )

    def mask(
        self, clip: Clip, pairs: Sequence[Expression], streams: bool = False
    ) -> Generator[MaskedFrame]:
        """Yield a clip's frames with the masks of sentences that are ready; see `stream`."""
        yield from self._masked(self.tracker.start(clip, pairs), streams)

    @property
    def correctable(self) -> bool:
        """Whether the model has `candidates` and can `track`, as zero-shot models do."""
        return isinstance(self.tracker, CandidateModel)

    def candidates(
        self,
        frames: Frames | Clip,
        sentence: str | Sequence[str],
        *,
        short: str | Sequence[str] | None = None,
    ) -> list[Ranking]:
        """Rank the objects that each sentence may mean, without tracking them.

        Of "everything except the man" they are the man's. "The background" beside other sentences
        has none.

        Raises:
            UserError: the model is not `correctable`, or frames or a sentence cannot be used.
        """
        subjects, pairs = self._read(sentence, short)
        clip = clip_of(frames)
        found = dict(zip(subjects.places, rank(self.corrector(), clip, pairs), strict=True))
        return [found.get(i, Ranking(text, [], False)) for i, text in enumerate(subjects.sentences)]

    def track(
        self, frames: Frames | Clip, targets: Sequence[Target], *, streams: bool = False
    ) -> Generator[MaskedFrame]:
        """Yield as `stream` does, for candidates, boxes or points; None gets empty masks.

        A target may be a sequence. Its candidates give their union, and its prompts correct them.
        Prompts alone describe one object.

        Raises:
            UserError: the model is not `correctable`, or a box or point is outside the video.
        """
        if not targets:
            raise UserError("there is nothing to track", "Give a candidate or a losh.Prompt")
        yield from self._masked(self.corrector().follow(clip_of(frames), targets), streams)

    def corrector(self) -> CandidateModel:
        """Return the tracker, or raise a UserError if it takes no corrections."""
        if not isinstance(self.tracker, CandidateModel):
            raise UserError(
                "this model shows no candidates and takes no pick or box", "Use the model losh_sam2"
            )
        return self.tracker

    @staticmethod
    def _masked(
        tracked: Generator[tuple[Frame, Sequence[TrackedObject]]], streams: bool
    ) -> Generator[MaskedFrame]:
        with closing(tracked):
            for frame, objects in tracked:
                if refusal := next(filter(None, map(refusal_of, objects)), None):
                    raise UserError(refusal)
                size = (frame.image.shape[0], frame.image.shape[1])
                yield MaskedFrame(
                    frame,
                    np.stack([found.mask(size) for found in objects]),
                    np.array([found.score for found in objects], np.float32),
                    np.stack([found.stream_masks(size) for found in objects]) if streams else None,
                    {
                        place: decode_parts([*map(_code_of, found.parts)], size)
                        for place, found in enumerate(objects)
                        if isinstance(found, FoundObject) and found.parts
                    },
                )

    def expressions(
        self,
        sentence: str | Sequence[str],
        short: str | Sequence[str] | None = None,
    ) -> list[Expression]:
        """Return the sentences with their short expressions, as the model will read them.

        Args:
            short: one per sentence; None: the workflow's rule makes them if the model reads them.

        Raises:
            UserError: see `check_sentences`; a short expression is too long for the model, or
                there is no tagger to make it.
        """
        sentences, shorts = _checked(sentence, short)
        if self.reads_short:
            shorts = shorts or self._shortened(sentences)
            is_cut = self.corrector().is_prompt_cut if self.correctable else self.segmenter.is_cut
            for text in filter(is_cut, shorts):
                raise _too_long("short expression", text)
        return [Expression(*pair) for pair in zip(sentences, shorts or sentences, strict=True)]

    def _shortened(self, sentences: list[str]) -> list[str]:
        from losh.short_text.shorten import shorten  # spaCy takes a second

        if self._no_tagger is None:  # the demo asks at each key press, and the hub is asked once
            try:
                return [text.text for text in shorten(sentences, self.settings.mode)]
            except NoTagger as error:
                advice = "Or give each sentence's short expression: --short, in Python short="
                self._no_tagger = NoTagger(str(error), advice)
        raise self._no_tagger

    def check_wording(self, sentences: Sequence[str]) -> None:
        """Refuse the sentences that the model cannot answer in any video.

        Raises:
            UserError: it would read only a sentence's beginning; nobody named it, and it has never
                seen the subject; or strict mode would refuse a word.
        """
        searched = Subjects.of(sentences, False, False).searched
        for sentence in searched:
            if self.segmenter.is_cut(sentence):
                raise _too_long("sentence", sentence)
            if self._trained_words is not None:
                require_trained_subject(sentence, self._trained_words)
        if self.settings.strict and isinstance(self.tracker, HeadWithFallback):
            self.tracker.check_wording(searched)

    def unknown_words(self, sentences: Sequence[str]) -> list[str]:
        """Return the words that the weights never saw, in their order, if the model can tell."""
        return self.segmenter.unknown_words(sentences)


def _checked(
    sentence: str | Sequence[str], short: str | Sequence[str] | None
) -> tuple[list[str], Sequence[str] | None]:
    """Return one or several sentences and short expressions as lists; see `check_sentences`."""
    sentences = [sentence] if isinstance(sentence, str) else list(sentence)
    shorts = [short] if isinstance(short, str) else short
    check_sentences(sentences, shorts)
    return sentences, shorts


def _too_long(kind: str, text: str) -> UserError:
    what = f"the model would read only the beginning of the {kind} {excerpt(text, 40)}"
    return UserError(what, "Shorten it")


def _code_of(part: FoundObject) -> tuple[Rle | None, float]:
    return union(part.rles) if part.rles else None, float(part.score)


def clip_of(frames: Frames | Clip) -> Clip:
    """Return frames of any kind that the library takes as a clip.

    Raises:
        UserError: they cannot be used.
    """
    if isinstance(frames, str | Path):
        return open_clip(Path(frames))
    if isinstance(frames, Image.Image):
        frames = [frames]
    if isinstance(frames, Sequence):
        arrays = [_as_array(frame) for frame in frames]
        if len({frame.shape for frame in arrays}) != 1:
            raise UserError("the frames are not all of one size", "Resize them")
        return ArrayClip(np.stack(arrays))
    if isinstance(frames, np.ndarray | torch.Tensor):
        return ArrayClip(_as_array(frames))
    if not isinstance(frames, Clip):
        raise UserError(f"the frames are a {type(frames).__name__}", _KINDS_OF_FRAMES)
    return frames


def _as_array(pixels: Any) -> np.ndarray:
    if isinstance(pixels, Image.Image):
        pixels = upright(pixels)
    # `convert` would clip the values of deeper pictures; `ArrayClip` refuses those.
    if isinstance(pixels, Image.Image) and not pixels.mode.startswith(("I", "F")):
        pixels = pixels.convert("RGB")
    try:
        return pixels.numpy(force=True) if torch.is_tensor(pixels) else np.asarray(pixels)
    except (TypeError, ValueError) as error:
        raise UserError(
            f"the frames are no array ({first_line(error)})", _KINDS_OF_FRAMES
        ) from None


def load(
    model: str | Path | None = None,
    *,
    device: str | torch.device | None = None,
    settings: Settings | None = None,
) -> Model:
    """Load a model file.

    Args:
        model: a .safetensors file that `make run` or `losh import-checkpoint` wrote, hf://owner/name,
            losh_sam2, clipseg, grounded_sam2, sam3, or the name of a DVC experiment. None:
            data/model/model.safetensors if `make run` has made it, else losh_sam2. That file then
            refuses a subject that it has never seen.
        device: such as `cpu` or `cuda:1`; None: a GPU where there is one.
        settings: how masks are made; None: the defaults.

    Raises:
        UserError: the file or the device does not exist, or the file is not a model file.
    """
    return Model(model, named_device(device), settings or Settings())
