"""The commands of `losh`, and projects without a clone.

It may import any folder; only `cli.py` imports it.
"""

import filecmp
import sys
from pathlib import Path

from losh.core.runtime.files import is_file
from losh.core.runtime.layout import PACKAGE, ROOT, SHIPPED, SOURCE, is_repository
from losh.errors import UserError


def require_repository(command: str) -> None:
    """Refuse a command outside of a clone.

    Raises:
        UserError: names the command and what to do.
    """
    if not (is_file(Path("dvc.yaml")) and is_file(Path("params.yaml"))):
        raise UserError(
            f"{Path().absolute()} is not a clone of the repository (no dvc.yaml and params.yaml)",
            f"cd into yours or into a project of `losh init FOLDER`, then `{command}`",
        )


def warn_of_other_code() -> None:
    """Warn in a clone whose src/ is not the code that runs: its stages would run another."""
    clone = next((one for one in (Path.cwd(), *Path.cwd().parents) if is_repository(one)), None)
    own = clone / SOURCE if clone else PACKAGE
    if not own.is_dir() or own.samefile(PACKAGE):
        return
    modules = [str(file.relative_to(own)) for file in own.rglob("*.py")]
    if ROOT == SHIPPED and filecmp.cmpfiles(own, PACKAGE, modules)[0] == modules:
        return  # `pip install .` of this very code
    print(
        f"warning: this command runs the code in {PACKAGE}, and not this clone's. Run `make "
        "install` and `source .venv/bin/activate` here, or `uv pip install -e .`",
        file=sys.stderr,
    )


def repeat_options(arguments: list[str]) -> list[str]:
    """Turn `--rows a b` into `--rows a --rows b`, and `--seeds` alike."""
    repeated: list[str] = []
    option = None
    for argument in arguments:
        if argument.startswith("-"):
            option = argument if argument in ("--rows", "--seeds") else None
        elif option and repeated[-1] != option:
            repeated.append(option)
        repeated.append(argument)
    return repeated
