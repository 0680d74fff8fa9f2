"""Each subject's scores by losh_sam2 and by the head, with pictures, and what to label next."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from statistics import fmean
from typing import Any

from losh.core.media.masks import decode
from losh.core.runtime.files import is_file, write_json
from losh.evaluate.cases import write_comparison
from losh.evaluate.evaluation import predict_and_score, score_untrained
from losh.evaluate.request import Request, Scored
from losh.evaluate.setup import DIGITS, ExpressionRow, Setup
from losh.evaluate.untrained import Untrained
from losh.inference.segmenter import Segmenter
from losh.networks.found_file import ModelFile
from losh.video_tool.trained_head.model import HeadWithFallback
from losh.video_tool.trained_head.requests import Vocabulary
from losh.video_tool.trained_head.subjects import UNTRAINED, Subject
from losh.video_tool.trained_head.untrained import answers_file
from losh.video_tool.trained_head.words import kind_of
from losh.video_tool.words.wording import subject_name

SUBJECTS = "subjects.json"
GOOD = 0.8
"""J&F from which more labels have little to gain."""
NAMED, DRAWN = 3, 12
"""Subjects and clips that the advice names, and subjects that get a picture."""


def score_with_fallback(data: Setup, request: Request) -> Scored:
    """Score a model of `train.fallback` on whole videos, and, if asked, its fallback alone."""
    request = replace(request, whole_videos=True)
    setup, result = predict_and_score(data, request)
    if not data.params.untrained:
        return setup, result
    job = request.job
    model, table = job.segmenter.tracker, data.expressions()
    assert isinstance(model, HeadWithFallback) and model.stored
    if is_file(model.stored / UNTRAINED):  # train.fallback_clips
        table = table[[is_file(answers_file(model.stored, video)) for video in table["video"]]]
    named = ModelFile.of(Path(model.name))
    alone = replace(job, model=named, part=model.name, load=lambda: Segmenter(model.untrained()))
    before = score_untrained(data, replace(request, job=alone), table)
    before.add_to(result)
    # Where the two scores are equal, losh_sam2 may have answered for a trained subject.
    same = (x for x in result.rows if x.key in before.rows and x.quality == before.rows[x.key][0])
    videos, head = {x.video for x in same if Vocabulary(model.subjects).subjects_of(x.text)}, {}
    if len(table := table[table["video"].isin(videos)]):
        alone = replace(job, part="the head", load=lambda: Segmenter(model.head_alone()))
        head = score_untrained(data, replace(request, job=alone), table).rows
    if data.processes.is_main and model.subjects:
        qualities = {key: quality for key, (quality, _) in head.items()}
        write_subjects(setup, result.rows, before, qualities, model.subjects)
    return setup, result


def write_subjects(
    setup: Setup,
    rows: list[ExpressionRow],
    before: Untrained,
    head: Mapping[tuple, float],
    known: Mapping[str, Subject],
) -> None:
    """Write SUBJECTS (docs/reference/artefacts.md), and each subject's median case to subjects/.

    Args:
        rows: of the trained model.
        head: the J&F of the head's own masks by the rows' keys, where they may be others.
        known: the subjects of the model file.
    """
    rows, named = [row for row in rows if row.j_and_f is not None], Vocabulary(known).subjects_of
    groups = _grouped(
        rows, lambda x: " and ".join(named(x.text)) or kind_of(x.text) or subject_name(x.text)
    )
    paired = {name: [row for row in own if row.key in before.rows] for name, own in groups.items()}

    def split_of(row: ExpressionRow) -> str:
        return setup.store.videos[row.video]["split"]

    def scores(own: list[ExpressionRow]) -> dict[str, float]:
        untrained = fmean(before.rows[row.key][0] for row in own)
        both = {"trained": _mean(own), "untrained": round(untrained, DIGITS)}
        if not named(own[0].text):
            return both
        return both | {"head": round(fmean(head.get(x.key, x.quality) for x in own), DIGITS)}

    subjects = [
        {
            "name": name,
            "labelled_frames": known[name].frames if name in known else 0,
            "choice": _choice(known.get(name)),
            "splits": {
                split: scores(own)
                for split, own in _grouped(paired.get(name, []), split_of).items()
            },
        }
        for name in sorted({*known, *groups})
    ]
    clips = _grouped(rows, lambda row: row.video)
    label = {
        "subjects": [
            {
                "name": name,
                "j_and_f": _mean(groups[name]),
                "labelled_frames": known[name].frames if name in known else 0,
            }
            for name in _weakest(groups)
        ],
        "clips": [{"name": name, "j_and_f": _mean(clips[name])} for name in _weakest(clips)],
    }
    sampled = len({row.video for own in paired.values() for row in own})
    more = {"compared_videos": [sampled, len(clips)]} if sampled < len(clips) else {}
    write_json(setup.out / SUBJECTS, {"subjects": subjects, "label": label} | more)
    cases = []
    for name in sorted(filter(paired.get, paired), key=lambda x: (x not in known, x))[:DRAWN]:
        own = sorted(paired[name], key=lambda row: (row.quality, row.key))
        row = own[(len(own) - 1) // 2]
        quality, mask = before.rows[row.key]
        if mask and setup.params.pictures:
            cases.append((name, row, quality, decode(mask)))
    write_comparison(setup, cases)


def _choice(subject: Subject | None) -> dict[str, Any] | None:
    if subject is None:
        return None
    keys = "uses_head", "trained", "untrained", "held_out", "gain", "paired_clips", "unpaired_clips"
    return {key: getattr(subject, key) for key in keys}


def _grouped(
    rows: Iterable[ExpressionRow], key: Callable[[ExpressionRow], str]
) -> dict[str, list[ExpressionRow]]:
    groups: dict[str, list[ExpressionRow]] = {}
    for row in rows:
        groups.setdefault(key(row), []).append(row)
    return groups


def _mean(rows: list[ExpressionRow]) -> float:
    return round(fmean(row.quality for row in rows), DIGITS)


def _weakest(groups: dict[str, list[ExpressionRow]]) -> list[str]:
    order = sorted(groups, key=lambda name: (_mean(groups[name]), name))
    return [name for name in order[:NAMED] if _mean(groups[name]) < GOOD]
