"""Examples from the sentences that have a photo: detected objects, with real appearance cues."""

from collections import Counter
from dataclasses import dataclass
from random import Random

from losh.core.media.masks import box_iou
from losh.video_tool.chooser import examples as augment
from losh.video_tool.chooser.appearance import captions_of
from losh.video_tool.chooser.examples import Example
from losh.video_tool.chooser.generator import side_of
from losh.video_tool.chooser.inputs import Question, read
from losh.video_tool.chooser.scenes import MIN_IOU, TRIES, SceneStore, Sentence, negative_sentence
from losh.video_tool.chooser.vocabulary import PLACES
from losh.video_tool.words.wording import places_of

MOSAICS = 0.3
"""Share of the photos that are set beside another, if their sentence names no place. People wrote
for look-alikes in one photo, so alone these teach too little trust in what SigLIP sees."""
LOOK_ALIKE = 0.4
"""Share of the absent sentences that name a class of the scene, with another appearance."""
DRAWS = 6
"""Sentences about absent classes of which the most tempting is asked; most would be too easy."""


@dataclass(frozen=True)
class Photos:
    """Makes the examples of `sentences`, each of which has a right detection.

    Attributes:
        labels: the classes that an object may be mistaken for.
    """

    stores: dict[str, SceneStore]
    sentences: list[Sentence]
    labels: list[str]

    def example(self, sentence: Sentence, rng: Random, absent: bool) -> Example:
        """Ask a sentence of its photo; `absent`: ask one that nothing there fits instead."""
        question = self._negative(sentence, rng) if absent else None
        example = Example(question, []) if question else self._own(sentence, rng)
        for one in example.objects:  # or the network would learn these few scenes by heart
            one.box = augment.jittered(one.box, rng, 0.06)
        if rng.random() < 0.12:
            augment.corrupt_labels(example, rng, self.labels)
        return example

    def named(self, sentence: Sentence, rng: Random) -> Example | None:
        """Ask a sentence's photo for a lone object of its class, whatever label it was given.

        None if no such object was detected.
        """
        scene, store = sentence.scene, self.stores[sentence.dataset]
        counts = Counter(label for label, _ in scene.truth.values())
        lone = [
            (label, box)
            for label, box in scene.truth.values()
            if counts[label] == 1 and {*captions_of(f"the {label}")} <= store.captions.keys()
            if scene.is_detected(box)
        ]
        if not lone:
            return None
        label, box = rng.choice(lone)
        question = store.on_detections(scene, f"the {label}", f"the {label}", store)
        right = [one for one in question.objects if box_iou(one.box, box) >= MIN_IOU]
        for one in question.objects:
            one.box = augment.jittered(one.box, rng, 0.1)
        if (place := rng.choice(PLACES[side_of(right[0])]))[0] != "<":
            question.long = question.short = f"the {label} {place}"
        return Example(question, right)

    def _ask(self, sentence: Sentence, of: Sentence) -> Question:
        """Ask a sentence of the photo of another."""
        texts = self.stores[sentence.dataset]
        return self.stores[of.dataset].on_detections(of.scene, sentence.long, sentence.short, texts)

    def _negative(self, sentence: Sentence, rng: Random) -> Question | None:
        is_alike = rng.random() < LOOK_ALIKE
        draws = 1 if is_alike else DRAWS
        drawn = [negative_sentence(sentence, self.sentences, rng, is_alike) for _ in range(draws)]
        questions = [self._ask(other, sentence) for other in drawn if other]
        return max(questions, key=lambda q: max(o.kind_match for o in q.objects), default=None)

    def _own(self, sentence: Sentence, rng: Random) -> Example:
        example, truth = Example(self._ask(sentence, sentence), []), sentence.scene.truth
        alike = [truth[key][1] for key in sentence.alike if key in truth]
        for one in example.objects:
            if box_iou(one.box, sentence.box) >= MIN_IOU:
                example.right.append(one)
            elif any(box_iou(one.box, box) >= MIN_IOU for box in alike):
                example.alike.append(one)
        if rng.random() < MOSAICS and (distractor := self._distractor_of(sentence, rng)):
            augment.mosaic(example, self._ask(sentence, distractor).objects, rng)
        return example

    def _distractor_of(self, sentence: Sentence, rng: Random) -> Sentence | None:
        """Find a sentence about the same class in another photo; None if this one has a place."""
        if places_of(sentence.long) or read(sentence.long).flag("ordinal"):
            return None
        drawn = rng.choices(self.sentences, k=TRIES)
        others = (one for one in drawn if one.scene.name != sentence.scene.name)
        return next((one for one in others if one.label == sentence.label), None)
