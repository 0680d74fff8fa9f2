"""The command `losh`: what people do besides `dvc repro`.

A command imports what it runs, so that `losh --help` and wrong options answer at once.
"""

import io
import os
import signal
import sys
import threading
from collections.abc import Callable
from functools import partial
from pkgutil import resolve_name
from typing import Annotated, Any

import typer

from losh.commands import repeat_options, warn_of_other_code
from losh.commands.ablation_app import app as ablation
from losh.commands.app import app as workflow_commands
from losh.core.runtime.plugin import has_tool, plugin
from losh.core.runtime.stopping import exit_by_signal, handling
from losh.core.stage.startup import tune_process
from losh.errors import UserError, file_failure, friendly

app = typer.Typer(
    help="Referring video object segmentation; the workflow itself runs with `dvc repro`.",
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)
if has_tool():
    app.add_typer(resolve_name(plugin().commands))
app.add_typer(workflow_commands)
app.add_typer(ablation, name="ablation")

SIGNALLED = 128  # plus the signal's number: the exit status of a process that it ended


@friendly
@handling([signal.SIGTERM], exit_by_signal)
def main(arguments: list[str] | None = None) -> None:
    """Run the command line; Ctrl-C and a closed pipe end it quietly."""
    is_ascii = sys.getfilesystemencoding() == "ascii" and os.environ.get("PYTHONUTF8") != "1"
    if arguments is None and is_ascii:
        # Only a new Python can read file names as UTF-8, as tables and labels have them.
        changed = {"PYTHONIOENCODING": "ascii", **os.environ, "PYTHONUTF8": "1"}
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], changed)
    tune_process()
    report = sys.unraisablehook
    sys.unraisablehook = partial(_interrupt_again, report)
    if isinstance(sys.stdout, io.TextIOWrapper):  # the locale may lack a letter of a name
        sys.stdout.reconfigure(errors="backslashreplace")
    try:
        if arguments is None:  # a program that calls this has chosen its package
            warn_of_other_code()
        given = sys.argv[1:] if arguments is None else arguments
        status = app(repeat_options(given or ["--help"]), prog_name="losh", standalone_mode=False)
        sys.stdout.flush()
    except typer.TyperException as error:
        message = error.format_message().replace("Value error, ", "")
        raise UserError(f"losh: {message}", "See `losh COMMAND --help`") from None
    except KeyboardInterrupt, typer.Abort:
        raise SystemExit(SIGNALLED + signal.SIGINT) from None
    except BrokenPipeError:  # `losh ... | head`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        raise SystemExit(SIGNALLED + signal.SIGPIPE) from None
    except OSError as error:  # a full disk, a folder where a file should be
        raise UserError(file_failure(error)) from None
    except UnicodeEncodeError as error:
        raise UserError(
            f"{error.object[:200]!a} cannot be written in {error.encoding}",
            "Use a UTF-8 locale (or set PYTHONUTF8=1), and file names in UTF-8",
        ) from None
    finally:
        sys.unraisablehook = report
    if status:
        raise SystemExit(status)


def _interrupt_again(report: Callable[[Any], object], unraisable: Any) -> None:
    """Repeat a Ctrl-C that arrived in a finaliser, where Python drops exceptions."""
    if isinstance(unraisable.exc_value, KeyboardInterrupt):
        # Later, or this hook would get it and drop it too.
        threading.Timer(0.1, signal.raise_signal, [signal.SIGINT]).start()
    else:
        report(unraisable)


def _show_version(wanted: bool) -> None:
    if wanted:
        from losh.commands.doctor import version_line

        print(version_line())
        raise typer.Exit


@app.callback()
def options(
    version: Annotated[
        bool,
        typer.Option(
            "--version", callback=_show_version, is_eager=True, help="versions and device"
        ),
    ] = False,
) -> None:
    """Take the options of `losh` itself."""


if __name__ == "__main__":
    main()
