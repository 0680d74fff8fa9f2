"""A training example, and changes that make true boxes resemble what detectors find in a video."""

from dataclasses import dataclass, field, replace
from random import Random

from losh.video_tool.chooser.inputs import UNLABELLED, Box, Motion, Object, Question, read
from losh.video_tool.chooser.kinds import CONFIDENT
from losh.video_tool.chooser.scenes import box_area
from losh.video_tool.chooser.vocabulary import PARTS
from losh.video_tool.words.classes import names_class
from losh.video_tool.words.noun_phrases import WORN_OR_CARRIED, head_noun
from losh.video_tool.words.wording import heading_of, is_still

STEPS = {"left": (-1, 0), "right": (1, 0), "up": (0, -1), "down": (0, 1)}
WAYS = (*STEPS, "left", "right", "towards", "away", "active", "active")
"""How an object may move."""
TORSO = next(iter(PARTS))


@dataclass(slots=True)
class Example:
    """A question with its answer."""

    question: Question
    right: list[Object]
    """Any one of them is right, or with `several` all together. Empty if nothing fits."""
    several: bool = False
    alike: list[Object] = field(default_factory=list)
    """Other objects that the short text fits."""

    @property
    def objects(self) -> list[Object]:
        """The question's objects."""
        return self.question.objects


def zoom_out(objects: list[Object], rng: Random) -> None:
    """Shrink a scene: RefCOCO's objects are large, and a video's often are not."""
    scale = rng.uniform(0.3, 1)
    x, y = (rng.triangular(0, 1 - scale) for _ in range(2))
    for one in objects:
        one.box = inside((x, y, x + scale, y + scale), one.box)


def is_small(one: Object) -> bool:
    """Whether an object is of a size at which detectors and SigLIP begin to doubt."""
    return box_area(one.box) < 0.02


def shrink(objects: list[Object], rng: Random) -> None:
    """Shrink objects where they are, all alike: people rarely described a small one for RefCOCO."""
    half = rng.uniform(0.08, 0.35)
    for one in objects:
        one.box = inside(one.box, (0.5 - half, 0.5 - half, 0.5 + half, 0.5 + half))


def mosaic(example: Example, others: list[Object], rng: Random) -> None:
    """Give a scene one half of the frame, and another scene's objects the other half."""
    halves = rng.sample([(0.0, 0.0, 0.5, 1.0), (0.5, 0.0, 1.0, 1.0)], 2)
    for objects, half in zip((example.objects, others), halves, strict=True):
        for one in objects:
            one.box = inside(half, one.box)
    example.objects.extend(others)


def inside(outer: Box, shares: Box) -> Box:
    """Return the box that lies at these shares of another."""
    left, top, right, bottom = outer
    width, height = right - left, bottom - top
    a, b, c, d = shares
    return left + a * width, top + b * height, left + c * width, top + d * height


def jittered(box: Box, rng: Random, amount: float) -> Box:
    """Move each edge by up to a share of the box's size, within the frame."""
    a, b, c, d = (edge + amount * (2 * rng.random() - 1) for edge in (0, 0, 1, 1))
    left, top, right, bottom = inside(box, (a, b, c, d))
    return max(left, 0), max(top, 0), min(right, 1), min(bottom, 1)


def add_detector_noise(example: Example, rng: Random, labels: list[str], exact: bool) -> None:
    """Disturb boxes and confidences, and add false detections.

    Args:
        labels: the classes that an object may be mistaken for.
        exact: the sentence counts objects, so none is lost or mistaken.
    """
    objects = example.objects
    if not exact:
        objects[:] = [one for one in objects if one in example.right or rng.random() > 0.06]
        objects[:] = objects or [Object(UNLABELLED, (0.2, 0.2, 0.8, 0.8), 0)]
    for one in objects:
        one.box = jittered(one.box, rng, 0.06)
        if one.confidence:
            doubt = 0.25 if is_small(one) and not example.several else 0.04
            one.confidence = max(0.3, 1 - rng.expovariate(1 / doubt) * rng.random())
        if not exact and one.confidence and rng.random() < 0.08:
            one.confidence = rng.uniform(0.3, 1)
            one.label = rng.choice(labels) if rng.random() < 0.4 else one.label
    for _ in range(rng.choice((0, 0, 1, 1, 2, 3))):
        source = rng.choice(objects + example.right)
        label = source.label if source.confidence and rng.random() < 0.6 else rng.choice(labels)
        confidence = rng.uniform(0.3, 0.7 if exact else 0.85) * (source.confidence or 1)
        objects.append(Object(label, false_box(source, objects, rng), confidence))


def false_box(source: Object, objects: list[Object], rng: Random) -> Box:
    """Return what a detector may mistake for an object: a part, a merger, or something else."""
    draw, other = rng.random(), rng.choice(objects)
    if draw < 0.5:
        x, y = rng.uniform(0, 0.5), rng.uniform(0, 0.5)
        return inside(source.box, (x, y, x + rng.uniform(0.2, 0.5), y + rng.uniform(0.2, 0.5)))
    if draw < 0.75 and other is not source:
        left, top, right, bottom = zip(source.box, other.box, strict=True)
        return min(left), min(top), max(right), max(bottom)
    return elsewhere(source.box, rng, rng.uniform(0.5, 2.5))


def elsewhere(box: Box, rng: Random, scale: float) -> Box:
    """Return a scaled box at a random place."""
    width, height = (min(scale * (box[i + 2] - box[i]), 1) for i in (0, 1))
    x, y = rng.uniform(0, 1 - width), rng.uniform(0, 1 - height)
    return x, y, x + width, y + height


def add_phrase_detections(example: Example, rng: Random) -> None:
    """Add what the phrase detector would find, if a sentence names no sure object's class.

    In "red shirt" it finds shirts, though the person is meant.
    """
    question, objects = example.question, example.objects
    nouns = read(question.long).nouns
    if not nouns or any(names_class(nouns, o.label) and o.confidence >= CONFIDENT for o in objects):
        return
    question.searched, noun = True, head_noun(nouns[0])
    kind = example.right[0].label if example.right else None
    is_part = kind == "person" and noun in WORN_OR_CARRIED
    strength = rng.uniform(0.2, 1) ** 0.3 if kind else rng.uniform(0.1, 1) ** 0.6
    is_missed = kind != "person" and rng.random() < 0.4  # by the class detector
    for one in dict.fromkeys(objects[:6] + example.right):
        own = one.label == kind
        if own and is_missed:
            one.label, one.confidence, one.found = noun, 0, strength * rng.uniform(0.6, 1)
        elif rng.random() < (0.7 if own and not is_part else 0.15):
            one.found = strength * (rng.uniform(0.5, 1) if own else rng.uniform(0.1, 0.7))
        if own and is_part and rng.random() < 0.7:
            box = jittered(inside(one.box, TORSO), rng, 0.2)
            objects.append(Object(noun, box, 0, strength * rng.uniform(0.2, 1), cues=one.cues))
        elif rng.random() < 0.2:
            found = strength * rng.uniform(0.35, 1) ** 2
            objects.append(Object(noun, false_box(one, objects, rng), 0, found, cues=one.cues))


def corrupt_labels(example: Example, rng: Random, labels: list[str]) -> None:
    """Mistake the class of the right objects, or of any, as if no detector knew it."""
    kind = (example.right or example.objects)[0].label
    other = rng.choice((UNLABELLED, rng.choice(labels)))
    for one in example.objects:
        if one.label == kind:
            one.label, one.confidence = other, 0 if other == UNLABELLED else one.confidence
    example.question.searched = bool(read(example.question.long).nouns)


def add_motion(example: Example, rng: Random, ways: dict[Object, str] | None = None) -> None:
    """Turn a picture into a video, in which the right objects tend to move and to last.

    Args:
        ways: how some objects move, by `WAYS` or `still`. None: as the sentence says outright.
    """
    if ways is None:
        text = example.question.long
        stated = "still" if is_still(text) else {1: "right", -1: "left", 0: ""}[heading_of(text)]
        ways = {one: stated for one in example.right if stated}
    for one in example.objects:
        moves = rng.random() < (0.75 if one in example.right else 0.35)
        one.motion = _motion(ways.get(one) or (rng.choice(WAYS) if moves else "still"), rng)
        lasts = one in example.right or one in ways
        if rng.random() < (0.3 if lasts else 0.5) or 0 < one.confidence < 0.6:
            one.motion = _seen(one.motion, rng.triangular(0.1, 0.9, 0.1 if lasts else 0.8))
    followed = rng.choice(example.right or example.objects).motion.across
    pan = rng.choice((0, 0, 0, rng.gauss(0, 0.1), followed * rng.uniform(0.6, 1.1)))
    for one in example.objects:
        one.motion = _seen(one.motion._replace(across=one.motion.across - pan), one.motion.absence)
    sources = [*example.objects, *example.right * 2]
    for source in rng.choices(sources, k=rng.choice((0, 0, 1, 1, 2, 3))):
        # A detection that was not associated with the others. It has the cues of its source.
        is_whole = example.several or rng.random() < 0.4
        box = jittered(source.box, rng, 0.4) if is_whole else false_box(source, sources, rng)
        motion = _seen(source.motion, rng.uniform(0.6, 0.9))
        cues = tuple(cue and cue + rng.gauss(0, 0.2) for cue in source.cues)
        example.objects.append(replace(source, box=box, motion=motion, cues=cues))
        if example.several and source in example.right:
            example.right.append(example.objects[-1])


def add_video_noise(example: Example, rng: Random) -> None:
    """Blur the places of a scene in motion, smooth its cues, and add bystanders.

    People name an object's place at one moment, and the network gets its mean place. They also
    overlook the small figures that stand around an action. And a mean over frames makes up for an
    unlucky view of the right object.
    """
    best = [*map(max, zip(*(one.cues for one in example.objects), strict=True))]
    for one in () if read(example.question.long).flag("negated") else example.right:
        one.cues = tuple(x + 0.4 * (top - x) for x, top in zip(one.cues, best, strict=True))
    for one in example.objects:
        left, top, right, bottom = one.box
        shift = min(max(rng.gauss(0, 0.08 * one.motion.log_speed), -left), 1 - right)
        one.box = left + shift, top, right + shift, bottom
    others = [one for one in example.objects if one not in example.right]
    for one in example.right[:1] * rng.choice((0, 0, 1, 2)):
        alike = [other for other in others if other.label == one.label] or [one]
        box, cues = elsewhere(one.box, rng, rng.uniform(0.3, 0.7)), rng.choice(alike).cues
        example.objects.append(replace(one, box=box, motion=_motion("still", rng), cues=cues))


def _seen(motion: Motion, absence: float) -> Motion:
    """Set an absence. What is seen in one key frame of five has no path."""
    path = {"across": 0.0, "down": 0.0, "growth": 0.0} if absence > 0.7 else {}
    return motion._replace(absence=absence, **path)


def _motion(way: str, rng: Random) -> Motion:
    if way == "still":
        log_speed, direction = rng.uniform(0.02, 0.7), rng.gauss(0, 0.12)
        across, down = rng.gauss(0, 0.015), rng.gauss(0, 0.015)
        return Motion(0, log_speed, direction, across, down, rng.gauss(0, 0.04))
    (x, y), distance = STEPS.get(way, (0, 0)), rng.uniform(0.2, 0.8) ** 2
    growth = {"towards": 1, "away": -1}.get(way, 0) * rng.uniform(0.1, 0.9) + rng.gauss(0, 0.12)
    direction = x * rng.uniform(0.3, 0.9) + rng.gauss(0, 0.1 if x else 0.25)
    across, down = x * distance + rng.gauss(0, 0.04), y * distance / 2 + rng.gauss(0, 0.04)
    return Motion(0, rng.uniform(0.5, 2.6), direction, across, down + growth / 8, growth)
