"""The video tool's commands; each imports what it runs."""

import shlex
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal

import typer

from losh.core.params.short_text_modes import Mode
from losh.errors import UserError
from losh.video_tool.commands.grouped_help import TYPED, GroupedHelp, show_all
from losh.video_tool.predict import settings
from losh.video_tool.predict.settings import Settings

app = typer.Typer()
DEFAULTS = Settings()
OVERWRITE = "also replace edited outputs, and files of other programs"
Outputs, Input, Correct, Network = (
    partial(typer.Option, rich_help_panel=group)
    for group in ("Outputs", "Input", "Corrections", "Model")
)
"""Options that `losh predict --help` only names, by group."""
Rule = Annotated[settings.Rule, Network(help="how the masks of both streams are joined")]
ModelsMode = Annotated[
    Mode | None,
    Network(help="what a short expression keeps (default: as the model was trained)"),
]
Model = Annotated[
    Path | None,
    typer.Option(
        help="file, experiment, hf://owner/name, losh_sam2, clipseg, grounded_sam2 or sam3 "
        "(default: the model trained here, else losh_sam2)"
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


@app.command(cls=GroupedHelp)
def predict(
    ctx: typer.Context,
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
        Path | None, typer.Option(help="a file, an experiment, losh_sam2, sam3, ...")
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
    overwrite: Annotated[bool, Outputs("--overwrite", help=OVERWRITE)] = False,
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
            "--strict", help="for models of my_videos: also fail if a meaning would be guessed"
        ),
    ] = False,
    fixed_camera: Annotated[
        bool,
        Input(
            "--fixed-camera",
            help="for models of my_videos: measure motion in the frame, even if the background "
            "moves, as a conveyor belt does",
        ),
    ] = False,
    device: Annotated[
        str | None, Network(metavar="NAME", help="cpu, cuda:1, ... (default: a GPU, if any)")
    ] = None,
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
        strict,
        fixed_camera,
    )
    if zero_shot and model not in (None, settings.READY_MODEL):
        option = "--chooser" if chooser else "--key-frames"
        raise UserError(f"{option} is for losh_sam2, not for {model}", "Leave one of them out")
    model = settings.READY_MODEL if zero_shot else model
    from losh.video_tool.commands.predict import run_predict
    from losh.video_tool.predict.corrections import parse_corrections
    from losh.video_tool.predict.outputs import OutputPaths
    from losh.video_tool.predict.predict import Request

    texts, shorts = _as_typed(sentences), _as_typed(short) or None
    parts = pick or (), box or (), point or (), exclude or ()
    corrections = parse_corrections(len(texts), *parts, ctx.meta[TYPED])
    files = OutputPaths(
        out, masks, rle, scores, overwrite, candidates, matte, cutout, coco, yolo, dataset
    )
    files = replace(files, label_images=label_images, tracks=tracks)
    request = Request(clip, texts, files, shorts, rate, corrections, invert, start, end)
    request = replace(request, classes=[*map(str.strip, _as_typed(classes))], polygons=polygons)
    if not run_predict(request, table, model, chosen, stills, device):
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
    rule: Rule = DEFAULTS.rule,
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
    settings.find_model(model)  # a wrong name is refused before the slow imports
    from losh.video_tool.demo.server import serve

    serve(model, chosen, host, port, not no_browser, max_megabytes, max_seconds, max_side)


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
    one_task: Annotated[
        bool, typer.Option("--one-task", help="no exported file is of a whole CVAT project")
    ] = False,
    order: Annotated[
        Literal["lexicographical", "natural"] | None,
        typer.Option(help="how a CVAT task sorted its images, if the export does not name them"),
    ] = None,
) -> None:
    """Turn an annotation tool's masks, or label images, into a folder of your own data."""
    from losh.video_tool.commands.import_masks import import_masks as run

    (name,) = _as_typed([class_name.strip()])
    for note in run(
        tool,
        source,
        folder,
        join_labels,
        stills=stills,
        keep_empty=keep_empty,
        class_name=name,
        one_task=one_task,
        order=order,
    ):
        print(f"note: {note}", file=sys.stderr)
    is_ready = stills or tool in ("label-images", "yolo")
    todo = (
        "to look at it" if is_ready else "turn the labels in expressions.csv into sentences, then"
    )
    print(f"wrote {folder}: {todo}")
    print(f"  losh check-data {shlex.quote(str(folder))} --sheet sheet.png")


@app.command()
def flow(
    clip: Annotated[Path, typer.Argument(help="a video file, or a folder of images")],
    out: Annotated[Path, typer.Option("--out", "-o")],
    overwrite: Annotated[bool, typer.Option("--overwrite", help=OVERWRITE)] = False,
) -> None:
    """Show a clip's optical flow (by flow.model) as a video."""
    from losh.core.configuration import load_params
    from losh.video_tool.commands.flow import show_flow

    show_flow(clip, out, load_params().flow, overwrite)


@app.command()
def parse(sentences: list[str]) -> None:
    """Show how a model of your own clips reads sentences."""
    from losh.video_tool.sentences.unparsed import parse_whole_clauses

    for sentence in _as_typed(sentences):
        print(sentence, *str(parse_whole_clauses(sentence)).splitlines(), sep="\n  ")
