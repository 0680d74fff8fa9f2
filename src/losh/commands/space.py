"""`losh disk`: show what takes space, and free that of removed experiments.

`dvc gc --all-commits` loads the workflow of every commit, which takes minutes. Reading the hashes
out of each version of dvc.lock takes seconds.
"""

import hashlib
import os
import re
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from tabulate import tabulate

from losh.commands.disk import SHARED, as_size
from losh.commands.run_cache import cached_runs
from losh.core.runtime.digests import COPIES
from losh.core.runtime.dvc_files import cached_file, dvc_cache, quick_yaml
from losh.core.runtime.git import git
from losh.core.runtime.items import release_items
from losh.core.runtime.stage import SCRATCH, keep_newest
from losh.errors import UserError
from losh.train.stopped import LAST

_HASH = re.compile(r"\b[0-9a-f]{32}\b(?:\.dir)?")
_RECORDS = (":/*dvc.lock", ":/*.dvc")


def show_space(free: bool = False, own_cache: bool = False) -> None:
    """Print the sizes of DVC's cache and of scratch/.

    Args:
        free: first remove the stages' outputs that no commit, experiment or stash and not the
            workspace holds, with their finished trainings. Interrupted work stays.
        own_cache: no other project uses DVC's cache, although it lies outside this one.

    Raises:
        UserError: something else may still need those outputs.
    """
    sizes = _sizes()
    if free:
        _require_sole_use(own_cache)
        _remove_unused()
        before, sizes = sum(sizes.values()), _sizes()
        print(f"freed {as_size(before - sum(sizes.values()))}\n")
    rows = [(as_size(size), name) for name, size in sizes.items() if size >= 50_000]
    print(tabulate([*rows, (as_size(sum(sizes.values())), "in all")], tablefmt="plain"))
    print("\nA file that scratch/ shares with the cache counts for the cache.")
    if not free:
        print("To free an experiment's space: `dvc exp remove NAME && losh disk --free`")


def _sizes() -> dict[str, int]:
    seen = set[tuple[int, int]]()

    def size_of(folder: Path) -> int:
        total = 0
        for file in (Path(at, name) for at, _, names in os.walk(folder) for name in names):
            with suppress(FileNotFoundError):
                status = file.lstat()
                if (identity := (status.st_dev, status.st_ino)) not in seen:
                    seen.add(identity)
                    total += status.st_size
        return total

    sizes = {f"{os.path.relpath(dvc_cache())}: DVC's cache": size_of(dvc_cache())}
    for folder in sorted(SCRATCH.glob("train/[!.]*")):
        state = "a finished" if (folder / LAST).exists() else "an unfinished"
        sizes[f"{folder}: {state} training"] = size_of(folder)
    return sizes | {str(folder): size_of(folder) for folder in sorted(SCRATCH.glob("[!.]*"))}


def _require_sole_use(own_cache: bool) -> None:
    if not (own_cache or dvc_cache().resolve().is_relative_to(Path.cwd())):
        raise UserError(
            f"DVC's cache is in {dvc_cache()}, where other projects may use it too",
            "If none does, add --own-cache. Otherwise use `dvc gc --projects`",
        )
    for lock in [Path(".dvc/tmp/rwlock"), *Path(COPIES).glob("**/.dvc/tmp/rwlock")]:
        if lock.is_file() and "pid" in lock.read_text(encoding="utf-8"):
            raise UserError("DVC is running a stage", f"Wait for it, or after a kill delete {lock}")


def _remove_unused() -> None:
    used = _with_contents(_recorded_hashes())
    outputs = {
        path: {out["md5"] for out in quick_yaml(path.read_text("utf-8")).get("outs", ())}
        for path in cached_runs()
    }
    unused = _with_contents(md5 for hashes in outputs.values() for md5 in hashes) - used
    for model in SCRATCH.glob(f"train/*/{LAST}"):
        with model.open("rb") as file:
            md5 = hashlib.file_digest(file, "md5").hexdigest()
        if md5 in unused:  # not one that DVC never recorded, which LOSH_RESUME may yet keep
            keep_newest([model.parent], 0)
    for md5 in unused:
        cached_file(md5).unlink(missing_ok=True)
    for stage in SHARED:
        for folder in SCRATCH.glob(f"{stage}/[!.]*"):
            release_items(folder, dvc_cache)


def _recorded_hashes() -> set[str]:
    """Return the hashes in every version of dvc.lock and of the .dvc files.

    Raises:
        UserError: git cannot list them.
    """
    stashes = ("refs/stash", "refs/exps/celery/stash", "refs/exps/apply/stash")
    hidden = [x for ref in stashes for x in (git(Path(), "rev-list", "-g", ref) or "").split()]
    options = ("--all", "--full-history", "-m", "--root", "--raw", "--no-abbrev", "--format=")
    history = git(Path(), "log", *options, *hidden, "--", *_RECORDS)
    staged = git(Path(), "ls-files", "--stage", "--", *_RECORDS)
    here = git(Path(), "ls-files", "-z", "-co", "--exclude-standard", "--", *_RECORDS)
    if history is None or staged is None or here is None:
        raise UserError("git cannot list this project's commits", "Nothing was removed")
    blobs = "\n".join(set(re.findall(r"\b[0-9a-f]{40,64}\b", history + staged))).encode()
    texts = [subprocess.check_output(["git", "cat-file", "--batch"], input=blobs)]
    files = [Path("dvc.lock"), *map(Path, here.split("\0")), *Path(COPIES).glob("**/dvc.lock")]
    texts += [file.read_bytes() for file in files if file.is_file()]
    return {md5 for text in texts for md5 in _HASH.findall(text.decode("latin-1"))}


def _with_contents(hashes: Iterable[str]) -> set[str]:
    """Add the hashes of the files in those folders whose listings the cache has."""
    found = set(hashes)
    for listing in [cached_file(md5) for md5 in found if md5.endswith(".dir")]:
        if listing.is_file():
            found.update(re.findall(r'"md5": ?"(\w+)"', listing.read_text("utf-8")))
    return found
