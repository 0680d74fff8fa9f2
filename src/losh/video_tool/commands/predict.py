"""`losh predict`: run it on one clip or on a folder of videos, and print what happened."""

import shlex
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
from losh.video_tool.predict.predict import Request, Session, as_entry
from losh.video_tool.predict.receipts import keeping_corrections
from losh.video_tool.predict.settings import Settings, check_sentences


@announcing()
def run_predict(
    request: Request,
    table: Path | None,
    model: Path | None,
    settings: Settings,
    stills: bool = False,
    device: str | None = None,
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
    session = Session(model, settings, partial(print, flush=True), request.is_corrected, device)
    say_waiting("reading the input and loading the model")
    if table or stills or videos_in(request.path):
        return predict_folder(session, request, table, stills)
    if (count := sum(path.suffix.lower() in PICTURES for path in visible(request.path))) > 1:
        print(f"the {count} pictures are read as one video; if they are unrelated, add --stills")
    request = as_entry(request)
    if any(NAME in str(path) for path in files.requested().values()):
        named = for_video(request.files, name_of(request.path), is_alone=True)
        request = replace(request, files=named)
    with keeping_corrections(request):
        session.predict(request).show()
    written = (str(path) for _, path, _ in request.files.each(request.sentences))
    print(f"wrote {', '.join(written)}")
    return True
