"""Stage train_data: the digests of what train.datasets names, for DVC to watch."""

from pathlib import Path
from typing import Any

from losh.core.reuse.added_files import INDEXED, added_digests
from losh.core.runtime.files import sha256_of, write_json
from losh.errors import UserError


def describe_train_data(names: list[str], out: Path, root: Path = Path("data")) -> dict[str, Any]:
    """Write the digests of the datasets' artefacts to `out`, and return them.

    An index holds the digest of every file that it names, so only the other files are read.
    """
    digests = {}
    for name in names:
        paths = {
            "frames": root / "frames" / name / "index.json",
            "flow": root / "flow" / name / "index.json",
            "short_text": root / "short_text" / f"{name}.csv",
        }
        missing = [str(path) for path in paths.values() if not path.exists()]
        if missing:
            raise UserError(
                f"train.datasets names {name}, but {missing[0]} is missing", "Run `dvc repro`"
            )
        if (features := root / "features" / name / "index.json").exists():
            paths["features"] = features
        if (untrained := root / "candidates" / name / "untrained.json").exists():
            paths["untrained"] = untrained
        digests[name] = {key: sha256_of(path) for key, path in paths.items()}
        for kind in INDEXED:
            added = added_digests(root / kind / name)
            digests[name] |= {f"{kind}/{file}": digest for file, digest in added.items()}
    write_json(out, {"datasets": digests})
    print(f"train_data: recorded the version of {', '.join(names)}")
    return digests
