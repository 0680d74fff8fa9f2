"""Digests of what earlier stages have stored of one video, for the keys of later work."""

from functools import cache
from pathlib import Path
from typing import Any

from losh.core.runtime.files import exists, is_file, quoted, read_json
from losh.core.runtime.hashes import content_digest, fingerprint

_OF_OTHERS = ("skipped", "clamped", "missing_videos", "protocols", "sentences", "sentences_sha256")
"""Keys of an index that decide no video. A sentence's features follow from it and the recipe."""


class StageOutputs:
    """A dataset's cached features and stored candidates, by video.

    Attributes:
        are_exact: whether a model that runs without them gives the same masks.
    """

    def __init__(self, root: Path, name: str) -> None:
        index, again = root / "features" / name / "index.json", "dvc repro compute_features"
        self._features = read_json(index, again) if exists(index) else {}
        self._candidates = root / "candidates" / name
        self.are_exact = "precision" not in self._features.get("recipes", {})
        self.digest = cache(self._digest)

    def _file(self, video: str) -> Path:
        return self._candidates / f"{quoted(video)}.json.gz"

    def has(self, video: str) -> bool:
        """Whether a video has features of its frames, or candidates."""
        return video in self._features.get("videos", ()) or is_file(self._file(video))

    def _digest(self, video: str) -> str:
        """Return an empty text if the stages have computed nothing for it."""
        if not (self._features.get("recipes") or self.has(video)):
            return ""
        found = content_digest(self._candidates / "index.json"), content_digest(self._file(video))
        return fingerprint(of_video(self._features, ("videos", "scales"), video), found)


def of_video(index: dict[str, Any], tables: tuple[str, ...], video: str) -> dict[str, Any]:
    """Return an index whose tables lack the rows of other videos."""
    kept = {key: x for key, x in index.items() if key not in _OF_OTHERS}
    return {key: x.get(video) if key in tables else x for key, x in kept.items()}
