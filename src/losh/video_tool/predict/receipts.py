"""Which outputs a batch skips: their manifests say of what each was made."""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import losh
from losh.core.params.zero_shot_models import MODELS
from losh.core.reuse.ast_digest import code_digest
from losh.core.runtime.hub import model_identity
from losh.core.runtime.manifests import Manifest, digests_of, manifest_of, read_manifest, why_kept
from losh.data.download.folder_media import visible
from losh.errors import UserError
from losh.video_tool.predict.dataset import masks_of, name_of
from losh.video_tool.predict.merged_labels import read_merged
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import Request, Session

WEIGHTS = {"chooser", *(key for keys in MODELS.values() for key in keys)}
"""The keys of zero_shot that may name a file or a folder."""
CORRECTED = "corrected"
"""In place of the model: the user has chosen the objects."""


@dataclass(frozen=True)
class Output:
    """A file or folder of one video, or its entry in labels of several."""

    option: str
    path: Path
    entry: str = ""
    """The video's name there."""

    def manifest(self) -> Manifest:
        """Read what it held when it was written."""
        return read_manifest(self.path, self.entry)

    def record(self, made_of: dict[str, str]) -> None:
        """Add to its manifest of what it was made."""
        replace(self.manifest(), made_of=made_of).write(manifest_of(self.path, self.entry))

    def digests(self) -> dict[str, str]:
        """Digest what it holds now; {} if it is missing."""
        return read_merged(self.path).digests(self.entry) if self.entry else digests_of(self.path)


def outputs_of(request: Request) -> list[Output]:
    """Return all that a request writes."""
    files, name = request.files, name_of(request.path)
    return [
        Output(option, masks_of(path, request.path))
        if option == "--dataset"
        else Output(option, path, name if option in files.shared else "")
        for option, path, _ in files.each(request.sentences)
    ]


class Receipts:
    """Tells which outputs a session would write again as they are.

    The request, the settings and the parameters count as a whole, so that a new field does too.
    """

    def __init__(self, session: Session) -> None:
        self.session = session

    def missing(self, request: Request) -> OutputPaths:
        """Return the outputs that are yet to be made; say which are kept as the user left them."""
        asked, stale = _asked(request), set()
        for output in outputs_of(request):
            manifest, now = output.manifest(), output.digests()
            model = manifest.made_of.get("model")
            if not now or manifest.made_of.get("asked") != asked:
                stale.add(output.option)
            elif now == manifest.digests and model == self._model:
                continue
            elif (
                model in (CORRECTED, self._model)
                and not request.files.overwrite
                # One that only lacks frames is made again.
                and (manifest.digests.keys() <= now.keys() or why_kept(output.path))
            ):
                what = f"{request.path.name}: your corrections in {output.option} are kept"
                self.session.say(f"{what}; --overwrite replaces them")
            else:
                stale.add(output.option)
        return request.files.only(stale)

    def write(self, request: Request) -> None:
        """Record that a request's outputs are complete."""
        facts = {"subject": _subject(request), "asked": _asked(request), "model": self._model}
        for output in outputs_of(request):
            output.record(facts)

    @cached_property
    def _model(self) -> str:
        """Digest the weights, the settings and the code."""
        from losh.core.runtime.compute import named_device
        from losh.networks.pretrained.computing import settled

        model, settings, params = str(self.session.model), self.session.settings, {}
        if self.session.is_zero_shot or settings.refine:
            device = named_device(self.session.device)
            params = settled(settings.zero_shot_params(), device).model_dump()
        for key in WEIGHTS & params.keys():
            if key != "chooser" or params[key] not in (None, "embedded", "rules"):
                with suppress(UserError):  # if the model needs these weights, it will say so
                    params[key] = params[key], model_identity(params[key])
        weights = model if model in MODELS else (self.session.name, model_identity(model))
        return _digest(weights, settings, params, code_digest(Path(losh.__file__).parent))


@contextmanager
def keeping_corrections(request: Request) -> Iterator[None]:
    """Around a run on one clip: have a batch keep what corrects its masks. It redoes all else."""
    before = [(output, output.manifest().made_of) for output in outputs_of(request)]
    yield
    is_part = request.start is not None or request.end is not None
    for output, recorded in before:
        is_chosen = any(request.corrections) and recorded.get("subject") == _subject(request)
        # A dataset keeps the masks of the sentences and frames that this run has left out.
        has_corrections = is_part or any(request.corrections) or recorded.get("model") == CORRECTED
        if recorded and (is_chosen or (has_corrections and output.option == "--dataset")):
            output.record(recorded | {"model": CORRECTED})


def _subject(request: Request) -> str:
    """Digest which frames are masked for which sentences. A video is known by size and date."""
    files = (path for path in (request.path, *visible(request.path)) if path.is_file())
    stamps = [(path.name, path.stat().st_size, path.stat().st_mtime_ns) for path in files]
    return _digest(stamps, [*request.sentences], request.invert, request.start, request.end)


def _asked(request: Request) -> str:
    # Where the files lie, and --overwrite, change no mask; a table's split may be left empty.
    asked = replace(request, path=Path(), files=OutputPaths(), split=request.split or "train")
    return _digest(_subject(request), asked)


def _digest(*facts: Any) -> str:
    return hashlib.sha256(ascii(facts).encode()).hexdigest()
