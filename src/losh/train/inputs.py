"""What a training reads before its first step: samples, sentences, and weights to start from."""

import json
import shutil
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import torch
from pydantic import ValidationError
from safetensors.torch import save_file

from losh.core.media.stores import FrameStore
from losh.core.params import EMBEDDED_START, ModelParams, Params, PipelineParams
from losh.core.runtime.distributed import Processes
from losh.core.runtime.files import (
    atomic_write,
    content_digest,
    link,
    load_tensors,
    read_json,
    resolve_in_repo,
    sha256_of,
    write_json,
)
from losh.core.runtime.stage import fingerprint, library_versions, stage_params
from losh.data.clips.samples import Sample, build_samples, read_expressions
from losh.data.validation import VALID, held_out_videos, share_of
from losh.errors import UserError
from losh.legacy.model_files import match_cross_blocks
from losh.masking.inference.predictor import TextCache
from losh.networks.losh.checkpoint import (
    FORMAT,
    METADATA,
    read_model_file,
    require_same_encoders,
    sections_of,
)
from losh.networks.losh.losh import LoSh
from losh.networks.losh.text_encoder import SentenceFeatures
from losh.short_text.sides import mirror_words
from losh.train.curves import draw_curves, write_empty_curves

BATCH = 64
"""Sentences encoded at once. The last bits of a sentence's features depend on its batch, so the
batches do not depend on the number of processes.
"""
LIBRARIES = (
    *("torch", "torchvision", "timm", "transformers", "tokenizers", "numpy", "scipy"),
    *("pillow", "opencv-python", "opencv-python-headless"),
)
"""Distributions whose versions can change the result of a training."""


def load_train_samples(
    names: list[str], root: Path, sparse: bool = False, dense: bool = False
) -> tuple[list[Sample], Counter]:
    """Return the training samples of the named datasets, and why expressions were left out.

    Args:
        sparse: samples for sparse clips.
        dense: samples for a dense head, see `build_samples`.
    """
    samples: list[Sample] = []
    left_out: Counter = Counter()
    windows = set()
    for name in names:
        store = FrameStore(root / "frames" / name)
        windows.add(store.index["window"])
        expressions = read_expressions(root / "short_text" / f"{name}.csv")
        new, missing = build_samples(store, expressions, train=True, sparse=sparse, dense=dense)
        if not new:
            raise UserError(
                f"dataset {name} has no training sample",
                "Take it out of train.datasets: it is for evaluation only",
            )
        for video, row in store.videos.items() if sparse else ():
            if row["split"] == "train" and len(row["stored"]) < row["usable_frames"]:
                raise UserError(
                    f"train.augmentation.clips is sparse, but {name} has only the frames of "
                    f"windows for video {video!r}",
                    "Set frames.keep to all, or train.augmentation.clips to windows",
                )
        samples += new
        left_out += missing
    if len(windows) > 1:
        raise UserError(
            f"the datasets were extracted for windows of {sorted(windows)} frames",
            "Run `dvc repro extract_frames`",
        )
    return samples, left_out


def load_validation(params: Params, samples: list[Sample], root: Path) -> list[Sample]:
    """Return the samples of `held_out_videos`: of `samples`, or of a folder's split valid."""
    found = []
    for name in params.train.datasets:
        store = FrameStore(root / "frames" / name)
        table = read_expressions(root / "short_text" / f"{name}.csv")
        subjects = None
        if params.fallback_model:
            from losh.masking.trained_head.subjects import Baseline

            subjects = Baseline.read(root, name).subjects
        videos = held_out_videos(name, table, params, store.index, subjects)
        found += [s for s in samples if s.dataset == name and s.video in videos]
        valid = table[table["video"].isin(videos) & (table["split"] == VALID)]
        found += build_samples(store, valid, train=False)[0]
    return found


def validation_videos(samples: list[Sample], fraction: float, seed: int) -> set[tuple[str, str]]:
    """Return `share_of` each dataset's videos, as (dataset, video)."""
    datasets: dict[tuple[str, bool], dict[str, tuple[str, ...]]] = {}
    for s in samples:
        datasets.setdefault((s.dataset, s.picture), {})[s.video] = s.sources
    return {
        (name, video)
        for (name, pictures), videos in datasets.items()
        for video in share_of(videos, "" if pictures else name, fraction, seed)
    }


def without_held_out(samples: list[Sample], held_out: set[tuple[str, str]]) -> list[Sample]:
    """Return the samples that share neither video nor recording with a held-out one.

    Raises:
        UserError: none is left.
    """
    sources = {x for s in samples if (s.dataset, s.video) in held_out for x in s.sources}
    rest = [s for s in samples if (s.dataset, s.video) not in held_out]
    rest = [s for s in rest if sources.isdisjoint(s.sources)]
    if not rest:
        raise UserError("validation takes all source videos", "Set train.validation_fraction to 0")
    return rest


def read_sentences(
    model: LoSh, params: Params, samples: list[Sample], root: Path, work: Path, processes: Processes
) -> TextCache:
    """Return the model's view of sentences: with a frozen encoder, the features of all of them.

    They are encoded at once, mirrored ones too, so that a resumed training finds the same. Each
    process encodes a share. The file in `work` is mapped into memory: the processes of one machine
    hold it once.
    """
    frozen = params.train.text_encoder_learning_rate == 0
    model.text_encoder.frozen = frozen
    protocols = [FrameStore(root / "frames" / n).index["protocol"] for n in params.train.datasets]
    folds = all(model.base.folds_text(protocol, training=True) for protocol in protocols)
    encoder = model.text_encoder.to(processes.device)
    texts = TextCache(encoder, processes.device, frozen, folds)
    if not frozen:
        return texts
    path = work / "text_features.pt"
    if not processes.main_sees(path):
        sentences = {text for sample in samples for text in (sample.long, sample.short)}
        if not params.caches_frames:  # a cache rules flips out
            sentences |= {mirror_words(text) for text in sentences}
        ordered = sorted({texts.as_read(sentence) for sentence in sentences})
        batches = [ordered[start : start + BATCH] for start in range(0, len(ordered), BATCH)]
        for batch in batches[processes.rank :: processes.world]:
            texts.add(batch)
        # By files: `gather` would leave all features in the memory of every process.
        if texts.features and not processes.is_main:
            _save_features(work / f"text_features.{processes.rank}.pt", texts.features)
        processes.wait()
        if processes.is_main:
            others = [work / f"text_features.{rank}.pt" for rank in range(1, processes.world)]
            for other in filter(Path.exists, others):
                texts.features |= _load_features(other)
                other.unlink()
            _save_features(path, texts.features)
        processes.wait()
    texts.features = _load_features(path)
    return texts


def _save_features(path: Path, features: dict[str, SentenceFeatures]) -> None:
    """Save the words' features as one tensor: thousands of tensors load slowly."""
    pooled = [f.sentence for f in features.values() if f.sentence is not None]
    state = {
        "sentences": list(features),
        "lengths": [len(f.words) for f in features.values()],
        "words": torch.cat([f.words for f in features.values()]),
        "pooled": torch.stack(pooled) if pooled else None,
    }
    with atomic_write(path) as part:
        torch.save(state, part)


def _load_features(path: Path) -> dict[str, SentenceFeatures]:
    state = load_tensors(path, mmap=True)
    words, pooled = state["words"].split(state["lengths"]), state["pooled"]
    return {
        sentence: SentenceFeatures(words[i], None if pooled is None else pooled[i])
        for i, sentence in enumerate(state["sentences"])
    }


def training_fingerprint(params: Params, root: Path, code: str) -> str:
    """Return 16 hex digits of `training_inputs`: they name a training's folder in scratch/train."""
    return fingerprint(training_inputs(params, root, code))


def training_inputs(params: Params, root: Path, code: str) -> dict[str, Any]:
    """Return all that decides a training's result, by the name that a user knows it by.

    Args:
        params: all parameters.
        root: the folder data/.
        code: `stage_digest` of the stage train.
    """
    values = stage_params("train", **params.by_section())
    # These change no step that was done: a training that ran out of memory, or met a loss that is
    # not finite, resumes with another value.
    free = ("checkpoint_blocks", "on_error")
    values["train"] = {k: v for k, v in values["train"].items() if k not in free}
    data = read_json(root / "train_data.json", "dvc repro train_data")
    named = (params.model.backbone.checkpoint, params.model.text_encoder)
    paths = [resolve_in_repo(Path(name)) for name in named if name is not None]
    paths += filter(None, [start_file(params)])
    files = [content_digest(path) for path in paths if path.exists()]
    # All that makes DVC run the stage again: commits of the hub, for one.
    inputs = root / "inputs" / "train.json"
    checked = read_json(inputs, "dvc repro check") if inputs.is_file() else {}
    files += sorted(mark for part in ("files", "models") for mark in checked.get(part, {}).values())
    return {
        "parameters": values,
        "data": data,
        "weights to start from": sorted(set(files)),
        "code": code,
        "versions of libraries": library_versions(*LIBRARIES),
    }


PARTS_OF_LOSH = ("cross_blocks", "cross_after", "base.backbone.motion")
"""Parts that only one of model and file may have: parameters switch them on or off."""
ADVICE = "Set the parameters of that file, or start from another"
EMBEDDED_NAME = "the embedded SgMg without LoSh (recipe moving_shapes_pretrain)"


def start_file(params: Params) -> Path | None:
    """Return the model file that `train.start_from` names; None if no file is started from.

    The embedded one counts only where it fits, so that the default also runs with other sizes.
    """
    return None if embedded_misfit(params) else params.train.start.file


def embedded_misfit(params: Params) -> str | None:
    """Say in which parameter the embedded start differs, if it is named and training follows."""
    if not params.train.start.is_embedded or params.train.epochs == 0:
        return None

    def network(model: ModelParams, pipeline: PipelineParams) -> dict[str, Any]:
        # The start would silently replace the weights that two of these name.
        return _sizes(model, pipeline) | {
            "model.backbone.motion_channels": model.backbone.motion_channels,
            "model.backbone.checkpoint": model.backbone.checkpoint,
            "model.text_encoder": model.text_encoder,
        }

    there = network(*sections_of(read_model_file(EMBEDDED_START, weights=False)[0]))
    here = network(params.model, params.pipeline)
    return next((f"{key} {there.get(key)}" for key in here if here[key] != there.get(key)), None)


def start_from(model: LoSh, params: Params) -> list[str]:
    """Load the weights of `train.start_from` into `model`, without `train.start_without`.

    This includes the text encoder, which a pretraining may have changed (published).

    Returns:
        Lines that say which weights were loaded, which were left out, and which start afresh.

    Raises:
        UserError: the file cannot be read, is of another base or of other sizes, or does not hold
            a name in `start_without`.
    """
    if misfit := embedded_misfit(params):
        return [
            f"note: the embedded start has {misfit}, so this model trains without it. That takes "
            "more clips and steps than the quick default has: `losh recipe moving_shapes`"
        ]
    if (path := params.train.start.file) is None:
        return []
    config, state = read_model_file(path)
    _require_same_sizes(path, config, params)
    require_same_encoders(config, params.model)
    unwanted = set()
    for part in params.train.start_without:
        matching = {name for name in state if _is_of(name, part)}
        if not matching:
            raise UserError(
                f"train.start_without names {part!r}, and {path} has no such weights",
                f"Its parts are {', '.join(sorted(_parts(state)))}",
            )
        unwanted |= matching
    match_cross_blocks(model, state.keys() - unwanted)
    current = model.state_dict()
    surplus = state.keys() - current.keys()
    fresh = (current.keys() - state.keys()) | (unwanted & current.keys())
    taken = {name: state[name] for name in state.keys() - surplus - unwanted}
    faults = [
        name
        for name in sorted((surplus | fresh) - unwanted)
        if not any(_is_of(name, part) for part in PARTS_OF_LOSH)
    ]
    faults += sorted(name for name in taken if taken[name].shape != current[name].shape)
    if faults:
        raise UserError(
            f"train.start_from: {path} does not fit this model: {faults[0]} is missing in one of "
            "them or has another size",
            ADVICE,
        )
    model.load_state_dict(taken, strict=False)
    name = EMBEDDED_NAME if params.train.start.is_embedded else path
    notes = [f"train: starts from {name}, {len(taken)} of its {len(state)} weights"]
    if surplus | unwanted:
        notes.append(f"train: left out of it: {_summary(surplus | unwanted)}")
    if fresh:
        notes.append(f"train: newly initialised: {_summary(fresh)}")
    return notes


def take_model(params: Params, out: Path, metrics: Path) -> dict[str, Any]:
    """Copy the model of `train.start_from` to `out`, as a training of 0 epochs; return the summary.

    For a zero-shot model the file holds only the name.

    Raises:
        UserError: it is not a model file, or one of another base pipeline.
    """
    start = params.train.start
    if path := start.file:
        base = read_model_file(path)[0]["model"]["base"]
        if base != params.model.base:
            raise UserError(
                f"train.start_from: {path} is a model of {base}, and model.base is "
                f"{params.model.base}",
                f"Set model.base to {base}",
            )
    with atomic_write(out / "model.safetensors") as part:
        if path:
            shutil.copyfile(path, part)  # not a link: DVC protects its outputs
        else:
            config = {"format": FORMAT, "zero_shot_model": start.zero_shot}
            save_file({}, part, {METADATA: json.dumps(config)})
    link(out / "model.safetensors", out / "last.safetensors")
    write_empty_curves(metrics / "train")
    draw_curves([], metrics / "train" / "curves.png")
    summary: dict[str, Any] = {"epochs": 0, "loss": {}, "validation": {}}
    summary |= {"start_from": start.name, "sha256": sha256_of(out / "model.safetensors")}
    write_json(metrics / "train.json", summary)
    return summary


def _require_same_sizes(path: Path, config: dict[str, Any], params: Params) -> None:
    """Refuse a file of another base pipeline or backbone, or of other sizes, naming the key."""
    try:
        there = _sizes(*sections_of(config))
    except (KeyError, ValidationError) as error:
        raise UserError(
            f"train.start_from: {path} does not fit this model ({str(error).splitlines()[0]})",
            ADVICE,
        ) from None
    for key, here in _sizes(params.model, params.pipeline).items():
        if there.get(key) != here:
            raise UserError(
                f"train.start_from: {path} was trained with {key} {there.get(key)}, and "
                f"params.yaml has {here}",
                ADVICE,
            )


def _sizes(model: ModelParams, pipeline: PipelineParams) -> dict[str, Any]:
    """Return the parameters that decide which weights there are, by their keys in params.yaml."""
    sizes = {"model.base": model.base, "model.backbone.name": model.backbone.name}
    if model.backbone.name == "video_swin":
        for key in ("embed_dim", "depths", "num_heads", "window_size"):
            sizes[f"model.backbone.{key}"] = getattr(model.backbone, key)
    own = pipeline.model_dump(exclude={"dropout", "epochs", "losses"})
    return sizes | {f"{model.base}.{key}": value for key, value in own.items()}


def _is_of(name: str, part: str) -> bool:
    return name == part or name.startswith(f"{part}.")


def _parts(names: Iterable[str]) -> Counter[str]:
    """Count the weights of each part of a model: `cross_blocks`, `base.class_heads`, ..."""
    parts = (name.split(".") for name in names)
    return Counter(".".join(part[: 1 + (part[0] == "base")]) for part in parts)


def _summary(names: Iterable[str]) -> str:
    return ", ".join(f"{part} ({n} weights)" for part, n in sorted(_parts(names).items()))
