"""The meaning of an expression, the objects of a scene that it is true of, and both as JSON.

Each judgement is True, False, or None where a viewer could not be sure. An expression is used only
if all that it says is True of its object and some of it is False of every other object, so that
nothing depends on one pixel or on a near tie.
"""

from collections.abc import Iterable
from dataclasses import asdict, dataclass
from typing import Any

import numpy as np

from losh.data.moving_shapes.scene import DIRECTIONS, Appearance, Motion, Scene, Shape

PLACES = ("left", "right", "top", "bottom")
RELATIONS = ("left", "right", "above", "below", "near", "behind", "front", "past")


@dataclass(frozen=True)
class Noun:
    """The name of an object: its shape and more of its looks; None is not mentioned."""

    shape: str
    colour: str | None = None
    size: str | None = None
    texture: str | None = None

    def fits(self, look: Appearance) -> bool:
        return all(
            getattr(self, word) in (None, getattr(look, word))
            for word in ("shape", "colour", "size", "texture")
        )


@dataclass(frozen=True)
class Relation:
    """The relation of the object to another one, the anchor."""

    kind: str
    """One of RELATIONS."""
    anchor: Noun
    anchor_motion: str | None = None
    """The anchor's motion, if it is mentioned."""


@dataclass(frozen=True)
class Meaning:
    """All that an expression says of its object; None is not mentioned."""

    noun: Noun
    motion: str | None = None
    """One of MOTIONS, or "moving": any but still."""
    place: str | None = None
    """One of PLACES, in the frame."""
    relation: Relation | None = None


def referents(scene: Scene, meaning: Meaning) -> list[Shape]:
    """Return the objects that the meaning is true of; none if there is doubt about any object."""
    verdicts = [is_true_of(scene, shape, meaning) for shape in scene.shapes]
    if None in verdicts:
        return []
    return [shape for shape, true in zip(scene.shapes, verdicts, strict=True) if true]


def is_true_of(scene: Scene, shape: Shape, meaning: Meaning) -> bool | None:
    """Whether everything said is true of the object."""
    verdicts: list[bool | None] = [meaning.noun.fits(shape.look)]
    if meaning.motion:
        verdicts.append(_moves(shape, meaning.motion))
    if meaning.place:
        verdicts.append(_lies(scene, shape, meaning.place))
    if meaning.relation:
        anchors = anchors_of(scene, meaning.relation)
        # A relation to several possible anchors has no meaning.
        verdicts.append(
            has_relation(scene, shape, meaning.relation.kind, anchors[0])
            if len(anchors) == 1
            else None
        )
    if False in verdicts:
        return False
    return None if None in verdicts else True


def matching_shapes(scene: Scene, noun: Noun) -> list[Shape]:
    """Return the objects that look as the noun says."""
    return [shape for shape in scene.shapes if noun.fits(shape.look)]


def anchors_of(scene: Scene, relation: Relation) -> list[Shape]:
    """Return the objects that the relation's anchor may be."""
    return [
        shape
        for shape in matching_shapes(scene, relation.anchor)
        if relation.anchor_motion is None or _moves(shape, relation.anchor_motion)
    ]


def _moves(shape: Shape, motion: str) -> bool:
    return shape.motion.kind != "still" if motion == "moving" else shape.motion.kind == motion


def _verdict(sure: np.ndarray, wrong: np.ndarray) -> bool | None:
    """Return True if sure in every annotated frame, False if wrong in every one."""
    if sure.all():
        return True
    return False if wrong.all() else None


def _lies(scene: Scene, shape: Shape, place: str) -> bool | None:
    """Whether the object lies on one side of the frame; the middle tenth is neither."""
    axis = 0 if place in ("left", "right") else 1
    part = shape.centres[list(scene.annotated), axis] / (scene.width, scene.height)[axis]
    if place in ("right", "bottom"):
        part = 1 - part
    return _verdict(part < 0.42, part > 0.52)


def has_relation(scene: Scene, shape: Shape, kind: str, anchor: Shape) -> bool | None:
    """Whether the object stands in a relation to the anchor."""
    if shape is anchor:
        return False
    frames = list(scene.annotated)
    ahead = anchor.centres[frames] - shape.centres[frames]  # [K, 2]
    reach = shape.radius + anchor.radius
    distance = np.linalg.norm(ahead, axis=1)
    if kind in ("left", "right", "above", "below"):
        axis = 0 if kind in ("left", "right") else 1
        along = ahead[:, axis] if kind in ("left", "above") else -ahead[:, axis]
        return _verdict(
            (along > 10 * scene.scale) & (along > 0.6 * np.abs(ahead[:, 1 - axis])), along < 0
        )
    if kind == "near":
        return _verdict(distance - reach < 5 * scene.scale, distance - reach > 18 * scene.scale)
    if kind == "past":
        return _passes(scene, shape, anchor)
    order = scene.shapes.index(shape) - scene.shapes.index(anchor)
    if (order > 0) == (kind == "behind"):
        return False
    return _verdict(distance < 0.85 * reach, distance > 1.4 * reach)


def _passes(scene: Scene, shape: Shape, anchor: Shape) -> bool | None:
    """Whether the object moves straight and comes close to an anchor that does not move with it."""
    if shape.motion.kind not in DIRECTIONS or shape.motion.kind == anchor.motion.kind:
        return False
    span = slice(scene.annotated[0], scene.annotated[-1] + 1)
    distance = np.linalg.norm(shape.centres[span] - anchor.centres[span], axis=1)
    gap = (distance - shape.radius - anchor.radius).min()
    if gap < 6 * scene.scale:
        return True
    return False if gap > 20 * scene.scale else None


DIGITS = 4
"""Decimals of lengths in px: rounding makes the bytes the same on every processor."""


@dataclass(frozen=True)
class Truth:
    """A scene with its expressions' meanings and kinds, ordered by id."""

    scene: Scene
    meanings: tuple[Meaning, ...]
    kinds: tuple[str, ...]


def truth_as_json(scene: Scene, described: Iterable[tuple[Meaning, str]]) -> dict[str, Any]:
    """Convert a scene and its expressions' (meaning, kind) to what `read_truth` reads."""
    return {
        "seed": scene.seed,
        "size": [scene.height, scene.width],
        "annotated": list(scene.annotated),
        "sway": _rounded(scene.sway),
        "shapes": [
            asdict(shape)
            | {"centres": _rounded(shape.centres)}
            | {key: round(getattr(shape, key), DIGITS) for key in ("radius", "tilt")}
            | {"motion": {"kind": shape.motion.kind}}
            for shape in scene.shapes
        ],
        "expressions": [{"kind": kind, "meaning": asdict(meaning)} for meaning, kind in described],
    }


def read_truth(values: dict[str, Any]) -> Truth:
    """Read what `truth_as_json` made. Motions have their kind alone; paths have the rest."""
    height, width = values["size"]
    scene = Scene(
        values["seed"],
        height,
        width,
        tuple(_read_shape(shape) for shape in values["shapes"]),
        tuple(values["annotated"]),
        np.array(values["sway"]),
    )
    expressions = values["expressions"]
    meanings = tuple(_read_meaning(expression["meaning"]) for expression in expressions)
    return Truth(scene, meanings, tuple(expression["kind"] for expression in expressions))


def _read_shape(values: dict[str, Any]) -> Shape:
    look, motion = Appearance(**values["look"]), Motion(**values["motion"])
    read: dict[str, Any] = {"look": look, "motion": motion, "centres": np.array(values["centres"])}
    return Shape(**values | read)


def _read_meaning(values: dict[str, Any]) -> Meaning:
    relation = values["relation"]
    if relation is not None:
        relation = Relation(**relation | {"anchor": Noun(**relation["anchor"])})
    read: dict[str, Any] = {"noun": Noun(**values["noun"]), "relation": relation}
    return Meaning(**values | read)


def _rounded(centres: np.ndarray) -> list:
    return np.round(centres, DIGITS).tolist()
