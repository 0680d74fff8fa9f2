"""`losh demo`: a page on which one clip and one sentence go through the model, shown by Gradio."""

import html
import importlib.util
import os
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pandas as pd

from losh.errors import UserError, first_line
from losh.media.drawing import overlay
from losh.media.resizing import resize_frame
from losh.predict.clips import MaskedFrame, VideoFile
from losh.predict.corrections import Choice
from losh.predict.model import Model, load
from losh.predict.outputs import OutputPaths
from losh.predict.predict import introduce, mask_into_files, warnings_about
from losh.predict.settings import Settings
from losh.predict.video import COLOURS, legend, video_writer
from losh.runtime.layout import ROOT
from losh.runtime.progress import listening

INSTALL = "pip install 'gradio>=6.24,<7'"
SENTENCE = "the large orange square that is right of the red square"
"""Of the example clip, examples/shapes.mp4."""
EXAMPLE = ROOT / "examples" / "shapes.mp4"
REAL_EXAMPLE = ROOT / "examples" / "people.mp4", "the man in black walking to the table"
"""The clip and the sentence for zero-shot models."""
STREAMS = {"long": COLOURS[1], "short": COLOURS[2], "joint": COLOURS[0]}
PANEL = 480
"""Longest side of one of the pictures side by side, pixels."""
MAX_AGE = 3600
"""After which uploads and results are deleted."""
MAX_QUEUE = 16
"""Visitors in the queue at most; one clip is masked at a time."""
CSS = """
/* Trimming in the browser fetches its code from the network. */
#clip button[aria-label^="Trim video"] {display: none}
#message .error {color: #b91c1c; font-weight: 600}
"""


def serve(
    model: Path,
    settings: Settings,
    host: str,
    port: int | None,
    open_browser: bool,
    max_megabytes: float,
    max_seconds: float,
    max_side: int | None = None,
) -> None:
    """Load the model, show the page, and wait until the command is stopped.

    All uploads and results are in one temporary folder, which goes with the command.

    Args:
        port: None: the first free one from 7860.

    Raises:
        UserError: Gradio is not installed, the model is missing, or the port is taken.
    """
    if importlib.util.find_spec("gradio") is None:
        raise UserError("`losh demo` needs Gradio, which is not installed", f"Run: {INSTALL}")
    loaded = load(model, settings=settings)
    loaded.expressions(SENTENCE)  # loads the text parser: seconds that no visitor waits
    introduce(loaded, partial(print, flush=True))
    # A browser in the terminal would cover the command's own output.
    display = any(os.environ.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY"))
    with tempfile.TemporaryDirectory(prefix="losh-demo-") as folder:
        # Gradio reads both when it is imported; without the first it asks the network.
        os.environ["GRADIO_ANALYTICS_ENABLED"] = "False"
        os.environ["GRADIO_TEMP_DIR"] = f"{folder}/uploads"
        page = build_page(loaded, Path(folder) / "results", max_megabytes, max_seconds, max_side)
        try:
            _, url, _ = page.queue(max_size=MAX_QUEUE).launch(
                server_name=host,
                server_port=port,
                inbrowser=open_browser and display,
                max_file_size=round(max_megabytes * 1_000_000),
                # Nothing leaves the machine.
                share=False,
                enable_monitoring=False,
                mcp_server=False,
                run_history=False,
                footer_links=[],
                ssr_mode=False,
                pwa=False,
                quiet=True,
                prevent_thread_lock=True,
                **page.look,
            )
            print(f"the page is at {url} (Ctrl-C ends it)", flush=True)
            if host not in ("127.0.0.1", "localhost", "::1"):
                print(
                    f"warning: whoever reaches this machine at {host} can use the page: it has no "
                    "password and no encryption",
                    file=sys.stderr,
                )
            threading.Event().wait()
        except OSError as error:
            raise UserError(
                f"the page cannot listen at {host}:{port or 7860} ({first_line(error)})",
                "Give another --port or --host",
            ) from None
        finally:
            page.close(verbose=False)


def open_upload(path: Path, max_seconds: float, max_side: int | None) -> VideoFile:
    """Open a visitor's clip.

    Raises:
        UserError: it is no video, too long or too large.
    """
    clip = VideoFile(path, max_seconds)
    clip.name = path.name  # where it lies on this machine is not the visitor's business
    if max_side is not None and max(clip.size) > max_side:
        raise UserError(
            f"{clip.name} is {clip.size[1]} x {clip.size[0]}, and this page takes {max_side} px",
            "Shrink it, or start the demo with a larger --max-side",
        )
    return clip


def mask_clip(
    model: Model,
    path: Path,
    sentence: str,
    short: str,
    folder: Path,
    max_seconds: float,
    progress: Callable[[int, int], None] = lambda done, count: None,
    max_side: int | None = None,
    choice: Choice | None = None,
) -> tuple[list[str], pd.DataFrame]:
    """Mask a clip; write overlay.mp4, streams.mp4 and masks.zip into `folder`.

    Args:
        short: the short text; blank: the workflow's rule makes it.
        progress: called with the frames done and the number of frames.
        choice: what to track; None: the model chooses.

    Returns:
        Notes, and a table with a row for each frame and mask: seconds, score (not calibrated),
        stream (long, short, joint), covered (per cent of the frame).

    Raises:
        UserError: the clip or a text cannot be used.
    """
    expressions = model.expressions(sentence, short.strip() or None)
    clip, masks = open_upload(path, max_seconds, max_side), folder / "masks"
    texts = {"long": expressions[0].long}
    if model.settings.rule != "long" and model.reads_short and not model.settings.refine:
        texts |= {"short": expressions[0].short}
        texts |= {"joint": f"both, by the rule {model.settings.rule}"}
    scale = PANEL / max(clip.size)
    height, width = (2 * max(1, round(n * scale / 2)) for n in clip.size)
    captions = [f"{name}: {text}" for name, text in texts.items()]
    colours = [STREAMS[name] for name in texts]
    # Twice the picture's height: the page shows the wide video small.
    strip = legend(captions, 2 * height, width * len(texts), colours)
    rows: list[dict[str, Any]] = []
    with video_writer(folder / "streams.mp4", clip) as writer:

        def watch(t: int, masked: MaskedFrame, seconds: float) -> None:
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
            progress(t + 1, clip.count)

        files = OutputPaths(
            folder / "overlay.mp4", masks / "png", masks / "masks.json", masks / "scores.json"
        )
        targets = [choice.target] if choice else None
        summary = mask_into_files(clip, model, expressions, files, watch, targets)
    shutil.make_archive(str(folder / "masks"), "zip", masks)
    shutil.rmtree(masks)
    warnings = warnings_about([sentence], model)
    chosen = [choice.describe(sentence)] if choice else []
    notes = [f"masked {summary.frames} frames", *chosen, *warnings, *summary.notes]
    return notes, pd.DataFrame(rows)


def build_page(
    model: Model,
    results: Path,
    max_megabytes: float,
    max_seconds: float,
    max_side: int | None = None,
) -> Any:
    """Return the page, a gradio.Blocks whose `look` holds further arguments of `launch`.

    Args:
        results: folder for results. Those older than an hour go when the next ones come.
    """
    import gradio as gr

    from losh.demo_correction import CorrectionPanel, Search

    results.mkdir(parents=True, exist_ok=True)
    shown, wording = (EXAMPLE, SENTENCE) if model.segmenter.network else REAL_EXAMPLE
    example = str(shown) if shown.exists() else None
    gr.set_static_paths([results, shown] if example else [results])

    def parse(sentence: str) -> Any:
        """Show the short text that the rule makes, in grey."""
        try:
            return gr.Textbox(placeholder=model.expressions(sentence)[0].short)
        except UserError:
            return gr.Textbox(placeholder="")

    def open_clip(path: str) -> VideoFile:
        return open_upload(Path(path), max_seconds, max_side)

    def run(
        clip: str | None,
        sentence: str,
        short: str,
        progress: Any = gr.Progress(),  # noqa: B008  # how Gradio finds it
        choice: Choice | None = None,
    ) -> dict[Any, Any]:
        for folder in results.iterdir():
            if time.time() - folder.stat().st_mtime > MAX_AGE:
                shutil.rmtree(folder, ignore_errors=True)
        folder = Path(tempfile.mkdtemp(dir=results))
        searched = {}
        try:
            if not clip:
                raise UserError("there is no clip", "Upload one")
            with listening(progress):
                if panel and choice is None:
                    video = open_clip(clip)
                    (ranking,) = model.candidates(video, sentence, short=short.strip() or None)
                    searched = panel.show(Search(clip, sentence, short, ranking), video)
                    choice = Choice.of(ranking)
                notes, table = mask_clip(
                    model,
                    Path(clip),
                    sentence,
                    short,
                    folder,
                    max_seconds,
                    max_side=max_side,
                    choice=choice,
                )
        except UserError as error:
            text = html.escape(str(error).replace(clip or "\0", Path(clip or "").name))
            return dict.fromkeys(outputs) | {message: f'<p class="error">{text}</p>'}
        text = "".join(f"<p>{html.escape(n.replace(clip, Path(clip).name))}</p>" for n in notes)
        files = [str(folder / name) for name in ("overlay.mp4", "streams.mp4", "masks.zip")]
        values = text, *files, table.drop_duplicates("seconds"), table
        return dict(zip(outputs, values, strict=True)) | searched

    with gr.Blocks(
        title="LoSh", analytics_enabled=False, delete_cache=(MAX_AGE // 12, MAX_AGE)
    ) as page:
        gr.Markdown(f"# LoSh\n**The weights:** {html.escape(model.trained_on)}.")
        with gr.Row():
            clip = gr.Video(example, sources=["upload"], label="Clip", height=300, elem_id="clip")
            with gr.Column():
                sentence = gr.Textbox(wording, label="Long text", elem_id="long", max_length=500)
                short = gr.Textbox(
                    label="Short text",
                    info="In grey: made from the long text. Write your own to replace it.",
                    interactive=model.reads_short,
                    elem_id="short",
                    max_length=500,
                )
                start = gr.Button("Mask it", variant="primary", elem_id="run")
                gr.Markdown(
                    f"At most {max_megabytes:g} MB and {max_seconds:g} s. "
                    "An upload is deleted after an hour."
                )
                message = gr.HTML(elem_id="message")
        with gr.Row():
            overlaid = gr.Video(label="Overlay", interactive=False, elem_id="overlay")
            with gr.Column():
                scores = gr.LinePlot(
                    x="seconds", y="score", y_lim=[0, 1], title="Score (not calibrated)", height=200
                )
                colours = {n: f"#{r:02x}{g:02x}{b:02x}" for n, (r, g, b) in STREAMS.items()}
                covered = gr.LinePlot(
                    x="seconds",
                    y="covered",
                    color="stream",
                    color_map=colours,
                    title="Masked part of the frame, %",
                    height=200,
                )
        panel = CorrectionPanel(open_clip) if model.correctable else None
        streams = gr.Video(
            label="Stream by stream", visible=not panel, interactive=False, elem_id="streams"
        )
        archive = gr.File(label="Masks: PNG, COCO RLE, scores", elem_id="masks")
        gr.on(
            # Not `sentence.input`: Gradio 6 sends it for typed keys, not for a pasted text.
            [page.load, sentence.change],
            parse,
            sentence,
            short,
            show_progress="hidden",
            trigger_mode="always_last",
            api_visibility="private",
        )
        outputs = [message, overlaid, streams, archive, scores, covered]
        event: dict[str, Any] = {
            "outputs": outputs + (panel.outputs if panel else []),
            "concurrency_id": "model",  # one queue for the button and the clicks
            "concurrency_limit": 1,
            "trigger_mode": "once",
            "api_visibility": "private",
        }
        gr.on([start.click, sentence.submit], run, [clip, sentence, short], **event)
        if panel:
            panel.on_click(run, **event)
    # Fonts of the reader's system: none is fetched.
    fonts = {"font": ["system-ui", "sans-serif"], "font_mono": ["ui-monospace", "monospace"]}
    page.look = {"theme": gr.themes.Default(**fonts), "css": CSS}
    return page
