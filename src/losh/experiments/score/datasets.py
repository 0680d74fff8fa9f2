"""Prepare the scored splits for `losh score`, by the stages' own code but outside of data/."""

import os
import re
import shutil
from collections.abc import Iterable, Iterator
from contextlib import chdir, contextmanager, nullcontext
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from losh.core.configuration import check_params, load_params
from losh.core.given_files import files_digest
from losh.core.params import DatasetParams, FolderParams, FramesParams, Params, ShortTextParams
from losh.core.recipes import recipe_values
from losh.core.reuse.ast_digest import code_digest
from losh.core.reuse.cache_key import cache_key, may_reuse
from losh.core.reuse.code import imported_code
from losh.core.reuse.dvc_files import project_params
from losh.core.reuse.items import read_item, write_item
from losh.core.runtime.files import exists, write_json
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.layout import PACKAGE, PARAMS, ROOT, SCRATCH, user_cache
from losh.core.runtime.locks import keep_newest, locked, size_of
from losh.core.runtime.plugin import plugin
from losh.core.runtime.tagger import find_tagger, tagger_digest
from losh.data.datasets.sources import downloaded_videos, open_reader, variable_of
from losh.data.download import download
from losh.data.download.versions import place_of
from losh.data.frames import extract_frames
from losh.errors import UserError, reason
from losh.evaluate.scored_folders import KEPT, KEPT_BYTES
from losh.experiments.score.commits import Commit
from losh.short_text.parse import parse_text

FORMS = 4
"""In so many forms a dataset stays prepared, besides those in use."""
_NO_MODEL: dict[str, Any] = {"model": {}, "train": {}}
"""A params.yaml in the working folder may be another program's."""


@dataclass(frozen=True)
class Dataset:
    """A dataset of the project, or a folder that the project does not know."""

    name: str
    given: DatasetParams
    frames: FramesParams
    scratch: Path
    """The project's, or else one in the user's cache."""
    folder: Path | None = None
    """Absolute; None for a dataset of the project."""

    @cached_property
    def _recipe(self) -> str:
        """All that decides generated clips; empty for other datasets."""
        is_generated = self.given.kind == "moving_shapes"
        return cache_key("download", self.name).digest() if is_generated else ""

    @cached_property
    def work(self) -> Path:
        """The absolute folder of all that is prepared."""
        return (
            self.scratch.absolute()
            / "score"
            / f"{self.name}.{fingerprint(self.folder, self._recipe)}"
        )

    @cached_property
    def raw(self) -> Path:
        """As data/raw/<name>."""
        return self.work / "raw" / self.name

    @contextmanager
    def opened(self, others: Iterable[Dataset]) -> Iterator[bool]:
        """Check the dataset's files; yield whether a scored split has masks.

        Args:
            others: their prepared frames stay in any case.

        Raises:
            UserError: as the stage download, or nothing can be written to `scratch`.
        """
        try:
            self.work.mkdir(parents=True, exist_ok=True)
            os.utime(self.work)
        except OSError as error:
            variable = ", or set XDG_CACHE_HOME to another folder" * self.scratch.is_absolute()
            what = f"{self.scratch} cannot be written ({reason(error)})"
            raise UserError(what, f"Check its permissions{variable}") from None
        with locked(self.work, wait=True):
            self.work.mkdir(exist_ok=True)  # another command may just have made room
            room = KEPT_BYTES - sum(map(size_of, self.scratch.glob("evaluate/scored/*/")))
            unused = {*self.work.parent.glob("[!.]*")} - {one.work for one in others}
            keep_newest(unused, 0, KEPT, room)
            if self.folder:  # where the stages' code looks for a dataset's place
                write_json(self.work / PARAMS, {"datasets": {self.name: self.given.model_dump()}})
            with self._reading():
                generated = self.work / "generated.json"
                if not (
                    self._recipe
                    and may_reuse()
                    and read_item(generated) == files_digest(self.raw, self.scratch)
                ):
                    download(self.name, self.given, self.raw, scope="scored")
                    if self._recipe:
                        write_item(generated, files_digest(self.raw, self.scratch))
                videos = downloaded_videos(self.raw)
            keep_newest(self.work.glob("data.*"), FORMS)
            yield any(video.annotated for video in videos)

    @property
    def has_windows(self) -> bool:
        """Whether only the windows around annotated frames are stored."""
        with self._reading():
            return open_reader(self.raw).protocol == "a2d"

    def prepare(self, frames: FramesParams, texts: ShortTextParams, run: Commit | None) -> Path:
        """Store frames, masks and short texts; return the folder that stands for data/.

        Args:
            run: takes its `own_steps` itself.
        """
        own = {x: run.not_restored(x) for x in run.own_steps if x != "masks"} if run else {}
        form = fingerprint(frames.model_dump(), texts.model_dump(), own, run and run.rev)
        root = self.work / f"data.{form}"
        shutil.rmtree(root / "frames", ignore_errors=True)  # links to the videos that are kept
        if run and "frames" in own:
            run.extract_frames(self.raw, root / "frames" / self.name, root / SCRATCH, frames)
        else:
            with self._reading():
                extract_frames(self.raw, root / "frames" / self.name, frames, root / SCRATCH)
        table, out = self.raw / "expressions.csv", root / "short_text" / f"{self.name}.csv"
        inputs = [content_digest(table), _tagger_version()]
        if "texts" not in own:
            overrides = texts.overrides and content_digest(Path(texts.overrides))
            inputs += [overrides or "", cache_key("parse_text", self.name, _NO_MODEL).digest()]
        if not (may_reuse() and read_item(out, by_contents=True) == inputs):
            if run and "texts" in own:
                run.parse_text(table, out)
            else:
                parse_text(table, out, texts)
            write_item(out, inputs)
        return root

    def subjects(self, sentences: Iterable[str]) -> dict[str, str]:
        """Return each sentence's subject; none without the video tool, whose rule this is."""
        if not (rule := plugin().subject):
            return {}
        file = PACKAGE.joinpath(*rule.partition(":")[0].split(".")[1:]).with_suffix(".py")
        code = [code_digest(PACKAGE / name) for name in sorted(imported_code([file]))]
        version, item = fingerprint(code, _tagger_version()), self.work / "subjects.json"
        known = (read_item(item) or {}).get(version, {}) if may_reuse() else {}
        if new := {*sentences} - known.keys():  # the tagger takes seconds to import
            known |= {text: resolve_name(rule)(text) for text in new}
            write_item(item, {version: known})
        return known

    def remove_damaged(self) -> bool:
        """Remove the prepared videos whose bytes have changed; return whether there were any."""
        items = self.work.glob(f"data.*/{SCRATCH}/extract_frames/*/*.zip")
        damaged = [item for item in items if read_item(item, by_contents=True) is None]
        for item in damaged:
            item.unlink()
        return bool(damaged)

    def _reading(self) -> chdir[Path] | nullcontext[None]:
        """Leave the working folder for an unknown folder: the stages unpack and scan into it."""
        return chdir(self.work) if self.folder else nullcontext()


def _tagger_version() -> str:
    return tagger_digest() if find_tagger() else ""


def find_datasets(folder: Path | None) -> tuple[Params, list[Dataset]]:
    """Return the settings, and the datasets to score: `folder`, or else those of params.yaml.

    Raises:
        UserError: there is neither.
    """
    values = project_params()
    if is_project := {"datasets", "train", "evaluate"} <= values.keys():
        params, scratch = load_params(), SCRATCH
    else:  # as in `losh predict`, a params.yaml may hold the section zero_shot alone
        own = {"zero_shot": values["zero_shot"]} if values.get("zero_shot") else {}
        params = check_params(recipe_values("moving_shapes_losh", ROOT / "recipes") | own)
        scratch = user_cache() / SCRATCH
    ours = [Dataset(*x, params.frames, scratch) for x in params.datasets.items() if is_project]
    if folder is None:
        if not ours:
            what = "no folder is given, and there is no params.yaml with datasets here"
            raise UserError(what, "Run `losh score FOLDER --model ...`")
        return params, ours
    if not exists(folder):
        raise UserError(f"{folder} does not exist", "Give the folder that holds videos/ and masks/")
    for one in ours:
        place = isinstance(one.given, FolderParams) and place_of(one.name, one.given)
        if place and place.samefile(folder):
            return params, [one]
    name = re.sub(r"\W+", "_", folder.resolve().name, flags=re.ASCII).strip("_") or "folder"
    if variable_of(name) in os.environ:  # which would name the dataset's place
        name += "_folder"
    # The frames that `losh predict` would see; a model that reads windows brings its own length.
    frames = params.frames.model_copy(update={"short_side": None, "window": 1})
    given = FolderParams(kind="folder", source=str(folder.resolve()))
    return params, [Dataset(name, given, frames, scratch, folder.resolve())]
