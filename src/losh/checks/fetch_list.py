"""List all that a published recipe needs from elsewhere, for the error about its missing start."""

from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from losh.checks.models import NamedModel
from losh.core.params import PairsParams, Params, PublishedParams
from losh.core.recipes import recipe_files
from losh.data.datasets.reader import reader_class
from losh.data.datasets.sources import SOURCES, variable_of
from losh.data.download.scope import is_of_training, needed_scope
from losh.data.download.versions import can_be_fetched, files_of, survey_of
from losh.errors import UserError

RELEASED_STARTS = {
    "mttr_a2d": ("MTTR, window 10", "1evEmZyv82vHHpY-chvoVDjUWWW1disun"),
    "referformer_a2d": ("ReferFormer, Video-Swin-T", "1b56oyvJZTY70ztCgDhD5vBG7fZohqzYE"),
    "referformer_ytvos": ("ReferFormer, Video-Swin-B", "1_dS8hyZJFdijvsDVmoVcHjWhRE6sAXvS"),
    "referformer_pretrain_refcoco": (
        "ReferFormer, Video-Swin-T",
        "1qaEuOocLOZoj89unhZP3oN708ofmqopS",
    ),
    "sgmg_a2d": ("SgMg, Video-Swin-T", "1LKjaMOBrpGT7tWLS3CmhDl_QQfUQPglJ"),
    "sgmg_ytvos": ("SgMg, Video-Swin-T", "1SiHl7oYqBabaN28nsrNOJeiZrJyhRixl"),
    "samwise_ytvos": ("SAMWISE, SAM 2 base-plus", "17Ei9XU678tCiiV14c-9EB9ZqXVrj4qEw"),
    "samwise_pretrain_refcoco": ("SAMWISE, SAM 2 base-plus", "1gRGzARDjIisZ3PnCW77Y9TMM_SbV8aaa"),
}
"""A recipe's start, by its stem -> its row in docs/reference/weights.md, and Google Drive's id."""


def all_to_fetch(params: Params, start: Path) -> str:
    """Return lines on the start, the missing datasets and all weights; "" for an unknown start."""
    if not (way := _way_to(start)):
        return ""
    lines = [f"{start}: {way}", *_datasets(params), *_weights(params)]
    return "\n  ".join(["This run needs:", *lines]) + "\nThen run it again"


def _way_to(start: Path) -> str:
    ways = []
    if start.stem in RELEASED_STARTS:
        title, number = RELEASED_STARTS[start.stem]
        way = f"download the authors' file ({title}) from https://drive.google.com/file/d/{number}"
        converts = f"/view, and run `losh import-checkpoint FILE -o {start}`"
        ways.append(way + (converts if start.suffix == ".safetensors" else "/view"))
    if start.stem in recipe_files():
        kept = "to that place" if start.suffix == ".safetensors" else "and name the copy"
        ways.append(f"train the recipe {start.stem}, then copy data/model/model.safetensors {kept}")
    return " ; or ".join(ways)


def _datasets(params: Params) -> Iterator[str]:
    """Yield the missing files of each dataset that the run reads, by the page that has them."""
    for entry, dataset in params.datasets.items():
        scope = needed_scope(entry, params)
        if scope == "none" or not isinstance(dataset, PublishedParams | PairsParams):
            continue
        try:
            (name, owner), found = files_of(entry, dataset), survey_of(entry, dataset)
        except UserError as error:
            yield str(error)
            continue
        reader = reader_class(owner.kind)
        there = found.parts() if found else set()
        files = [x for x in reader.files if not (x.optional or {*x.parts} <= there)]
        files = [x for x in files if scope == "all" or not is_of_training(x.parts)]
        if can_be_fetched(entry, dataset):
            if files:
                yield f"{name}: download fetches it from {files[0].page}"
            continue
        place = found.source if found else f"{SOURCES / name} (or ${variable_of(name)})"
        for link, some in groupby(files, lambda file: file.page):
            yield f"{place}: {', '.join(file.file for file in some)} from {link}"


def _weights(params: Params) -> Iterator[str]:
    """Yield the pretrained parts, which the stage check fetches if it has a network."""
    backbone, flow, trains = params.model.backbone, params.flow, params.train.epochs > 0
    names = [backbone.checkpoint] if trains and params.pipeline.needs_sam2 else []
    for name in filter(None, [*names, params.model.text_encoder]):
        if NamedModel("", name, "").is_on_hub:
            yield f"{name}: check fetches it from https://huggingface.co/{name.partition('@')[0]}"
    if trains and backbone.checkpoint in ("torchvision", "timm"):
        yield f"{backbone.name}: check fetches it by {backbone.checkpoint}"
    if params.flow_datasets and flow.has_weights and flow.checkpoint != "embedded":
        yield f"{flow.model} ({flow.checkpoint}): check fetches it by ptlflow, unless it is a file"
