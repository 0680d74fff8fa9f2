"""What a training reads before its first step: samples, sentences, and weights to start from."""

import json
import shutil
from collections import Counter
from itertools import batched
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import save_file

from losh.core.given_files import files_digest
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.distributed import Processes
from losh.core.runtime.files import atomic_write, link, write_json
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.tensor_files import load_tensors
from losh.data.clips.samples import Sample, build_samples, protocol_of, read_expressions
from losh.data.train_data import TrainingPart
from losh.data.validation import VALID, held_out_videos
from losh.errors import UserError
from losh.inference.predictor import TextCache
from losh.model_kinds import kind_of
from losh.networks.losh.checkpoint import read_model_file
from losh.networks.losh.files import FORMAT
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.header import GIVEN_MASKS, METADATA, require_base
from losh.networks.losh.losh import LoSh
from losh.networks.losh.text_encoder import SentenceFeatures
from losh.short_text.sides import mirror_words
from losh.train.curves import draw_curves, write_empty_curves, write_step_curves

BATCH = 64
"""Sentences encoded at once. The last bits of a sentence's features depend on its batch, so the
batches do not depend on the number of processes.
"""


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
                    f"train.augmentation.clips draws from whole videos, but {name} has only the "
                    f"frames of windows for video {video!r}",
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
        subjects = kind_of(params).part("subjects", _no_subjects)(root, name)
        videos = held_out_videos(name, table, params, store.index, subjects)
        found += [s for s in samples if s.dataset == name and s.video in videos]
        valid = table[table["video"].isin(videos) & (table["split"] == VALID)]
        found += build_samples(store, valid, False, protocol=protocol_of(store.index, VALID))[0]
    return found


def _no_subjects(root: Path, name: str) -> dict[str, str] | None:
    return None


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


def footage_of(samples: list[Sample], root: Path) -> set[str]:
    """Return the `footage` of the samples' videos, where their frames' index has it."""
    stores = {name: FrameStore(root / "frames" / name) for name in {s.dataset for s in samples}}
    rows = (stores[sample.dataset].videos[sample.video] for sample in samples)
    return {row["footage"] for row in rows if "footage" in row}


def folds_text(model: LoSh, datasets: list[str], root: Path) -> bool:
    """Whether a training on these datasets lower-cases its sentences."""
    indices = (FrameStore(root / "frames" / name).index for name in datasets)
    return all(model.base.folds_text(protocol_of(one, "train"), training=True) for one in indices)


def text_cache(
    model: LoSh, params: Params, root: Path, device: torch.device | str = "cpu"
) -> TextCache:
    """Put the text encoder on a device; return a cache that encodes sentences as they come."""
    frozen = params.train.text_encoder_learning_rate == 0
    model.text_encoder.frozen = frozen
    folds = folds_text(model, params.train.datasets, root)
    return TextCache(model.text_encoder.to(device), torch.device(device), frozen, folds)


def read_sentences(
    model: LoSh, params: Params, samples: list[Sample], root: Path, work: Path, processes: Processes
) -> TextCache:
    """Return the model's view of sentences: with a frozen encoder, the features of all of them.

    They are encoded at once, mirrored ones too, so that a resumed training finds the same. Each
    process encodes a share. The file in `work` is mapped into memory: the processes of one machine
    hold it once.
    """
    texts, names = text_cache(model, params, root, processes.device), params.train.datasets
    if not texts.frozen:
        return texts
    if isinstance(encoder := model.text_encoder, FrozenText):
        # A cached feature may be rounded otherwise, so test sentences must not decide which are.
        validates = params.train.validation_fraction > 0
        own = set().union(*(TrainingPart.of(n, root, validates).sentences for n in names))
        encoder.known = {text: x for text, x in encoder.known.items() if text in own}
    path = work / "text_features.pt"
    if not processes.main_sees(path):
        sentences = {text for sample in samples for text in (sample.long, sample.short)}
        if not params.caches_frames:  # a cache rules flips out
            sentences |= {mirror_words(text) for text in sentences}
        ordered = sorted({texts.as_read(sentence) for sentence in sentences})
        batches = [*batched(ordered, BATCH, strict=False)]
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


def take_model(params: Params, out: Path, metrics: Path, scratch: Path = SCRATCH) -> dict[str, Any]:
    """Copy the model of `train.start_from` to `out`, as a training of 0 epochs; return the summary.

    For a zero-shot model or given masks the file holds only the name, and the masks' digest.

    Raises:
        UserError: it is not a model file, or one of another base pipeline.
    """
    start = params.train.start
    if path := start.file:
        require_base(path, read_model_file(path, weights=False)[0], params.model.base)
    with atomic_write(out / "model.safetensors") as part:
        if path:
            shutil.copyfile(path, part)  # not a link: DVC protects its outputs
        else:
            masks = {"path": start.name, "whole_videos": bool(params.train.fallback)}
            if start.masks:
                masks["digest"] = files_digest(start.masks, scratch)
            named = {GIVEN_MASKS: masks} if start.masks else {"zero_shot_model": start.zero_shot}
            config = {"format": FORMAT, **named}
            save_file({}, part, {METADATA: json.dumps(config)})
    link(out / "model.safetensors", out / "last.safetensors")
    write_empty_curves(metrics / "train")
    write_step_curves([], metrics / "train")
    draw_curves([], metrics / "train" / "curves.png")
    summary: dict[str, Any] = {"epochs": 0, "loss": {}, "validation": {}}
    summary |= {"start_from": start.name, "sha256": sha256_of(out / "model.safetensors")}
    write_json(metrics / "train.json", summary)
    print(f"train: nothing is trained; {start.name} is scored as it is")
    return summary
