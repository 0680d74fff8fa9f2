"""Predictors that see the true masks but not the motion: what a model is compared with.

The best single-frame guess knows everything that one frame shows; it also decides which kind of
sample a MovingShapes expression is. The trivial predictors hardly read the sentence.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

import numpy as np

from losh.core.dataset_traits import traits_of
from losh.core.media.masks import Areas, area, areas_of, encoded_areas, iou
from losh.core.media.overlap import a2d_scores
from losh.core.media.stores import Annotation, FrameStore
from losh.data.clips.samples import Sample
from losh.data.moving_shapes.scene import COLOURS, Scene
from losh.data.moving_shapes.truth import (
    Meaning,
    Truth,
    anchors_of,
    has_relation,
    is_true_of,
    read_truth,
)

GROUPS: dict[str, tuple[str, ...]] = {
    "looks": ("plain", "misleading"),
    "plain": ("plain",),
    "misleading": ("misleading",),
    "ambiguous": ("place_or_relation", "motion"),
    "place_or_relation": ("place_or_relation",),
    "motion": ("motion",),
}
"""Group that is scored -> the kinds of sample in it (`kind_of_sample`)."""
OUTCOMES = ("good", "no_candidate", "wrong_choice", "poor_outline", "lost")
"""The kinds of a sentence on a whole video, by what became of it (the tool's `outcomes`)."""
SINGLE_FRAME = "best_single_frame_guess"


def candidates(scene: Scene, meaning: Meaning, frame: int) -> list[str]:
    """Return the instances that fit everything that frame `frame` shows of an expression.

    This oracle has the generator's own truth of one frame: all looks, centres, sizes and depths,
    and which part of the sentence is its subject and which its anchor. It uses

    * the subject's shape, colour, size and texture,
    * its place in the frame,
    * the relations left, right, above, below, near, behind and front to an object that the anchor's
      looks name,

    by the generator's own thresholds; an object between two of them does not fit. It uses no
    motion: neither the subject's (`moving` and `still` included) nor the anchor's, so any object
    that looks like the anchor may be it. Of `past`, which is a motion, it uses only that an object
    does not pass itself.

    The expression's own object is always among them.
    """
    shown = replace(scene, annotated=(frame,))
    without_relation = replace(meaning, motion=None, relation=None)
    fitting = [shape for shape in scene.shapes if is_true_of(shown, shape, without_relation)]
    relation = meaning.relation
    if relation is not None:
        anchors = anchors_of(shown, replace(relation, anchor_motion=None))
        fitting = [
            shape
            for shape in fitting
            if any(
                shape is not anchor
                and (relation.kind == "past" or has_relation(shown, shape, relation.kind, anchor))
                for anchor in anchors
            )
        ]
    return [shape.instance for shape in fitting]


def expected_iou(fitting: list[str], masks: Mapping[str, np.ndarray], truth: np.ndarray) -> float:
    """Return the mean IoU of the best single-frame guess: each candidate equally likely.

    Args:
        fitting: `candidates`; those without a mask in this frame count as 0.
        masks: instance -> bool [H, W], the true masks of the frame.
        truth: bool [H, W] of the expression's object.
    """
    ious = [float(iou(*areas_of(masks[name], truth))) for name in fitting if name in masks]
    return sum(ious) / len(fitting)


def kind_of_sample(kind: str, fitting: list[str]) -> str:
    """Return the kind of a sample: `plain` or `misleading` where looks decide.

    Where they do not (`ambiguous`), it is `place_or_relation` if this frame shows which object is
    meant, else `motion`.

    Args:
        kind: the expression's: ambiguous, misleading or plain.
        fitting: `candidates` in the sample's frame.
    """
    if kind != "ambiguous":
        return kind
    return "place_or_relation" if len(fitting) == 1 else "motion"


def objects_of_named_colour(text: str, seen: list[str], objects: dict[str, dict]) -> list[str]:
    """Return the objects of the first colour in the text: its subject's colour.

    All objects where the text names no colour, or no object of that colour is visible.

    Args:
        seen: the instances that are visible in the frame; at least one.
        objects: instance -> attributes, of the frame's video (`objects.json`).
    """
    colour = next((word for word in text.lower().split() if word in COLOURS), None)
    return [name for name in seen if objects[name]["colour"] == colour] or seen


def trivial_objects(areas: dict[str, int], groups: Collection[str]) -> dict[str, list[str]]:
    """Return the objects that each predictor takes equally often; [""] in a frame without any.

    Args:
        areas: instance -> its pixels in the frame.
        groups: the instances that join several objects; none of them is taken.
    """
    names = sorted(name for name, area in areas.items() if area and name not in groups) or [""]
    largest = max(names, key=lambda name: areas.get(name, 0))
    return {"largest_object": [largest], "random_object": names}


def expected_scores(choices: Sequence[Sequence[Areas]]) -> dict[str, float]:
    """Return the `a2d_scores` of a predictor that takes each of a sample's choices equally often.

    No choice is drawn: a few lucky draws would beat a trained model.
    """
    weights = [1 / len(areas) for areas in choices for _ in areas]
    return a2d_scores([pair for areas in choices for pair in areas], weights)


class Baselines:
    """Trivial predictions and kinds of one dataset's samples, as far as its index tells.

    JHMDB has one person a video, whose mask is the answer: no predictor. A2D-Sentences has the
    largest object, and a user's folder also a random one. MovingShapes has all, and kinds.

    Args:
        wanted: whether to predict; kinds are told anyway.
    """

    def __init__(self, store: FrameStore, wanted: bool) -> None:
        self.index, self.wanted = store.index, wanted
        self.truths: dict[str, Truth] = {
            video: read_truth(values) for video, values in store.index.get("scenes", {}).items()
        }

    def areas(self, sample: Sample, truths: Annotation) -> dict[str, list[Areas]]:
        """Predictor -> intersection and union with the truth, of each object that it may take."""
        kind, objects = self.index["kind"], self.index.get("objects")
        is_own = traits_of(kind).has_own_labels
        if not (self.wanted and (is_own or objects is not None or kind == "a2d_sentences")):
            return {}
        areas = {name: area(code) for name, code in truths.codes.items()}
        groups = self.index["videos"][sample.video].get("unions", {})
        chosen = trivial_objects(areas, groups)
        if not is_own:
            del chosen["random_object"]
        if objects is not None:
            seen = [name for name in areas if areas[name]]
            chosen["random_object_of_named_colour"] = objects_of_named_colour(
                sample.long, seen, objects[sample.video]
            )
        truth = truths.codes[sample.instance]
        return {
            predictor: [encoded_areas(truths.codes.get(name), truth) for name in names]
            for predictor, names in chosen.items()
        }

    def kind(self, sample: Sample, frame: int, truths: Annotation) -> tuple[str, float | None]:
        """Return the sample's kind, and the IoU that the best single-frame guess may expect.

        The kind is "" where the dataset does not tell.
        """
        if sample.video not in self.truths:
            return "", None
        truth, number = self.truths[sample.video], int(sample.expression_id)
        fitting = candidates(truth.scene, truth.meanings[number], frame)
        guess = expected_iou(fitting, truths, truths[sample.instance]) if self.wanted else None
        return kind_of_sample(truth.kinds[number], fitting), guess
