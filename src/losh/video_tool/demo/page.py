"""The demo's page: its components, and what each button and click does."""

import html
import shutil
import tempfile
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from losh.core.runtime.layout import ROOT
from losh.core.runtime.progress import listening
from losh.errors import UserError
from losh.video_tool.demo.masking import FORMATS, STREAMS, export, mask_clip, open_upload, stored
from losh.video_tool.demo.search import Result, Search
from losh.video_tool.predict.clips import VideoFile
from losh.video_tool.predict.corrections import Choice, Part
from losh.video_tool.predict.inverse import Subjects, rank
from losh.video_tool.predict.model import Model

SENTENCE = "the large orange square that is right of the red square"
"""Of the example clip, examples/shapes.mp4."""
EXAMPLE = ROOT / "examples" / "shapes.mp4"
REAL_EXAMPLE = ROOT / "examples" / "people.mp4", "the man in black walking to the table"
"""The clip and the sentence for zero-shot models."""
MAX_AGE = 3600
"""After which uploads and results are deleted."""
CSS = """
/* Trimming in the browser fetches its code from the network. */
#clip button[aria-label^="Trim video"] {display: none}
#message .error {color: #b91c1c; font-weight: 600}
"""


def build_page(
    model: Model,
    results: Path,
    max_megabytes: float,
    max_seconds: float,
    max_side: int | None = None,
    made_by: str = "a model",
) -> Any:
    """Return the page, a gradio.Blocks whose `look` holds further arguments of `launch`.

    Args:
        results: folder for results. Those older than an hour go when the next ones come.
        made_by: the model's name, for exported labels.
    """
    import gradio as gr

    from losh.video_tool.demo.correction import CorrectionPanel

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

    def track(search: Search, parts: tuple[Part, ...], progress: Any) -> Search:
        """Mask the clip, and add the result to the search."""
        for folder in results.iterdir():
            if time.time() - folder.stat().st_mtime > MAX_AGE:
                shutil.rmtree(folder, ignore_errors=True)
        folder = Path(tempfile.mkdtemp(dir=results))
        correction = parts if search.results else None  # the first result is the model's own
        choice = Choice.of(search.ranking, correction) if search.ranking else None
        given = Path(search.path), search.sentence, search.short, folder, max_seconds
        with listening(progress):
            notes, table = mask_clip(model, *given, max_side=max_side, choice=choice)
        return replace(search, results=(*search.results, Result(parts, folder, notes, table)))

    def show(search: Search) -> dict[Any, Any]:
        """Return the components' values for a search's last result."""
        _, folder, notes, table = search.results[-1]
        stored(folder)  # an undone step may lead to a result that is gone
        files = [str(folder / name) for name in ("overlay.mp4", "streams.mp4", "masks.zip")]
        values = _html(notes, search.path), *files, table.drop_duplicates("seconds"), table, None
        return dict(zip(outputs, values, strict=True)) | {state: search}

    def run(
        clip: str | None,
        sentence: str,
        short: str,
        progress: Any = gr.Progress(),  # noqa: B008  # how Gradio finds it
    ) -> dict[Any, Any]:
        try:
            if not clip:
                raise UserError("there is no clip", "Upload one")
            search = Search(clip, sentence, short)
            progress(0, "reading the clip and the sentence")
            if not panel:
                return show(track(search, (), progress))
            video = open_clip(clip)
            searched = Subjects.of([sentence], False, True).searched
            expressions = model.expressions(searched, short.strip() or None)
            with listening(progress):
                (ranking,) = rank(model, video, expressions)
            chosen = tuple(range(1, len(ranking.chosen) + 1))
            search = track(replace(search, ranking=ranking), chosen, progress)
            return show(search) | panel.after_search(search, video)
        except UserError as error:
            return dict.fromkeys([*outputs, state]) | fail(error, clip or "")

    def fail(error: UserError, path: str) -> dict[Any, Any]:
        return {message: _html([str(error)], path, "error")}

    def save(
        search: Search | None,
        label: str,
        invert: bool,
        progress: Any = gr.Progress(),  # noqa: B008
    ) -> dict[Any, Any]:
        try:
            if search is None:
                raise UserError("there are no masks yet", 'Click "Mask it" first')
            with listening(progress):
                video, folder = open_clip(search.path), search.results[-1].folder
                file, notes = export(video, folder, label, invert, made_by)
        except UserError as error:
            return fail(error, search.path if search else "")
        return {exported: str(file), message: _html([f"wrote {file.name}", *notes], search.path)}

    with gr.Blocks(
        title="LoSh", analytics_enabled=False, delete_cache=(MAX_AGE // 12, MAX_AGE)
    ) as page:
        gr.Markdown(f"# LoSh\n**The weights:** {html.escape(model.trained_on)}.")
        with gr.Row():
            with gr.Column():
                clip = gr.Video(
                    example, sources=["upload"], label="Clip", height=300, elem_id="clip"
                )
                upload = gr.UploadButton("Upload your own clip", elem_id="upload")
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
        state = gr.State()
        panel = CorrectionPanel(open_clip, state) if model.correctable else None
        streams = gr.Video(
            label="Stream by stream", visible=not panel, interactive=False, elem_id="streams"
        )
        archive = gr.File(label="Masks: PNG, COCO RLE, scores", elem_id="masks")
        with gr.Row():
            with gr.Column():
                form = gr.Radio(
                    [*FORMATS], value=next(iter(FORMATS)), label="Format", elem_id="form"
                )
                invert = gr.Checkbox(label="Invert: everything but the object", elem_id="invert")
                write = gr.Button("Export", elem_id="export")
            exported = gr.File(label="Export", interactive=False, elem_id="exported")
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
        upload.upload(lambda path: path, upload, clip, api_visibility="private")
        outputs = [message, overlaid, streams, archive, scores, covered, exported]
        event: dict[str, Any] = {
            "outputs": [*outputs, state, *(panel.outputs if panel else ())],
            "concurrency_id": "model",  # one queue for the button and the clicks
            "concurrency_limit": 1,
            "trigger_mode": "once",
            "show_progress_on": overlaid,
            "api_visibility": "private",
        }
        gr.on([start.click, sentence.submit], run, [clip, sentence, short], **event)
        write.click(
            save,
            [state, form, invert],
            **event | {"outputs": [message, exported], "show_progress_on": exported},
        )
        if panel:
            panel.connect(track, show, fail, **event)
    # Fonts of the reader's system: none is fetched.
    fonts: dict[str, Any] = {
        "font": ["system-ui", "sans-serif"],
        "font_mono": ["ui-monospace", "monospace"],
    }
    page.look = {"theme": gr.themes.Default(**fonts), "css": CSS}
    return page


def _html(lines: list[str], path: str, kind: str = "note") -> str:
    """Return lines as paragraphs, with an upload's name in place of its path on this machine."""
    texts = (line.replace(path or "\0", Path(path).name) for line in lines)
    return "".join(f'<p class="{kind}">{html.escape(text)}</p>' for text in texts)
