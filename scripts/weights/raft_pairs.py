"""Frame pairs with exact flow, on which scripts/weights/train_raft.py trains RAFT (ours).

Some are of MovingShapes clips. Others are more varied: textured patches of many sizes drift, turn
and grow over a textured background. All move by affine maps, so a pixel's flow follows from the map
of the surface that is visible there.
"""

from dataclasses import dataclass
from functools import cache

import cv2
import numpy as np
import torch

from losh.core.media.resizing import resize_frame
from losh.data.moving_shapes.render import RenderedClip, render_clip

FIRST_SEED = 100_000
SIZE = (120, 160)  # rows, columns: what the default runs at
CLIP = (96, 128)  # rows, columns of MovingShapes; enlarged to SIZE, as the flow stage enlarges them


def batch_at(
    step: int, batch: int, done: float, share: float, clips: int
) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """Draw the pairs of one step: images [B, 3, H, W] twice in 0 to 1, flows [B, 2, H, W].

    From MovingShapes alone, mostly still, a fresh network learns only to predict zero. So motions
    are large at first (16 px), and MovingShapes' share grows with `done`, the part of the training
    that is done. Its pairs are of the first `clips` seeds. Samples B/2 ... B-1 are the first half
    backwards.
    """
    rng = np.random.default_rng([1, step])
    share *= min(1.0, 3 * done)
    longest = 6 + 10 * max(0.0, 1 - 5 * done)
    samples = []
    for item in range(batch // 2):
        if rng.random() < share:
            pair = shapes_pair(rng, clips)
        else:
            pair = render_pair(FIRST_SEED + step * batch + item, *SIZE, longest)
        samples.append(augment(rng, *pair))
    firsts, seconds, forwards, backwards = (
        torch.from_numpy(np.stack(part)) for part in zip(*samples, strict=True)
    )
    first, second = (
        torch.cat(images).permute(0, 3, 1, 2).float() / 255
        for images in ((firsts, seconds), (seconds, firsts))
    )
    return first, second, torch.cat([forwards, backwards]).float()


@cache  # rendering takes longer than a training step
def shapes_clip(number: int) -> RenderedClip:
    """Render a MovingShapes clip that no dataset has."""
    return render_clip(FIRST_SEED + number, 16, *CLIP)


def shapes_pair(rng: np.random.Generator, clips: int) -> tuple[np.ndarray, ...]:
    """Return two frames uint8 [H, W, 3] of SIZE and both flows float32 [2, H, W]."""
    clip = shapes_clip(int(rng.integers(clips)))
    t = int(rng.integers(len(clip.frames) - 1))
    frames = [resize_frame(frame, SIZE) for frame in clip.frames[t : t + 2]]
    return *frames, *(enlarge(field) for field in (clip.flow_forward[t], clip.flow_backward[t]))


def enlarge(field: np.ndarray) -> np.ndarray:
    """Enlarge an exact flow to SIZE, nearest neighbour: no means across an object's edge."""
    grown = np.stack(
        [cv2.resize(part, SIZE[::-1], interpolation=cv2.INTER_NEAREST) for part in field]
    )
    return grown * np.array([SIZE[1] / CLIP[1], SIZE[0] / CLIP[0]], np.float32)[:, None, None]


def augment(
    rng: np.random.Generator,
    first: np.ndarray,
    second: np.ndarray,
    forward: np.ndarray,
    backward: np.ndarray,
) -> tuple[np.ndarray, ...]:
    """Apply flips, colours, noise and JPEG compression; flows follow the flips."""
    images, fields = [first, second], [forward, backward]
    for axis, component in ((1, 0), (0, 1)):
        if rng.random() < 0.5:
            images = [np.flip(image, axis) for image in images]
            fields = [np.flip(field, axis + 1) for field in fields]
            sign = np.ones((2, 1, 1), np.float32)
            sign[component] = -1
            fields = [field * sign for field in fields]
    order = rng.permutation(3) if rng.random() < 0.5 else np.arange(3)
    gain, shift = np.exp(rng.normal(0, 0.15, 3)), rng.normal(0, 12, 3)
    images = [
        (image[..., order] * gain + shift + rng.normal(0, 1.5) * (rng.random() < 0.5)).astype(
            np.float32
        )
        for image in images
    ]
    if rng.random() < 0.3:
        images = [image + rng.normal(0, rng.uniform(0.5, 4), image.shape) for image in images]
    images = [np.clip(image, 0, 255).round().astype(np.uint8) for image in images]
    if rng.random() < 0.6:
        for i, image in enumerate(images):
            quality = [cv2.IMWRITE_JPEG_QUALITY, int(rng.integers(60, 97))]
            images[i] = cv2.imdecode(cv2.imencode(".jpg", image, quality)[1], cv2.IMREAD_COLOR)
    return *images, *fields


def render_pair(
    seed: int, height: int, width: int, longest: float = 10.0
) -> tuple[np.ndarray, np.ndarray, np.ndarray, np.ndarray]:
    """Draw one pair: first and second frame, forward and backward flow.

    Frames are uint8 [H, W, 3] RGB; flows are float32 [2, H, W] in px, u right and v down. `longest`
    is the longest shift of a surface in px. The same arguments give the same pixels.
    """
    rng = np.random.default_rng(seed)
    size = (width, height)
    surfaces = [_background(rng, height, width, longest)]
    surfaces += [_patch(rng, height, width, longest) for _ in range(rng.integers(2, 8))]
    frames, owners = [], []
    for t in range(2):
        frame = np.zeros((height, width, 3), np.float32)
        owner = np.zeros((height, width), np.int64)
        for number, surface in enumerate(surfaces):
            matrix = surface.places[t][:2]
            texture = cv2.warpAffine(
                surface.texture, matrix, size, flags=cv2.INTER_LINEAR, borderMode=cv2.BORDER_REFLECT
            )
            cover = cv2.warpAffine(surface.cover, matrix, size, flags=cv2.INTER_LINEAR)
            frame += cover[..., None] * (texture - frame)
            owner[cover > 0.5] = number
        frames.append(np.clip(frame, 0, 255).round().astype(np.uint8))
        owners.append(owner)
    flows = [_flow(surfaces, owners[t], t, 1 - t) for t in range(2)]
    return frames[0], frames[1], flows[0], flows[1]


@dataclass(frozen=True)
class _Surface:
    texture: np.ndarray  # float32 [h, w, 3] in its own coordinates
    cover: np.ndarray  # float32 [h, w]: 1 inside the shape
    places: tuple[np.ndarray, np.ndarray]  # 3 x 3 maps of own coordinates into frame 0 and frame 1


def _flow(surfaces: list[_Surface], owner: np.ndarray, source: int, target: int) -> np.ndarray:
    height, width = owner.shape
    rows, columns = np.mgrid[:height, :width].astype(np.float64)
    flow = np.zeros((2, height, width), np.float32)
    for number, surface in enumerate(surfaces):
        visible = owner == number
        step = surface.places[target] @ np.linalg.inv(surface.places[source])
        x, y = columns[visible], rows[visible]
        flow[0][visible] = step[0, 0] * x + step[0, 1] * y + step[0, 2] - x
        flow[1][visible] = step[1, 0] * x + step[1, 1] * y + step[1, 2] - y
    return flow


def _affine(center: np.ndarray, anchor: np.ndarray, angle: float, scale: float) -> np.ndarray:
    """Return the map of `anchor` (own coordinates) to `center` (frame), with turn and scale."""
    c, s = scale * np.cos(angle), scale * np.sin(angle)
    turn = np.array([[c, -s, 0.0], [s, c, 0.0], [0.0, 0.0, 1.0]])
    turn[:2, 2] = center - turn[:2, :2] @ anchor
    return turn


def _motion(
    rng: np.random.Generator, still: float, longest: float
) -> tuple[np.ndarray, float, float]:
    """Shift in pixels, turn in radians and growth; some have none."""
    if rng.random() < still:
        return np.zeros(2), 0.0, 1.0
    speed = longest * rng.random() ** 1.5
    way = rng.uniform(0, 2 * np.pi)
    turning = rng.random() < 0.3
    return (
        speed * np.array([np.cos(way), np.sin(way)]),
        rng.normal(0, 0.06) * turning,
        float(np.exp(rng.normal(0, 0.02) * turning)),
    )


def _background(rng: np.random.Generator, height: int, width: int, longest: float) -> _Surface:
    """Draw a background larger than the frame; areas that a turn uncovers stay black."""
    margin = 8 + int(np.ceil(longest))
    texture = _texture(rng, height + 2 * margin, width + 2 * margin)
    anchor = np.array([width / 2 + margin, height / 2 + margin])
    center = np.array([width / 2, height / 2])
    shift, turn, growth = _motion(rng, 0.15, longest)
    after = _affine(center + shift, anchor, 0.3 * turn, growth)
    cover = np.ones(texture.shape[:2], np.float32)
    return _Surface(texture, cover, (_affine(center, anchor, 0.0, 1.0), after))


def _patch(rng: np.random.Generator, height: int, width: int, longest: float) -> _Surface:
    side = int(np.exp(rng.uniform(np.log(14), np.log(0.7 * min(height, width)))))
    texture = _texture(rng, side + 8, side + 8)
    cover = _shape(rng, side)
    anchor = np.array([side / 2 + 4, side / 2 + 4])
    center = np.array([rng.uniform(0, width), rng.uniform(0, height)])
    angle = rng.uniform(0, 2 * np.pi)
    shift, turn, growth = _motion(rng, 0.1, longest)
    after = _affine(center + shift, anchor, angle + turn, growth)
    return _Surface(texture, cover, (_affine(center, anchor, angle, 1.0), after))


def _shape(rng: np.random.Generator, side: int) -> np.ndarray:
    """Draw an ellipse or a random polygon of about `side` pixels, margin 4, with soft edges."""
    fine = 4
    canvas = np.zeros(((side + 8) * fine, (side + 8) * fine), np.uint8)
    middle = (side / 2 + 4) * fine
    radius = side / 2 * fine
    if rng.random() < 0.4:
        axes = round(radius), round(radius * rng.uniform(0.5, 1))
        cv2.ellipse(canvas, (round(middle), round(middle)), axes, 0, 0, 360, 255, -1)
    else:
        corners = int(rng.integers(3, 9))
        angles = 2 * np.pi * (np.arange(corners) + rng.uniform(-0.2, 0.2, corners)) / corners
        reach = radius * rng.uniform(0.6, 1.0, corners)
        points = np.stack(
            [middle + reach * np.cos(angles), middle + reach * np.sin(angles)], axis=1
        )
        cv2.fillPoly(canvas, [points.round().astype(np.int32)], 255)
    small = cv2.resize(canvas, (side + 8, side + 8), interpolation=cv2.INTER_AREA)
    return small.astype(np.float32) / 255


def _texture(rng: np.random.Generator, height: int, width: int) -> np.ndarray:
    """Draw two colours mixed by noise (mostly), stripes, checks, dots or a ramp.

    float32 [height, width, 3], 0 to 255. Repeating patterns are rare, since matches in them are
    ambiguous.
    """
    colours = rng.uniform(0, 255, (2, 3))
    if rng.random() < 0.25:  # low contrast
        colours[1] = colours[0] + rng.normal(0, 50, 3)
    rows, columns = np.mgrid[:height, :width].astype(np.float32)
    way = rng.uniform(0, np.pi)
    along = columns * np.cos(way) + rows * np.sin(way)
    across = rows * np.cos(way) - columns * np.sin(way)
    period = float(np.exp(rng.uniform(np.log(4), np.log(30))))
    kind = rng.integers(16)
    if kind == 0:
        mix = 0.5 + 0.5 * np.sin(2 * np.pi * along / period)
    elif kind == 1:
        mix = 0.5 + 0.5 * np.tanh(
            3 * np.sin(2 * np.pi * along / period) * np.sin(2 * np.pi * across / period)
        )
    elif kind == 2:
        distance = np.hypot(along % period - period / 2, across % period - period / 2)
        mix = (distance < 0.3 * period).astype(np.float32)
    elif kind == 3:
        mix = along / max(height, width) + 0.5
    else:
        mix = _noise(rng, height, width, octaves=4)
    mix = mix + rng.uniform(0.2, 0.7) * (_noise(rng, height, width, octaves=3) - 0.5)
    mix = np.clip(mix, 0, 1)[..., None]
    return (colours[0] * (1 - mix) + colours[1] * mix).astype(np.float32)


def _noise(rng: np.random.Generator, height: int, width: int, octaves: int) -> np.ndarray:
    """Smooth random values in 0 to 1, from coarse to fine."""
    total = np.zeros((height, width), np.float32)
    cell = float(np.exp(rng.uniform(np.log(3), np.log(40))))
    for octave in range(octaves):
        size = max(2, round(height / cell)), max(2, round(width / cell))
        values = rng.random(size, np.float32)
        total += 0.6**octave * cv2.resize(values, (width, height), interpolation=cv2.INTER_CUBIC)
        cell = max(2.0, cell / 2)
    low, high = total.min(), total.max()
    return (total - low) / max(high - low, 1e-6)
