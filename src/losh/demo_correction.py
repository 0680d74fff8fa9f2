"""The demo's panel for corrections: a click on a candidate, or on the object in any frame."""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import islice
from typing import Any

import gradio as gr
import numpy as np

from losh.errors import UserError
from losh.predict.candidate_picture import draw_tiles
from losh.predict.clips import Clip
from losh.predict.corrections import Choice
from losh.zero_shot.prompts import Prompt, Ranking


@dataclass(frozen=True)
class Search:
    """A visitor's last search. Clicks refer to it, whatever was typed or uploaded since."""

    path: str
    sentence: str
    short: str
    ranking: Ranking


class CorrectionPanel:
    """Adds its components to the page that is being built.

    Args:
        open_clip: opens an upload by its path.
    """

    def __init__(self, open_clip: Callable[[str], Clip]) -> None:
        self.open_clip, self.search, self.shown_frame = open_clip, gr.State(), gr.State(0)
        with gr.Row():
            with gr.Column():
                gr.Markdown("**Wrong object?** Click the right candidate,")
                self.gallery = gr.Gallery(
                    show_label=False,
                    columns=2,
                    object_fit="contain",
                    allow_preview=False,
                    interactive=False,
                    elem_id="candidates",
                )
            with gr.Column():
                gr.Markdown("or click the object itself, in any frame.")
                self.frame = gr.Image(
                    show_label=False, format="jpeg", buttons=[], interactive=False, elem_id="frame"
                )
                self.slider = gr.Slider(
                    0, 1, 0, step=1, label="Frame", interactive=True, elem_id="moment"
                )
        self.outputs = [self.search, self.gallery, self.slider, self.frame, self.shown_frame]

    def show(self, search: Search, clip: Clip) -> dict[Any, Any]:
        """Return the components' values after a search."""
        tiles = draw_tiles(clip, search.ranking.options)
        slider = gr.Slider(maximum=max(1, clip.count - 1), value=0)
        values = search, gr.Gallery(tiles, selected_index=None), slider, _image(clip, 0), 0
        return dict(zip(self.outputs, values, strict=True))

    def on_click(self, run: Callable[..., Any], **event: Any) -> None:
        """Call `run(path, sentence, short, progress, choice)` at each click.

        Args:
            event: Gradio's arguments of that call, such as `outputs`.
        """
        bar = gr.Progress()  # Gradio finds it among a function's defaults

        def pick(search: Search | None, click: gr.SelectData, progress: Any = bar) -> Any:
            if search is None:
                return gr.skip()
            choice = Choice.of(search.ranking, click.index + 1)
            return run(search.path, search.sentence, search.short, progress, choice)

        def point(search: Search | None, t: int, click: gr.SelectData, progress: Any = bar) -> Any:
            if search is None:
                return gr.skip()
            choice = Choice(Prompt(t, point=(click.index[0], click.index[1])))
            return run(search.path, search.sentence, search.short, progress, choice)

        self.gallery.select(pick, self.search, **event)
        self.frame.select(point, [self.search, self.shown_frame], **event)
        self.slider.change(
            self._seek,
            [self.search, self.slider],
            [self.frame, self.shown_frame],
            show_progress="hidden",
            trigger_mode="always_last",
            api_visibility="private",
        )

    def _seek(self, search: Search | None, t: float | None) -> Any:
        if search is None or t is None:
            return gr.skip()
        try:
            clip = self.open_clip(search.path)
        except UserError:
            raise gr.Error("The clip has been deleted. Upload it again.") from None
        t = min(int(t), clip.count - 1)
        return _image(clip, t), t


def _image(clip: Clip, t: int) -> np.ndarray:
    return next(islice(clip.frames(), t, None)).image
