"""Commands of earlier releases. Those that have a successor are hidden from the help."""

from typing import Annotated, Any, Literal

import typer

app = typer.Typer()


@app.command(hidden=True)
def check() -> None:
    """Run `losh doctor`."""
    from losh.commands.doctor import print_doctor

    print_doctor()


@app.command(hidden=True)
def completion(context: typer.Context, shell: Literal["bash", "zsh", "tcsh"]) -> None:
    """Print a shell's completion script, as `losh --show-completion` does."""
    from typer.completion import get_completion_script

    if shell != "tcsh":
        print(get_completion_script(prog_name="losh", complete_var="_LOSH_COMPLETE", shell=shell))
        return
    root: Any = context.find_root().command  # Typer has no script for tcsh
    shown = {name: command for name, command in root.commands.items() if not command.hidden}
    words = {word for command in shown.values() for one in command.params for word in one.opts}
    flags = sorted(word[2:] for word in words if word.startswith("--"))
    print(f"complete losh 'c/--/({' '.join(flags)})/' 'p/1/({' '.join(shown)})/' 'p/*/f/'")


@app.command()
def probe(
    models: Annotated[
        list[str] | None,
        typer.Argument(help="files, experiments or commits (default: the workspace's model)"),
    ] = None,
    dataset: Annotated[str, typer.Option(help="of kind moving_shapes")] = "moving_shapes",
) -> None:
    """Swap the actions of MovingShapes' test sentences and measure how the masks change."""
    from losh.core.configuration import load_params

    params = load_params()
    from losh.legacy.probe import probe as run

    run(models or [], dataset, params.evaluate)
