"""Stage find_candidates under train.fallback: the untrained model's masks, and their scores.

Training compares itself with the scores, and evaluation reads the masks. So no experiment runs the
untrained model again.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from statistics import fmean
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.media.decoding import NOTHING
from losh.core.media.j_and_f import j_and_f
from losh.core.media.stores import FrameStore
from losh.core.media.videos import StoredVideo
from losh.core.params import Params, ZeroShotParams
from losh.core.runtime.files import is_file, quoted, write_json
from losh.core.runtime.layout import SCRATCH
from losh.data.clips.samples import read_expressions
from losh.data.sampling import draw
from losh.data.validation import VALID, held_out_videos
from losh.video_tool.candidates.candidate import CHOSEN, Candidate, Candidates, FoundObject
from losh.video_tool.candidates.stored import read_candidates
from losh.video_tool.trained_head.subjects import UNTRAINED, Baseline
from losh.video_tool.trained_head.words import kind_of, kinds_of
from losh.video_tool.zero_shot.find import Search, Searches, find_candidates

if TYPE_CHECKING:
    import pandas as pd

PROBED = 2
"""Frames and sentences on which a subject is tried that no held-out clip has."""
ENOUGH = 3
"""Clips for each subject up to which single training frames are added."""
SPARE = 0.08
"""Share of the stage's estimated time that those frames may add."""
TRACKING = 0.1
"""Time to track through a frame, as a share of the time to search one."""


def find_for(name: str, params: Params, root: Path = Path("data"), scratch: Path = SCRATCH) -> None:
    """Write data/candidates/<name> for `train.start_from` or `train.fallback`.

    A fallback masks the clips that are not trained on, up to `train.fallback_clips` of a split for
    each subject. Subjects with few held-out clips, or none, are tried in some training frames too.
    The scores go into the `Baseline`.

    Raises:
        UserError: see `find_candidates`.
    """
    if params.fallback_model is None:
        find_candidates(name, params.zero_shot_model, params.zero_shot, root, scratch)
        return
    store = FrameStore(root / "frames" / name)
    table = read_expressions(root / "short_text" / f"{name}.csv")
    table = table[table["video"].isin(store.videos)]
    splits = ["train", VALID] if params.train.validation_fraction > 0 else ["train"]
    seen = table[table["split"].isin(splits)]
    subjects = kinds_of(((row.video, row.instance), row.text) for row in seen.itertuples())
    table = table.assign(subject=[subjects.get(text) or kind_of(text) for text in table["text"]])
    held_out = table["video"].isin(held_out_videos(name, table, params, store.index, subjects))
    is_whole = held_out | (table["split"] != "train")
    searches = _sample(table[is_whole], params.train.fallback_clips)
    out, compared = root / "candidates" / name, sorted({*table["video"][held_out]} & {*searches})
    tried = {video: searches[video] for video in compared}
    covered = {*table["subject"][held_out & (table["instance"] != NOTHING)]}
    if name in params.train.datasets:
        tried |= _probes(store, table[~is_whole], covered, subjects)
        # Training clips stand in for the test's, on which no training may depend.
        like_tests = _sample(table[~is_whole], params.train.fallback_clips or ENOUGH)
        costs = (_cost(store, *x, params.zero_shot) for x in (*like_tests.items(), *tried.items()))
        tried |= _single_frames(store, table[~is_whole], tried, int(SPARE * sum(costs)))
    find_candidates(name, params.fallback_model, params.zero_shot, root, scratch, searches | tried)
    clips = {video: _scores(store, out, video, search) for video, search in tried.items()}
    scores: dict[str, list[float]] = {}
    for video, by_text in clips.items():
        for text, score in by_text.items():
            if video in compared or subjects[text] not in covered:
                scores.setdefault(subjects[text], []).append(score)
    baseline = Baseline(subjects, scores, compared, params.zero_shot.model_dump(), clips)
    write_json(out / UNTRAINED, asdict(baseline))


def stored_answers(folder: Path, video: StoredVideo, searches: Searches) -> Candidates:
    """Return the untrained model's objects for each sentence about a dataset's video.

    Args:
        folder: data/candidates/<name>.
        searches: has a video that the stage left out, or searches it now.
    """
    path = answers_file(folder, video.name)
    return _chosen(read_candidates(path) if is_file(path) else searches.find(video, ()))


def _chosen(found: Candidates) -> Candidates:
    """Leave out the candidates that are marked as not chosen."""
    return {text: [x for x in found[text] if x.cues.get(CHOSEN, True)] for text in found}


def answers_file(folder: Path, video: str) -> Path:
    """Return where the stage puts a video's objects, if it searches that video."""
    return folder / f"{quoted(video)}.json.gz"


def compared_masks(
    video: StoredVideo, objects: Sequence[Candidate], instance: str, frames: Sequence[int] = ()
) -> Iterator[tuple[int, np.ndarray, np.ndarray, np.ndarray]]:
    """Yield `frames`, or else each annotated one, with the objects' mask, the true one and void."""
    store, index = video.store, video.store.videos[video.name]
    for t in frames or index["annotated"]:
        truth = store.annotation(video.name, t)
        mask = FoundObject.in_frame(objects, video.indices.index(t)).mask(truth.size)
        yield t, mask, truth.mask(instance), truth.void()


def _sample(table: "pd.DataFrame", most: int | None) -> dict[str, Search]:
    """Draw videos until each subject has `most` of them in each split, or all that there are."""
    counts, searches = Counter[tuple[str, str]](), {}
    for video, rows in sorted(table.groupby("video"), key=lambda group: draw(group[0])):
        keys = {*zip(rows["split"], rows["subject"], strict=True)}
        if most is None or any(counts[key] < most for key in keys):
            counts.update(keys)
            searches[video] = Search(rows)
    return dict(sorted(searches.items()))


def _probes(
    store: FrameStore, table: "pd.DataFrame", covered: set[str], subjects: Mapping[str, str]
) -> dict[str, Search]:
    """Give each subject that is not `covered` a few frames of the clip that shows it most."""
    rows, frames = dict[str, list[Any]](), dict[str, set[int]]()
    for subject, own in table.groupby(table["text"].map(subjects)):
        shown = {
            row.Index: [
                int(t)
                for t, seen in store.videos[row.video]["instances"].items()
                if row.instance in seen
            ]
            for row in own.itertuples()
        }
        best = max(shown, key=lambda i: len(shown[i]))
        if subject in covered or not shown[best]:
            continue
        video = own["video"][best]
        is_shown = (own["video"] == video) & (own["instance"] == own["instance"][best])
        rows.setdefault(video, []).extend(own.index[is_shown][:PROBED])
        parts = np.array_split(sorted(shown[best]), PROBED)
        frames.setdefault(video, set()).update(int(p[len(p) // 2]) for p in parts if len(p))
    return {video: Search(table.loc[rows[video]], sorted(frames[video])) for video in sorted(rows)}


def _cost(store: FrameStore, video: str, search: Search, params: ZeroShotParams) -> float:
    """Estimate the time of a search, in searches of one frame."""
    frames = len(search.frames or store.videos[video]["stored"])
    return min(frames, params.key_frames) + TRACKING * (frames - 1)


def _single_frames(
    store: FrameStore, table: "pd.DataFrame", tried: Mapping[str, Search], most: int
) -> dict[str, Search]:
    """Choose a frame each of at most `most` more clips, for the subjects with the fewest clips."""
    counts = Counter(name for search in tried.values() for name in {*search.rows["subject"]})
    waiting, chosen = dict[str, Search](), dict[str, Search]()
    for video, rows in sorted(table.groupby("video"), key=lambda group: draw(group[0])):
        seen, named = store.videos[video]["instances"], {*rows["instance"]}
        shown = {int(t): named.intersection(seen[t]) for t in sorted(seen, key=int)}
        fullest = max(map(len, shown.values()), default=0)
        if fullest and video not in tried:
            frames = [t for t in shown if len(shown[t]) == fullest]
            t = frames[len(frames) // 2]
            waiting[video] = Search(rows[rows["instance"].isin(shown[t])], [t])

    def need(video: str) -> int:
        return sum(max(0, ENOUGH - counts[name]) ** 2 for name in {*waiting[video].rows["subject"]})

    while waiting and len(chosen) < most and need(video := max(waiting, key=need)):
        search = waiting.pop(video)
        rows = search.rows[[counts[name] < ENOUGH for name in search.rows["subject"]]]
        chosen[video] = Search(rows.groupby("subject").head(PROBED), search.frames)
        counts.update({*rows["subject"]})
    return dict(sorted(chosen.items()))


def _scores(store: FrameStore, out: Path, video: str, search: Search) -> dict[str, float]:
    """Return each sentence's mean J&F over the annotated frames that were searched."""
    found, stored = _chosen(read_candidates(answers_file(out, video))), StoredVideo(store, video)
    scores: dict[str, list[float]] = {}
    for row in search.rows.itertuples():
        frames = compared_masks(stored, found[row.text], row.instance, search.frames or ())
        scores.setdefault(row.text, []).extend(fmean(j_and_f(*masks)) for _, *masks in frames)
    return {text: fmean(values) for text, values in scores.items()}
