"""The training of LoSh over objects: which examples an epoch has, and how each is made."""

from itertools import pairwise
from pathlib import Path
from random import Random
from statistics import fmean
from typing import Any

import numpy as np
import torch

from losh.bases.objects.parameters import Parameters
from losh.bases.task import TrainingTask
from losh.core.media.masks import box_iou
from losh.core.params import Params
from losh.core.runtime.distributed import Processes
from losh.data.clips.dataset import ClipRequest
from losh.data.sampling import draw
from losh.errors import UserError
from losh.networks.losh.files import FROZEN
from losh.networks.pretrained.weights import find_weights
from losh.video_tool.chooser import examples as augment
from losh.video_tool.chooser.answers import answer
from losh.video_tool.chooser.appearance import colours_of, sex_of
from losh.video_tool.chooser.examples import Example
from losh.video_tool.chooser.files import load_chooser, require_encoders, save_chooser
from losh.video_tool.chooser.generator import Generator
from losh.video_tool.chooser.inputs import Question, collate, read, size_of
from losh.video_tool.chooser.network import ChooserNetwork
from losh.video_tool.chooser.objective import Answers, TrainingStep
from losh.video_tool.chooser.photos import Photos
from losh.video_tool.chooser.scenes import (
    MIN_IOU,
    SceneStore,
    Sentence,
    negative_sentence,
    true_objects,
)
from losh.video_tool.chooser.words import WordVectors

PARTS = (0, 0.5, 0.88, 1)
"""A CPU takes a step's short, middling and long questions apart, since padding costs it time."""
VIDEOS = 0.3
"""Share of the examples that are set in motion."""
NAMED = 0.04
"""Share of the generated sentences that ask a photo for an object by its name."""


class Training(TrainingTask):
    """See TrainingTask. An item is a human sentence, or a generated one about its scene."""

    model: ChooserNetwork

    def __init__(self, params: Params, root: Path) -> None:
        assert isinstance(params.pipeline, Parameters)
        self.params, self.own, options = params, params.pipeline, params.train
        self.stores = {name: SceneStore(root, name, for_training=True) for name in options.datasets}
        every = [one for store in self.stores.values() for one in store.sentences]
        scored = {one.scene.name for one in every if one.scene.held_out}
        usable = [one for one in every if one.scene.name not in scored]
        draws = {name: draw(f"{options.seed}/{name}") for name in {s.scene.name for s in usable}}
        self.held_out = [s for s in usable if draws[s.scene.name] < options.validation_fraction]
        usable = [s for s in usable if draws[s.scene.name] >= options.validation_fraction]
        self.seen = [one for one in usable if one.scene.is_detected(one.box)]
        self.layouts = [
            one
            for one in usable
            if not one.scene.regions and one.instance in [*one.scene.truth][: self.own.num_queries]
        ]
        self._list_items()
        self.labels = sorted({label for s in usable for label, _ in s.scene.truth.values()})
        self.photos = Photos(self.stores, self.seen, self.labels)
        self.summary = (
            f"{len(self.seen)} sentences on detections, {len(self.layouts)} on true boxes, "
            f"{len(self.items)} examples an epoch; {len(self.held_out)} held out for validation; "
            f"{sum(s.split == 'train' and s.scene.name in scored for s in every)} left out because "
            "a val or test split has their image"
        )
        self._build()

    def _list_items(self) -> None:
        own, order = self.own, Random(self.params.train.seed)
        layouts = order.sample(self.layouts, round(own.layouts * len(self.layouts)))
        human = layouts + self.seen * own.picture_repeats
        if not human:
            raise UserError(
                "train.datasets has no training sentence outside the images of val and test splits",
                "Add training images, or raise objects.layouts or objects.pictures",
            )
        sources = order.choices(self.layouts or self.seen, k=round(own.generated * len(human)))
        self.items = [(one, False) for one in human] + [(one, True) for one in sources]
        self.sources = [one.dataset for one, _ in self.items]

    def _build(self) -> None:
        params, store = self.params, next(iter(self.stores.values()))
        known = {word: x for one in self.stores.values() for word, x in one.words.items()}
        self.vectors = WordVectors(find_weights(params.model.text_encoder), known)
        self.encoders = store.recipe["scenes"]["encoders"]
        centre = np.mean(list(known.values()), 0)
        self.model = ChooserNetwork(params.model, self.own, len(centre), store.probes.shape[1])
        self.model.base.centre.copy_(torch.from_numpy(centre))
        self.model.base.probes.copy_(torch.from_numpy(store.probes))
        if path := params.train.start.file:
            start, config = load_chooser(path)
            require_encoders(path, config, self.encoders)
            try:
                self.model.load_state_dict(start.state_dict())
            except RuntimeError:
                raise UserError(
                    f"train.start_from: {path} has other sizes or parts",
                    "Set the parameters of that file, or start from another",
                ) from None
        self.step = TrainingStep(self.model, self.own.losses, params.train.losses)

    def __len__(self) -> int:
        return len(self.items)

    def __getitem__(self, request: ClipRequest) -> Example:
        (sentence, is_generated), rng = self.items[request.index], Random(hash(request.seed))
        absent = rng.random() < self.own.absent
        if is_generated:
            on_photo = self.seen and rng.random() < NAMED
            if not (on_photo and (example := self.photos.named(rng.choice(self.seen), rng))):
                return self._generated(sentence, rng, absent)
        elif sentence.scene.regions:
            # Only these sentences have real cues, by which absence is judged.
            example = self.photos.example(sentence, rng, rng.random() < 3 * self.own.absent)
        else:
            example = self._on_true_boxes(sentence, rng, absent)
        if rng.random() < 0.6:
            augment.add_phrase_detections(example, rng)
        if rng.random() < VIDEOS:
            augment.add_motion(example, rng)
            augment.add_video_noise(example, rng)
        if rng.random() < self.params.train.flip:
            example.question.flip()
        return example

    def _generated(self, sentence: Sentence, rng: Random, absent: bool) -> Example:
        every = list(true_objects(sentence.scene, len(sentence.scene.truth)).values())
        large = max(self.own.num_queries - 3, 1)
        small = rng.sample(every[large:], len(every[large : self.own.num_queries]))
        generator = Generator(every[:large] + small, rng, self.labels)
        example = generator.write(absent)
        if rng.random() < 0.3:
            augment.zoom_out(example.objects, rng)
        if rng.random() < self.own.noise:
            augment.add_detector_noise(example, rng, self.labels, exact=True)
        words = read(example.question.long).words
        needs_cues = generator.actor or "lacking" in words or not example.right
        if rng.random() < 0.8 or colours_of(words) or sex_of(words) or needs_cues:
            generator.add_cues(example)
        if generator.ways or rng.random() < 2 * VIDEOS:
            augment.add_motion(example, rng, generator.ways or None)
        return example

    def _on_true_boxes(self, sentence: Sentence, rng: Random, absent: bool) -> Example:
        objects = true_objects(sentence.scene, self.own.num_queries)
        other = negative_sentence(sentence, self.layouts, rng, False) if absent else None
        asked = other or sentence
        question = Question(asked.long, asked.short, list(objects.values()))
        example = Example(question, [] if other else [objects[sentence.instance]])
        if rng.random() < 0.1:  # as without spaCy
            question.short = question.long
        elif not other:
            example.alike = [objects[key] for key in sentence.alike if key in objects]
        if rng.random() < 0.1:
            augment.zoom_out(question.objects, rng)
        elif rng.random() < 0.15 and sentence.label != "person":
            augment.shrink([one for one in question.objects if one.label == sentence.label], rng)
        if rng.random() < self.own.noise:
            augment.add_detector_noise(example, rng, self.labels, exact=False)
        return example

    def parts(self, loaded: list[Example], device: torch.device) -> list[tuple[Any, ...]]:
        ordered = sorted(loaded, key=lambda one: size_of(one.question))
        ends = {
            round(share * len(ordered)) for share in (PARTS if device.type == "cpu" else (0, 1))
        }
        parts = (ordered[start:end] for start, end in pairwise(sorted(ends)))
        return [
            tuple(
                x.to(device)
                for x in (*collate([one.question for one in part], self.vectors), Answers.of(part))
            )
            for part in parts
        ]

    def count(self, part: tuple[Any, ...]) -> dict[str, float]:
        return {"sentences": float(len(part[0].seen))}

    def arguments(self, part: tuple[Any, ...]) -> tuple[Any, ...]:
        return part

    def describe(self, loaded: list[Example]) -> str:
        return f"sentences: {', '.join(repr(one.question.long) for one in loaded[:8])}, ..."

    def validate(self, processes: Processes) -> dict[str, float]:
        """See TrainingTask: the IoU of the best box, and the share of right ones."""
        share = self.held_out[processes.rank :: processes.world]
        questions = [self.stores[s.dataset].question(s, bool(s.scene.regions)) for s in share]
        answers = answer(self.model, self.vectors, questions)
        ious = [
            box_iou(question.objects[one.best].box, sentence.box)
            for sentence, question, one in zip(share, questions, answers, strict=True)
        ]
        ious = sorted(iou for part in processes.gather(ious) for iou in part)
        return {"mean_iou": fmean(ious), "box_accuracy": fmean(iou >= MIN_IOU for iou in ious)}

    def save(self, path: Path) -> None:
        params = self.params
        config = {
            "model": params.model.model_dump(),
            "pipeline": self.own.model_dump(),
            "datasets": {name: params.datasets[name].kind for name in params.train.datasets},
            FROZEN: self.encoders,
        }
        save_chooser(path, self.model, config)
