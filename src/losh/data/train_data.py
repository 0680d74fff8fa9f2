"""Stage train_data: the digests of what a training reads of train.datasets, for DVC to watch."""

import hashlib
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from safetensors import SafetensorError, safe_open

from losh.core.dataset_traits import traits_of
from losh.core.reuse.added_files import INDEXED, added_digests
from losh.core.runtime.files import exists, read_json, write_json
from losh.core.runtime.hashes import fingerprint, sha256_of
from losh.data.clips.samples import fold_text, protocol_of, read_expressions
from losh.data.validation import VALID, drawn_with
from losh.errors import UserError, first_line

if TYPE_CHECKING:
    import pandas as pd

_OF_SCORES = ("expression_set", "made_by", "recording")
"""Columns of a user's table that group or mark the scores; of the last, see `drawn_with`."""


@dataclass(frozen=True)
class TrainingPart:
    """The part of a dataset that a training reads: its split train, and maybe a folder's valid."""

    name: str
    root: Path
    """The folder data/."""
    index: dict[str, Any]
    """Of all stored frames."""
    rows: "pd.DataFrame"
    """Of the table of expressions, in its order."""
    together: dict[str, str]
    """See `drawn_with`."""

    @classmethod
    def of(cls, name: str, root: Path, validates: bool) -> TrainingPart:
        """Read a dataset's part; `validates` says whether train.validation_fraction is above 0."""
        index = read_json(root / "frames" / name / "index.json", "dvc repro")
        table = read_expressions(root / "short_text" / f"{name}.csv")
        traits = traits_of(index.get("kind"))
        splits = ["train", VALID] if traits.validates_on_valid and validates else ["train"]
        rows, unread = table[table["split"].isin(splits)], [*_OF_SCORES] * traits.has_own_labels
        together = drawn_with(table, index) if validates else {}
        return cls(name, root, index, rows.drop(columns=unread, errors="ignore"), together)

    @property
    def videos(self) -> set[str]:
        """Its videos, with those that could not be stored."""
        stored = (video for video, row in self.index["videos"].items() if row["split"] == "train")
        return {*stored, *self.rows["video"]}

    @property
    def sentences(self) -> set[str]:
        """Its long and short texts, as the cache of features spells them."""
        return {*map(fold_text, [*self.rows["text"], *self.rows["short_text"]])}

    def digests(self) -> dict[str, str]:
        """Digest it by artefact. An index has the digests of the files that it names."""
        found = self.clip_digests()
        folders = {kind: self.root / kind / self.name for kind in INDEXED}
        if exists(folders["features"] / "index.json"):
            found["features"] = fingerprint(self._features(folders["features"]))
        if exists(untrained := folders["candidates"] / "untrained.json"):
            found["untrained"] = sha256_of(untrained)  # it has no score of a test video
        for kind, folder in folders.items():
            found |= {f"{kind}/{file}": digest for file, digest in added_digests(folder).items()}
        return found

    def scored_scenes(self) -> set[str]:
        """Return the pictures that a chooser's training leaves out, of all its datasets."""
        path = self.root / "features" / self.name / "index.json"
        return {*read_json(path, "dvc repro").get("scored_scenes", ())} if exists(path) else set()

    def clip_digests(self) -> dict[str, str]:
        """Return the `digests` of frames and texts, and that of the flow if it is there."""
        flow = self.root / "flow" / self.name / "index.json"  # it has only training videos
        return {
            "frames": fingerprint(self._frames()),
            **({"flow": sha256_of(flow)} if exists(flow) else {}),
            "short_text": fingerprint([*self.rows.columns], self.rows.to_numpy().tolist()),
            **({"recordings": fingerprint(sorted(self.together.items()))} if self.together else {}),
        }

    def _frames(self) -> dict[str, Any]:
        index, videos = self._by_video(self.index, "videos", "objects", "scenes"), self.videos
        index.pop("protocols", None)
        index["protocol"] = {split: protocol_of(self.index, split) for split in self.rows["split"]}
        for notes in ("skipped", "clamped"):
            index[notes] = [note for note in index.get(notes, ()) if note["file"] in videos]
        return index | {"missing_videos": index.get("missing_videos", {}).get("train")}

    def _features(self, folder: Path) -> dict[str, Any]:
        index = self._by_video(read_json(folder / "index.json", "dvc repro"), "videos", "scales")
        if index.pop("sentences_sha256", None):
            index["sentences"] = self._sentence_features(folder, index["sentences"])
        if "scenes_of_training" in index:
            del index["scenes"], index["scored_scenes"]  # the former's files hold the latter too
        return index

    def _sentence_features(self, folder: Path, cached: list[str]) -> str:
        digest, own, path = hashlib.sha256(), self.sentences, folder / "sentences.safetensors"
        try:
            with safe_open(path, "np") as file:
                for key in (str(i) for i, text in enumerate(cached) if text in own):
                    digest.update(file.get_tensor(key).tobytes())
        except (OSError, SafetensorError) as error:
            advice = f"Run `dvc repro -f -s compute_features@{self.name}`"
            raise UserError(f"{path} cannot be read ({first_line(error)})", advice) from None
        return digest.hexdigest()

    def _by_video(self, index: dict[str, Any], *tables: str) -> dict[str, Any]:
        """Return a copy of an index in which these tables have only the training's videos."""
        videos = self.videos
        return index | {
            table: {video: row for video, row in index.get(table, {}).items() if video in videos}
            for table in tables
        }


def artefact_files(name: str, root: Path) -> dict[str, Path]:
    """Return the files without which no dataset is trained on, by their keys in `digests`."""
    indices = {kind: root / kind / name / "index.json" for kind in ("frames", "flow")}
    return indices | {"short_text": root / "short_text" / f"{name}.csv"}


def describe_train_data(
    names: list[str], out: Path, root: Path = Path("data"), validates: bool = True
) -> dict[str, Any]:
    """Write the digests of each dataset's `TrainingPart` to `out`, and return them."""
    for name in names:
        for path in artefact_files(name, root).values():
            if not exists(path):
                what = f"train.datasets names {name}, but {path} is missing"
                raise UserError(what, "Run `dvc repro`")
    parts = [TrainingPart.of(name, root, validates) for name in names]
    digests = {part.name: part.digests() for part in parts}
    scored = set().union(*(part.scored_scenes() for part in parts))
    for part in parts:
        if left_out := scored & part.videos:
            digests[part.name]["scored_scenes"] = fingerprint(sorted(left_out))
    write_json(out, {"datasets": digests})
    print(f"train_data: recorded the version of {', '.join(names)}")
    return digests
