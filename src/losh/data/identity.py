"""Name a set of samples by its contents, so that a comparison can tell whether two runs share it.

A name covers videos, sentences and true masks, and the footage of a user's folder. It does not
change with the order of the rows, nor with the frames' stored size or the rule for short texts.
"""

from collections.abc import Collection, Iterable
from pathlib import Path

from losh.core.media.stores import FrameStore
from losh.core.runtime.files import fingerprint
from losh.data.clips.samples import read_expressions


def name_samples(store: FrameStore, samples: Iterable[tuple[str, ...]], unit: str) -> str:
    """Return a name such as `12 samples of 3 videos, 5c1e07aa`.

    Args:
        samples: each one's video, and then all else that tells it from the others.
        unit: what one of them is called.
    """
    ordered = sorted(samples)
    videos = sorted({sample[0] for sample in ordered})
    contents = [
        (store.masks_digest(video), store.videos[video].get("source_digest"))
        for video in videos
        if video in store.videos
    ]
    digest = fingerprint(ordered, contents)[:8]
    return f"{_count(ordered, unit)} of {_count(videos, 'video')}, {digest}"


def name_training_data(name: str, root: Path, validation: Collection[str] = ()) -> str:
    """Name a dataset's split train, with the `validation` videos; `root` is the folder data/."""
    table = read_expressions(root / "short_text" / f"{name}.csv")
    used = table[(table["split"] == "train") | table["video"].isin(validation)]
    rows = used[["video", "split", "instance", "text"]].itertuples(index=False, name=None)
    return name_samples(FrameStore(root / "frames" / name), rows, "expression")


def _count(items: Collection[object], unit: str) -> str:
    return f"{len(items)} {unit}{'' if len(items) == 1 else 's'}"
