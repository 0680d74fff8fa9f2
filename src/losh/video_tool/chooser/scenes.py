"""Scenes: pictures as lists of objects, which the stage compute_features caches for the chooser."""

import gzip
import hashlib
import json
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

import numpy as np
from safetensors import SafetensorError
from safetensors.numpy import load_file

from losh.core.media.masks import box_iou
from losh.core.runtime.files import read_json
from losh.core.runtime.hashes import fingerprint
from losh.data.clips.samples import read_expressions
from losh.errors import UserError
from losh.networks.pretrained.frozen.store import SCENES
from losh.video_tool.chooser.appearance import PROBES, Appearance, colours_of, cues_of, sex_of
from losh.video_tool.chooser.inputs import Box, Object, Question, read
from losh.video_tool.words.classes import names_class

VECTORS = "scenes.safetensors"
MIN_IOU = 0.5
"""IoU with the true box from which a box is right."""
TRIES = 10
MOST_TRUE = 24
"""True boxes of a scene among which a scored sentence chooses."""


@dataclass(frozen=True, slots=True, eq=False)
class Scene:
    """A picture's true objects and, if it was looked at, the detected ones."""

    name: str
    held_out: bool
    """Whether any dataset scores it."""
    truth: dict[str, tuple[str, Box]]
    """Instance -> class and box, the largest first."""
    regions: list[dict[str, Any]] | None
    """Each has `label`, `confidence`, `box` (of its mask), `area`, `colours`, and the `row` of its
    embeddings."""

    def is_detected(self, box: Box) -> bool:
        """Whether a detection is right for a true box."""
        return any(box_iou(one["box"], box) >= MIN_IOU for one in self.regions or ())


@dataclass(frozen=True, slots=True)
class Sentence:
    """A human sentence about one object of a scene."""

    scene: Scene
    dataset: str
    split: str
    id: str
    instance: str
    long: str
    short: str
    alike: tuple[str, ...]
    """Other instances that the short text fits."""

    @property
    def label(self) -> str:
        """The class of its object."""
        return self.scene.truth[self.instance][0]

    @property
    def box(self) -> Box:
        """The true box of its object."""
        return self.scene.truth[self.instance][1]


class SceneStore:
    """The scenes and sentences of one dataset in data/.

    Args:
        for_training: know only the captions and words of scenes that no dataset scores.

    Raises:
        UserError: the stage has not run, or its files are damaged.
    """

    def __init__(self, root: Path, name: str, for_training: bool = False) -> None:
        folder, again = root / "features" / name, f"dvc repro -f -s compute_features@{name}"
        self.recipe: dict[str, Any] = read_json(folder / "index.json", again)["recipes"]
        try:
            table = json.loads(gzip.decompress((folder / SCENES).read_bytes()))
            vectors = load_file(folder / VECTORS)
        except PermissionError:
            raise
        except OSError, EOFError, ValueError, SafetensorError:
            raise UserError(f"{folder} holds no readable scenes", f"Run `{again}`") from None
        self.regions = vectors["regions"]
        self.captions = dict(zip(table["captions"], vectors["captions"], strict=True))
        self.words = dict(zip(table["words"], vectors["words"].astype(np.float32), strict=True))
        if for_training and (own := table.get("training")):
            self.captions = {text: self.captions[text] for text in own["captions"]}
            self.words = {word: self.words[word] for word in own["words"]}
        self.probes = np.stack([self.embed(text) for text in PROBES])
        scenes = {
            key: Scene(
                key,
                row["held_out"],
                {instance: (label, tuple(box)) for instance, label, box in row["objects"]},
                row.get("regions"),
            )
            for key, row in table["scenes"].items()
        }
        rows = read_expressions(root / "short_text" / f"{name}.csv")
        columns = ["video", "split", "expression_id", "instance", "text", "short_text", "alike"]
        self.sentences = [
            Sentence(scenes[video], name, split, key, instance, long, short, tuple(alike.split()))
            for video, split, key, instance, long, short, alike in rows[columns].to_numpy().tolist()
            if instance in scenes[video].truth
        ]

    def digest(self) -> str:
        """Digest its captions, its words and the scenes that no dataset scores."""
        scenes = {one.scene.name: one.scene for one in self.sentences if not one.scene.held_out}
        vectors, described = [*self.captions.values(), *self.words.values()], []
        for name, scene in scenes.items():
            regions = scene.regions and [one | {"row": None} for one in scene.regions]
            described.append((name, [*scene.truth.items()], regions))
            vectors += [self.regions[one["row"]] for one in scene.regions or ()]
        numbers = hashlib.sha256(b"".join(one.tobytes() for one in vectors)).hexdigest()
        return fingerprint(described, [*self.captions], [*self.words], numbers)

    def embed(self, caption: str) -> np.ndarray:
        """Return SigLIP's unit vector of a cached caption, float32 [C]."""
        return self.captions[caption].astype(np.float32)

    def question(self, sentence: Sentence, detected: bool) -> Question:
        """Ask a sentence of its scene's detections, or of its true boxes without any pixels."""
        if detected:
            return self.on_detections(sentence.scene, sentence.long, sentence.short, self)
        objects = true_objects(sentence.scene, MOST_TRUE)
        return Question(sentence.long, sentence.short, list(objects.values()))

    def on_detections(self, scene: Scene, long: str, short: str, texts: SceneStore) -> Question:
        """Ask a sentence that `texts` has cached of the detections of a scene that has some."""
        assert scene.regions
        views = self.regions[[one["row"] for one in scene.regions]].astype(np.float32)
        appearance = Appearance(
            [one["label"] for one in scene.regions],
            views[:, 0],
            views[:, 1],
            np.array([one["colours"] for one in scene.regions]),
        )
        cues = np.hstack(
            [cues_of(appearance, text, texts.embed, self.probes) for text in (long, short)]
        )
        objects = [
            Object(one["label"], tuple(one["box"]), one["confidence"], cues=tuple(own))
            for one, own in zip(scene.regions, cues.tolist(), strict=True)
        ]
        return Question(long, short, objects, seen=True)


def negative_sentence(
    sentence: Sentence, pool: list[Sentence], rng: Random, look_alike: bool
) -> Sentence | None:
    """Find another scene's sentence that fits nothing in this one's; None if that fails.

    Args:
        look_alike: of the same class, with another colour or sex than this sentence names.
    """
    labels = [label for label, _ in sentence.scene.truth.values()]
    kind, own = sentence.label, read(sentence.long).words
    for other in rng.choices(pool, k=TRIES * (5 if look_alike else 1)):
        label, reading = other.label, read(other.short)
        if not look_alike and label not in labels and names_class(reading.nouns, label):
            return other
        if look_alike and label == kind and labels.count(kind) <= 3:
            colours = {*colours_of(reading.words)}
            if colours and colours_of(own) and colours.isdisjoint(colours_of(own)):
                return other
            if sex_of(own) * sex_of(reading.words) < 0 and labels.count(kind) <= 2:
                return other
    return None


def true_objects(scene: Scene, most: int) -> dict[str, Object]:
    """Return a scene's largest true objects by instance."""
    return {key: Object(*one) for key, one in list(scene.truth.items())[:most]}


def box_area(box: Box) -> float:
    """Return a box's share of the frame."""
    return max(box[2] - box[0], 0) * max(box[3] - box[1], 0)
