"""Digest files that a user gives in place of a model, with the manifests that describe them."""

import os
from pathlib import Path

from losh.core.reuse.digests import files_below, remembered
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.manifests import manifest_of


def files_digest(path: Path, scratch: Path = SCRATCH) -> str:
    """Digest a file or a folder, such as one of masks; it reads only what may have changed."""
    files = files_below(path, ["."])
    folders = {os.path.dirname(name) for name, _ in files}
    folders = (folders | {*map(os.path.dirname, folders)}) - {"", "."}
    # Manifests are hidden, but say which sentences the masks are of.
    manifests = [(f"{name}/", manifest_of(path / name)) for name in sorted(folders)]
    with remembered(path, scratch, trusts_links=False) as digests:
        return digests.of([*files, *manifests])
