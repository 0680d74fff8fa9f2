"""`losh predict`: run it on one clip or on a folder of videos, and print what happened."""

import shlex
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

from losh.core.media.pictures import PICTURES
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.progress import announcing, say_waiting
from losh.data.download.folder_media import visible
from losh.errors import UserError
from losh.video_tool.predict.batch import NAME, for_video, is_still, predict_folder, videos_in
from losh.video_tool.predict.dataset import name_of
from losh.video_tool.predict.outputs import SENTENCE
from losh.video_tool.predict.predict import Request, Session, Summary, as_entry
from losh.video_tool.predict.receipts import keeping_corrections
from losh.video_tool.predict.settings import Settings, check_sentences


@announcing()
def run_predict(
    request: Request,
    table: Path | None,
    model: Path | None,
    settings: Settings,
    stills: bool = False,
) -> bool:
    """Return whether every video has its outputs."""
    files = request.files
    if table is None:
        for text in request.sentences:
            if text.lower().endswith((".csv", ".tsv")):
                raise UserError(
                    f"the sentence {text!r} names a table", f"Give --table {shlex.quote(text)}"
                )
        check_sentences(request.sentences, request.shorts)
    if request.invert and files.dataset:
        raise UserError("a dataset has no --invert", 'Write the sentence "everything except ..."')
    if request.invert and any(SENTENCE in str(path) for path in files.requested().values()):
        raise UserError(f"--invert gives one mask, not one for each {SENTENCE}", "Leave one out")
    if request.polygons and not files.coco:
        raise UserError("--polygons is for --coco", "Add --coco FILE.json")
    if len(request.classes) not in (0, len(request.sentences)):
        raise UserError(
            f"the numbers of sentences ({len(request.sentences)}) and of --class differ",
            "Give it once for each sentence; a table has the column `class`",
        )
    stills = stills and not is_still(request.path)  # which stands alone anyway
    keep_freed_memory()
    session = Session(model, settings, partial(print, flush=True), request.is_corrected)
    say_waiting("reading the input and loading the model")
    if table is None and not stills and not videos_in(request.path):
        if (count := sum(path.suffix.lower() in PICTURES for path in visible(request.path))) > 1:
            print(
                f"the {count} pictures are read as one video; if they are unrelated, add --stills"
            )
        request = as_entry(request)
        if any(NAME in str(path) for path in files.requested().values()):
            request = replace(request, files=for_video(request.files, name_of(request.path)))
        with keeping_corrections(request):
            _report(session.predict(request))
        written = (str(path) for _, path, _ in request.files.each(request.sentences))
        print(f"wrote {', '.join(written)}")
        return True
    outcome = predict_folder(session, request, table, _report, stills)
    print(f"videos: {len(outcome.masked)} masked, {len(outcome.skipped)} done before", end="")
    print(f", {len(outcome.failed)} failed: {', '.join(outcome.failed)}" if outcome.failed else "")
    if files.dataset and (outcome.masked or outcome.skipped):
        folder = shlex.quote(str(files.dataset))
        print(f"look at the masks: losh check-data {folder} --sheet sheet.png")
    return not outcome.failed


def _report(result: Summary | UserError) -> None:
    if isinstance(result, UserError):
        print(f"error: {result}", file=sys.stderr)
        return
    for note in result.notes:
        print(f"note: {note}", file=sys.stderr)
    if covered := ", ".join(f"{100 * part:.1f} %" for part in result.covered):
        print(f"the masks cover {covered} of the pixels of {result.frames} frames", flush=True)
