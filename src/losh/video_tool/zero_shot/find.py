"""Stage find_candidates: a zero-shot model finds objects that fit a dataset's expressions."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

from losh.core.media.stores import FrameStore
from losh.core.media.videos import SomeFrames, StoredVideo, Video
from losh.core.params import ZeroShotParams
from losh.core.reuse.cache_key import cache_key
from losh.core.reuse.video_cache import VideoCache, gather_output, shared_items
from losh.core.runtime.files import fingerprint, quoted, read_json, write_json
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import pick_device
from losh.core.runtime.parallel import WorkerRequirements
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.networks.pretrained.weights import find_weights

if TYPE_CHECKING:
    import pandas as pd
    import torch

    from losh.core.params.zero_shot import ChoiceRule
    from losh.video_tool.candidates.candidate import Candidates, Expressions
    from losh.video_tool.candidates.stored import CandidateTracker
    from losh.video_tool.zero_shot.model import CandidateModel

REQUIREMENTS = WorkerRequirements(min_items=4, gpu=True, memory=8.0)
"""A process holds up to two networks and a video's state; not measured with published weights."""


@dataclass(frozen=True)
class Task:
    """A video whose candidates are wanted."""

    video: str
    expressions: Expressions
    target: Path
    """In scratch."""
    frames: list[int] | None = None
    """Those to search; None: all that are stored."""


@dataclass(frozen=True)
class Search:
    """What to look for in a video."""

    rows: pd.DataFrame
    """Of the table of expressions."""
    frames: list[int] | None = None
    """See Task."""


def find_candidates(
    name: str,
    model: str | None,
    params: ZeroShotParams,
    root: Path,
    scratch: Path = SCRATCH,
    fallback: Mapping[str, Search] | None = None,
) -> None:
    """Write the candidates of a dataset's videos to data/candidates/<name>, one file per video.

    Finished videos are kept in scratch/find_candidates/<name>/ under the fingerprint of their
    frames, their expressions, the weights and the code: a killed run continues there, and other
    experiments take them.

    Args:
        model: of `MODELS`; None: nothing is looked for.
        root: the folder data/.
        fallback: the videos that `train.fallback` needs, in place of those outside training. Only
            what the model chooses is then tracked and stored, as in `losh predict`.

    Raises:
        UserError: weights cannot be loaded, or a frame cannot be read.
    """
    out = root / "candidates" / name
    if model is None:
        write_json(out / "index.json", {"model": None})
        return
    store = FrameStore(root / "frames" / name)
    table = read_expressions(root / "short_text" / f"{name}.csv")
    table = table[(table["split"] != "train") & table["video"].isin(store.videos)]
    if "auto" in (params.precision, params.quality):  # items of two machines must not mix
        from losh.networks.pretrained.computing import settled

        params = settled(params, pick_device())
    finder = make_model(model, params)
    weights = {key: find_weights(one).version for key, one in finder.weights.items()}
    # At a window of 1, the frames beside the annotated ones are stored for flow alone.
    is_sparse = store.index["protocol"] == "a2d" and store.index["window"] == 1
    key, skips = cache_key("find_candidates", name), is_sparse and not finder.needs_neighbours
    recipe = key.digest(model, weights, params.model_dump(), skips, finder.index)
    is_fallback, tasks = fallback is not None, []
    searches = {video: Search(rows) for video, rows in table.groupby("video")}
    with shared_items(scratch / "find_candidates" / name) as items:
        for video, search in (searches if fallback is None else fallback).items():
            rows, annotated = search.rows, sorted(set(store.videos[video]["annotated"]))
            expressions = sorted(set(zip(rows["text"], rows["short_text"], strict=True)))
            frames = search.frames or (skips and annotated) or None
            mark = fingerprint(store.frames_digest(video), frames, expressions, is_fallback)
            target = items / f"{quoted(video)}.{recipe}.{mark}.json.gz"
            tasks.append(Task(video, expressions, target, frames))
        cache = VideoCache("find_candidates", name, out, items, recipe)
        missing = [task for task in tasks if task.target not in cache.files]
        search_one = partial(
            find_in_stored_video, store.root.absolute(), model, params, is_fallback
        )
        cache.compute(partial(map, search_one), missing, len(tasks), REQUIREMENTS)
        cache.link({task.video: task.target for task in tasks}, ".json.gz")
        # Not only this run's: another seed holds out other videos.
        cache.prune(items.glob(f"*.{recipe}.*"))
        index = {"model": None, "fallback": model} if is_fallback else {"model": model}
        write_json(out / "index.json", index | {"weights": weights} | finder.index)
        gather_output(out, items)


def make_model(
    model: str, params: ZeroShotParams, device: torch.device | None = None
) -> CandidateModel:
    """Return a model of `MODELS`; nothing is loaded yet.

    Args:
        device: None: the CPU.
    """
    import torch  # takes seconds: most runs look for nothing

    from losh.video_tool.zero_shot.finders import FINDERS, FinderModel
    from losh.video_tool.zero_shot.losh_sam2 import LoshSam2

    kinds: dict[str, Any] = {LoshSam2.name: LoshSam2} | dict.fromkeys(FINDERS, FinderModel)
    return kinds[model](params, device or torch.device("cpu"), name=model)


def stored_candidates(folder: Path, rule: ChoiceRule) -> CandidateTracker | None:
    """Return the tracker of a dataset's candidates (data/candidates/<name>).

    None if no zero-shot model was run.
    """
    path = folder / "index.json"
    index: Any = read_json(path, "dvc repro") if path.is_file() else {"model": None}
    if index["model"] is None:
        return None
    from losh.video_tool.candidates.stored import CandidateTracker, read_candidates

    if rule not in (rules := make_model(index["model"], ZeroShotParams()).rules):
        raise UserError(
            f"evaluate.candidates: {rule} is a rule of losh_sam2, not of {index['model']}",
            f"Use {' or '.join(rules)}",
        )

    if "chooser" in index:
        refuse_part_of_text(rule)

    def read(video: Video, sentences: Expressions) -> Candidates:
        assert isinstance(video, StoredVideo)
        return read_candidates(folder / f"{quoted(video.name)}.json.gz")

    return CandidateTracker(read, index["prompt"], rule, all_tracked=index.get("all_tracked", True))


def refuse_part_of_text(rule: str) -> None:
    """Refuse, by a UserError, a rule that a trained chooser cannot follow."""
    if rule in ("long", "short", "no_text"):
        raise UserError(
            f"evaluate.candidates: {rule} weighs the cues of hand-set rules, and a trained chooser "
            "always reads both expressions",
            "Use long_short, best or union, or losh_sam2 with zero_shot.chooser: rules",
        )


def find_in_stored_video(
    root: Path, model: str, params: ZeroShotParams, chosen_only: bool, task: Task
) -> None:
    """Write the candidates of a video in data/frames/<name>, `root`, to the task's target."""
    from losh.video_tool.candidates.stored import write_candidates

    store, name, pairs = FrameStore(root), task.video, task.expressions
    video = SomeFrames(store, name, task.frames) if task.frames else StoredVideo(store, name)
    if chosen_only:
        finder = make_model(model, params, pick_device())
        groups = finder.followed(video, [one.chosen for one in finder.propose(video, pairs)])
        candidates = {long: group for (long, _), group in zip(pairs, groups, strict=True)}
    else:
        candidates = find_in_video(model, params, video, pairs)
    if task.frames:
        for candidate in chain.from_iterable(candidates.values()):
            masks = dict(zip(video.indices, candidate.masks, strict=True))
            candidate.masks = [masks.get(t) for t in store.videos[name]["stored"]]
    write_candidates(task.target, candidates)


def find_in_video(
    model: str, params: ZeroShotParams, video: Video, expressions: Expressions
) -> Candidates:
    """Return a video's candidates as the stage stores them; see `CandidateModel.find`."""
    return make_model(model, params, pick_device()).find(video, expressions)
