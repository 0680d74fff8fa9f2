"""Random scenes of moving shapes: how each object looks, moves and lies relative to the others."""

from dataclasses import astuple, dataclass, replace

import numpy as np

COLOURS: dict[str, tuple[int, int, int]] = {
    "red": (214, 40, 45),
    "green": (40, 158, 62),
    "blue": (42, 98, 224),
    "yellow": (247, 208, 40),
    "purple": (146, 62, 190),
    "orange": (243, 128, 24),
}
"""Name -> RGB of the base colour. Backgrounds are greyish: a colour word never names one."""
SHAPES = ("circle", "square", "triangle", "star")
TEXTURES = ("plain", "striped", "dotted", "checkered")
RADII = {"small": (12.0, 13.5), "large": (18.0, 20.5)}
"""Size word -> range of the radius in px of a disc of equal area, in a frame of 96 x 128."""
DIRECTIONS = {"left": (-1, 0), "right": (1, 0), "up": (0, -1), "down": (0, 1)}
MOTIONS = dict.fromkeys(DIRECTIONS, 0.15) | {"circling": 0.13, "bouncing": 0.13, "still": 0.14}
"""Name -> how often it is drawn."""
REFERENCE = (96, 128)  # height and width of scale 1
REACH = 1.45  # the farthest point of any shape from its centre, in radii


@dataclass(frozen=True)
class Mix:
    """What the objects and expressions of a clip are like."""

    ambiguous: float = 0.33
    """Probability that an expression is `ambiguous`, see `language.Described.kind`."""
    misleading: float = 0.33
    """Probability that it is `misleading`; otherwise it is `plain`."""
    distinct_motions: bool = False
    """Whether no two objects move alike, and every expression names its object's motion: a
    shortcut, since the motion alone then finds the object."""
    colours: tuple[str, ...] = tuple(COLOURS)
    """Colours that objects may have; at least two."""
    unnamed_colours: tuple[str, ...] = ()
    """Colours that no expression names."""
    recoloured: float = 0.0
    """Probability that an object looks like an earlier one but for its colour."""
    motion_words: bool = True
    """Whether expressions name motions."""


USUAL = Mix()


@dataclass(frozen=True)
class Appearance:
    """The words that describe how an object looks."""

    colour: str
    shape: str
    size: str
    texture: str


@dataclass(frozen=True)
class Motion:
    """A motion with its sizes; lengths in px of the clip."""

    kind: str
    """One of MOTIONS."""
    speed: float = 0.0
    """left, right, up, down: px a frame."""
    amplitude: float = 0.0
    """circling: the circle's radius; bouncing: the jump's height."""
    period: float = 1.0
    """circling, bouncing: frames a turn, or a jump; negative circles the other way."""
    phase: float = 0.0
    """circling, bouncing: part of the period at time 0; 0 to 1."""

    def offsets(self, times: np.ndarray) -> np.ndarray:
        """Return offsets [K, 2] (x, y) of the centre from its home at times [K].

        Times are in frames; 0 is the clip's middle.
        """
        if self.kind in DIRECTIONS:
            return self.speed * times[:, None] * np.array(DIRECTIONS[self.kind], float)
        turn = times / self.period + self.phase
        x, y = np.zeros((2, len(times)))
        if self.kind == "circling":
            x, y = np.cos(2 * np.pi * turn), np.sin(2 * np.pi * turn)
        elif self.kind == "bouncing":
            part = turn % 1.0
            y = 0.5 - 4 * part * (1 - part)
        return self.amplitude * np.stack([x, y], axis=1)


@dataclass(frozen=True)
class Shape:
    """One object of a scene. The last object of a scene lies over all others."""

    instance: str
    """Its id in the annotations; "0", "1", ..."""
    look: Appearance
    motion: Motion
    radius: float
    """px, of a disc of about the same area."""
    tilt: float
    """radians; constant."""
    centres: np.ndarray
    """float64 [T, 2] (x, y) in px; whole numbers are the centres of pixels."""


@dataclass(frozen=True)
class Scene:
    """All that a clip shows, before it is drawn."""

    seed: int
    height: int
    width: int
    shapes: tuple[Shape, ...]
    """From the farthest to the nearest."""
    annotated: tuple[int, ...]
    """0-based frames with masks."""
    sway: np.ndarray
    """float64 [T, 2]: where the background's origin lies in each frame, in px."""

    @property
    def num_frames(self) -> int:
        return len(self.sway)

    @property
    def scale(self) -> float:
        """Lengths relative to a frame of 96 x 128."""
        return min(self.height / REFERENCE[0], self.width / REFERENCE[1])


def sample_scene(
    rng: np.random.Generator,
    seed: int,
    num_frames: int,
    height: int,
    width: int,
    twins: bool = False,
    least: int = 3,
    mix: Mix = USUAL,
) -> Scene:
    """Draw a scene; `seed` is kept for its textures.

    Args:
        twins: two objects look exactly alike.
        least: how many objects the scene has at least, unless it becomes too crowded.
    """
    annotated = _sample_annotated(rng, num_frames)
    empty = Scene(seed, height, width, (), annotated, np.zeros((num_frames, 2)))
    attempts = 0
    shapes = None
    while shapes is None:
        # A scene that is too crowded is drawn again, after some attempts with fewer objects.
        count = max(least, int(rng.choice((3, 4, 5), p=(0.35, 0.45, 0.2))))
        count = max(2, count - attempts // 20)
        looks = _sample_looks(rng, count, twins, mix)
        kinds = _sample_kinds(rng, count, twins, mix.distinct_motions)
        shapes = _sample_shapes(rng, empty, looks, kinds, twins)
        attempts += 1
    return replace(empty, shapes=tuple(shapes), sway=_sample_sway(rng, num_frames, empty.scale))


def _sample_annotated(rng: np.random.Generator, num_frames: int) -> tuple[int, ...]:
    """Draw three frames around the middle, three to five apart if the clip is long enough."""
    step = min(4, num_frames // 4)
    middle = num_frames // 2
    early, late = (int(rng.integers(-1, 2)) if step == 4 else 0 for _ in range(2))
    return (middle - step + early, middle, middle + step + late)


def _sample_sway(rng: np.random.Generator, num_frames: int, scale: float) -> np.ndarray:
    """Draw a slow drift of the background, as of a hand-held camera; in half of the clips."""
    if rng.random() < 0.5:
        return np.zeros((num_frames, 2))
    # A swing, not a straight drift: long clips would need an endless background.
    reach = scale * rng.uniform(3.0, 8.0, size=2)
    speed = scale * rng.uniform(0.15, 0.6, size=2)
    times = np.arange(num_frames)[:, None]
    return reach * np.sin(times * speed / reach + rng.uniform(0, 2 * np.pi, size=2))


def _sample_shapes(
    rng: np.random.Generator, scene: Scene, looks: list[Appearance], kinds: list[str], twins: bool
) -> list[Shape] | None:
    """Draw and place the objects of an empty scene; None if one of them does not fit."""
    scale, annotated = scene.scale, scene.annotated
    placed: list[Shape] = []
    for look, kind in zip(looks, kinds, strict=True):
        # Twins have the same size and tilt: only motion and position distinguish them.
        first = placed[0] if twins and len(placed) == 1 else None
        radius = first.radius if first else scale * rng.uniform(*RADII[look.size])
        motion = _sample_motion(rng, kind, scale)
        centres = _place(rng, scene, motion, radius, placed)
        if centres is None:
            return None
        tilt = first.tilt if first else rng.uniform(-0.2, 0.2)
        placed.append(Shape(str(len(placed)), look, motion, radius, tilt, centres))
    # Neither the id nor the depth distinguishes the twins.
    names, order = rng.permutation(len(looks)), rng.permutation(len(looks))
    shapes = [replace(placed[k], instance=str(names[k])) for k in order]
    visible = (_visible_part(shape, shapes[k + 1 :], annotated) for k, shape in enumerate(shapes))
    return shapes if all(part > 0.5 for part in visible) else None


def _sample_looks(rng: np.random.Generator, count: int, twins: bool, mix: Mix) -> list[Appearance]:
    """Draw the looks of a clip's objects.

    All but the `recoloured` share two colours, so that colour alone seldom decides. Objects of one
    colour differ in at least two words, so that the difference is easy to see. With `twins` the
    first two look alike.
    """

    def sample(colour: str) -> Appearance:
        # str(): numpy's own strings would leak into JSON and comparisons.
        words = (str(rng.choice(words)) for words in (SHAPES, tuple(RADII), TEXTURES))
        return Appearance(colour, *words)

    def differences(a: Appearance, b: Appearance) -> int:
        return sum(x != y for x, y in zip(astuple(a), astuple(b), strict=True))

    main, other = (str(c) for c in rng.choice(mix.colours, size=2, replace=False))
    looks = [sample(main)]
    if twins:
        looks.append(looks[0])
    while len(looks) < count:
        if mix.recoloured and rng.random() < mix.recoloured:  # no draw at 0: clips stay the same
            model = looks[int(rng.integers(len(looks)))]
            drawn = replace(model, colour=str(rng.choice(mix.colours)))
        else:
            drawn = sample(main if rng.random() < 0.8 else other)
        if all(drawn.colour != look.colour or differences(drawn, look) >= 2 for look in looks):
            looks.append(drawn)
    return looks


def _sample_kinds(rng: np.random.Generator, count: int, twins: bool, own: bool) -> list[str]:
    """Draw kinds of motion: one for each object (`own`), or three that they share.

    Twins then differ in theirs three times out of four.
    """
    chances = tuple(MOTIONS.values())
    kinds = [str(kind) for kind in rng.choice(tuple(MOTIONS), count, replace=False, p=chances)]
    if own:
        return kinds
    shared = [kinds[int(k)] for k in rng.integers(min(3, count), size=count)]
    if twins:
        shared[:2] = kinds[0], kinds[0 if rng.random() < 0.25 else 1]
    return shared


def _sample_motion(rng: np.random.Generator, kind: str, scale: float) -> Motion:
    """Draw a motion's sizes. `scale` is 1 for a frame of 96 x 128.

    All but `still` move at least 1.5 px a frame on average at scale 1. Circles and jumps differ
    visibly from straight motion within six frames.
    """
    if kind in DIRECTIONS:
        return Motion(kind, speed=scale * rng.uniform(1.6, 2.5))
    if kind == "circling":
        sense = 1 if rng.random() < 0.5 else -1
        radius, period = scale * rng.uniform(5.5, 7.5), sense * rng.uniform(9.5, 13.0)
        return Motion(kind, amplitude=radius, period=period, phase=rng.random())
    if kind == "bouncing":
        height, period = scale * rng.uniform(10.5, 13.0), rng.uniform(6.5, 7.8)
        return Motion(kind, amplitude=height, period=period, phase=rng.random())
    return Motion("still")


def _place(
    rng: np.random.Generator, scene: Scene, motion: Motion, radius: float, placed: list[Shape]
) -> np.ndarray | None:
    """Draw the centres [T, 2] of an object that hides no other and is not hidden.

    In all annotated frames it lies inside the frame. None if no drawn home allows that. An object
    that leaves the frame enters again at the opposite side, so that long clips keep their motion.
    """
    size = np.array([scene.width, scene.height])
    homes = rng.uniform(radius, size - radius, size=(40, 2))
    crowd = rng.random() < 0.5
    frames = list(scene.annotated)
    offsets = motion.offsets(np.arange(scene.num_frames) - (scene.num_frames - 1) / 2)
    spots = homes[:, None] + offsets[frames]  # [homes, K, 2]
    edge = 1.08 * radius
    inside = ((spots > edge - 0.5) & (spots < size - edge - 0.5)).all(axis=(1, 2))
    nearest = np.full(len(homes), np.inf)
    for other in placed:
        # Distance in sums of radii: 1 touches; at 0.66 a small object is half hidden.
        distance = np.linalg.norm(spots - other.centres[frames], axis=2) / (radius + other.radius)
        nearest = np.minimum(nearest, distance.min(axis=1))
    fits = np.flatnonzero(inside & (nearest > 0.66))
    if not len(fits):
        return None
    # Half of the objects take the closest home, so that objects do occlude each other.
    centres = homes[fits[np.argmin(nearest[fits])] if crowd else fits[0]] + offsets
    if motion.kind in DIRECTIONS:
        margin = 2 * REACH * radius
        centres = (centres + margin) % (size + 2 * margin) - margin
    return centres


def _visible_part(shape: Shape, nearer: list[Shape], annotated: tuple[int, ...]) -> float:
    """Return the visible part of the object's disc, 0 to 1: the least of the annotated frames."""
    grid = np.linspace(-1, 1, 11)
    points = np.stack(np.meshgrid(grid, grid), axis=-1).reshape(-1, 2)
    points = shape.radius * points[np.linalg.norm(points, axis=1) <= 1]
    frames = list(annotated)
    spots = shape.centres[frames][:, None] + points  # [K, points, 2]
    free = np.ones(spots.shape[:2], bool)
    for other in nearer:
        free &= np.linalg.norm(spots - other.centres[frames][:, None], axis=2) > other.radius
    return float(free.mean(axis=1).min())
