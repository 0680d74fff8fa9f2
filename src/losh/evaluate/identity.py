"""All that decides an evaluation's results: it names the masks and scores in scratch/.

The code, the model and the parameters name a folder, which no name of a file or dataset enters.
Each video's data name its files there, so an edit of one video leaves those of the others.
"""

from functools import cache
from pathlib import Path
from typing import Any

from losh.core.media.stores import FrameStore
from losh.core.params import EvaluateParams
from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.code import TOOL
from losh.core.runtime.files import quoted
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.networks.pretrained.frozen.store import FeatureStore

OF_SCORES = {"trivial", "pictures", "write_masks"}
"""Keys of the section evaluate that change what is kept of a video's scores, and no mask."""
_OF_NEITHER = {"on_error", "untrained", "epoch", "published_map", "published_j_and_f"}
"""The model's own digest stands for `epoch`. `cache_key` knows if new code reads the first two."""
_OF_OTHERS = ("skipped", "clamped", "missing_videos", "protocols", "sentences", "sentences_sha256")
"""Keys of an index that decide no video. A sentence's features follow from it and the recipe."""


def shared_identity(
    name: str, params: EvaluateParams, bases: list[str], sections: dict[str, Any] | None
) -> str:
    """Digest the code and the parameters by which a dataset's masks are made and scored.

    Args:
        bases: of the model files that are run.
        sections: see `cache_key`.
    """
    key = cache_key("evaluate", name, sections, [*bases, TOOL])
    unread = (OF_SCORES | _OF_NEITHER) - (key.readers.keys() - key.exempt)
    return key.digest(params.model_dump(exclude=unread))


class StageOutputs:
    """A dataset's cached features and stored candidates, by video."""

    def __init__(self, root: Path, name: str) -> None:
        self._features = FeatureStore(root / "features" / name).index
        self._candidates = root / "candidates" / name
        self.digest = cache(self._digest)

    def _file(self, video: str) -> Path:
        return self._candidates / f"{quoted(video)}.json.gz"

    def has(self, video: str) -> bool:
        """Whether a video has features of its frames, or candidates."""
        return video in self._features.get("videos", ()) or self._file(video).is_file()

    def _digest(self, video: str) -> str:
        """Return an empty text if the stages have computed nothing for it."""
        if not (self._features.get("recipes") or self.has(video)):
            return ""
        found = content_digest(self._candidates / "index.json"), content_digest(self._file(video))
        return fingerprint(_about(self._features, ("videos", "scales"), video), found)


def truth_identity(store: FrameStore, video: str) -> str:
    """Digest a video's frames and true masks."""
    return fingerprint(_about(store.index, ("videos", "objects", "scenes"), video))


def _about(index: dict[str, Any], by_video: tuple[str, ...], video: str) -> dict[str, Any]:
    """Return an index without the rows of other videos."""
    kept = {key: x for key, x in index.items() if key not in _OF_OTHERS}
    return {key: x.get(video) if key in by_video else x for key, x in kept.items()}
