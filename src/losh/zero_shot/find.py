"""Stage find_candidates: a zero-shot model finds objects that fit a dataset's expressions."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from losh.clips.samples import read_expressions
from losh.media.stores import FrameStore
from losh.media.videos import StoredVideo, Video
from losh.params import ZeroShotParams
from losh.runtime.files import link, quoted, write_json
from losh.runtime.machine import pick_device, pick_precision
from losh.runtime.parallel import WorkerRequirements, map_items
from losh.runtime.progress import Progress
from losh.runtime.stage import SCRATCH, fingerprint, library_versions, prune, stage_digest
from losh.zero_shot import MODELS
from losh.zero_shot.candidates import (
    Candidates,
    CandidateTracker,
    Expressions,
    prompt_of,
    write_candidates,
)
from losh.zero_shot.weights import find_weights

if TYPE_CHECKING:
    import torch

    from losh.inference.interface import Tracker
    from losh.zero_shot.finders import Finder

REQUIREMENTS = WorkerRequirements(min_items=16, gpu=True, memory=8.0)
"""A process holds up to two networks and a video's state; not measured with published weights."""


@dataclass(frozen=True)
class Task:
    """A video whose candidates are wanted."""

    video: str
    expressions: Expressions
    target: Path
    """In scratch."""


def find_candidates(
    name: str, model: str | None, params: ZeroShotParams, root: Path, scratch: Path = SCRATCH
) -> None:
    """Write the candidates of a dataset's videos to data/candidates/<name>, one file per video.

    Finished videos are kept in scratch/find_candidates/<name>/ under the fingerprint of their
    frames, their expressions, the weights and the code: a killed run continues there.

    Args:
        model: of `MODELS`; None: nothing is looked for.
        root: the folder data/.

    Raises:
        UserError: weights cannot be loaded, or a frame cannot be read.
    """
    out, items = root / "candidates" / name, scratch / "find_candidates" / name
    if model is None:
        write_json(out / "index.json", {"model": None})
        return
    store = FrameStore(root / "frames" / name)
    table = read_expressions(root / "short_text" / f"{name}.csv")
    table = table[(table["split"] != "train") & table["video"].isin(store.videos)]
    weights = {key: find_weights(getattr(params, key)).version for key in MODELS[model]}
    libraries = library_versions("torch", "transformers")
    code, skips = stage_digest("find_candidates"), _skips_neighbours(model, store)
    recipe = [code, libraries, model, weights, params.model_dump(), skips]
    tasks = []
    for video, rows in table.groupby("video"):
        expressions = sorted(set(zip(rows["text"], rows["short_text"], strict=True)))
        mark = fingerprint(recipe, store.videos[video]["sha256"], expressions)
        tasks.append(Task(video, expressions, items / f"{quoted(video)}.{mark}.json.gz"))
    missing = [task for task in tasks if not task.target.exists()]
    work = partial(_find_in_stored_video, store.root.absolute(), model, params)
    with map_items(work, missing, REQUIREMENTS) as done:
        for _ in Progress(done, f"candidates {name}", len(missing), unit="video"):
            pass
    out.mkdir(parents=True, exist_ok=True)
    for task in tasks:
        link(task.target, out / f"{quoted(task.video)}.json.gz")
    prune(items, {task.target.name for task in tasks})
    index: dict[str, object] = {"model": model, "weights": weights, "prompt": params.prompt}
    if model == "losh_sam2":
        index |= {"prompt": "long", "all_tracked": params.track_all}
    write_json(out / "index.json", index)


def live_tracker(model: str, params: ZeroShotParams, device: torch.device) -> Tracker:
    """Return the tracker of a model of `MODELS` for any video; nothing is loaded yet."""
    if model == "losh_sam2":
        from losh.zero_shot.losh_sam2 import LoshSam2

        return LoshSam2(params, device)
    find = partial(find_in_video, model, params, device=device)
    return CandidateTracker(find, params.prompt, "long_short")


def _find_in_stored_video(root: Path, model: str, params: ZeroShotParams, task: Task) -> None:
    store = FrameStore(root)
    video = (_AnnotatedFrames if _skips_neighbours(model, store) else StoredVideo)(
        store, task.video
    )
    candidates = find_in_video(model, params, video, task.expressions)
    if _skips_neighbours(model, store):
        for candidate in chain.from_iterable(candidates.values()):
            masks = dict(zip(video.indices, candidate.masks, strict=True))
            candidate.masks = [masks.get(t) for t in store.videos[task.video]["stored"]]
    write_candidates(task.target, candidates)


def _skips_neighbours(model: str, store: FrameStore) -> bool:
    """Whether only annotated frames are searched: at a window of 1, others are there for flow."""
    return model == "losh_sam2" and store.index["protocol"] == "a2d" and store.index["window"] == 1


class _AnnotatedFrames(StoredVideo):
    @property
    def indices(self) -> list[int]:
        return sorted(set(self.store.videos[self.name]["annotated"])) or super().indices


def find_in_video(
    model: str,
    params: ZeroShotParams,
    video: Video,
    expressions: Expressions,
    device: torch.device | None = None,
) -> Candidates:
    """Return the candidates of the prompts that the expressions make.

    Where a prompt has several, the detector also says how well each long expression fits them.
    The prompts of losh_sam2 are the long expressions.
    """
    import torch  # takes seconds: most runs look for nothing

    from losh.zero_shot.detector import load_detector
    from losh.zero_shot.losh_sam2 import LoshSam2

    device = device or pick_device()
    if model == "losh_sam2":
        return LoshSam2(params, device).find(video, expressions)
    dtype = pick_precision("auto", device)
    prompts = sorted({prompt_of(pair, params.prompt) for pair in expressions})
    wanted = np.linspace(0, video.count - 1, params.sampled_frames).round().astype(int).tolist()
    images = {t: frame.image for t, frame in enumerate(video.frames()) if t in wanted}
    # SAM's memory is bf16, which does not mix with fp16.
    with torch.autocast(device.type, dtype, enabled=dtype == torch.bfloat16):
        candidates = _load(model, params, device).find(video, prompts, images)
        for pair in expressions if params.prompt == "short" else ():
            rivals = candidates[prompt_of(pair, params.prompt)]
            if len(rivals) > 1:
                load_detector(params.detector, device).judge(images, rivals, pair[0])
    return candidates


@lru_cache(maxsize=1)
def _load(model: str, params: ZeroShotParams, device: torch.device) -> Finder:
    """Load the networks, once per process."""
    from losh.zero_shot.finders import FINDERS

    return FINDERS[model](params, device)
