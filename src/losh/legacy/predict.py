"""Names that `losh.predict` had in earlier releases."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from losh.core.runtime.files import atomic_write
from losh.inference.factory import Options
from losh.video_tool.candidates.candidate import Target
from losh.video_tool.predict.clips import Clip
from losh.video_tool.predict.job import Job
from losh.video_tool.predict.model import Model
from losh.video_tool.predict.outputs import OutputPaths, json_lists
from losh.video_tool.predict.predict import Request, Session, Summary, Watch, write_stream
from losh.video_tool.predict.receipts import Receipts, outputs_of
from losh.video_tool.predict.settings import Expression

PROTOCOL = Options.protocol
ZeroShotModel = Model


def mask_into_files(
    clip: Clip,
    model: Model,
    expressions: Sequence[Expression],
    files: OutputPaths,
    watch: Watch | None = None,
    targets: Sequence[Target] | None = None,
) -> Summary:
    """Mask what each sentence refers to in every frame, and write the files.

    Args:
        watch: also gets the masks that each stream makes alone.
        targets: what to track for each sentence; None: the model chooses.

    Raises:
        UserError: the clip does not decode, or a file cannot be written; nothing is left then.
    """
    streams = watch is not None
    stream = (
        model.track(clip, targets, streams=streams)
        if targets
        else model.mask(clip, expressions, streams)
    )
    return write_stream(Job(clip, expressions), stream, files, watch)


def write_frames(path: Path, head: dict[str, Any], rows: Sequence[dict[str, Any]]) -> None:
    """Write a JSON object with the items of `head` and the list `frames`, one frame per line."""
    with atomic_write(path) as part, json_lists(part, head, "frames") as add:
        for row in rows:
            add("frames", row)


class Receipt:
    """The receipts of one video's outputs."""

    def __init__(self, session: Session, request: Request) -> None:
        self.receipts, self.request = Receipts(session), request
        self.outputs = [output.path for output in outputs_of(request)]
        self.path = outputs_of(request)[0].receipt

    def is_valid(self) -> bool:
        """Whether no output is to be made."""
        return not self.receipts.missing(self.request).requested()

    def write(self) -> None:
        """Record that the outputs are complete."""
        self.receipts.write(self.request)
