"""The demo's panel for corrections: clicks on candidates, and on the object in any frame."""

import html
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from typing import Any

import cv2
import gradio as gr
import numpy as np
from PIL import Image

from losh.core.media.drawing import overlay
from losh.core.media.masks import area, decode
from losh.core.media.resizing import resize_mask
from losh.errors import UserError
from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.demo.masking import stored_masks
from losh.video_tool.demo.session import NO_MASKS, Search
from losh.video_tool.predict.candidate_picture import draw_tiles
from losh.video_tool.predict.clips import Clip
from losh.video_tool.predict.corrections import Correction, Part, without_repeats
from losh.video_tool.predict.video import COLOURS
from losh.video_tool.pretrained.prompts import Prompt

ADD, REMOVE, BOX, ANEW = "adds", "removes", "draws a box", "selects another object"
JOIN = {False: "Add it to the mask", True: "Leave it out too"}
HINT = {
    False: "A box takes two clicks, on opposite corners. It replaces the candidate's mask.",
    True: "A box (two clicks, on opposite corners) or another object is left out in place of the "
    "candidate.",
}
"""Both by `Search.is_inverse`."""
BACK_TO_ADD = f"""(...given) => {{
    if (given[2] == "{ANEW}") document.querySelector("#mode input[value='{ADD}']").click()
    return given
}}"""
"""After another object is selected, the next click improves it, even before the server answers."""
GREEN, RED, WHITE = COLOURS[3], COLOURS[1], (255, 255, 255)
Values = dict[Any, Any]
"""Component -> its new value."""


class CorrectionPanel:
    """Adds its components to the page that is being built.

    Args:
        open_clip: opens an upload by its path.
        search: the state that holds the visitor's `Search`.
    """

    def __init__(self, open_clip: Callable[[str], Clip], search: Any) -> None:
        self.open_clip, self.search = open_clip, search
        self.shown_frame = gr.Number(0, precision=0, visible="hidden")
        """Kept by the browser: a click that waits in the queue belongs to the frame that it hit."""
        self.revision, self._revisions = gr.Number(0, visible="hidden"), count(1)
        """Changes with the search."""
        with gr.Row():
            with gr.Column():
                gr.Markdown("**Wrong object?** Click the right candidate.")
                self.join = gr.Checkbox(label=JOIN[False], elem_id="join")
                self.gallery = gr.Gallery(
                    show_label=False,
                    columns=2,
                    object_fit="contain",
                    allow_preview=False,
                    interactive=False,
                    elem_id="candidates",
                )
            with gr.Column():
                gr.Markdown(
                    "**Wrong outline?** Click in any frame. Points add up, and one holds in its "
                    "frame until you click against it there."
                )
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
                    info=HINT[False],
                    interactive=True,
                    elem_id="mode",
                )
                self.undo = gr.Button("Undo", elem_id="undo")
        self.outputs = [self.gallery, self.join, self.slider, self.mode, self.revision]

    def after_search(self, search: Search, clip: Clip) -> Values:
        """Return the components' values after a search."""
        assert search.ranking is not None
        tiles = []
        for number, tile in enumerate(draw_tiles(clip, search.ranking.options), 1):
            # Beside the masks, so that they expire with them.
            tiles.append(search.results[0].folder / f"candidate-{number}.webp")
            Image.fromarray(tile).save(tiles[-1])
        return self._redrawn(search) | {
            self.gallery: gr.Gallery([*map(str, tiles)], selected_index=None),
            self.join: gr.Checkbox(label=JOIN[search.is_inverse]),
            self.mode: gr.Radio(info=HINT[search.is_inverse]),
            self.slider: gr.Slider(maximum=max(1, clip.count - 1), value=_frame_with_mask(search)),
        }

    def cleared(self) -> Values:
        """Return the components' values without a search."""
        empty = {self.gallery: gr.Gallery([], selected_index=None), self.slider: 0}
        return empty | self._redrawn(None)

    def connect(
        self,
        track: Callable[[Search, Correction, Any], Search],
        show: Callable[[Search], Values],
        fail: Callable[[UserError, str], Values],
        **event: Any,
    ) -> None:
        """Let clicks `track` a correction with a progress bar, and `show` its result or `fail`.

        Args:
            event: Gradio's arguments of these calls, such as `outputs`.
        """
        bar = gr.Progress()  # Gradio finds it among a function's defaults

        def correct(search: Search, parts: Correction, t: int, progress: Any) -> Values:
            search = replace(search, corner=None)
            try:
                if all(isinstance(part, Prompt) and part.exclude for part in parts):
                    raise UserError("there is no object to correct", "Click the object first")
                search = track(search, without_repeats(parts), progress)
                values = show(search) | self._redrawn(search)
                # A candidate may be out of sight in this frame.
                seen = t if isinstance(parts[-1], Prompt) else _frame_with_mask(search, t)
                return values if seen == t else values | {self.slider: seen}
            except UserError as error:
                return fail(error, search.path) | self._redrawn(search)

        def pick(
            search: Search | None, t: int, join: bool, click: gr.SelectData, progress: Any = bar
        ) -> Any:
            if search is None:
                return fail(UserError(*NO_MASKS), "")
            kept = search.results[-1].parts if join else ()
            assert search.ranking is not None
            picked = search.ranking.options[click.index]
            kept = tuple(part for part in kept if not _removes_from(part, picked))
            return correct(search, (*kept, click.index + 1), t, progress)

        def point(
            search: Search | None, t: int, mode: str, click: gr.SelectData, progress: Any = bar
        ) -> Any:
            if search is None:
                return fail(UserError(*NO_MASKS), "")
            (x, y), corner = click.index, search.corner
            prompt = Prompt(t, point=(x, y), exclude=mode == (ADD if search.is_inverse else REMOVE))
            if mode == BOX:
                if corner is None or corner.point is None or corner.frame != t:
                    return self._redrawn(replace(search, corner=prompt))
                xs, ys = sorted((x, corner.point[0])), sorted((y, corner.point[1]))
                if xs[0] == xs[1] or ys[0] == ys[1]:
                    return fail(UserError("that box is empty", "Click its opposite corner"), "")
                prompt = Prompt(t, box=(xs[0], ys[0], xs[1], ys[1]))
            kept = () if mode == ANEW else search.results[-1].parts
            return correct(search, (*kept, prompt), t, progress)

        def undo(search: Search | None) -> Any:
            if search is None:
                return fail(UserError(*NO_MASKS), "")
            if search.corner:
                return self._redrawn(replace(search, corner=None))
            unselected = {self.gallery: gr.Gallery(selected_index=None)}
            try:
                if (before := search.before) and len(search.results) == 1:
                    return show(before) | self.after_search(before, self.open_clip(before.path))
                search = replace(search, results=search.results[:-1] or search.results)
                return show(search) | self._redrawn(search) | unselected
            except UserError as error:
                return fail(error, search.path)

        shown = [self.search, self.shown_frame]
        self.gallery.select(pick, [*shown, self.join], **event)
        self.frame.select(point, [*shown, self.mode], js=BACK_TO_ADD, **event)
        self.undo.click(undo, self.search, **event)
        # The frame is drawn by this event alone, so it is always the slider's.
        gr.on(
            [self.slider.change, self.revision.change],
            self._draw,
            [self.search, self.slider],
            [self.frame, self.shown_frame],
            trigger_mode="always_last",
            preprocess=False,  # Gradio would refuse a number that is typed, or of a longer clip
            show_progress="hidden",
            api_visibility="private",
        )

    def _redrawn(self, search: Search | None) -> Values:
        """Return the values that store a search, and make the page ask for its frame."""
        return {self.search: search, self.revision: next(self._revisions)}

    def _draw(self, search: Search | None, moment: float | None) -> Any:
        """Show a frame with its mask, its boxes and points, and the first corner of a box."""
        if search is None or moment is None:
            return gr.skip() if search else {self.frame: None}
        try:
            clip, masks = self.open_clip(search.path), stored_masks(search.results[-1].folder)
        except UserError as error:
            raise gr.Error(html.escape(str(error)), print_exception=False) from None
        t = min(max(int(moment), 0), clip.count - 1)
        mask = resize_mask(decode(masks[t]), clip.size)
        image = overlay(next(clip.frames(t)).image, mask, COLOURS[0], 0.3)
        for part in (*search.results[-1].parts, search.corner):
            if isinstance(part, Prompt) and part.frame == t:
                if part.point and part is not search.corner:
                    is_masked = mask[int(part.point[1]), int(part.point[0])]
                    if is_masked != (part.exclude == search.is_inverse):
                        continue  # a newer click has overruled it
                colour = GREEN if part.exclude == search.is_inverse else RED
                _mark(image, part, WHITE if part is search.corner else colour)
        return {self.frame: image, self.shown_frame: t}


def _removes_from(part: Part, candidate: Candidate) -> bool:
    """Whether a part is a point that excludes, on a candidate as it is in the nearest key frame."""
    if not (isinstance(part, Prompt) and part.exclude and part.point):
        return False
    known = {one.frame: one.mask for one in candidate.prompts} | {
        t: mask for t, mask in enumerate(candidate.masks) if mask
    }
    mask = known.get(min(known, key=lambda t: abs(t - part.frame), default=0))
    return bool(mask and decode(mask)[int(part.point[1]), int(part.point[0])])


def _frame_with_mask(search: Search, shown: int | None = None) -> int:
    """Return `shown` if it has a mask, else the first frame with half of the largest or more."""
    masks = stored_masks(search.results[-1].folder)
    areas = [area(mask) for mask in masks]
    if shown is not None and (any(areas[shown : shown + 1]) or not any(areas)):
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
