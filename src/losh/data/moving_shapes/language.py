"""Referring expressions for a scene: what to say of which object, and in which words.

Each expression is checked to be true of its object alone (losh.data.moving_shapes.truth).
"""

from dataclasses import dataclass

import numpy as np

from losh.data.moving_shapes.scene import DIRECTIONS, USUAL, Mix, Scene, Shape, sample_scene
from losh.data.moving_shapes.truth import (
    PLACES,
    RELATIONS,
    Meaning,
    Noun,
    Relation,
    anchors_of,
    has_relation,
    is_true_of,
    matching_shapes,
    referents,
)

TRIES = 24  # meanings drawn for an object and a kind before giving up
CHANCES = {"ambiguous": (0.65, 0.2, 0.45), "misleading": (0.9, 0.1, 0.2), "plain": (0.55, 0.2, 0.0)}
"""Kind -> how often an expression states a motion, a position and a relation."""
AXES = {"left": 0, "right": 0, "up": 1, "down": 1, "above": 1, "below": 1}


@dataclass(frozen=True)
class Described:
    """An expression with its truth."""

    instance: str
    text: str
    short_text: str
    """The subject and its looks alone."""
    short_text_with_position: str
    """The same, with the place in the frame where the expression names one."""
    kind: str
    """ambiguous: several objects look as it says; motion, position or relation decides.
    misleading: looks decide, but it mentions another object or an action that another one shares.
    plain: looks decide, and nothing misleads.
    """
    meaning: Meaning
    alike: tuple[str, ...]
    """Other instances that `short_text_with_position` fits too."""
    alike_subject: tuple[str, ...] = ()
    """Other instances that `short_text` fits too."""


def describe_scene(
    seed: int,
    num_frames: int,
    height: int,
    width: int,
    mix: Mix = USUAL,
    rng: np.random.Generator | None = None,
) -> tuple[Scene, list[Described]]:
    """Return the scene of a seed, and two to four expressions for it.

    `rng` draws another scene with that seed's textures.
    """
    rng = rng or np.random.default_rng((seed, 1))
    count = int(rng.integers(3, 5))  # 3.5 on average, of which the twins have two
    twins = bool(rng.random() < 3.5 / 2 * mix.ambiguous)
    misleading = mix.misleading / (1 - mix.ambiguous)  # of those that are not ambiguous
    kinds = ["misleading" if rng.random() < misleading else "plain" for _ in range(count)]
    kinds[: 2 * twins] = ["ambiguous"] * 2 * twins
    while True:
        scene = sample_scene(rng, seed, num_frames, height, width, twins, count, mix)
        described = _describe(rng, scene, kinds, mix)
        # A scene whose twins nothing distinguishes is drawn again.
        distinct = sum(d.kind == "ambiguous" for d in described) == 2 * twins
        if len(described) >= 2 and distinct:
            return scene, described


def sample_expressions(seed: int, count: int) -> list[str]:
    """Draw expressions of 96 x 128 clips of 16 frames, without rendering the clips."""
    rng = np.random.default_rng((seed, 3))
    texts: list[str] = []
    while len(texts) < count:
        texts += [described.text for described in describe_scene(seed, 16, 96, 128, rng=rng)[1]]
    return texts[:count]


def _describe(
    rng: np.random.Generator, scene: Scene, kinds: list[str], mix: Mix
) -> list[Described]:
    """Draw an expression of each kind, each for another object; ambiguous ones for the twins."""
    twins = [s for s in scene.shapes if sum(s.look == other.look for other in scene.shapes) > 1]
    others = [s for s in scene.shapes if s not in twins]
    others = [others[k] for k in rng.permutation(len(others))]
    described = []
    for kind in kinds:
        left = twins if kind == "ambiguous" else others
        if left:
            described.append(_express(rng, scene, left.pop(), kind, mix))
    return [expression for expression in described if expression is not None]


def _express(
    rng: np.random.Generator, scene: Scene, shape: Shape, wish: str, mix: Mix
) -> Described | None:
    """Return an expression for one object; None if no meaning names it alone."""
    true = [
        (kind, anchor)
        for kind in RELATIONS
        for anchor in scene.shapes
        if has_relation(scene, shape, kind, anchor) and (mix.motion_words or kind != "past")
    ]
    for kind in (wish, "plain"):
        for _ in range(TRIES):
            meaning = _sample_meaning(rng, scene, shape, kind, true, mix)
            if (
                meaning is not None
                and kind_of(scene, meaning) == kind
                and referents(scene, meaning) == [shape]
            ):
                short = Meaning(meaning.noun, place=meaning.place)
                alike = [s for s in scene.shapes if s is not shape and is_true_of(scene, s, short)]
                words, ids = put_in_words(rng, meaning), tuple(s.instance for s in alike)
                looks = [s.instance for s in matching_shapes(scene, meaning.noun) if s is not shape]
                return Described(shape.instance, *words, kind, meaning, ids, tuple(looks))
    return None


def kind_of(scene: Scene, meaning: Meaning) -> str:
    """Ambiguous, misleading or plain, from the scene's truth."""
    alike = matching_shapes(scene, meaning.noun)
    if len(alike) > 1:
        return "ambiguous"
    shared = any(s.motion.kind == meaning.motion for s in scene.shapes if s not in alike)
    return "misleading" if shared or meaning.relation is not None else "plain"


def _sample_meaning(
    rng: np.random.Generator,
    scene: Scene,
    shape: Shape,
    kind: str,
    true: list[tuple[str, Shape]],
    mix: Mix,
) -> Meaning | None:
    """Draw something to say of an object; it may be true of others too."""
    says_motion, says_place, says_relation = rng.random(3) < CHANCES[kind]
    says_motion = mix.motion_words and (says_motion or mix.distinct_motions)
    if kind == "ambiguous" and not (says_motion or says_place or says_relation):
        return None
    noun = _sample_noun(rng, shape, mix, colour=1.0, size=0.55, texture=0.55)
    relation = _sample_relation(rng, scene, shape, true, mix) if says_relation else None
    motion = None
    if relation is not None and relation.anchor_motion:
        pass  # one action a sentence: a second one would leave open whose it is
    elif relation is not None and relation.kind == "past":
        motion = shape.motion.kind if rng.random() < 0.4 else "moving"
    elif says_motion:
        motion = shape.motion.kind
        if kind == "ambiguous" and motion in DIRECTIONS and rng.random() < 0.1:
            motion = "moving"
    if relation is not None and motion in AXES and AXES[motion] == AXES.get(relation.kind):
        return None  # "moving up above the square" sounds like where it goes
    place = str(rng.choice(PLACES)) if says_place and relation is None else None
    return Meaning(noun, motion, place, relation)


def _sample_relation(
    rng: np.random.Generator, scene: Scene, shape: Shape, true: list[tuple[str, Shape]], mix: Mix
) -> Relation | None:
    """Draw a true relation of the object to an anchor that the words identify, or None."""
    kinds = sorted({kind for kind, _ in true})
    if not kinds:
        return None
    # The kind comes first: most relations are left, right, above or below.
    kind = str(rng.choice(kinds))
    anchors = [s for k, s in true if k == kind]
    anchor = anchors[int(rng.integers(len(anchors)))]
    says_motion = kind != "past" and anchor.look != shape.look and rng.random() < 0.35
    says_motion = says_motion and mix.motion_words
    noun = _sample_noun(rng, anchor, mix, colour=0.8, size=0.35, texture=0.25)
    relation = Relation(kind, noun, anchor.motion.kind if says_motion else None)
    return relation if anchors_of(scene, relation) == [anchor] else None


def _sample_noun(
    rng: np.random.Generator, shape: Shape, mix: Mix, colour: float, size: float, texture: float
) -> Noun:
    """Name an object by its shape and, with the given chances, by more."""
    look = shape.look
    says = rng.random(3) < (0.0 if look.colour in mix.unnamed_colours else colour, size, texture)
    words = zip((look.colour, look.size, look.texture), says, strict=True)
    return Noun(look.shape, *(word if is_named else None for word, is_named in words))


PATTERNS = {"striped": "stripes", "dotted": "dots", "checkered": "checks"}
MOTION_WORDS: dict[str, tuple[str, ...]] = {
    **{way: (f"moving {way}", f"going {way}") for way in ("up", "down")},
    **{way: (f"moving {way}", f"going {way}", f"moving to the {way}") for way in ("left", "right")},
    "circling": ("circling", "moving in circles", "going around in circles"),
    "bouncing": ("bouncing", "bouncing up and down", "jumping up and down"),
    "still": ("staying still", "standing still", "not moving"),
    "moving": ("moving",),
}
PLACE_WORDS: dict[str, tuple[str, ...]] = {
    "left": ("on the left", "on the left side"),
    "right": ("on the right", "on the right side"),
    "top": ("at the top",),
    "bottom": ("at the bottom",),
}
RELATION_WORDS: dict[str, tuple[str, ...]] = {
    "left": ("left of", "to the left of", "on the left of"),
    "right": ("right of", "to the right of", "on the right of"),
    "above": ("above",),
    "below": ("below", "under"),
    "near": ("next to", "near", "beside"),
    "behind": ("behind",),
    "front": ("in front of",),
    "past": ("past",),
}
LINKS = ("", "", "that is", "which is", "is")


def put_in_words(rng: np.random.Generator, meaning: Meaning) -> tuple[str, str, str]:
    """Draw one way to say it: the text and its two short forms, as in `Described`."""
    subject = _noun(rng, meaning.noun, _pick(rng, ("the", "a", "")))
    place = _pick(rng, PLACE_WORDS[meaning.place]) if meaning.place else ""
    followed = bool(meaning.place or meaning.relation)
    motion = _motion(rng, meaning.motion, followed) if meaning.motion else ""
    relation = _relation(rng, meaning.relation, bool(motion)) if meaning.relation else ""
    link = _pick(rng, LINKS)
    place_first = bool(place) and rng.random() < 0.5
    rest = _join(motion, relation) if place_first else _join(motion, place, relation)
    # No link without something after it.
    text = _join(subject, place if place_first else "", link if rest else "", rest)
    return text, subject, _join(subject, place)


def _motion(rng: np.random.Generator, motion: str, followed: bool) -> str:
    # "not moving above the square" would deny the relation too.
    words = MOTION_WORDS[motion]
    return _pick(rng, [word for word in words if not (followed and word.startswith("not "))])


def _relation(rng: np.random.Generator, relation: Relation, after_motion: bool) -> str:
    words = RELATION_WORDS[relation.kind]
    if after_motion and relation.kind in ("left", "right"):
        # "moving left of" and "moving to the left of" would be directions.
        words = tuple(word for word in words if word.startswith("on "))
    anchor = _noun(rng, relation.anchor, "the")
    text = _join(_pick(rng, words), anchor)
    if relation.anchor_motion is None:
        return text
    link = _pick(rng, ("", "that is"))
    return _join(text, link, _pick(rng, MOTION_WORDS[relation.anchor_motion]))


def _noun(rng: np.random.Generator, noun: Noun, article: str) -> str:
    size = _pick(rng, ("large", "large", "big")) if noun.size == "large" else noun.size or ""
    texture, colour, after = noun.texture or "", noun.colour or "", ""
    if texture in PATTERNS and rng.random() < 0.2:
        texture, after = "", f"with {PATTERNS[texture]}"
    looks = (texture, colour) if rng.random() < 0.3 else (colour, texture)
    return _join(article, size, *looks, noun.shape, after)


def _pick(rng: np.random.Generator, words: tuple[str, ...] | list[str]) -> str:
    return words[int(rng.integers(len(words)))]


def _join(*parts: str) -> str:
    return " ".join(part for part in parts if part)
