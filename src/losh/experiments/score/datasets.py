"""Prepare the scored splits for `losh score`, by the stages' own code but outside of data/."""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import chdir, contextmanager, nullcontext
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from losh.core.configuration import check_params, load_params, read_yaml
from losh.core.params import DatasetParams, FolderParams, FramesParams, Params, ShortTextParams
from losh.core.recipes import recipe_values
from losh.core.reuse.cache_key import cache_key, may_reuse
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import PARAMS, ROOT, SCRATCH, user_cache
from losh.core.runtime.locks import keep_newest, locked
from losh.data.datasets.sources import downloaded_videos, open_reader, variable_of
from losh.data.download import download
from losh.data.download.versions import place_of
from losh.data.frames import extract_frames
from losh.errors import UserError
from losh.short_text.parse import parse_text

KEPT = 4
"""So many datasets stay prepared, each in so many forms, besides those in use."""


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
    def opened(self) -> Iterator[bool]:
        """Check the dataset's files; yield whether a scored split has masks.

        Raises:
            UserError: as the stage download.
        """
        with locked(self.work, wait=True):
            keep_newest((x for x in self.work.parent.glob("[!.]*") if x != self.work), KEPT)
            self.work.mkdir(exist_ok=True)
            os.utime(self.work)
            if self.folder:
                os.environ[variable_of(self.name)] = str(self.folder)
            with self._reading():
                if not (self._recipe and (self.raw / "dataset.json").is_file() and may_reuse()):
                    download(self.name, self.given, self.raw, scope="scored")
                videos = downloaded_videos(self.raw)
            keep_newest(self.work.glob("data.*"), KEPT)
            yield any(video.annotated for video in videos)

    @property
    def has_windows(self) -> bool:
        """Whether only the windows around annotated frames are stored."""
        with self._reading():
            return open_reader(self.raw).protocol == "a2d"

    def prepare(self, frames: FramesParams, texts: ShortTextParams) -> Path:
        """Store frames, masks and short texts; return the folder that stands for data/."""
        root = self.work / f"data.{fingerprint(frames.model_dump(), texts.model_dump())}"
        shutil.rmtree(root / "frames", ignore_errors=True)  # links to the videos that are kept
        with self._reading():
            extract_frames(self.raw, root / "frames" / self.name, frames, root / SCRATCH)
        parse_text(self.raw / "expressions.csv", root / "short_text" / f"{self.name}.csv", texts)
        return root

    def _reading(self) -> chdir[Path] | nullcontext[None]:
        """Leave the working folder for an unknown folder: the stages unpack and scan into it."""
        return chdir(self.work) if self.folder else nullcontext()


def find_datasets(folder: Path | None) -> tuple[Params, list[Dataset]]:
    """Return the settings, and the datasets to score: `folder`, or else those of params.yaml.

    Raises:
        UserError: there is neither.
    """
    values = read_yaml(PARAMS) if PARAMS.is_file() else {}
    values = values if isinstance(values, dict) else {}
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
    if not folder.exists():
        raise UserError(f"{folder} does not exist", "Give the folder that holds videos/ and masks/")
    for one in ours:
        place = isinstance(one.given, FolderParams) and place_of(one.name, one.given)
        if place and place.samefile(folder):
            return params, [one]
    name = re.sub(r"\W+", "_", folder.resolve().name, flags=re.ASCII).strip("_") or "folder"
    # The frames that `losh predict` would see; a model that reads windows brings its own length.
    frames = params.frames.model_copy(update={"short_side": None, "window": 1})
    return params, [Dataset(name, FolderParams(kind="folder"), frames, scratch, folder.resolve())]
