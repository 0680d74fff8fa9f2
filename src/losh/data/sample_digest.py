"""Name a set of samples by its contents, so that a comparison can tell whether two runs share it.

A name covers videos, sentences and true masks, and the footage of a user's folder. It does not
change with the order of the rows, nor with the frames' stored size or the rule for short texts.
"""

from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any

from losh.core.media.stores import FrameStore
from losh.core.runtime.files import write_json
from losh.core.runtime.hashes import fingerprint
from losh.data.clips.samples import read_expressions

LEFT_OUT = "left_out.json"
"""In data/model: dataset -> what its training lacked, for the mark on the scores."""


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


def left_out(root: Path, name: str, index: dict[str, Any], of_training: bool) -> Iterator[str]:
    """Count the videos that a dataset lacks, in its split train or in the others."""
    noun = "images" if index.get("protocol") == "refcoco" else "videos"
    for split, count in index.get("missing_videos", {}).items():
        if (split == "train") == of_training:
            label = "training" if of_training else split
            what = count.get("of", noun)
            yield f"{count['missing']:,} of {count['listed']:,} {label} {what} missing"
    if skipped := {one["file"] for one in index.get("skipped", ())}:
        table = read_expressions(root / "short_text" / f"{name}.csv")
        if damaged := skipped & set(table.loc[(table["split"] == "train") == of_training, "video"]):
            yield f"{len(damaged)} {'training ' if of_training else ''}video(s) not extracted whole"


def record_left_out(datasets: Iterable[str], root: Path, out: Path) -> None:
    """Write `LEFT_OUT` into a model's folder if the training's datasets lack videos."""
    indices = {name: FrameStore(root / "frames" / name).index for name in datasets}
    found = {name: [*left_out(root, name, one, of_training=True)] for name, one in indices.items()}
    (out / LEFT_OUT).unlink(missing_ok=True)  # a Slurm job runs without DVC's removal
    if any(found.values()):
        write_json(out / LEFT_OUT, found)


def _count(items: Collection[object], unit: str) -> str:
    return f"{len(items)} {unit}{'' if len(items) == 1 else 's'}"
