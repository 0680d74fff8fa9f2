"""Whole-video protocols: J and F of each expression, and what each benchmark adds to them.

Refer-YouTube-VOS and MeViS take a submission, Refer-DAVIS17 compares label maps, and for a user's
own videos the IoUs of all frames are computed too.
"""

import zipfile
from statistics import fmean
from typing import Any

import pandas as pd

from losh.core.media.decoding import NOTHING
from losh.core.media.j_and_f import JF
from losh.core.media.overlap import Overlap
from losh.core.runtime.files import atomic_write
from losh.core.runtime.progress import say_status
from losh.evaluate.davis import mean_scores
from losh.evaluate.diagnostics import diagnostic_scores
from losh.evaluate.instances import object_scores, plural_sentences
from losh.evaluate.main_scores import ASSUMED, NO_OBJECT
from losh.evaluate.mask_files import SUBMISSION_ZIP, merge_submissions
from losh.evaluate.oracles import OUTCOMES, expected_scores
from losh.evaluate.setup import ExpressionRow, Result, Setup
from losh.evaluate.video_scorer import VideoScorer

IN_TIME = ("t_iou", "v_iou")
"""Scores of when an object is found (Long-RVOS)."""
SERVER_SPLITS = {"youtube_vos": None, "mevis": "valid"}
"""Protocol -> the one split that its server scores; None: all."""


def score_youtube_vos(setup: Setup, expressions: pd.DataFrame) -> Result:
    """Write the submission zip, and score locally every expression whose masks are public.

    No zip is written where nothing is for the server (MeViS without the split valid).
    """
    processes, split = setup.processes, SERVER_SPLITS[setup.protocol]
    setup.masks.expect(expressions, label_maps=False)
    parts = [setup.out / f".part{rank}.zip" for rank in range(processes.world)]
    with atomic_write(parts[processes.rank]) as part, zipfile.ZipFile(part, "w") as archive:
        submitted = expressions["split"].isin([split] if split else expressions["split"])
        submitted &= setup.submits
        result, _ = VideoScorer(setup, archive).score(expressions.assign(submitted=submitted))
    processes.wait()
    scored = [row for row in result.rows if row.j is not None]
    if processes.is_main:
        if submitted.any():
            merge_submissions(parts, setup.out / SUBMISSION_ZIP)
        for path in parts:
            path.unlink()
        if 0 < len(scored) < len(result.rows):
            say_status(f"{len(scored)} of {len(result.rows)} expressions have public masks")
    by_split = {
        split: _metrics([row for row in scored if row.split == split])
        for split in sorted({row.split for row in scored})
    }
    result.metrics = by_split if len(by_split) > 1 else next(iter(by_split.values()), {})
    return result


def _metrics(rows: list[ExpressionRow]) -> dict[str, float]:
    scores = mean_scores(jf for _, jf in _scores(rows)) | presence_accuracy(rows)
    return scores | {name: fmean(getattr(row, name) for row in rows) for name in IN_TIME}


def presence_accuracy(rows: list[ExpressionRow]) -> dict[str, float]:
    """Return the accuracy of "is there an object", if only some sentences have one.

    `n_acc` is of sentences without objects, `t_acc` of the others (MeViS, release of 2025).
    """
    present, absent = (
        [row.found for row in rows if (row.instance == NOTHING) == nothing]
        for nothing in (False, True)
    )
    if not (present and absent):
        return {}
    return {"n_acc": 1 - sum(absent) / len(absent), "t_acc": sum(present) / len(present)}


def score_davis(setup: Setup, expressions: pd.DataFrame) -> Result:
    """Score the expression sets: two annotators x (first frame, full video).

    `davis_unsupervised` is as papers print it: the mean over the objects of all videos under the
    best assignment. `per_expression` scores each expression against its own object. Both have each
    set's `j`, `f`, `j_and_f`, and under `mean` their mean over the sets (the published number is
    `davis_unsupervised.mean.j_and_f`). `per_sentence` is the plain mean over the expressions of all
    sets, and apart over those of videos with one and with several objects.
    """
    has_maps = setup.masks.expect(expressions, label_maps=True)
    result, videos = VideoScorer(setup, label_maps=has_maps, explains=True).score(expressions)
    if objects := [(one.rows[0].expression_set, jf) for one in videos for jf in one.objects]:
        result.metrics = {"davis_unsupervised": scores_by_set(objects)}
    elif not has_maps and setup.processes.is_main:
        print("note: davis_unsupervised is left out: it needs label maps, SET/VIDEO/FRAME.png")
    if plain := _scores(result.rows):
        result.metrics |= {
            "per_expression": scores_by_set(plain),
            "per_sentence": _counted(result.rows)
            | {
                "one_object": _counted([row for row in result.rows if row.objects == 1]),
                "several_objects": _counted([row for row in result.rows if row.objects != 1]),
            },
        } | _by_kind(result.rows)
        result.metrics |= _object_marks(setup, result.rows)
    return result


def _object_marks(setup: Setup, rows: list[ExpressionRow]) -> dict[str, str]:
    """Say where DAVIS's sentences may have met other objects than their own."""
    videos, marks = setup.store.videos, {}
    if not all(videos[row.video].get("benchmark_masks") for row in rows):
        marks[ASSUMED] = "equal object numbers in DAVIS/Annotations, which is missing"
    lost = [
        row
        for row in sorted(rows, key=lambda row: row.key)
        if not any(row.instance in seen for seen in videos[row.video]["instances"].values())
    ]
    for row in lost if setup.processes.is_main else ():
        say_status(f"note: object {row.instance} of {row.video} has no pixel: {row.text!r}")
    if lost:
        marks[NO_OBJECT] = ", ".join(dict.fromkeys(f"{x.video} {x.instance}" for x in lost))
    return marks


def _counted(rows: list[ExpressionRow]) -> dict[str, Any]:
    """Return the number of scored rows, and their mean scores if there are any."""
    scores = [jf for _, jf in _scores(rows)]
    return {"samples": len(scores)} | (mean_scores(scores) if scores else {})


def _by_kind(rows: list[ExpressionRow]) -> dict[str, Any]:
    """Return the section `kinds`, if the rows have outcomes."""
    kinds = {kind: _counted([row for row in rows if row.kind == kind]) for kind in OUTCOMES}
    return {"kinds": kinds} if any(row.kind for row in rows) else {}


def score_own_videos(setup: Setup, expressions: pd.DataFrame) -> Result:
    """Score a user's own videos in the frames that have masks.

    J and F are means over expressions; the IoUs and precisions of A2D-Sentences are over all
    frames that show the object, of the same masks. Sentences that mean several objects are also
    scored object by object, if the model keeps them apart.
    """
    setup.masks.expect(expressions, label_maps=False)
    plurals = plural_sentences(setup.store, expressions)
    scorer = VideoScorer(setup, explains=True, own_data=True, plurals=plurals)
    result, videos = scorer.score(expressions)
    if scored := _scores(result.rows):
        result.metrics = mean_scores(jf for _, jf in scored) | _by_kind(result.rows)
    if areas := {name: pair for one in videos for name, pair in one.areas.items()}:
        result.metrics |= Overlap(areas).scores()
    result.metrics |= diagnostic_scores(result.rows) | _trivial_scores(result.rows)
    result.metrics |= object_scores([counts for one in videos for counts in one.counts])
    return result


def _trivial_scores(rows: list[ExpressionRow]) -> dict[str, Any]:
    """Return the section `trivial`: J, F, IoUs and precisions of each predictor, as the model's."""
    by_predictor: dict[str, list[dict[str, Any]]] = {}
    for row in sorted(rows, key=lambda row: row.key):
        for name, values in row.trivial.items():
            by_predictor.setdefault(name, []).append(values)
    scores = {}
    for name, parts in by_predictor.items():
        scores[name] = mean_scores((part["scores"]["j"], part["scores"]["f"]) for part in parts)
        if areas := [one for part in parts for one in part["areas"]]:
            scores[name] |= expected_scores(areas)
    return {"trivial": scores} if scores else {}


def _scores(rows: list[ExpressionRow]) -> list[tuple[str, JF]]:
    """Return J and F of every row that has them, with its expression set."""
    return [(r.expression_set, (r.j, r.f)) for r in rows if r.j is not None and r.f is not None]


def scores_by_set(scores: list[tuple[str, JF]]) -> dict[str, dict[str, float]]:
    """Return the mean scores of each expression set, and under `mean` their mean over the sets."""
    names = sorted({name for name, _ in scores})
    by_set = {
        name: mean_scores(jf for set_name, jf in scores if set_name == name) for name in names
    }
    return by_set | {"mean": pd.DataFrame(by_set).mean(axis=1).to_dict()}
