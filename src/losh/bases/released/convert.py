"""Conversion of released checkpoints to our model files and back, exact to the bit.

A released file is a `torch.save` of the weights, or of a dict that holds them under the format's
key, next to options, optimiser and the like. Names of fine-tuned copies may have
DistributedDataParallel's prefix `module.`. Files written with transformers before 4.31 hold one
integer buffer more.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, cast

import torch
from torch import Tensor

from losh.bases.released.formats import FORMATS
from losh.bases.released.reading import ReleasedFormat, Shapes, Weights
from losh.bases.released.round_trip import require_same_options
from losh.bases.released.sizes import PUBLISHED_SIDES, SIDES, TRAINED_ON, sides_on
from losh.core.params import Params
from losh.core.params.start import Start
from losh.core.reuse.ast_digest import code_digest
from losh.core.runtime.files import atomic_write, exists
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.manifests import OVERWRITE
from losh.core.runtime.state_dicts import CONVERSION, largest_parts, read_checkpoint, state_dict_in
from losh.core.runtime.tensor_files import UNREADABLE, reason_of
from losh.errors import UserError, some_of
from losh.networks.backbones.video_swin import WindowAttention
from losh.networks.backbones.weights import few_of, misfits
from losh.networks.backbones.windows import relative_positions
from losh.networks.losh.checkpoint import load_model, model_from, read_model_file, save_model
from losh.networks.losh.files import OWN_WEIGHTS
from losh.networks.losh.header import LEARNT, learnt_by, learnt_entry
from losh.networks.losh.losh import LoSh
from losh.networks.losh.text_encoder import EMBEDDED, encoder_config

_HEADS, _KEEP = "num_attention_heads", "Keep our model file"
TABLE, INDEX = "relative_position_bias_table", "relative_position_index"
_SHORT_STREAM = "short_stream"
"""In an export whose `model.short_stream` is not the format's. No weight shows it."""
_MTTR_TRAININGS = {"best_mAP": ("a2d", None), "best_loss": ("youtube_vos", 12)}
"""A key that MTTR's code saves -> the protocol of the training data, and the published window
where there is only one."""


def read_released(path: Path) -> Any:
    """Return the content of a released checkpoint file, on the CPU.

    Raises:
        UserError: a missing file, or one that holds no weights. Nothing but tensors, plain values
            and options is unpickled.
    """
    try:
        content = read_checkpoint(path)
    except FileNotFoundError:
        raise UserError(f"{path} is missing") from None
    except UNREADABLE as error:
        what = f"{path} is not a checkpoint that can be read safely ({reason_of(error)})"
        raise UserError(what, CONVERSION) from None
    extract_weights(content, str(path))
    return content


def extract_weights(content: Any, where: str = "the checkpoint") -> dict[str, Tensor]:
    """Return the weights in a checkpoint's content, see `state_dict_in`; a UserError if none."""
    if not (state := state_dict_in(content)):
        raise UserError(f"{where} holds no state dict", CONVERSION)
    return state


def import_released(
    source: Path | dict[str, Any], text_config: dict[str, Any] | None = None
) -> tuple[LoSh, dict[str, Any]]:
    """Return a released checkpoint as a model, and the configuration of its model file.

    Args:
        source: the file, or its content.
        text_config: the text encoder's Hugging Face configuration; None: the embedded one if
            it has the weights' sizes, else a RoBERTa of these (heads of 64 channels).

    Raises:
        UserError: weights that are missing, surplus or of another shape.
    """
    content = read_released(source) if isinstance(source, Path) else source
    state = extract_weights(content)
    form = next((form for form in FORMATS.values() if form.mark in state), None)
    if form is None:
        marks = ", ".join(f"{form.mark} ({form.title})" for form in FORMATS.values())
        raise UserError(
            f"the checkpoint has no weight that tells its format: {marks}",
            f"Only files of the released codes are converted. {OWN_WEIGHTS}",
        )
    state = form.read(state, content.get("args"))
    _require_known_variant(state, form)
    config = infer_config(Shapes(state, form), text_config)
    if isinstance(short_stream := content.get(_SHORT_STREAM), bool):
        config["model"]["short_stream"] = short_stream
    with torch.device("meta"):  # without storage: the weights are assigned
        model = model_from(config)
    wanted = _renamed(model, form)
    faults = misfits(wanted, {name: x for name, x in state.items() if name in wanted})
    surplus = [name for name in state if name not in wanted]
    if not (faults or surplus):
        weights = {name: state[form.released_name(name)].float() for name in model.state_dict()}
        model.load_state_dict(weights, assign=True)
        # Position indices and second names of a weight follow from the others.
        expected = _renamed(model, form)
        faults = [f"other values in {key}" for key in state if not _same(state[key], expected[key])]
    if count := len(faults) + len(surplus):
        found, advice = [few_of(faults)] if faults else [], "Give a file of the released code"
        if surplus:
            found.insert(0, f"it also has {some_of(_modules_of(surplus, wanted), 8)}")
            advice = f"It may be of another method that builds on it. {advice}"
        what = f"the checkpoint does not fit {form.title} ({count} keys): {'; '.join(found)}"
        raise UserError(what, advice)
    return model, config


def _require_known_variant(state: Weights, form: ReleasedFormat) -> None:
    """Refuse, by a UserError, what a released code can train and we do not build."""
    patches = state.get(f"{form.backbone}patch_embed.proj.weight")
    if patches is not None and patches.ndim == 4:
        raise UserError(
            f"the checkpoint is {form.title} on the image Swin, which is not read",
            f"Take one on Video-Swin{' or a ResNet' * form.resnets}",
        )
    if (classes := len(state.get("class_embed.0.weight", ()))) > 1:
        raise UserError(
            f"the checkpoint is {form.title} with {classes} classes, and only models of one class "
            "are read",
            "Take one that was trained with --binary",
        )


def _modules_of(names: list[str], others: Weights) -> list[str]:
    """Name each module that holds some of these weights and none of the others, once."""
    found = []
    for part in largest_parts(names, others):
        inside = [name for name in names if f"{name}.".startswith(f"{part}.")]
        found.append(re.sub(r"\.\d+\.", ".N.", part) if len(inside) > 1 else inside[0])
    return [*dict.fromkeys(found)]


def _same(given: Tensor, expected: Tensor) -> bool:
    return torch.equal(given.to(expected.dtype), expected)


def infer_config(shapes: Shapes, text_config: dict[str, Any] | None) -> dict[str, Any]:
    """Return the configuration of our model file for a released checkpoint.

    Raises:
        UserError: a weight that every released checkpoint has is missing.
    """
    form, text = shapes.format, text_config or shapes.format.text_config(shapes)
    published = text["hidden_size"] == 768 and text["vocab_size"] == 50265
    name = "roberta-base" if published else "roberta"
    embedded = json.loads((EMBEDDED / "config.json").read_bytes())
    if not text_config and all(embedded[key] == text[key] for key in text if key != _HEADS):
        name, text = "embedded", text | {_HEADS: embedded[_HEADS]}
    return {
        "model": {
            "base": form.base,
            "backbone": form.backbone_section(shapes),
            "text_encoder": name,
            "short_stream": form.short_stream,
            "cross_attention": False,
            "cross_attention_blocks": 1,
            "cross_attention_place": "inside",
        },
        "pipeline": form.pipeline(shapes),
        "text_encoder_config": text,
        **dict(zip(("window", "short_side", "long_side"), form.input, strict=True)),
    }


def export_released(model: LoSh, form: ReleasedFormat) -> dict[str, Tensor]:
    """Return the model's weights with the released names, and its aliases and integer buffers.

    Args:
        form: of the model's base pipeline.

    Raises:
        UserError: the format cannot hold the model: it has cross-attention, a motion branch, or
            another backbone.
    """
    return form.written(_renamed(model, form))


def _renamed(model: LoSh, form: ReleasedFormat) -> Weights:
    state = {}
    for name, value in model.state_dict().items():
        theirs = form.released_name(name)
        state[theirs] = value
        if theirs.endswith(TABLE):
            attention = cast(WindowAttention, model.get_submodule(name.rpartition(".")[0]))
            state[theirs.replace(TABLE, INDEX)] = torch.tensor(relative_positions(attention.window))
    if not form.resnets and not any(name.endswith(INDEX) for name in state):
        raise UserError(
            "the released format has no backbone but Video-Swin",
            "Export a model with a Video-Swin backbone",
        )
    boxes = {name: value for name, value in state.items() if name.startswith("bbox_embed.")}
    return state | {f"transformer.decoder.{name}": value for name, value in boxes.items()}


def import_checkpoint(
    source: Path,
    out: Path,
    text_encoder: str | None = None,
    *,
    overwrite: bool = False,
    **given: int | None,
) -> str:
    """Convert a released checkpoint file to our model file (`losh import-checkpoint`).

    It records the checkpoint's SHA-256, which tells later whether it is made of that file.

    Returns:
        A line that says what the file is, and at which sizes it runs.

    Args:
        text_encoder: folder or name on the Hugging Face hub of the encoder that it was trained
            with: its configuration and its tokenizer are used, its weights are in the file. None:
            roberta-base, or a RoBERTa of the weights' sizes.
        overwrite: also replace a file `out` that holds other weights.
        given: `window` (frames), `short_side`, `long_side` (px); None: the published ones.
    """
    model, config = _converted(source, text_encoder, **given)
    if not overwrite:
        _refuse_to_lose(out, lambda path: read_model_file(path)[1], model.state_dict())
    # This code did not train it, and a probe's last digits would differ between machines.
    save_model(out, model, config, probe=False)
    imported, sections = config["imported"], config["model"]
    sizes = [f"window {config['window']}{'' if 'window' in imported else ' (assumed)'}"]
    sizes += [f"{name} {config[name]}" for name in SIDES]
    line = f"{sections['base']} on {sections['backbone']['name']}; {', '.join(sizes)}"
    if all(name in imported for name in SIDES):
        return line
    return f"{line}. A benchmark's published sides replace those that you did not give"


def import_for_scoring(source: Path, kind: str, out: Path, params: Params | None = None) -> None:
    """Write a released checkpoint as a model file, if its published size on a dataset is known.

    As in the workflow, the options of the user's own import beside `source` count.

    Args:
        kind: the dataset's, such as `refer_youtube_vos` or `folder`.
        out: is replaced.
        params: the project's. A size in its `evaluate` spares the refusal; `Options` applies it.

    Raises:
        UserError: the file cannot be converted, or its size on such data cannot be known.
    """
    beside, options = Start(str(source.absolute())).file, {}
    if beside and exists(beside) and is_made_of(source, beside):
        options = _options_of(read_model_file(beside, weights=False)[0])
    model, config = _converted(source, **options)
    sides_on(config, kind, params.evaluate if params else None)
    save_model(out, model, config, probe=False)  # the workflow's bytes: both share their masks


def _converted(
    source: Path, text_encoder: str | None = None, **given: int | None
) -> tuple[LoSh, dict[str, Any]]:
    """Return the model and the configuration that `import_checkpoint` writes."""
    text_config = None if text_encoder is None else encoder_config(text_encoder).to_diff_dict()
    content = read_released(source)
    model, config = import_released(content, text_config)
    if text_encoder is not None:
        config["model"]["text_encoder"] = text_encoder
        with suppress(UserError):  # the tokenizer can still be supplied later, under that name
            model.text_encoder.use_tokenizer(text_encoder)
    config |= {"resize_filter": "pil_bilinear"}
    if isinstance(footage := content.get(LEARNT), list):  # of `export_checkpoint`
        config |= learnt_entry({*map(str, footage)})
    origin = {"code": _code(), "source": sha256_of(source), "text_encoder": text_encoder}
    protocol, window = _training_of(content, base := config["model"]["base"])
    if protocol:
        origin[TRAINED_ON] = protocol
        config |= dict(zip(SIDES, PUBLISHED_SIDES[base][protocol], strict=True))
    given["window"] = given.get("window") or window
    chosen = {name: value for name, value in given.items() if value is not None}
    return model, config | chosen | {"imported": origin | chosen}


def _training_of(content: dict[str, Any], base: str) -> tuple[str | None, int | None]:
    """Return the protocol and the window of a checkpoint's training; None for what it omits."""
    if base == "mttr":
        return next((x for key, x in _MTTR_TRAININGS.items() if key in content), (None, None))
    frames = getattr(content.get("args"), "num_frames", None)
    # A pretraining on pictures has one frame, and is run on videos with the usual window.
    return None, frames if isinstance(frames, int) and frames > 1 else None


def _refuse_to_lose(out: Path, read: Callable[[Path], Weights], new: Weights) -> None:
    """Raise a UserError if `out` is a file that holds anything but the weights `new`."""
    if out.is_file():
        with suppress(UserError):
            if _same_weights(read(out), new):
                return
        raise UserError(f"{out} exists, and is no conversion of these weights", OVERWRITE)


def _same_weights(one: Weights, other: Weights) -> bool:
    return one.keys() == other.keys() and all(_same(one[key], other[key]) for key in one)


def is_made_of(source: Path, out: Path) -> bool:
    """Whether the file `out` is a conversion of the released checkpoint `source` as it is now."""
    try:
        config, _ = read_model_file(out, weights=False)
        if digest := config.get("imported", {}).get("source"):
            return bool(digest == sha256_of(source))
        # A file without the digest has its source's date, unless it was copied.
        if out.stat().st_mtime_ns == source.stat().st_mtime_ns:
            return True
        ours = read_model_file(out)[1]
        theirs = import_released(source, config.get("text_encoder_config"))[0].state_dict()
    except UserError:
        return False
    return _same_weights(ours, theirs)


def refresh_import(source: Path, out: Path) -> bool:
    """Convert `source` again, with the same options, if other code made `out`; return whether."""
    config, _ = read_model_file(out, weights=False)
    if config.get("imported", {}).get("code") == _code():
        return False
    import_checkpoint(source, out, overwrite=True, **_options_of(config))
    return True


def _options_of(config: dict[str, Any]) -> dict[str, Any]:
    """Return the options of `import_checkpoint` with which a model file was made."""
    given = config.get("imported", config)  # if it does not say which were given, keep all
    options = {name: given.get(name) for name in ("text_encoder", "window", *SIDES)}
    encoder = config["model"]["text_encoder"]
    if "imported" not in config and encoder not in ("roberta-base", "roberta"):
        options["text_encoder"] = encoder
    return options


def _code() -> str:
    return code_digest(Path(__file__).parent)


def _weights_alone(path: Path, key: str) -> Weights:
    """Return the weights of a file that `export_checkpoint` could have written; else none."""
    with suppress(*UNREADABLE):
        content = read_checkpoint(path)
        if isinstance(content, dict) and content.keys() - {LEARNT, _SHORT_STREAM} == {key}:
            return extract_weights(content)
    return {}


def export_checkpoint(source: Path, out: Path, overwrite: bool = False) -> None:
    """Convert our model file to a released checkpoint file (`losh export-checkpoint`).

    Raises:
        UserError: the import of that file would not give the same network.
    """
    model, config = load_model(source, tokenizer=False)
    base = config["model"]["base"]
    if base not in FORMATS:
        raise UserError(f"the base pipeline {base} has no released format", _KEEP)
    form = FORMATS[base]
    state = export_released(model, form)
    back = infer_config(Shapes(form.read(state, None), form), None)
    require_same_options(config, back)
    content: dict[str, Any] = {form.weights_key: state} | learnt_entry(learnt_by(source))
    if model.short_stream != form.short_stream:
        content[_SHORT_STREAM] = model.short_stream
    try:
        import_released(content)
    except UserError as error:
        raise UserError(f"no import could read its export: {error.what}", _KEEP) from None
    if not overwrite:  # a file of the same weights may also hold an optimiser's state
        _refuse_to_lose(out, partial(_weights_alone, key=form.weights_key), state)
    with atomic_write(out) as part:
        torch.save(content, part)
    if sizes := [x for x in ("window", *SIDES) if config.get(x, back[x]) != back[x]]:
        options = " ".join(f"--{name.replace('_', '-')} {config[name]}" for name in sizes)
        print(f"note: {out} holds no input size. Import it with `{options}`")
