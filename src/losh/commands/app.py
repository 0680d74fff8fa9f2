"""The workflow's commands; each imports what it runs."""

from pathlib import Path
from typing import Annotated

import typer

from losh.commands import require_repository
from losh.core.params import short_text_modes
from losh.core.runtime.layout import DEFAULT_MODEL, is_repository
from losh.errors import UserError

app = typer.Typer()
Out = typer.Option("--out", "-o")
Overwrite = Annotated[bool, typer.Option("--overwrite", help="even if it holds your work")]
Tables = Annotated[list[Path] | None, typer.Option("--out", "-o", help=".csv, .md or .tex")]
Labels = Annotated[list[str] | None, typer.Option(help="for each name; equal ones join seeds")]
Published = Annotated[bool, typer.Option("--published", help="add published scores")]
Show = Annotated[list[str] | None, typer.Option(help="draw this VIDEO[/EXPRESSION[/FRAME]]")]
Mode = Annotated[short_text_modes.Mode, typer.Option(help="what a short expression keeps")]


@app.command()
def check_data(
    folder: Annotated[
        Path, typer.Argument(help="holds videos/, masks/, and expressions.csv or class.txt")
    ],
    sheet: Annotated[
        Path | None, typer.Option(help="write a picture of each sentence with its masks")
    ] = None,
) -> None:
    """Say what is wrong in a folder of your own data (docs/reference/own_data.md)."""
    from losh.commands.contact_sheet import require_picture, write_sheets
    from losh.data.datasets.discovery import discover
    from losh.data.download.check_folder import check_folder

    if sheet:
        require_picture(sheet)
    folder = discover(folder, "folder").root or folder  # it may wrap the one that is meant
    checked = check_folder(folder)
    print("\n".join(checked.lines(str(folder))))
    for page in write_sheets(folder, checked, sheet) if sheet else ():
        print(f"wrote {page}")
    if checked.faults:
        raise typer.Exit(1)


@app.command()
def short_text(
    csv: Path,
    out: Annotated[Path, Out],
    mode: Mode = "subject_with_position",
    overrides: Annotated[
        Path | None, typer.Option(help="CSV with columns long,short that wins over the rule")
    ] = None,
    overwrite: Overwrite = False,
) -> None:
    """Add short expressions to a CSV with a `query` column."""
    from losh.core.runtime.manifests import require_replaceable, write_manifest
    from losh.short_text.parse import short_text_csv

    is_in_place = out.resolve() == csv.resolve()
    if not (overwrite or is_in_place):
        require_replaceable(out)
    short_text_csv(csv, out, mode, overrides)
    if not is_in_place:  # the user's own table must not count as ours
        write_manifest(out)
    print(f"wrote {out}")


@app.command()
def import_checkpoint(
    checkpoint: Annotated[Path, typer.Argument(help=".pth or .pth.tar of the released code")],
    out: Annotated[Path, typer.Option("--out", "-o", help="the model file, .safetensors")],
    text_encoder: Annotated[
        str | None,
        typer.Option(help="folder or hub name, for its tokenizer (default: roberta-base)"),
    ] = None,
    window: Annotated[
        int | None, typer.Option(min=1, max=64, help="frames of a training window")
    ] = None,
    short_side: Annotated[
        int | None, typer.Option(min=32, max=8192, help="of the input, in px")
    ] = None,
    long_side: Annotated[
        int | None, typer.Option(min=32, max=8192, help="its limit, in px")
    ] = None,
    overwrite: Overwrite = False,
) -> None:
    """Turn a released checkpoint into a model file; sizes not given are as published."""
    from losh.bases.released.convert import import_checkpoint as convert

    sizes = {"window": window, "short_side": short_side, "long_side": long_side}
    print(convert(checkpoint, out, text_encoder, overwrite=overwrite, **sizes))
    print(f"wrote {out}")


@app.command()
def export_checkpoint(
    checkpoint: Path, out: Annotated[Path, Out], overwrite: Overwrite = False
) -> None:
    """Turn a model file into a checkpoint of the released code."""
    from losh.bases.released.convert import export_checkpoint as convert

    convert(checkpoint, out, overwrite)
    print(f"wrote {out}")


@app.command()
def push_model(
    repository: Annotated[str, typer.Argument(help="owner/name on the Hugging Face hub")],
    licence: Annotated[str, typer.Option(help="of the weights, such as apache-2.0")],
    model: Annotated[Path, typer.Option(help="a .safetensors file")] = DEFAULT_MODEL,
    dry_run: Annotated[
        Path | None, typer.Option(help="write model and card to this folder, send nothing")
    ] = None,
    public: Annotated[
        bool, typer.Option("--public", help="let everyone download it (default: private)")
    ] = False,
) -> None:
    """Put a model on the Hugging Face hub, with a card of its scores and parameters."""
    from losh.commands.push_model import push_model as run

    run(repository, model, licence, dry_run, public)
    print(f"wrote {dry_run or f'https://huggingface.co/{repository}'}")


@app.command()
def init(
    folder: Annotated[Path, typer.Argument(help="is created if it does not exist")],
    recipe: Annotated[
        str | None, typer.Option(help="what params.yaml holds (default: moving_shapes_losh)")
    ] = None,
    update: Annotated[
        bool, typer.Option("--update", help="bring a project's files to the installed version")
    ] = False,
) -> None:
    """Make a project in which `dvc repro` runs, without a clone."""
    from losh.commands.init import init_project, update_files

    if update and recipe:
        raise UserError("--update keeps params.yaml", "Change it with `losh recipe NAME`")
    if update:
        then = "Next: `losh upgrade` for params.yaml, a commit, and `dvc repro`"
        print(then if update_files(folder) else "The project is up to date")
    else:
        init_project(folder, recipe)


@app.command(context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def submit(context: typer.Context) -> None:
    """Train and then evaluate as Slurm jobs; takes the options of sbatch."""
    require_repository("losh submit")
    from losh.commands.submit import submit as run

    run(context.args)


def _recipe_names(incomplete: str) -> list[str]:
    from losh.core.recipes import recipe_files

    return [name for name in recipe_files() if name.startswith(incomplete)]


@app.command()
def recipe(
    name: Annotated[str | None, typer.Argument(autocompletion=_recipe_names)] = None,
) -> None:
    """Switch params.yaml to a ready recipe, or list them."""
    require_repository("losh recipe")
    from losh.core.recipes import list_recipes, use_recipe

    if name is None:
        list_recipes()
    else:
        use_recipe(name)


@app.command()
def upgrade(file: Annotated[Path, typer.Argument()] = Path("params.yaml")) -> None:
    """Bring params.yaml and a project's files up to date; your values and stages stay."""
    from losh.commands.upgrade import upgrade as run

    run(file)


@app.command()
def compare(
    names: Annotated[
        list[str] | None, typer.Argument(help="experiments, commits, tags, or 'idea-*'")
    ] = None,
    everything: Annotated[
        bool, typer.Option("--all", "-A", help="experiments of other commits too")
    ] = False,
    out: Tables = None,
    label: Labels = None,
    published: Published = False,
    overwrite: Overwrite = False,
) -> None:
    """Show the scores that runs stored; `score` computes on today's labels."""
    require_repository("losh compare")
    from losh.experiments.compare import compare as run

    run(names or (), everything, out or (), label or (), overwrite, published)


@app.command()
def report(
    against: Annotated[str, typer.Option(help="a commit, branch, tag or experiment")],
    out: Annotated[Path, Out] = Path("comparison.html"),
    show: Show = None,
    overwrite: Overwrite = False,
) -> None:
    """Write the report's page, compared with any commit or experiment."""
    require_repository("losh report")
    from losh.experiments.report import write_comparison

    write_comparison(against, out, show or (), overwrite)
    print(f"wrote {out}")


@app.command()
def score(
    model: Annotated[
        list[str],
        typer.Option(
            help="as in `losh predict`, or a commit, 'idea-*', a released checkpoint, or a folder "
            "or zip of masks; once for each"
        ),
    ],
    folder: Annotated[
        Path | None,
        typer.Argument(help="of your own data (default: the datasets of params.yaml)"),
    ] = None,
    out: Tables = None,
    label: Labels = None,
    published: Published = False,
    pictures: Annotated[Path | None, typer.Option(help="folder for figures of masks")] = None,
    show: Show = None,
    split: Annotated[str | None, typer.Option(help="only this one, such as test")] = None,
    allow_missing: Annotated[
        bool, typer.Option("--allow-missing", help="count missing masks as empty")
    ] = False,
    overwrite: Overwrite = False,
) -> None:
    """Score any models on today's labels; `compare` reads stored scores.

    If a run's code or inputs differ from today's, its own commit's code is run to predict. So
    score only commits and experiments that you trust.
    """
    from losh.core.reuse.cache_key import StartingCode

    code = StartingCode()
    from losh.experiments.score.command import Asked, score_models

    given = folder, model, label or (), out or (), pictures, show or (), split
    score_models(Asked(*given, allow_missing, overwrite, published), code)


@app.command()
def summary(
    brief: Annotated[
        bool, typer.Option("--brief/--all", help="the main scores, or all with each stage's time")
    ] = True,
) -> None:
    """Print the last run's scores and where its pictures are."""
    require_repository("losh summary")
    from losh.commands.summary import print_summary

    print_summary(brief)


@app.command()
def disk(
    free: Annotated[
        bool, typer.Option("--free", help="remove unused outputs and kept work")
    ] = False,
    own_cache: Annotated[
        bool, typer.Option("--own-cache", help="also in a cache outside the project")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help="do not ask on a terminal")] = False,
) -> None:
    """Show the space that DVC's cache and scratch/ take."""
    from losh.commands.disk import show_disk, show_user_cache

    if is_repository(Path()):
        show_disk(free, own_cache, yes)
    else:
        show_user_cache(free, yes)


@app.command()
def doctor(
    gpu: Annotated[
        bool, typer.Option("--gpu", help="compare the GPUs with the CPU, and time the training")
    ] = False,
) -> None:
    """Show what this machine has, which data and weights are here, and the next command."""
    from losh.commands.doctor import print_doctor, print_gpu_check

    if gpu:
        print_gpu_check()
    else:
        print_doctor()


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
    from losh.experiments.probe import probe as run

    run(models or [], dataset, params.evaluate)
