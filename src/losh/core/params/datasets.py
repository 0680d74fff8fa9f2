"""The section datasets."""

import pkgutil
import re
from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from losh.core.params.section import Conflict, Fraction, Section, Seed
from losh.core.runtime.layout import PACKAGE

DATASET_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
"""A dataset's name becomes that of DVC's stages and of folders, and a word of shell commands."""
Clips = Annotated[int, Field(ge=1, le=1_000_000)]
_Colour = Literal["red", "green", "blue", "yellow", "purple", "orange"]


def published_kinds() -> list[str]:
    """Return the values that `kind` takes for a published dataset: the names of their readers."""
    folder = PACKAGE / "data" / "datasets" / "published"
    return sorted(module.name for module in pkgutil.iter_modules([str(folder)]))


class MovingShapesParams(Section):
    """The generated dataset."""

    kind: Literal["moving_shapes"]
    """Which dataset this is; other kinds have other keys."""
    seed: Seed = 0
    """Seed of the generator."""
    train_videos: Clips = 84
    """Clips generated for training."""
    test_videos: Clips = 48
    """Clips generated for testing."""
    num_frames: int = Field(default=16, ge=8, le=10_000)
    """Frames per clip."""
    height: int = Field(default=96, ge=64, le=320, multiple_of=8)
    """Frame height in px."""
    width: int = Field(default=128, ge=64, le=576, multiple_of=8)
    """Frame width in px."""
    ambiguous: float = Field(default=0.33, ge=0, le=0.5)
    """Share of sentences whose object looks the same as another one."""
    misleading: Fraction = 0.33
    """Share of training sentences that mention another object or a shared action."""
    training_actions: Fraction = 0.0
    """Share of training clips in which the action alone identifies the object. Test clips lack this
    shortcut."""
    recoloured: float = Field(default=0.0, ge=0, le=0.9)
    """Probability that an object looks like another one but for its colour."""
    colours: list[_Colour] | None = None
    """Colours that objects may have; null: all six."""
    unnamed_colours: list[_Colour] = Field(default=[])
    """Colours that no sentence names."""
    motion_words: bool = True
    """Whether sentences name motions."""

    @model_validator(mode="after")
    def colours_differ(self) -> Self:
        if self.colours is not None and not 2 <= len(self.colours) == len(set(self.colours)):
            raise ValueError("a clip needs two different colours. List two or more, each once")
        return self

    @model_validator(mode="after")
    def shares_fit(self) -> Self:
        if self.ambiguous + self.misleading > 1:
            raise Conflict(
                f"ambiguous and misleading are shares of the same sentences, and add up to "
                f"{self.ambiguous + self.misleading:g}. Lower one of them",
                {"misleading": 1 - self.ambiguous},
                {"ambiguous": 1 - self.misleading},
            )
        return self


class PublishedParams(Section):
    """A published dataset that the user has, as archives or as an unpacked folder."""

    kind: Literal[tuple(published_kinds())]  # type: ignore[valid-type]
    """Which published dataset this is."""
    source: str | None = None
    """Folder, archive or folder of archives, or hf://datasets/OWNER/NAME; null: $LOSH_NAME, else
    data/sources/NAME."""
    seed: Seed = 0
    """Seed for choices that the publication leaves open, such as JHMDB's three scored frames."""
    verify: Literal["names", "decode"] = "names"
    """names: check names and sizes; decode: decode every file."""
    require_sample_list: bool = False
    """JHMDB-Sentences: stop if the published list of scored frames is missing; false draws frames
    instead. Published: true"""
    split: Literal["published", "halves", "swapped", "dev"] = "published"
    """JHMDB-Sentences. published: all clips are scored; halves: train on the dev half, score the
    test half (ours); swapped: train on the test half, score the dev half; dev: train on 3/4 of the
    dev half, score the rest. Published: published"""
    train_frames: int = Field(default=1, ge=1, le=40)
    """JHMDB-Sentences: annotated frames of a training clip, evenly spaced."""

    without_picture: Literal["skip", "boxes"] = "skip"
    """RefCOCO/+/g: what to do with an image whose file is missing. boxes: the base objects trains
    and is scored on its true boxes."""

    @model_validator(mode="after")
    def only_refcoco_has_boxes(self) -> Self:
        if self.without_picture == "boxes" and not self.kind.startswith("refcoco"):
            raise ValueError("without_picture is for the kinds refcoco, refcoco_plus and refcocog")
        return self

    @model_validator(mode="after")
    def only_jhmdb_has_a_sample_list(self) -> Self:
        for key in ("require_sample_list", "split", "train_frames"):
            is_set = getattr(self, key) != type(self).model_fields[key].default
            if is_set and self.kind != "jhmdb_sentences":
                raise ValueError(f"{key} is for the kind jhmdb_sentences only")
        return self


class PairsParams(Section):
    """Two clips of JHMDB-Sentences side by side (docs/reference/datasets.md)."""

    kind: Literal["jhmdb_pairs"]
    """Pairs of JHMDB's clips."""
    source: str | None = None
    """JHMDB-Sentences' folder; null: $LOSH_NAME, else that of the dataset jhmdb_sentences."""
    seed: Seed = 0
    """Seed of the pairs, their sides and their frames."""
    split: Literal["halves", "swapped", "dev"] = "halves"
    """halves: train on the dev half, score the test half; swapped: train on the test half, score
    the dev half; dev: train on 3/4 of the dev half, score the rest."""
    train_pairs: int = Field(default=240, ge=0, le=10_000)
    """Number of training pairs drawn from the whole dev half, or with swapped the test half."""
    same_action: Fraction = 0.0
    """Share of training pairs in which both people do the same action."""
    test_pairs: int = Field(default=160, ge=1, le=10_000)
    """Scored pairs, half of each kind."""
    frames: int = Field(default=1, ge=1, le=40)
    """Annotated frames of a pair."""


class FolderParams(Section):
    """A folder of the user's own videos, masks and expressions (docs/reference/own_data.md)."""

    kind: Literal["folder"]
    """Your own folder."""
    source: str | None = None
    """The folder; null: $LOSH_NAME, else data/sources/NAME."""


DatasetParams = Annotated[
    MovingShapesParams | PublishedParams | PairsParams | FolderParams, Field(discriminator="kind")
]
