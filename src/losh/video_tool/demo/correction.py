"""The demo's panel for corrections: clicks on candidates, and on the object in any frame."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import cv2
import gradio as gr
import numpy as np

from losh.core.media.drawing import overlay
from losh.core.media.masks import area, decode
from losh.core.media.resizing import resize_mask
from losh.core.media.videos import frames_from
from losh.errors import UserError
from losh.video_tool.demo.masking import stored_masks
from losh.video_tool.demo.search import Search
from losh.video_tool.predict.candidate_picture import draw_tiles
from losh.video_tool.predict.clips import Clip
from losh.video_tool.predict.corrections import Choice, Part
from losh.video_tool.predict.video import COLOURS
from losh.video_tool.pretrained.prompts import Prompt

ADD, REMOVE, BOX, ANEW = "adds", "removes", "draws a box", "selects another object"
GREEN, RED, WHITE = COLOURS[3], COLOURS[1], (255, 255, 255)
Values = dict[Any, Any]
"""Component -> its new value."""


class CorrectionPanel:
    """Adds its components to the page that is being built.

    Args:
        open_clip: opens an upload by its path.
        search: the state that holds the visitor's `Search`; None: its own, among its `outputs`.
    """

    def __init__(self, open_clip: Callable[[str], Clip], search: Any = None) -> None:
        self.open_clip, self.shown_frame = open_clip, gr.State(0)
        self.search = gr.State() if search is None else search
        self.corner = gr.State()
        """The first click of a box, as a Prompt."""
        with gr.Row():
            with gr.Column():
                gr.Markdown("**Wrong object?** Click the right candidate.")
                self.gallery = gr.Gallery(
                    show_label=False,
                    columns=2,
                    object_fit="contain",
                    allow_preview=False,
                    interactive=False,
                    elem_id="candidates",
                )
                self.join = gr.Checkbox(label="Add it to the mask", elem_id="join")
            with gr.Column():
                gr.Markdown("**Wrong outline?** Click in any frame. The clicks add up.")
                self.frame = gr.Image(
                    show_label=False, format="jpeg", buttons=[], interactive=False, elem_id="frame"
                )
                self.slider = gr.Slider(
                    0, 1, 0, step=1, label="Frame", interactive=True, elem_id="moment"
                )
                self.mode = gr.Radio(
                    [ADD, REMOVE, BOX, ANEW],
                    value=ADD,
                    label="A click",
                    info="A box takes two clicks, on opposite corners.",
                    interactive=True,
                    elem_id="mode",
                )
                self.undo = gr.Button("Undo", elem_id="undo")
        self.outputs = [
            *(self.gallery, self.slider, self.mode),
            *(self.frame, self.shown_frame, self.corner),
            *([self.search] if search is None else []),
        ]

    def show(self, search: Search, clip: Clip) -> Values:
        """Return `after_search`, and the search as the value of its state."""
        return self.after_search(search, clip) | {self.search: search}

    def on_click(self, run: Callable[..., Any], **event: Any) -> None:
        """Call `run(path, sentence, short, progress, choice)` with each click alone.

        For a page that keeps no results. Clicks add up only with `connect`.

        Args:
            event: Gradio's arguments of that call, such as `outputs`.
        """
        bar = gr.Progress()  # Gradio finds it among a function's defaults

        def call(search: Search | None, t: int, click: gr.SelectData, progress: Any = bar) -> Any:
            if search is None:
                return gr.skip()
            at = click.index
            part = at + 1 if isinstance(at, int) else Prompt(t, point=(at[0], at[1]))
            choice = Choice.of(search.ranking, part)
            return run(search.path, search.sentence, search.short, progress, choice)

        self.join.visible = self.mode.visible = self.undo.visible = False
        for clicked in self.gallery, self.frame:
            clicked.select(call, [self.search, self.shown_frame], **event)
        self._connect_slider()

    def after_search(self, search: Search, clip: Clip) -> Values:
        """Return the components' values after a search."""
        assert search.ranking is not None
        t = _frame_with_mask(search)
        return self._draw(search, t) | {
            self.gallery: gr.Gallery(draw_tiles(clip, search.ranking.options), selected_index=None),
            self.slider: gr.Slider(maximum=max(1, clip.count - 1), value=t),
        }

    def connect(
        self,
        track: Callable[[Search, tuple[Part, ...], Any], Search],
        show: Callable[[Search], Values],
        fail: Callable[[UserError, str], Values],
        **event: Any,
    ) -> None:
        """Let clicks `track` a correction with a progress bar, and `show` its result or `fail`.

        Args:
            event: Gradio's arguments of these calls, such as `outputs`.
        """
        bar = gr.Progress()  # Gradio finds it among a function's defaults

        def correct(search: Search, parts: tuple[Part, ...], t: int, progress: Any) -> Values:
            try:
                if all(isinstance(part, Prompt) and part.exclude for part in parts):
                    raise UserError("there is no mask to remove from", "Click the object first")
                search = track(search, tuple(dict.fromkeys(parts)), progress)
                if isinstance(parts[-1], Prompt):
                    return show(search) | self._draw(search, t)
                t = _frame_with_mask(search, t)  # a candidate may be out of sight in this frame
                return show(search) | self._draw(search, t) | {self.slider: t}
            except UserError as error:
                return fail(error, search.path) | {self.corner: None}

        def pick(
            search: Search | None, t: int, join: bool, click: gr.SelectData, progress: Any = bar
        ) -> Any:
            if search is None:
                return gr.skip()
            kept = search.results[-1].parts if join else ()
            return correct(search, (*kept, click.index + 1), t, progress)

        def point(
            search: Search | None,
            t: int,
            mode: str,
            corner: Prompt | None,
            click: gr.SelectData,
            progress: Any = bar,
        ) -> Any:
            if search is None:
                return gr.skip()
            x, y = click.index
            prompt = Prompt(t, point=(x, y), exclude=mode == REMOVE)
            if mode == BOX:
                if corner is None or corner.point is None:
                    return self._seek(search, t, prompt)
                xs, ys = sorted((x, corner.point[0])), sorted((y, corner.point[1]))
                prompt = Prompt(t, box=(xs[0], ys[0], xs[1], ys[1]))
            if mode == ANEW:  # and the next click improves that object
                return correct(search, (prompt,), t, progress) | {self.mode: ADD}
            return correct(search, (*search.results[-1].parts, prompt), t, progress)

        def undo(search: Search | None, t: int) -> Any:
            if search is None:
                return gr.skip()
            search = replace(search, results=search.results[:-1] or search.results)
            try:
                return show(search) | self._draw(search, t)
            except UserError as error:
                return fail(error, search.path)

        shown = [self.search, self.shown_frame]
        self.gallery.select(pick, [*shown, self.join], **event)
        self.frame.select(point, [*shown, self.mode, self.corner], **event)
        self.undo.click(undo, shown, **event)
        self._connect_slider()

    def _connect_slider(self) -> None:
        self.slider.change(
            lambda search, t: self._seek(search, t),
            [self.search, self.slider],
            [self.frame, self.shown_frame, self.corner],
            show_progress="hidden",
            trigger_mode="always_last",
            api_visibility="private",
        )

    def _seek(self, search: Search | None, t: float | None, corner: Prompt | None = None) -> Any:
        if search is None or t is None:
            return gr.skip()
        try:
            return self._draw(search, int(t), corner)
        except UserError:
            raise gr.Error("The clip or its masks have been deleted. Upload it again.") from None

    def _draw(self, search: Search, t: int, corner: Prompt | None = None) -> Values:
        """Show a frame with its mask, its boxes and points, and the first corner of a box."""
        clip, parts = (
            self.open_clip(search.path),
            search.results[-1].parts if search.results else (),
        )
        t = min(max(t, 0), clip.count - 1)
        image = next(frames_from(clip, t)).image
        if search.results:
            mask = decode(stored_masks(search.results[-1].folder)[t])
            image = overlay(image, resize_mask(mask, clip.size), COLOURS[0], 0.3)
        for part in (*parts, corner):
            if isinstance(part, Prompt) and part.frame == t:
                _mark(image, part, WHITE if part is corner else RED if part.exclude else GREEN)
        return {self.frame: image, self.shown_frame: t, self.corner: corner}


def _frame_with_mask(search: Search, shown: int | None = None) -> int:
    """Return `shown` if it has a mask, else the first frame with half of the largest or more."""
    masks = stored_masks(search.results[-1].folder) if search.results else []
    areas = [area(mask) for mask in masks] or [0]
    if shown is not None and (areas[shown] or not any(areas)):
        return shown
    half = max(areas) / 2
    return next(t for t, pixels in enumerate(areas) if pixels >= half)


def _mark(image: np.ndarray, prompt: Prompt, colour: tuple[int, int, int]) -> None:
    radius = max(2, max(image.shape) // 120)
    if prompt.box:
        left, top, right, bottom = map(round, prompt.box)
        cv2.rectangle(image, (left, top), (right, bottom), colour, max(1, radius // 3))
    elif prompt.point:
        centre = round(prompt.point[0]), round(prompt.point[1])
        cv2.circle(image, centre, radius + 1, (0, 0, 0), -1, cv2.LINE_AA)
        cv2.circle(image, centre, radius, colour, -1, cv2.LINE_AA)
