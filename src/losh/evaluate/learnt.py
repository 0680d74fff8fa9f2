"""Keep the videos that a model was trained on out of its scores."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from losh.errors import some_of
from losh.evaluate.main_scores import LEARNT_VIDEOS, ONLY_LEARNT
from losh.evaluate.setup import Setup
from losh.networks.losh.header import LEARNT


def learnt_videos(data: Setup, config: dict[str, Any]) -> set[str]:
    """Return the scored videos whose footage a model file records, whatever their names are now."""
    footage = {*config.get(LEARNT, ())}
    return {x for x in _scored(data) if data.store.videos[x].get("footage") in footage}


def without_videos(data: Setup, learnt: Collection[str]) -> tuple[Setup, dict[str, str]]:
    """Leave some `learnt_videos` out, unless no other has masks; return the scores' mark too."""
    if not learnt:
        return data, {}
    count, names = len(_scored(data)), some_of(sorted(learnt))
    if len(learnt) == count:
        return data, {ONLY_LEARNT: f"all {count} scored videos of {data.name}"}
    mark = f"{len(learnt)} of {count} videos, on which a model was trained: {names}"
    only = frozenset(data.expressions()["video"]).difference(learnt)
    return replace(data, only=only), {LEARNT_VIDEOS: mark}


def _scored(data: Setup) -> set[str]:
    """Return the videos that get scores here. A benchmark's server scores the others."""
    table, rows = data.expressions(), data.store.videos
    asked = table["video"][table["split"] != "train"]
    return {video for video in {*asked} & rows.keys() if rows[video]["annotated"]}
