"""Stage find_candidates: a zero-shot model finds objects that fit a dataset's expressions."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache, cached_property, partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

from losh.core.media.stores import FrameStore
from losh.core.media.videos import SomeFrames, StoredVideo, Video
from losh.core.params import ZeroShotParams
from losh.core.reuse.cache_key import cache_key, must_recompute
from losh.core.reuse.items import read_item, write_item
from losh.core.reuse.store import prune_items, shared_items
from losh.core.reuse.video_cache import VideoCache, gather_output
from losh.core.runtime.files import is_file, quoted, read_json, resolve_in_repo, write_json
from losh.core.runtime.hashes import fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import pick_device
from losh.core.runtime.parallel import WorkerRequirements
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.candidates.candidate import Candidates, Expressions
from losh.video_tool.candidates.stored import CandidateTracker, read_candidates, write_candidates

if TYPE_CHECKING:
    import pandas as pd
    import torch

    from losh.core.params.zero_shot import ChoiceRule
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

    rows: "pd.DataFrame"
    """Of the table of expressions."""
    frames: list[int] | None = None
    """See Task."""


class Searches:
    """A zero-shot model's searches of stored videos. All who ask share them.

    They are kept in scratch/find_candidates/<dataset>/ under the fingerprint of a video's frames,
    its expressions, the weights and the code.

    Args:
        model: of `MODELS`.
    """

    def __init__(self, model: str, params: ZeroShotParams, scratch: Path = SCRATCH) -> None:
        if "auto" in (params.precision, params.quality):  # items of two machines must not mix
            from losh.networks.pretrained.computing import settled

            params = settled(params, pick_device())
        self.model, self.params, self.finder = model, params, make_model(model, params)
        self._scratch, self._table = scratch, cache(read_expressions)
        self.recipe = cache(self._recipe)

    @cached_property
    def weights(self) -> dict[str, str]:
        """The version of each network, by its parameter."""
        return {key: find_weights(one).version for key, one in self.finder.weights.items()}

    def _recipe(self, dataset: str) -> str:
        key = cache_key("find_candidates", dataset)
        return key.digest(self.model, self.weights, self.params.model_dump(), self.finder.index)

    def folder(self, dataset: str) -> Path:
        """Return where a dataset's searches are kept."""
        return resolve_in_repo(self._scratch / "find_candidates" / dataset)

    def task(self, store: FrameStore, video: str, search: Search) -> Task:
        """Return a video's task, whose target is its item."""
        # At a window of 1, the frames beside the annotated ones are stored for flow alone.
        is_sparse = store.index["protocol"] == "a2d" and store.index["window"] == 1
        skips, dataset = is_sparse and not self.finder.needs_neighbours, store.root.name
        frames = search.frames or (skips and sorted(set(store.videos[video]["annotated"]))) or None
        expressions = sorted(set(zip(search.rows["text"], search.rows["short_text"], strict=True)))
        mark = fingerprint(store.frames_digest(video), frames, expressions)
        name = f"{quoted(video)}.{self.recipe(dataset)}.{mark}.json.gz"
        return Task(video, expressions, self.folder(dataset) / name, frames)

    def find(self, video: Video, _: Expressions) -> Candidates:
        """Return the candidates of all sentences of a dataset's video; search it if nobody has."""
        assert isinstance(video, StoredVideo)
        root = video.store.root
        table = self._table(root.parents[1] / "short_text" / f"{root.name}.csv")
        task = self.task(video.store, video.name, Search(table[table["video"] == video.name]))
        if must_recompute() or not read_item(task.target, by_contents=True):
            write_item(task.target, find_in_stored_video(root, self.model, self.params, task))
        return read_candidates(task.target)

    def tracker(self, rule: "ChoiceRule") -> CandidateTracker:
        """Return a tracker of stored videos, which chooses by a rule among what it finds."""
        return _tracker({"model": self.model} | self.finder.index, rule, self.find)


def find_candidates(
    name: str,
    model: str | None,
    params: ZeroShotParams,
    root: Path,
    scratch: Path = SCRATCH,
    fallback: Mapping[str, Search] | None = None,
) -> None:
    """Write the candidates of a dataset's videos to data/candidates/<name>, one file per video.

    A killed run continues with the finished `Searches`, and other experiments take them.

    Args:
        model: of `MODELS`; None: nothing is looked for.
        root: the folder data/.
        fallback: the videos that `train.fallback` needs, in place of those outside training.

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
    searches = Searches(model, params, scratch)
    recipe = searches.recipe(name)
    whole = {video: Search(rows) for video, rows in table.groupby("video")}
    with shared_items(searches.folder(name)) as items:
        tasks = [
            searches.task(store, *x) for x in (whole if fallback is None else fallback).items()
        ]
        cache = VideoCache("find_candidates", name, out, items, recipe)
        missing = [task for task in tasks if not cache.is_finished(task.target)]
        search_one = partial(find_in_stored_video, store.root.absolute(), model, searches.params)
        cache.compute(partial(map, search_one), missing, len(tasks), REQUIREMENTS)
        cache.link({task.video: task.target for task in tasks}, ".json.gz")
        # Not only this run's: another seed holds out other videos.
        prune_items(items, items.glob(f"*.{recipe}.*"))
        index = {"model": model} if fallback is None else {"model": None, "fallback": model}
        about = {"weights": searches.weights} | searches.finder.index
        write_json(out / "index.json", index | about)
        gather_output(out, items)


def make_model(
    model: str, params: ZeroShotParams, device: "torch.device | None" = None
) -> "CandidateModel":
    """Return a model of `MODELS`; nothing is loaded yet.

    Args:
        device: None: the CPU.
    """
    import torch  # takes seconds: most runs look for nothing

    from losh.video_tool.zero_shot.finders import FINDERS, FinderModel
    from losh.video_tool.zero_shot.losh_sam2 import LoshSam2

    kinds: dict[str, Any] = {LoshSam2.name: LoshSam2} | dict.fromkeys(FINDERS, FinderModel)
    return kinds[model](params, device or torch.device("cpu"), name=model)


def stored_candidates(folder: Path, rule: "ChoiceRule") -> CandidateTracker | None:
    """Return the tracker of a dataset's candidates (data/candidates/<name>).

    None if no zero-shot model was run.
    """
    path = folder / "index.json"
    index: Any = read_json(path, "dvc repro") if is_file(path) else {"model": None}
    if index["model"] is None:
        return None

    def read(video: Video, sentences: Expressions) -> Candidates:
        assert isinstance(video, StoredVideo)
        return read_candidates(folder / f"{quoted(video.name)}.json.gz")

    return _tracker(index, rule, read)


def _tracker(
    index: dict[str, Any], rule: "ChoiceRule", find: Callable[[Video, Expressions], Candidates]
) -> CandidateTracker:
    if rule not in (rules := make_model(index["model"], ZeroShotParams()).rules):
        raise UserError(
            f"evaluate.candidates: {rule} is a rule of losh_sam2, not of {index['model']}",
            f"Use {' or '.join(rules)}",
        )
    if "chooser" in index:
        refuse_part_of_text(rule)
    return CandidateTracker(find, index["prompt"], rule, all_tracked=index.get("all_tracked", True))


def refuse_part_of_text(rule: str) -> None:
    """Refuse, by a UserError, a rule that a trained chooser cannot follow."""
    if rule in ("long", "short", "no_text"):
        raise UserError(
            f"evaluate.candidates: {rule} weighs the cues of hand-set rules, and a trained chooser "
            "always reads both expressions",
            "Use long_short, best or union, or losh_sam2 with zero_shot.chooser: rules",
        )


def find_in_stored_video(
    root: Path, model: str, params: ZeroShotParams, task: Task
) -> dict[str, int]:
    """Write the candidates of a video in data/frames/<name>, `root`; return its item's row."""
    store, name = FrameStore(root), task.video
    video = SomeFrames(store, name, task.frames) if task.frames else StoredVideo(store, name)
    candidates = find_in_video(model, params, video, task.expressions)
    if task.frames:
        for candidate in chain.from_iterable(candidates.values()):
            masks = dict(zip(video.indices, candidate.masks, strict=True))
            candidate.masks = [masks.get(t) for t in store.videos[name]["stored"]]
    write_candidates(task.target, candidates)
    return {"sentences": len(candidates)}


def find_in_video(
    model: str, params: ZeroShotParams, video: Video, expressions: Expressions
) -> Candidates:
    """Return a video's candidates as the stage stores them; see `CandidateModel.find`."""
    return make_model(model, params, pick_device()).find(video, expressions)
