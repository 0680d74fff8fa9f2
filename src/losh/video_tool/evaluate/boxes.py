"""Score LoSh over objects by box accuracy, on the scenes that the stage compute_features cached.

Each split is scored twice: among the objects detected in its pictures, by the box of SAM 2's mask,
and among the true boxes of all its images, without any pixels.
"""

from pathlib import Path
from random import Random
from statistics import fmean
from typing import Any

import numpy as np
import torch

from losh.core.media.masks import box_iou
from losh.evaluate.setup import ExpressionRow, Result
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.candidates.regions import Region
from losh.video_tool.candidates.rules import best_in_picture
from losh.video_tool.chooser.answers import Answer, answer
from losh.video_tool.chooser.appearance import CUES
from losh.video_tool.chooser.files import load_chooser, require_encoders
from losh.video_tool.chooser.inputs import Question
from losh.video_tool.chooser.network import ChooserNetwork
from losh.video_tool.chooser.scenes import MIN_IOU, SceneStore, Sentence, negative_sentence
from losh.video_tool.chooser.words import WordVectors

TRUE_BOXES = "true_boxes"
BINS = 10
"""Of probabilities, for the calibration error."""


def evaluate_boxes(path: Path, name: str, root: Path, rule: str, device: torch.device) -> Result:
    """Score the chooser in a model file on every val and test split of a dataset.

    Raises:
        UserError: the file holds no chooser, or one of other frozen encoders than the scenes.
    """
    (model, config), store = load_chooser(path), SceneStore(root, name)
    require_encoders(path, config, store.recipe["scenes"]["encoders"])
    vectors = WordVectors(find_weights(config["model"]["text_encoder"]), store.words)
    scorer, parts = BoxScorer(model.to(device), vectors, store, rule), {}
    for split in sorted({one.split for one in store.sentences} - {"train"}):
        sentences = [one for one in store.sentences if one.split == split]
        if seen := [one for one in sentences if one.scene.regions is not None]:
            parts[split] = scorer.score(seen, detected=True)
        parts[f"{split}_{TRUE_BOXES}"] = scorer.score(sentences, detected=False)
    return Result.joined(parts.values(), {split: part.metrics for split, part in parts.items()})


class BoxScorer:
    """Asks a chooser the sentences of one dataset."""

    def __init__(
        self, model: ChooserNetwork, vectors: WordVectors, store: SceneStore, rule: str
    ) -> None:
        self.model, self.vectors, self.store, self.rule = model, vectors, store, rule

    def score(self, sentences: list[Sentence], detected: bool) -> Result:
        """Score sentences of one split. An empty answer is wrong; several objects are one box."""
        asked = [one for one in sentences if not detected or one.scene.regions]
        questions = [self.store.question(one, detected) for one in asked]
        answers = answer(self.model, self.vectors, questions, self.rule)
        scored, reachable, of_best = {}, 0, []
        for sentence, question, one in zip(asked, questions, answers, strict=True):
            ious = [box_iou(candidate.box, sentence.box) for candidate in question.objects]
            reachable += max(ious) >= MIN_IOU
            of_best.append((float(one.probabilities[one.best]), ious[one.best] >= MIN_IOU))
            scored[sentence] = of_best[-1][0], _iou(question, one, sentence)
        rows = [_row(one, detected, *scored.get(one, (0.0, 0.0))) for one in sentences]
        metrics: dict[str, Any] = {
            "samples": len(rows),
            "box_accuracy": fmean((row.box_iou or 0) >= MIN_IOU for row in rows),
            "right_candidate": reachable / len(rows),
        }
        if detected and asked:
            by_rules = map(_is_right_by_rules, asked, questions, strict=True)
            metrics["box_accuracy_of_rules"] = sum(by_rules) / len(rows)
            metrics["calibration_error"] = calibration_error(*np.transpose(of_best))
            metrics["empty_though_present"] = 1 - sum(bool(a.chosen) for a in answers) / len(rows)
            metrics |= self._absent(asked)
        return Result(metrics, rows)

    def _absent(self, sentences: list[Sentence]) -> dict[str, float]:
        """Ask each scene another's sentence, of an absent class or of another appearance."""
        rng, rates = Random(0), {}
        for key, look_alike in (("mask_of_other_class", False), ("mask_of_look_alike", True)):
            questions = [
                self.store.on_detections(one.scene, other.long, other.short, self.store)
                for one in sentences
                if (other := negative_sentence(one, sentences, rng, look_alike))
            ]
            if answers := answer(self.model, self.vectors, questions, self.rule):
                rates[key] = fmean(bool(one.chosen) for one in answers)
        return rates


def calibration_error(probabilities: np.ndarray, right: np.ndarray) -> float:
    """Return the mean gap between probability and accuracy, over bins of probability.

    Source: Guo et al., "On Calibration of Modern Neural Networks", 2017.
    """
    bins = np.minimum((probabilities * BINS).astype(int), BINS - 1)
    return float(np.abs(np.bincount(bins, probabilities - right)).sum() / len(right))


def _iou(question: Question, result: Answer, sentence: Sentence) -> float:
    if not result.chosen:
        return 0.0
    left, top, right, bottom = zip(*(question.objects[i].box for i in result.chosen), strict=True)
    return box_iou((min(left), min(top), max(right), max(bottom)), sentence.box)


def _row(sentence: Sentence, detected: bool, score: float, iou: float) -> ExpressionRow:
    return ExpressionRow(
        sentence.scene.name,
        "" if detected else TRUE_BOXES,
        sentence.id,
        sentence.instance,
        0,
        1,
        sentence.long,
        sentence.short,
        score,
        split=sentence.split if detected else f"{sentence.split}_{TRUE_BOXES}",
        box_iou=float(iou),
    )


def _is_right_by_rules(sentence: Sentence, question: Question) -> bool:
    """Whether the hand-set rules choose right among the same detections."""
    objects, regions = question.objects, []
    for one, row in zip(objects, sentence.scene.regions or (), strict=True):
        left, top, right, bottom = one.box
        centre = (left + right) / 2, (top + bottom) / 2
        is_cut = min(left, top, 1 - right, 1 - bottom) < 0.01
        regions.append(
            Region(0, {}, one.confidence, row["area"], centre, is_cut, 0, 0, np.ones(1), one.label)
        )
    long, short = np.array([one.cues for one in objects]).T.reshape(2, len(CUES), -1)
    # Back from the network's scale to SigLIP's log odds.
    matches = np.stack([4.7 * long[0], 4.7 * short[0], 2.3 * short[1]])
    best = best_in_picture((sentence.long, sentence.short), regions, matches)
    return box_iou(objects[best].box, sentence.box) >= MIN_IOU
