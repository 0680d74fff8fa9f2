"""The commands of `losh`, and projects without a clone.

It may import any folder; only `cli.py` imports it.
"""

from pathlib import Path

from losh.errors import UserError


def is_repository(folder: Path) -> bool:
    """Whether a folder is the root of a clone, or a project of `losh init`."""
    return (folder / "dvc.yaml").is_file() and (folder / "params.yaml").is_file()


def require_repository(command: str) -> None:
    """Refuse a command outside of a clone.

    Raises:
        UserError: names the command and what to do.
    """
    if not is_repository(Path()):
        raise UserError(
            f"{Path().absolute()} is not a clone of the repository (no dvc.yaml and params.yaml)",
            f"cd into yours or into a project of `losh init FOLDER`, then `{command}`",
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
