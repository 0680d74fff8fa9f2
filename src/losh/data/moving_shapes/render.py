"""Rendering of a scene: frames, exact masks and exact flow.

Textures are drawn at twice the clip's resolution and band-limited, so that sub-pixel motion is
exact.
"""

from dataclasses import dataclass, replace

import cv2
import numpy as np

from losh.data.moving_shapes.language import Described, describe_scene
from losh.data.moving_shapes.scene import COLOURS, REACH, USUAL, Mix, Scene, Shape

OVERSAMPLING = 2  # texture pixels per clip pixel, along each axis
DRAWN = 4  # the same of outlines, before they are reduced to OVERSAMPLING
OUTLINES = {
    "circle": (np.ones(180), 0.0, 1.0),
    "square": (np.ones(4), np.pi / 4, 1.0),
    "triangle": (np.ones(3), -np.pi / 2, 0.78),
    "star": (np.array([1.0, 0.56] * 5), -np.pi / 2, 0.84),
}
"""Shape -> its corners' distances from the centre, at equal angles; the first corner's angle; area.

The area is relative to a disc of the nominal radius; pointed shapes would otherwise reach too far.
"""


@dataclass(frozen=True)
class RenderedClip:
    """A clip with its truth."""

    frames: np.ndarray
    """uint8 [T, H, W, 3] RGB."""
    masks: np.ndarray
    """bool [T, n, H, W]: the visible part of each of the scene's shapes; they do not overlap."""
    flow_forward: np.ndarray
    """float32 [T - 1, 2, H, W] in px, u right and v down: from frame t to t + 1, the motion of what
    is visible at each pixel of frame t.
    """
    flow_backward: np.ndarray
    """float32 [T - 1, 2, H, W]: from frame t + 1 to t, on the pixels of frame t + 1."""
    scene: Scene
    expressions: list[Described]
    """At most one per object."""


def render_clip(
    seed: int, num_frames: int, height: int, width: int, mix: Mix = USUAL
) -> RenderedClip:
    """Draw the clip of a seed; `num_frames` is at least 4.

    The same arguments give the same clip. The dataset's seeds begin at 1,000,000
    (`generate.clip_seed`); smaller ones are free for training other models.
    """
    scene, expressions = describe_scene(seed, num_frames, height, width, mix)
    frames, owners = draw(scene)
    count = len(scene.shapes)
    masks = owners[:, None] == np.arange(count)[None, :, None, None]
    paths = _paths(scene)
    steps = paths[:, 1:] - paths[:, :-1]
    times = np.arange(scene.num_frames - 1)[:, None, None]
    forward, backward = steps[owners[:-1], times], -steps[owners[1:], times]  # [T - 1, H, W, 2]
    forward, backward = np.moveaxis(forward, -1, 1), np.moveaxis(backward, -1, 1)
    return RenderedClip(frames, masks, forward, backward, scene, expressions)


def flow_between(scene: Scene, source: int, target: int) -> tuple[np.ndarray, np.ndarray]:
    """Return the exact flow between any two frames, and where `source` shows an object.

    The flow is float32 [H, W, 2] in px, u right and v down; the objects are bool [H, W].
    """
    shapes = tuple(replace(shape, centres=shape.centres[[source]]) for shape in scene.shapes)
    (owners,) = draw(replace(scene, shapes=shapes, sway=scene.sway[[source]]))[1]
    paths = _paths(scene)
    return (paths[:, target] - paths[:, source])[owners], owners < len(shapes)


def _paths(scene: Scene) -> np.ndarray:
    """float32 [n + 1, T, 2]: the path of each index that `draw` gives, the background's last."""
    return np.stack([*(shape.centres for shape in scene.shapes), scene.sway]).astype(np.float32)


def draw(scene: Scene) -> tuple[np.ndarray, np.ndarray]:
    """Draw all frames, uint8 [T, H, W, 3], and the visible object's index, int [T, H, W].

    The background has the index n, the number of objects.
    """
    rng = np.random.default_rng((scene.seed, 2))
    size = (scene.height, scene.width)
    pad = int(np.ceil(np.abs(scene.sway).max())) + 3
    height, width = (OVERSAMPLING * (side + 2 * pad) for side in size)
    ground = _background(rng, height, width, scene.scale)
    sprites: list[np.ndarray] = []
    for k, shape in enumerate(scene.shapes):
        twin = next((i for i in range(k) if scene.shapes[i].look == shape.look), None)
        sprites.append(_sprite(rng, shape, scene.scale) if twin is None else sprites[twin])
    frames = np.empty((scene.num_frames, *size, 3), np.uint8)
    owners = np.full((scene.num_frames, *size), len(scene.shapes))
    for t in range(scene.num_frames):
        image = _sampled(ground, np.array(size[::-1]), OVERSAMPLING * (pad - scene.sway[t]))
        for k, (shape, drawn) in enumerate(zip(scene.shapes, sprites, strict=True)):
            _paint(image, owners[t], k, drawn, shape.centres[t])
        frames[t] = np.rint(image).clip(0, 255)
    return frames, owners


def _sampled(texture: np.ndarray, size: np.ndarray, origin: np.ndarray) -> np.ndarray:
    """Sample a texture at clip resolution: pixel (x, y) is at origin + OVERSAMPLING * (x, y)."""
    matrix = np.array([[OVERSAMPLING, 0, origin[0]], [0, OVERSAMPLING, origin[1]]])
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    return cv2.warpAffine(
        texture, matrix, (int(size[0]), int(size[1])), flags=flags, borderMode=cv2.BORDER_CONSTANT
    )


def _paint(
    image: np.ndarray, owner: np.ndarray, index: int, drawn: np.ndarray, centre: np.ndarray
) -> None:
    """Paint an object with its centre (x, y) over a frame, in place, and claim its pixels."""
    half = drawn.shape[0] / 2 / OVERSAMPLING
    limit = np.array(image.shape[1::-1])
    low = np.clip(np.floor(centre - half), 0, limit).astype(int)
    high = np.clip(np.ceil(centre + half) + 1, 0, limit).astype(int)
    if (low >= high).any():
        return
    middle = (drawn.shape[0] - 1) / 2
    patch = _sampled(drawn, high - low, middle + OVERSAMPLING * (low - centre))
    rows, columns = slice(low[1], high[1]), slice(low[0], high[0])
    alpha = patch[..., 3:]
    image[rows, columns] = alpha * patch[..., :3] + (1 - alpha) * image[rows, columns]
    owner[rows, columns][alpha[..., 0] > 0.5] = index


def _noise(
    rng: np.random.Generator, height: int, width: int, *layers: tuple[float, float], mean: float = 0
) -> np.ndarray:
    """Return smooth noise around `mean`, float32 [height, width].

    Each layer has blobs of a size in px and an amplitude.
    """
    total = np.full((height, width), mean, np.float32)
    for size, amplitude in layers:
        grid = rng.uniform(-1, 1, [max(2, round(side / size)) + 1 for side in (height, width)])
        blobs = cv2.resize(grid.astype(np.float32), (width, height), interpolation=cv2.INTER_CUBIC)
        total += amplitude * blobs
    return total


def _sprite(rng: np.random.Generator, shape: Shape, scale: float) -> np.ndarray:
    """Draw an object: float32 [D, D, 4], its centre that of the array.

    RGB of 0 to 255 (defined beyond the outline too) and alpha of 0 to 1.
    """
    half = int(np.ceil(REACH * shape.radius)) + 3
    side = 2 * half * DRAWN
    outline = _outline(shape, side)
    colour = _surface(rng, shape, side)
    base = np.array(COLOURS[shape.look.colour], np.float32)
    # A thin dark rim keeps two objects of one colour apart where they overlap.
    rim = cv2.distanceTransform(outline, cv2.DIST_L2, 5)[..., None] < 1.2 * scale * DRAWN
    colour = np.where(rim, 0.45 * base, colour)
    drawn = np.dstack([colour, outline.astype(np.float32) / 255])
    small = cv2.resize(
        drawn, None, fx=OVERSAMPLING / DRAWN, fy=OVERSAMPLING / DRAWN, interpolation=cv2.INTER_AREA
    )
    return cv2.GaussianBlur(small, (0, 0), 0.9, borderType=cv2.BORDER_REPLICATE)


def _outline(shape: Shape, side: int) -> np.ndarray:
    """uint8 [side, side]: 255 within the shape."""
    radii, start, part = OUTLINES[shape.look.shape]
    angles = start + 2 * np.pi * np.arange(len(radii)) / len(radii)
    x, y = radii * np.cos(angles), radii * np.sin(angles)
    area = abs(np.dot(x, np.roll(y, 1)) - np.dot(y, np.roll(x, 1))) / 2
    corners = np.stack([x, y], axis=1) * np.sqrt(part * np.pi * (shape.radius * DRAWN) ** 2 / area)
    cos, sin = np.cos(shape.tilt), np.sin(shape.tilt)
    corners = corners @ np.array([[cos, sin], [-sin, cos]]) + (side - 1) / 2
    # fillPoly takes fixed point: 8 bits of fraction.
    points = np.rint(corners * 256).astype(np.int32)
    return cv2.fillPoly(np.zeros((side, side), np.uint8), [points], 255, shift=8)


def _surface(rng: np.random.Generator, shape: Shape, side: int) -> np.ndarray:
    """Return the object's surface, float32 [side, side, 3]."""
    base = np.array(COLOURS[shape.look.colour], np.float32)
    # Light colours carry a dark pattern, dark ones a light pattern.
    accent = 0.5 * base if base @ (0.3, 0.59, 0.11) > 140 else 0.28 * base + 0.72 * 255
    mask = _pattern(rng, shape.look.texture, shape.radius * DRAWN, side)[..., None]
    y, x = np.mgrid[-1 : 1 : side * 1j, -1 : 1 : side * 1j].astype(np.float32)
    light = 1.02 - 0.1 * (x + y)[..., None]
    grain = _noise(rng, side, side, (3 * DRAWN, 13), (8 * DRAWN, 12))[..., None]
    return np.clip((base * (1 - mask) + accent * mask) * light + grain, 0, 255).astype(np.float32)


def _pattern(rng: np.random.Generator, texture: str, radius: float, side: int) -> np.ndarray:
    """float32 [side, side]: 1 where the accent colour goes."""
    if texture == "plain":
        return np.zeros((side, side), np.float32)
    y, x = np.mgrid[:side, :side].astype(np.float32) - side / 2
    angle = rng.uniform(0, np.pi) if texture == "striped" else rng.uniform(-0.3, 0.3)
    across, along = x * np.cos(angle) + y * np.sin(angle), y * np.cos(angle) - x * np.sin(angle)
    across, along = across + rng.uniform(0, radius), along + rng.uniform(0, radius)
    if texture == "striped":
        return (across % (0.62 * radius) < 0.31 * radius).astype(np.float32)
    if texture == "checkered":
        cell = 0.52 * radius
        return ((across // cell + along // cell) % 2).astype(np.float32)
    pitch = 0.68 * radius
    row = np.floor(along / (0.87 * pitch))
    dx = (across + 0.5 * pitch * (row % 2)) % pitch - pitch / 2
    dy = along % (0.87 * pitch) - 0.87 * pitch / 2
    return (np.hypot(dx, dy) < 0.3 * pitch).astype(np.float32)


def _background(rng: np.random.Generator, height: int, width: int, scale: float) -> np.ndarray:
    """Draw a greyish background of `height` x `width` texture pixels.

    float32 [height, width, 3] of 0 to 255.
    """
    unit = scale * OVERSAMPLING
    first, second = (_grey(rng) for _ in range(2))
    y, x = np.mgrid[:height, :width].astype(np.float32) / unit
    angle = rng.uniform(0, 2 * np.pi)
    ramp = x * np.cos(angle) + y * np.sin(angle)
    ramp = (ramp - ramp.min()) / (np.ptp(ramp) + 1e-6)
    style = str(rng.choice(("clouds", "gradient", "bands", "tiles")))
    if style == "clouds":
        ramp = _noise(rng, height, width, (26 * unit, 0.5), (11 * unit, 0.25), mean=0.5)
    elif style == "bands":
        waves = ramp * rng.uniform(25, 60) + _noise(rng, height, width, (40 * unit, 2.5))
        ramp = 0.5 + 0.35 * np.sin(waves)
    elif style == "tiles":
        cell = rng.uniform(9, 16)
        ramp = 0.7 * ramp + 0.25 * ((np.floor(x / cell) + np.floor(y / cell)) % 2)
    mix = np.clip(ramp, 0, 1)[..., None]
    grain = _noise(rng, height, width, (1.6 * unit, 9), (5 * unit, 9))[..., None]
    image = np.clip(first * (1 - mix) + second * mix + grain, 0, 255).astype(np.float32)
    return cv2.GaussianBlur(image, (0, 0), 0.9, borderType=cv2.BORDER_REPLICATE)


def _grey(rng: np.random.Generator) -> np.ndarray:
    """Return a greyish colour, float32 [3] of 0 to 255."""
    value = rng.uniform(75, 205)
    return (value * (1 + rng.uniform(-0.1, 0.1, size=3))).astype(np.float32)
