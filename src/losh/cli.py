"""The command `losh`: what people do besides `dvc repro`.

A command imports what it runs, so that `losh --help` and wrong options answer at once.
"""

import io
import os
import signal
import sys
import threading
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal, NoReturn

import typer

from losh.commands import repeat_options, require_repository, warn_of_other_code
from losh.commands.ablation_app import app as ablation
from losh.commands.grouped_help import GroupedHelp, show_all
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.core.runtime.startup import tune_process
from losh.errors import UserError, friendly, reason
from losh.legacy.commands import app as earlier_commands
from losh.video_tool.predict import settings
from losh.video_tool.predict.settings import Settings, check_model_file

app = typer.Typer(
    help="Referring video object segmentation; the workflow itself runs with `dvc repro`.",
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)
app.add_typer(ablation, name="ablation")
app.add_typer(earlier_commands)

DEFAULTS = Settings()
SIGNALLED = 128  # plus the signal's number: the exit status of a process that it ended

Outputs, Input, Correct, Network = (
    partial(typer.Option, rich_help_panel=group)
    for group in ("Outputs", "Input", "Corrections", "Model")
)
"""Options that `losh predict --help` only names, by group."""
Out = typer.Option("--out", "-o")
Rule = Annotated[settings.Rule, Network(help="how the masks of both streams are joined")]
Mode = Annotated[settings.Mode, Network(help="what a short expression keeps")]
ModelsMode = Annotated[
    settings.Mode | None,
    Network(help="what a short expression keeps (default: as the model was trained)"),
]
Model = Annotated[
    Path | None,
    typer.Option(
        help="file, hf://owner/name, losh_sam2, clipseg, grounded_sam2 or sam3 (default: the model "
        "trained here, else losh_sam2)"
    ),
]
Refine = Annotated[
    settings.Refine | None, Network(help="let SAM 2 track the model's most confident masks")
]
Threshold = Annotated[float, Network(help="probability above which a pixel belongs to the mask")]
Quality = Annotated[
    settings.Quality | None,
    Network(
        help="fast: SAM 2 at a lower resolution, with optical flow between frames; best: SAM 2 as "
        "published (default: best on an NVIDIA GPU, else fast)"
    ),
]
Chunk = Annotated[int | None, Network(help="frames at once")]


@friendly
def main(arguments: list[str] | None = None) -> None:
    """Run the command line; Ctrl-C and a closed pipe end it quietly."""
    is_ascii = sys.getfilesystemencoding() == "ascii" and os.environ.get("PYTHONUTF8") != "1"
    if arguments is None and is_ascii:
        # Only a new Python can read file names as UTF-8, as tables and labels have them.
        changed = {"PYTHONIOENCODING": "ascii", **os.environ, "PYTHONUTF8": "1"}
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], changed)
    tune_process()
    previous = signal.signal(signal.SIGTERM, _terminated)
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
    except (KeyboardInterrupt, typer.Abort):
        raise SystemExit(SIGNALLED + signal.SIGINT) from None
    except BrokenPipeError:  # `losh ... | head`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        raise SystemExit(SIGNALLED + signal.SIGPIPE) from None
    except OSError as error:  # a full disk, a folder where a file should be
        name = error.filename2 or error.filename or "a file"
        raise UserError(f"{name} cannot be read or written ({reason(error)})") from None
    except UnicodeEncodeError as error:
        raise UserError(
            f"{error.object[:200]!a} cannot be written in {error.encoding}",
            "Use a UTF-8 locale (or set PYTHONUTF8=1), and file names in UTF-8",
        ) from None
    finally:
        signal.signal(signal.SIGTERM, previous)
        sys.unraisablehook = report
    if status:
        raise SystemExit(status)


console = main  # the entry point that earlier installations call


def _terminated(number: int, _: object) -> NoReturn:
    raise SystemExit(SIGNALLED + number)  # as Ctrl-C: nothing half-written stays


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


@app.command(cls=GroupedHelp)
def predict(
    clip: Annotated[Path, typer.Argument()],
    sentences: Annotated[list[str] | None, typer.Argument()] = None,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="the clip with the masks drawn: .mp4")
    ] = None,
    masks: Annotated[Path | None, typer.Option(help="folder for 0/255 PNGs, one per frame")] = None,
    matte: Annotated[
        Path | None, typer.Option(help="black-and-white video: .mp4, .mov, .webm")
    ] = None,
    cutout: Annotated[
        Path | None, typer.Option(help="transparent video: .mov, .webm; a folder for PNGs")
    ] = None,
    invert: Annotated[bool, typer.Option("--invert", help="mask everything else")] = False,
    start: Annotated[
        str | None, typer.Option(metavar="WHEN", help="first frame (12), time (1.5s) or timecode")
    ] = None,
    end: Annotated[
        str | None, typer.Option(metavar="WHEN", help="first frame or time that is left out")
    ] = None,
    model: Annotated[
        Path | None, typer.Option(help="a file, hf://owner/name, losh_sam2, sam3, ...")
    ] = None,
    coco: Annotated[
        Path | None, Outputs(help="COCO instances with boxes and tracks, .json")
    ] = None,
    yolo: Annotated[Path | None, Outputs(help="folder in YOLO's segmentation format")] = None,
    dataset: Annotated[
        Path | None, Outputs(help="add the clips and their masks to this folder of own data")
    ] = None,
    rle: Annotated[Path | None, Outputs(help="masks as COCO run lengths, .json")] = None,
    scores: Annotated[Path | None, Outputs(help="scores per frame, .json")] = None,
    overwrite: Annotated[
        bool, Outputs("--overwrite", help="also replace files of other programs")
    ] = False,
    table: Annotated[
        Path | None,
        Input(
            help="sentences for a folder of videos: a CSV with the columns video and expression, "
            "and optionally class and split. In an output's path, {video} is each video's name"
        ),
    ] = None,
    rate: Annotated[
        float | None, Input(help="frames per second of a folder of images or a TIFF (default: 10)")
    ] = None,
    candidates: Annotated[
        Path | None, Correct(help="picture of the numbered candidates, .png")
    ] = None,
    pick: Annotated[
        list[str] | None,
        Correct(
            metavar="N",
            help="track this candidate; 1,3 joins two. This and the next three options can be "
            "repeated and combined. With several sentences, 2=VALUE is for the second",
        ),
    ] = None,
    box: Annotated[
        list[str] | None,
        Correct(metavar="FRAME:LEFT,TOP,RIGHT,BOTTOM", help="a box around the object, in px"),
    ] = None,
    point: Annotated[
        list[str] | None, Correct(metavar="FRAME:X,Y", help="a point on the object")
    ] = None,
    exclude: Annotated[
        list[str] | None, Correct(metavar="FRAME:X,Y", help="a point that is not on the object")
    ] = None,
    quality: Quality = None,
    chooser: Annotated[
        str | None,
        Network(metavar="FILE|embedded|rules", help="what chooses among losh_sam2's candidates"),
    ] = None,
    short: Annotated[
        list[str] | None,
        Network(help="short expression, once per sentence (default: made by the rule)"),
    ] = None,
    rule: Rule = DEFAULTS.rule,
    threshold: Threshold = DEFAULTS.threshold,
    chunk: Chunk = DEFAULTS.chunk,
    mode: ModelsMode = None,
    refine: Refine = None,
    help_all: Annotated[
        bool,
        typer.Option("--help-all", callback=show_all, is_eager=True, help="explain all options"),
    ] = False,
    polygons: Annotated[
        bool, Outputs("--polygons", help="polygons in --coco, for CVAT's tracks and Label Studio")
    ] = False,
    classes: Annotated[
        list[str] | None,
        Outputs("--class", metavar="NAME", help="the labels' class, once per sentence"),
    ] = None,
    key_frames: Annotated[
        int | None, Network(metavar="N", help="minimum number of frames that losh_sam2 searches")
    ] = None,
    label_images: Annotated[
        Path | None, Outputs(help="each pixel's track id: a folder for 16-bit PNGs, or one .tif")
    ] = None,
    tracks: Annotated[
        Path | None, Outputs(help="table of each object's frame, track, area and centre, .csv")
    ] = None,
    stills: Annotated[
        bool, Input("--stills", help="the folder's pictures are unrelated: mask each by itself")
    ] = False,
    alias: Annotated[
        list[str] | None,
        Network(
            metavar="NAME=SUBJECT", help="another name for a subject that the model was trained on"
        ),
    ] = None,
    scale: Annotated[
        str | None,
        Network(
            metavar="NUMBER|whole",
            help="for models of my_videos: pixels of the network's input per pixel of the frame, "
            "in tiles; whole: all of the frame at once (default: chosen by the model)",
        ),
    ] = None,
    strict: Annotated[
        bool,
        Network(
            "--strict", help="for models of my_videos: fail if a word would be ignored or guessed"
        ),
    ] = False,
    fixed_camera: Annotated[
        bool,
        Network(
            "--fixed-camera",
            help="for models of my_videos: measure motion in the frame, even if the background "
            "moves, as a conveyor belt does",
        ),
    ] = False,
) -> None:
    """Mask what sentences refer to in a video, a picture, or a folder of them.

    Example: losh predict walk.mp4 "the man in white" --cutout man.mov
    """
    given = {"chooser": chooser or None, "key_frames": key_frames}
    zero_shot = {key: value for key, value in given.items() if value is not None}
    pairs = [one.partition("=") for one in _as_typed(alias)]
    if not all(name.strip() and subject.strip() for name, _, subject in pairs):
        raise UserError("--alias needs two names", 'Write it as --alias "vocal cord=vocal fold"')
    aliases = {"aliases": {name: subject for name, _, subject in pairs}} if pairs else {}
    chosen = Settings(
        rule,
        threshold,
        chunk,
        mode or DEFAULTS.mode,
        refine,
        zero_shot | aliases,
        quality,
        _number(scale),
    )
    chosen = replace(chosen, strict=strict, fixed_camera=fixed_camera)
    if zero_shot and model not in (None, settings.READY_MODEL):
        option = "--chooser" if chooser else "--key-frames"
        raise UserError(f"{option} is for losh_sam2, not for {model}", "Leave one of them out")
    model = settings.READY_MODEL if zero_shot else model
    from losh.video_tool.commands.predict import run_predict
    from losh.video_tool.predict.corrections import parse_corrections
    from losh.video_tool.predict.outputs import OutputPaths
    from losh.video_tool.predict.predict import Request

    texts, shorts = _as_typed(sentences), _as_typed(short) or None
    corrections = parse_corrections(len(texts), pick or (), box or (), point or (), exclude or ())
    files = OutputPaths(
        out, masks, rle, scores, overwrite, candidates, matte, cutout, coco, yolo, dataset
    )
    files = replace(files, label_images=label_images, tracks=tracks)
    request = Request(clip, texts, files, shorts, rate, corrections, invert, start, end)
    request = replace(request, classes=[*map(str.strip, _as_typed(classes))], polygons=polygons)
    if not run_predict(request, table, model, chosen, stills):
        raise typer.Exit(1)


def _number(text: str | None) -> Any:
    """Return a number as one, and a word as it is."""
    try:
        return text if text is None else float(text)
    except ValueError:
        return text


def _as_typed(texts: list[str] | None) -> list[str]:
    """Read as UTF-8 what the locale could not decode: tokenizers refuse Python's stand-ins."""
    return [text.encode(errors="surrogateescape").decode(errors="replace") for text in texts or ()]


@app.command()
def demo(
    model: Model = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=65535, help="default: the first free one from 7860")
    ] = None,
    host: Annotated[
        str, typer.Option(help="any other address opens the page to the network")
    ] = "127.0.0.1",
    no_browser: Annotated[
        bool, typer.Option("--no-browser", help="only print the address")
    ] = False,
    # The page shows both streams, so its default reads both.
    rule: Rule = "mean",
    threshold: Threshold = DEFAULTS.threshold,
    chunk: Chunk = DEFAULTS.chunk,
    mode: ModelsMode = None,
    max_megabytes: Annotated[float, typer.Option(min=0.1, help="largest file")] = 100,
    max_seconds: Annotated[float, typer.Option(min=0.1, help="longest clip")] = 30,
    max_side: Annotated[
        int | None, typer.Option(min=1, help="longest side of a frame, in px")
    ] = None,
    refine: Refine = None,
    quality: Quality = None,
) -> None:
    """Try a model in the browser: a clip, a sentence, masks."""
    chosen = Settings(rule, threshold, chunk, mode or DEFAULTS.mode, refine, quality=quality)
    model = model or settings.default_model()
    check_model_file(model)
    from losh.video_tool.demo.server import serve

    serve(model, chosen, host, port, not no_browser, max_megabytes, max_seconds, max_side)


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
    from losh.data.datasets.survey import survey
    from losh.data.download.check_folder import check_folder

    if sheet:
        require_picture(sheet)
    folder = survey(folder, "folder").root or folder  # it may wrap the one that is meant
    checked = check_folder(folder)
    print("\n".join(checked.lines(str(folder))))
    for page in write_sheets(folder, checked, sheet) if sheet else ():
        print(f"wrote {page}")
    if checked.faults:
        raise typer.Exit(1)


@app.command()
def import_masks(
    tool: Annotated[
        Literal["cvat", "coco", "youtube-vis", "label-studio", "label-images", "yolo"],
        typer.Argument(),
    ],
    source: Annotated[Path, typer.Argument(help="the exported file, or the folder that holds it")],
    folder: Annotated[Path, typer.Argument(help="is created: videos/, masks/, expressions.csv")],
    join_labels: Annotated[
        bool, typer.Option("--join-labels", help="untracked shapes of a label are one object")
    ] = False,
    stills: Annotated[
        bool | None,
        typer.Option(
            "--stills/--videos",
            help="each picture stands alone, or they are frames (default: --stills for "
            "label-images and yolo)",
        ),
    ] = None,
    keep_empty: Annotated[
        bool, typer.Option("--keep-empty", help="a picture without a shape shows no object")
    ] = False,
    class_name: Annotated[
        str, typer.Option("--class", metavar="NAME", help="what all objects are, such as nucleus")
    ] = "",
) -> None:
    """Turn an annotation tool's masks, or label images, into a folder of your own data."""
    from losh.video_tool.commands.import_masks import import_masks as run

    (name,) = _as_typed([class_name.strip()])
    for note in run(
        tool, source, folder, join_labels, stills=stills, keep_empty=keep_empty, class_name=name
    ):
        print(f"note: {note}", file=sys.stderr)
    is_ready = stills or tool in ("label-images", "yolo")
    todo = (
        "to look at it" if is_ready else "turn the labels in expressions.csv into sentences, then"
    )
    print(f"wrote {folder}: {todo}")
    print(f"  losh check-data {folder} --sheet sheet.png")


@app.command()
def flow(
    clip: Annotated[Path, typer.Argument(help="a video file, or a folder of images")],
    out: Annotated[Path, Out],
) -> None:
    """Show a clip's optical flow (by flow.model) as a video."""
    from losh.core.configuration import load_params
    from losh.video_tool.commands.flow import show_flow

    show_flow(clip, out, load_params().flow)


@app.command()
def short_text(
    csv: Path,
    out: Annotated[Path, Out],
    mode: Mode = DEFAULTS.mode,
    overrides: Annotated[
        Path | None, typer.Option(help="CSV with columns long,short that wins over the rule")
    ] = None,
) -> None:
    """Add short expressions to a CSV with a `query` column."""
    from losh.short_text.parse import short_text_csv

    short_text_csv(csv, out, mode, overrides)
    print(f"wrote {out}")


@app.command()
def parse(sentences: list[str]) -> None:
    """Show how a model of your own clips reads sentences."""
    from losh.video_tool.sentences.unread import understood

    for sentence in _as_typed(sentences):
        print(sentence, *str(understood(sentence)).splitlines(), sep="\n  ")


@app.command()
def import_checkpoint(
    checkpoint: Annotated[Path, typer.Argument(help=".pth or .pth.tar of the released code")],
    out: Annotated[Path, typer.Option("--out", "-o", help="the model file, .safetensors")],
    text_encoder: Annotated[
        str | None,
        typer.Option(help="folder or hub name, for its tokenizer (default: roberta-base)"),
    ] = None,
    window: Annotated[int | None, typer.Option(min=1, help="frames of a training window")] = None,
    short_side: Annotated[int | None, typer.Option(min=32, help="of the input, in px")] = None,
    long_side: Annotated[int | None, typer.Option(min=32, help="its limit, in px")] = None,
) -> None:
    """Turn a released checkpoint into a model file; sizes not given are as published."""
    from losh.bases.released.convert import import_checkpoint as convert

    sizes = {"window": window, "short_side": short_side, "long_side": long_side}
    print(convert(checkpoint, out, text_encoder, **sizes), f"wrote {out}", sep="\n")


@app.command()
def export_checkpoint(checkpoint: Path, out: Annotated[Path, Out]) -> None:
    """Turn a model file into a checkpoint of the released code."""
    from losh.bases.released.convert import export_checkpoint as convert

    convert(checkpoint, out)
    print(f"wrote {out}")


@app.command()
def push_model(
    repository: Annotated[str, typer.Argument(help="owner/name on the Hugging Face hub")],
    licence: Annotated[str, typer.Option(help="of the weights, such as apache-2.0")],
    model: Annotated[Path, typer.Option(help="a .safetensors file")] = DEFAULT_MODEL,
    dry_run: Annotated[
        Path | None, typer.Option(help="write model and card to this folder, send nothing")
    ] = None,
) -> None:
    """Put a model on the Hugging Face hub, with a card of its scores and parameters."""
    from losh.commands.push_model import push_model as run

    run(repository, model, licence, dry_run)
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
    from losh.commands.init import init_project, update_project

    if update and recipe:
        raise UserError("--update keeps params.yaml", "Change it with `losh recipe NAME`")
    if update:
        update_project(folder)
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
    everything: Annotated[
        bool, typer.Option("--all", "-A", help="experiments of other commits too")
    ] = False,
) -> None:
    """Show the experiments: what each changed, and its scores."""
    require_repository("losh compare")
    from losh.experiments.runs import compare as run

    run(everything)


@app.command()
def report(
    against: Annotated[str, typer.Option(help="a commit, branch, tag or experiment")],
    out: Annotated[Path, Out] = Path("comparison.html"),
    show: Annotated[
        list[str] | None,
        typer.Option(help="show both runs' masks of a VIDEO/EXPRESSION/FRAME, or of its beginning"),
    ] = None,
) -> None:
    """Write the report's page, compared with any commit or experiment."""
    require_repository("losh report")
    from losh.experiments.report import write_comparison

    write_comparison(against, out, show or ())
    print(f"wrote {out}")


@app.command()
def summary(
    brief: Annotated[bool, typer.Option("--brief", help="the main scores, on one screen")] = False,
) -> None:
    """Print the last run's scores and where its pictures are."""
    require_repository("losh summary")
    from losh.commands.summary import print_summary

    print_summary(brief)


@app.command()
def disk(
    free: Annotated[
        bool, typer.Option("--free", help="remove the outputs of removed experiments")
    ] = False,
    own_cache: Annotated[
        bool, typer.Option("--own-cache", help="also in a cache outside the project")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help="do not ask on a terminal")] = False,
) -> None:
    """Show the space that DVC's cache and scratch/ take."""
    require_repository("losh disk")
    from losh.commands.space import show_space

    show_space(free, own_cache, yes)


@app.command()
def doctor(
    gpu: Annotated[
        bool, typer.Option("--gpu", help="train and predict on the GPUs, and compare with the CPU")
    ] = False,
) -> None:
    """Show what this machine has, which data and weights are here, and the next command."""
    from losh.commands.doctor import print_doctor, print_gpu_check

    if gpu:
        print_gpu_check()
    else:
        print_doctor()


if __name__ == "__main__":
    main()
