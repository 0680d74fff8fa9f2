"""`losh init`: a project that runs the workflow with the installed package, without a clone."""

import contextlib
import io
import os
import shlex
import shutil
import subprocess
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

from losh.commands.merging import merged
from losh.commands.project import RECORD, digests, output_paths, project_files, read_record
from losh.core.configuration import parse_yaml
from losh.core.recipes import RECIPES, SHIPPED_RECIPE, use_recipe
from losh.core.runtime.files import atomic_write, exists, is_dir, write_json
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.layout import ROOT, SOURCE
from losh.errors import UserError, some_of
from losh.experiments.compare import COMMIT_BASELINE

RESERVED = (".dvc", "dvc.lock", "scratch", SOURCE)
"""Not written, but DVC or the stages would take them for the project's."""


def init_project(folder: Path, recipe: str | None = None) -> None:
    """Make a project in a new folder, or beside other files, and commit its files.

    Raises:
        UserError: there is no such recipe, files are in the way, or git is missing or cannot
            commit. Nothing is written.
    """
    if not shutil.which("git"):
        raise UserError("git is not installed, and DVC needs it", "Install git")
    if exists(folder / RECORD):
        raise UserError(f"{folder} is a project already", "After an upgrade, add --update")
    files = project_files()
    record = digests(files)
    files["params.yaml"] = _params_of(recipe or SHIPPED_RECIPE)
    _require_room(folder, [*files, *RESERVED, *output_paths()])
    new = {_first_missing(folder / name) for name in (*files, RECORD, ".git")}
    try:
        for name, content in files.items():
            _write(folder / name, content)
        write_json(folder / RECORD, record)
        _commit(folder, [*files, RECORD])
    except BaseException:
        for path in filter(None, new):
            shutil.rmtree(path, ignore_errors=True)
            path.unlink(missing_ok=True)
        raise
    steps = "\n".join(_first_steps(folder, files["params.yaml"]))
    print(f"made and committed a project with the recipe {recipe or SHIPPED_RECIPE}. {steps}")
    print("Then make that run the baseline that experiments are compared with:")
    print(f"  {COMMIT_BASELINE}")


def _first_steps(folder: Path, params: bytes) -> list[str]:
    """Return the lines that lead to a first run; a recipe for own data needs the clips first."""
    datasets = parse_yaml(params.decode())["datasets"]
    own = [
        dataset.get("source") or f"data/sources/{name}"
        for name, dataset in datasets.items()
        if dataset["kind"] == "folder"
    ]
    enter, run = f"cd {shlex.quote(str(folder))}", "dvc repro && losh summary"
    if not own:
        return ["Next:", f"  {enter} && {run}"]
    places = " and ".join(str(folder / path) for path in own)
    checks = (f"losh check-data {shlex.quote(path)}" for path in own)
    return [
        f"Put your clips into {places}: expressions.csv, videos/ and masks/ "
        "(docs/video_tool/own_clips.md).",
        "Then check them, and run:",
        f"  {' && '.join([enter, *checks])}",
        f"  {run}",
    ]


def update_files(folder: Path) -> list[str]:
    """Write the project's files that the installed version has changed; return their names.

    Of such a file that the user has edited too, a copy is kept as NAME.previous. The user's own
    stages stay in dvc.yaml, and their own lines in .gitignore and .dvcignore.

    Raises:
        UserError: the folder is not a project of `losh init`.
    """
    before = read_record(folder)
    files = {_place_in(before, name): content for name, content in project_files().items()}
    now = digests(files)
    changed = [name for name in now if now[name] != before.get(name) or not exists(folder / name)]
    for name in changed:
        path, content, kept = folder / name, files[name], ""
        if exists(path) and sha256_of(path) not in (before.get(name), now[name]):
            copies = (Path(f"{path}.previous{number or ''}") for number in count())
            copy = shutil.copyfile(path, next(copy for copy in copies if not exists(copy)))
            kept = f" (carry your edits over from {copy})"
            if both := merged(name, path.read_bytes(), content):
                content = both[0]
                kept = f" (your own {both[1]} stay; carry edits of ours over from {copy})"
        _write(path, content)
        print(f"wrote {path}{kept}")
    if now != before:
        write_json(folder / RECORD, now)
    return changed


def _place_in(record: dict[str, str], name: str) -> str:
    """Return where a project keeps one of our files.

    A recipe stays directly in recipes/ where the project has it there: its user may have edited
    it, or name that path in a script.
    """
    flat = (RECIPES / Path(name).name).as_posix()
    return flat if Path(name).is_relative_to(RECIPES) and flat in record else name


def _params_of(recipe: str) -> bytes:
    with TemporaryDirectory() as folder, contextlib.redirect_stdout(io.StringIO()):
        params = Path(folder, "params.yaml")
        use_recipe(recipe, ROOT / "recipes", params)
        return params.read_bytes()


def _require_room(folder: Path, names: list[str]) -> None:
    """Refuse names that exist, and files where their folders should be."""
    paths = {folder / name for name in names}
    paths |= {parent for path in paths for parent in path.parents if not is_dir(parent)}
    taken = sorted(str(path) for path in paths if os.path.lexists(path))
    if taken:
        raise UserError(
            f"in the way of a project: {some_of(taken)}",
            "Name a new folder, or move what is there",
        )


def _first_missing(path: Path) -> Path | None:
    """Return the outermost file or folder that writing `path` would create."""
    path = path.resolve()
    return next((part for part in (*reversed(path.parents), path) if not exists(part)), None)


def _write(path: Path, content: bytes) -> None:
    with atomic_write(path) as part:
        part.write_bytes(content)


def _commit(folder: Path, names: list[str]) -> None:
    """Commit these files alone: into the repository that the folder belongs to, or a new one.

    Staging is not enough. An experiment in the workspace empties git's index, and
    `dvc exp run --queue` then deletes the untracked params.yaml.

    Raises:
        UserError: git refuses, as in a merge or by a hook.
    """

    def git(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["git", *words], cwd=folder, capture_output=True, encoding="utf-8", errors="replace"
        )

    # 1: in a repository that does not ignore it.
    is_inside = (folder / ".git").exists() or git("check-ignore", "dvc.yaml").returncode == 1
    if not is_inside and git("init").returncode:
        raise UserError(f"git cannot make a repository in {folder}", "`git init` there says why")
    is_nameless = git("var", "GIT_COMMITTER_IDENT").returncode
    author = ("-c", "user.name=losh init", "-c", "user.email=") if is_nameless else ()
    commit = (*author, "commit", "--message", "Start a LoSh project")
    for words in (("add", "--force"), commit):
        if (done := git(*words, "--", *names)).returncode:
            git("reset", "--quiet", "--", *names)
            said = (done.stderr or done.stdout).strip().partition("\n")[0]
            raise UserError(
                f"git does not commit the project's files, which experiments need ({said})",
                "Mend that" + ", or name a folder outside this repository" * is_inside,
            )
