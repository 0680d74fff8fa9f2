"""Find the files that edited code has added to a stage's output.

An index holds the digests of the files that it names. With these it stands for its whole folder.
"""

import re
from pathlib import Path

from losh.core.reuse.code import listed_files
from losh.core.reuse.digests import remembered
from losh.core.runtime.files import quoted, read_json
from losh.errors import UserError

_OF_A_VIDEO = {
    "frames": "{}.zip",
    "flow": "{}.h5",
    "features": "videos/{}.safetensors",
    "candidates": "{}.json.gz",
}
INDEXED = tuple(_OF_A_VIDEO)
"""Folders of data/ in which each dataset has a folder with an index."""
_MODEL_FILE = re.compile(r"(model|last|epoch_\d+)\.safetensors")


def added_digests(folder: Path) -> dict[str, str]:
    """Digest the files that our stages do not write, by their names below `folder`.

    Args:
        folder: a dataset's in one of `INDEXED`, or data/model. Any other gives {}.
    """
    if folder.parent.name in INDEXED:
        try:
            names = _indexed_names(folder)
        except UserError:  # no whole output; `check` must pass, so that DVC can make it again
            return {}
    elif folder == Path("data/model"):
        names = {path.name for path in folder.glob("*") if _MODEL_FILE.fullmatch(path.name)}
    else:
        return {}
    ours = {f"./{name}" for name in names}
    files = listed_files(".", folder.absolute(), ours)
    with remembered(folder) as known:
        return {
            name.removeprefix("./"): known.of([(name, path)])
            for name, path in files.items()
            if name not in ours and not path.name.startswith(".part-")  # of a killed write
        }


def _indexed_names(folder: Path) -> set[str]:
    kind, names = folder.parent.name, {"index.json"}
    if kind == "candidates":  # their index lists no videos
        names.add("untrained.json")
        folder = folder.parent.with_name("frames") / folder.name
    index = read_json(folder / "index.json", "dvc repro")
    if kind == "features":
        names.update(["sentences.safetensors"], index.get("scenes", ()))
    return names | {_OF_A_VIDEO[kind].format(quoted(video)) for video in index.get("videos", ())}
