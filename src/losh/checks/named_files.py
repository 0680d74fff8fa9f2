"""The files and folders that the parameters name: which stages read them, and their digests."""

from collections.abc import Iterator
from pathlib import Path

from losh.checks.dvc_add import way_to_restore
from losh.checks.models import NamedFile, checks_of, is_path
from losh.core.given_files import files_digest
from losh.core.params import Params
from losh.core.params.flow import is_checkpoint_name
from losh.core.params.model import SAM2
from losh.core.runtime.files import exists, is_dir, is_file, resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.errors import UserError
from losh.networks.pretrained.frozen.named import frozen_weights
from losh.networks.pretrained.weights import FOLDER_ADVICE

STAGES = (
    "download",
    "parse_text",
    "compute_flow",
    "compute_features",
    "find_candidates",
    "train",
    "evaluate",
)
"""Each has its own file, so that a changed file reruns only the stages that read it."""


def named_files(params: Params) -> Iterator[NamedFile]:
    """Return every file that `params` names, whether it exists or not.

    Names that a library resolves (a hub's, ptlflow's, torchvision's) are not files, and `embedded`
    is part of the code.
    """
    if params.short_text.overrides is not None:
        yield NamedFile(
            "short_text.overrides",
            resolve_in_repo(Path(params.short_text.overrides)),
            ("parse_text",),
            "Give a CSV with the columns long,short, or null",
        )
    if params.flow.has_weights and not is_checkpoint_name(params.flow.checkpoint):
        yield NamedFile(
            "flow.checkpoint",
            resolve_in_repo(Path(params.flow.checkpoint)),
            ("compute_flow",),
            "Give embedded, a ptlflow checkpoint's name or a file's path",
        )
    if params.model.backbone.is_frozen:
        for frozen in frozen_weights(params.model):
            if frozen.is_folder and frozen.key != "model.text_encoder":
                advice = "Give a hub name@commit, or the folder of a model"
                yield NamedFile(frozen.key, frozen.folder, ("train", "evaluate"), advice, True)
    elif params.model.backbone.name in SAM2:
        name = params.model.backbone.checkpoint or ""
        if name and (is_path(name) or is_dir(resolve_in_repo(Path(name)))) and params.train.epochs:
            key = "model.backbone.checkpoint"
            yield NamedFile(key, resolve_in_repo(Path(name)), ("train",), FOLDER_ADVICE, True)
    elif params.model.backbone.checkpoint not in (None, "embedded", "torchvision", "timm"):
        yield NamedFile(
            "model.backbone.checkpoint",
            resolve_in_repo(Path(params.model.backbone.checkpoint)),
            ("train",),
            "Give embedded, torchvision, a file's path or null",
        )
    name = params.model.text_encoder
    encoder = resolve_in_repo(Path(name))
    if name != "embedded" and (encoder.is_dir() or (is_path(name) and params.train.epochs > 0)):
        yield NamedFile(
            "model.text_encoder",
            encoder,
            ("train", "evaluate"),  # a model file without a tokenizer reads it there
            "Give embedded, the folder of a Hugging Face encoder, or a name such as roberta-base",
            is_model=True,
        )
    yield from checks_of(params).files()
    if source := params.train.start.source:
        advice = (
            "Give a released checkpoint, a copy of data/model/model.safetensors, a folder or zip "
            "of masks, or null"
        )
        if not exists(source):
            from losh.checks.fetch_list import all_to_fetch  # imports OpenCV

            advice = all_to_fetch(params, source) or advice
        yield NamedFile(
            "train.start_from",
            source,
            ("train", "evaluate") if params.train.start.masks else ("train",),
            advice,
            is_masks=bool(params.train.start.masks),
        )


def require_file(named: NamedFile, replaced: Path) -> None:
    """Refuse a missing file, and one in the folder that the stage train replaces.

    Raises:
        UserError: names the parameter, the path and what the parameter takes.
    """
    if _lies_in(named.path, replaced):
        raise UserError(
            f"params.yaml: {named.key} names {named.path}, which DVC deletes before it trains",
            "Copy it to another folder, such as checkpoints/",
        )
    if named.is_masks and is_dir(named.path):
        return
    folder = named.is_model
    if folder and is_file(named.path):
        raise UserError(f"params.yaml: {named.key}: {named.path} is one file", named.advice)
    if not (is_dir(named.path) if folder else is_file(named.path)):
        kind = "folder" if folder else "file"
        advice = way_to_restore(named.path) or named.advice
        raise UserError(f"params.yaml: {named.key}: there is no {kind} {named.path}", advice)
    if folder and not is_file(named.path / "config.json"):
        raise UserError(f"params.yaml: {named.key}: {named.path} has no config.json", named.advice)


def named_digests(params: Params, named: list[NamedFile], data: Path) -> dict[str, str]:
    """Return parameter -> digest; a UserError for masks that cannot be scored."""
    read = {"train.start_from": params.train.start.file}  # of a released checkpoint, its conversion
    return {
        file.key: _checked_masks(file.path, data)
        if file.is_masks
        else content_digest(read.get(file.key) or file.path)
        for file in named
    }


def files_by_stage(params: Params, named: list[NamedFile]) -> dict[str, list[Path]]:
    """Return the named files that count for each stage. The later stages share their networks."""
    files = {stage: [one.path for one in named if stage in one.stages] for stage in STAGES}
    later = ("compute_features", "find_candidates", "train", "evaluate")
    networks = [path for stage in later for path in files[stage]]
    networks += filter(None, [params.train.start.file])
    return files | dict.fromkeys(later, networks)


def import_released(params: Params) -> None:
    """Write a model file beside a released checkpoint that `train.start_from` names.

    Raises:
        UserError: another model file is there.
    """
    source, out = params.train.start.source, params.train.start.file
    if source is None or out is None or source == out:
        return
    from losh.bases.released.convert import (  # slow, and seldom needed
        import_checkpoint,
        is_made_of,
        refresh_import,
    )

    if exists(out) and params.model.has_own_base and not is_made_of(source, out):
        what = f"train.start_from takes a model file, and {source} holds only weights"
        raise UserError(what, f"Name {out}, if you made it of them")
    if exists(out) and not is_made_of(source, out):
        raise UserError(
            f"{out} exists, but is not made of {source} as it is now",
            "Name it in train.start_from, or remove it",
        )
    if not exists(out):
        print(f"{source}: {import_checkpoint(source, out)}")
        print(f"wrote {out}. Other sizes: `losh import-checkpoint`")
    elif refresh_import(source, out):
        print(f"wrote {out} again: the code that converts {source} has changed")


def _checked_masks(path: Path, data: Path) -> str:
    """Refuse a folder or zip that holds no masks or is an output; return its digest."""
    from losh.evaluate.mask_files import MaskFiles  # imports OpenCV

    if _lies_in(path, data / "evaluate"):
        raise UserError(
            f"params.yaml: train.start_from names {path}, which DVC deletes before it evaluates",
            "Copy it to another folder, such as checkpoints/",
        )
    MaskFiles(path)
    return files_digest(path)


def _lies_in(path: Path, output: Path) -> bool:
    # The file itself may be a link: into this folder, or out of it into DVC's cache.
    output = resolve_in_repo(output).resolve()
    return any(place.resolve().is_relative_to(output) for place in (path, path.parent))
