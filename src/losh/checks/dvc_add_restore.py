"""Say how to get back a file or folder under `dvc add` that is gone from the workspace.

DVC removes it, with its .dvc file, where an experiment from before the `dvc add` is applied.
"""

import os
import re
import shlex
from pathlib import Path

from losh.core.reuse.dvc_files import cached_file, with_contents
from losh.core.runtime.files import project_folder
from losh.core.runtime.git import git, text_at


def way_to_restore(path: Path) -> str:
    """Return a sentence with the command that restores a path, or missing parts of it.

    "" unless a .dvc file of the project or of its last commit names what is missing.
    """
    project = project_folder()
    if not (place := project / path).is_relative_to(project):
        return ""
    path = place.relative_to(project)
    above = [f"{one}.dvc" for one in (path, *path.parents[:-1])]
    committed = git(project, "ls-tree", "-r", "-z", "--name-only", "HEAD", "--", *above, str(path))
    present = (str(file.relative_to(project)) for file in place.rglob("?*.dvc"))
    texts = {}
    for file in sorted({*above, *present, *(committed or "").split("\0")}):
        is_missing = not os.path.exists(place if file in above else project / file[:-4])
        if file.endswith(".dvc") and is_missing:
            texts[file] = text_at(None, file, project) or text_at("HEAD", file, project)
    if not (files := [file for file, text in texts.items() if text]):
        return ""
    gone = [file for file in files if not (project / file).exists()]
    steps = [["git", "checkout", "HEAD", "--", *gone]] if gone else []
    named = re.findall(r"md5: (\w+(?:\.dir)?)", "\n".join(filter(None, texts.values())))
    is_cached = all(cached_file(md5).is_file() for md5 in with_contents(named))
    steps.append(["dvc", "checkout" if is_cached else "pull", *files])
    where = "" if project == Path.cwd() else f" in {project}"
    return f"`{' && '.join(map(shlex.join, steps))}`{where} restores what `dvc add` has stored"
