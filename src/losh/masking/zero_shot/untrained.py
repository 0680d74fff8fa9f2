"""Stage find_candidates under train.fallback: the untrained model's masks, and their scores.

Training compares itself with the scores, and evaluation reads the masks. So no experiment runs the
untrained model again.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from statistics import fmean
from typing import TYPE_CHECKING, Any

import numpy as np

from losh.core.media.j_and_f import stored_j_and_f
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.core.runtime.files import quoted, write_json
from losh.core.runtime.stage import SCRATCH
from losh.data.clips.samples import read_expressions
from losh.data.subjects import UNTRAINED, Groundwork
from losh.data.validation import VALID, held_out_videos
from losh.masking.zero_shot.find import Search, find_candidates
from losh.short_text.wording import places_of, subject_name

if TYPE_CHECKING:
    import pandas as pd

PROBED = 2
"""Frames and sentences on which a subject is tried that no held-out clip has."""


def find_for(name: str, params: Params, root: Path = Path("data"), scratch: Path = SCRATCH) -> None:
    """Write data/candidates/<name> for `train.start_from` or `train.fallback`.

    A fallback masks all clips that are not trained on. Subjects that no held-out clip has are tried
    in a few training frames. Their scores go into the `Groundwork`.

    Raises:
        UserError: see `find_candidates`.
    """
    if params.fallback_model is None:
        find_candidates(name, params.zero_shot_model, params.zero_shot, root, scratch)
        return
    store = FrameStore(root / "frames" / name)
    table = read_expressions(root / "short_text" / f"{name}.csv")
    table = table[table["video"].isin(store.videos)]
    seen = sorted({*table["text"][table["split"].isin(["train", VALID])]})
    subjects = {text: subject_name(text) for text in seen}
    held_out = table["video"].isin(held_out_videos(name, table, params, store.index, subjects))
    is_whole = held_out | (table["split"] != "train")
    searches = {video: Search(rows) for video, rows in table[is_whole].groupby("video")}
    probes = {}
    if name in params.train.datasets:
        probes = _probes(store, table[~is_whole], {*map(subject_name, table["text"][held_out])})
    find_candidates(name, params.fallback_model, params.zero_shot, root, scratch, searches | probes)
    out = root / "candidates" / name
    chosen_on = {video: searches[video] for video in sorted({*table["video"][held_out]})} | probes
    scores: dict[str, list[float]] = {}
    for text, score in _scores(store, out, chosen_on):
        scores.setdefault(subjects[text], []).append(score)
    places = {text: places_of(text) for text in seen}
    write_json(out / UNTRAINED, asdict(Groundwork(subjects, places, scores)))


def _probes(store: FrameStore, table: pd.DataFrame, covered: set[str]) -> dict[str, Search]:
    """Give each subject that is not `covered` a few frames of the clip that shows it most."""
    rows, frames = dict[str, list[Any]](), dict[str, set[int]]()
    for subject, own in table.groupby(table["text"].map(subject_name)):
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


def _scores(
    store: FrameStore, out: Path, searches: dict[str, Search]
) -> Iterator[tuple[str, float]]:
    """Yield each sentence with its mean J&F over the annotated frames that were searched."""
    from losh.masking.candidates.candidate import FoundObject
    from losh.masking.candidates.stored import read_candidates

    for video, search in searches.items():
        found, index = read_candidates(out / f"{quoted(video)}.json.gz"), store.videos[video]
        places = {t: i for i, t in enumerate(index["stored"])}
        for row in search.rows.itertuples():
            scored = search.frames or index["annotated"]
            masks = {t: FoundObject.in_frame(found[row.text], places[t]).mask for t in scored}
            scores = (stored_j_and_f(store, video, t, row.instance, masks[t]) for t in scored)
            yield row.text, fmean(scores)
