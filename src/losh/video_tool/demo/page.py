"""The demo's page: its components, and what each button and click does."""

import html
from dataclasses import replace
from pathlib import Path
from typing import Any

from losh.core.runtime.layout import ROOT
from losh.core.runtime.progress import listening
from losh.errors import UserError
from losh.video_tool.demo.kept_points import Step, notes_on
from losh.video_tool.demo.masking import (
    FORMATS,
    STREAMS,
    export,
    mask_clip,
    open_upload,
    playable,
    shows_streams,
    stored,
    stored_masks,
)
from losh.video_tool.demo.session import NO_MASKS, Result, Search, Upload
from losh.video_tool.demo.storage import Storage
from losh.video_tool.predict.clips import VideoFile
from losh.video_tool.predict.corrections import Choice, Correction
from losh.video_tool.predict.inverse import Subjects, rank
from losh.video_tool.predict.model import Model
from losh.video_tool.predict.settings import READY_MODEL

SENTENCE = "a red circle going up"
"""Of the example clip, which has only colours that the default trains on."""
EXAMPLE = ROOT / "examples" / "three_shapes.mp4"
REAL_EXAMPLE = ROOT / "examples" / "people.mp4", "the man in black walking to the table"
"""The clip and the sentence for zero-shot models."""
MAX_AGE = 3600
"""Seconds without any action of a visitor, after which their uploads and results are deleted."""
CSS = """
/* Trimming in the browser fetches its code from the network. */
#clip button[aria-label^="Trim video"] {display: none}
#short ::placeholder {color: var(--body-text-color); opacity: .7}
.gradio-container .info-text {color: var(--body-text-color); opacity: .8}
#candidates .grid-wrap {max-height: none; overflow: visible}
#candidates .grid-wrap {min-height: 0}
#candidates .grid-container {grid-template-rows: none; grid-auto-rows: auto}
#candidates .thumbnail-item {aspect-ratio: auto}
/* It is ticked before the click on a candidate, which may be far down. */
.form:has(> #join) {position: sticky; top: 0; z-index: 50; flex-grow: 0 !important}
/* Messages and progress stay in sight of every button. */
.gradio-container {overflow: clip !important}
#message {position: sticky; bottom: 0; z-index: 100; background: var(--background-fill-secondary)}
#message .html-container {min-height: 3.5rem; max-height: 25vh; overflow-y: auto}
#message {border-top: 2px solid var(--color-accent) !important; border-radius: 0}
#message p {margin: 0}
#message .error {color: #b91c1c; font-weight: 600}
.dark #message .error {color: #fca5a5}
"""
ASK_BEFORE_LEAVING = """() => addEventListener("beforeunload", event => {
    if (document.querySelector("#frame img")) event.preventDefault()
})"""
"""A reload starts a new session, without the corrections."""
AWAIT_COPY = """() => addEventListener("error", event => {
    if (event.target.closest?.("#clip")) event.stopPropagation()
}, true)"""
"""The player fails on a dropped file before the server has sent a playable copy, or its refusal."""


def build_page(
    model: Model, results: Path, max_megabytes: float, max_seconds: float, max_side: int | None
) -> Any:
    """Return the page, a gradio.Blocks whose `look` holds further arguments of `launch`.

    Args:
        results: folder for results.
    """
    import gradio as gr

    from losh.video_tool.demo.correction import CorrectionPanel

    shown, wording = (EXAMPLE, SENTENCE) if model.segmenter.network else REAL_EXAMPLE
    example = str(shown) if shown.exists() else None
    storage = Storage(results, MAX_AGE, shown)
    gr.set_static_paths([results, shown] if example else [results])

    def parse(sentence: str) -> Any:
        """Show the short text that the rule makes, in grey."""
        try:
            return gr.Textbox(placeholder=model.expressions(sentence)[0].short)
        except UserError:
            return gr.Textbox(placeholder="")

    def open_clip(path: str) -> VideoFile:
        return open_upload(Path(path), max_seconds, max_side)

    def keep(*owners: Search | Upload | None) -> None:
        storage.keep(path for one in owners if one for path in one.files)
        if earlier := [one.before for one in owners if isinstance(one, Search) and one.before]:
            keep(*earlier)

    def keeping(files: list[Path], progress: Any) -> Any:
        """Show the progress of a block, during which these files do not expire."""

        def listener(done: float, line: str) -> None:
            storage.keep(files)
            progress(done, line)

        return listening(listener)

    def take(path: str, search: Search | None) -> dict[Any, Any]:
        """Show an upload. Unless it is refused or the same clip, it clears the page."""
        try:
            folder = storage.new_folder()
            preview = playable(open_clip(path), folder)
        except UserError as error:
            return {source: Upload(path), clip: None} | fail(error, path)
        values = {source: Upload(path, folder), clip: str(preview)}
        if search and search.path == path and search.results[-1].folder.exists():
            return values | show(search)
        note = _html([f'click "Mask it" to mask {path}'], path)
        cleared = dict.fromkeys([*outputs, state]) | (panel.cleared() if panel else {})
        return values | cleared | {message: note}

    def track(search: Search, parts: Correction, progress: Any) -> Search:
        """Mask the clip, and add the result to the search."""
        folder = storage.new_folder()
        correction = parts if search.results else ()  # the first result is the model's own
        choice = Choice.of(search.ranking, correction) if search.ranking else None
        with keeping([*search.files, folder], progress):
            video = open_clip(search.path)
            notes, table = mask_clip(model, video, search.sentence, search.short, folder, choice)
        result = Result(parts, folder, notes, table)
        for last in search.results[-1:]:
            masks = stored_masks(last.folder), stored_masks(folder)
            kept = Step(*masks, video.size, search.is_inverse).kept_points(parts, last.kept)
            result = result._replace(kept=kept)
        return replace(search, results=(*search.results, result))

    def show(search: Search) -> dict[Any, Any]:
        """Return the components' values for a search's last result."""
        _, folder, notes, table, kept = search.results[-1]
        notes = [*notes_on(kept, search.is_inverse), *notes]
        stored(folder)  # an undone step may lead to a result that is gone
        if search.before and len(search.results) == 1:
            notes = [*notes, f'"Undo" returns to "{search.before.sentence}" and its corrections']
        files = [str(folder / name) for name in ("overlay.mp4", "streams.mp4", "masks.zip")]
        values = _html(notes, search.path), *files, table.drop_duplicates("seconds"), table, None
        return dict(zip(outputs, values, strict=True)) | {state: search}

    def run(
        last: Search | None,
        given: Upload | None,
        sentence: str,
        short: str,
        progress: Any = gr.Progress(),  # noqa: B008  # how Gradio finds it
    ) -> dict[Any, Any]:
        try:
            if not given:
                raise UserError("there is no clip", "Upload one")
            search = Search(given.path, sentence, short)
            if last and last.answers(search):  # a new search would drop the corrections
                return show(last)
            progress(0, "reading the clip and the sentence")
            model.check_wording([sentence])
            if not panel:
                return show(track(search, (), progress))
            video, subjects = open_clip(given.path), Subjects.of([sentence], False, True)
            expressions = model.expressions(subjects.searched, short.strip() or None)
            with keeping(given.files, progress):
                (ranking,) = rank(model.corrector(), video, expressions)
            search = replace(search, ranking=ranking, is_inverse=bool(subjects.inverted))
            search = replace(
                search, before=last.corrected if last and last.path == given.path else None
            )
            chosen = tuple(range(1, len(ranking.chosen) + 1))
            search = track(search, chosen, progress)
            return show(search) | panel.after_search(search, video)
        except UserError as error:
            return fail(error, given.path if given else "")

    def fail(error: UserError, path: str) -> dict[Any, Any]:
        if "losh.load" in str(error):  # the page cannot take another model
            what = error.what.replace("no model was named, and the one", "the model that was")
            error = UserError(what, f"For any video, start `losh demo --model {READY_MODEL}`")
        return {message: _html([str(error)], path, "error")}

    def save(
        search: Search | None,
        label: str,
        invert: bool,
        progress: Any = gr.Progress(),  # noqa: B008
    ) -> dict[Any, Any]:
        try:
            if search is None:
                raise UserError(*NO_MASKS)
            video, folder = open_clip(search.path), search.results[-1].folder
            with keeping(search.files, progress):
                file, notes = export(video, folder, label, invert, model.name)
        except UserError as error:
            return fail(error, search.path if search else "")
        return {exported: str(file), message: _html([f"wrote {file.name}", *notes], search.path)}

    with gr.Blocks(
        title="LoSh", analytics_enabled=False, delete_cache=(storage.period, MAX_AGE)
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
                    "Uploads and results are deleted after an idle hour."
                )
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
                    y_lim=[0, None],
                    title="Masked part of the frame, %",
                    height=200,
                )
        state, source = gr.State(), gr.State()
        panel = CorrectionPanel(open_clip, state) if model.correctable else None
        streams = gr.Video(
            label="Stream by stream",
            visible=not panel and shows_streams(model),
            interactive=False,
            elem_id="streams",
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
        message = gr.HTML(elem_id="message")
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
        sentence.change(None, None, short, js="() => ''")
        outputs = [message, overlaid, streams, archive, scores, covered, exported]
        event: dict[str, Any] = {
            "outputs": [*outputs, state, *(panel.outputs if panel else ())],
            "concurrency_id": "model",  # one queue for the button and the clicks
            "concurrency_limit": 1,
            "trigger_mode": "multiple",  # what comes during the work waits, in its order
            "show_progress_on": message,
            "api_visibility": "private",
        }
        # What changes the clip or outdates an export waits for the work that was asked before it.
        in_turn = {key: value for key, value in event.items() if key != "outputs"}
        silently: dict[str, Any] = in_turn | {"show_progress": "hidden"}
        page.load(lambda: example and Upload(example), outputs=source, **silently)
        page.load(None, js=AWAIT_COPY)
        clip.clear(lambda: (None, ""), outputs=[source, message], **silently)
        for sent in (upload, clip):
            taken = [source, clip, *event["outputs"]]
            sent.upload(take, [sent, state], taken, show_progress="full", **in_turn)
        gr.on([form.change, invert.change], lambda: None, outputs=exported, **silently)
        gr.on(
            [start.click, sentence.submit, short.submit],
            run,
            [state, source, sentence, short],
            **event,
        )
        write.click(save, [state, form, invert], [message, exported], **in_turn)
        actions = [
            start.click,
            write.click,
            sentence.change,
            short.change,
            clip.play,
            overlaid.play,
        ]
        if panel:
            page.load(None, js=ASK_BEFORE_LEAVING)
            panel.connect(track, show, fail, **event)
            actions += [panel.slider.change, panel.revision.change]
        gr.on(actions, keep, [state, source], queue=False, api_visibility="private")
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
