"""Drawn clips: exact flow, exact masks, motions that can be seen."""

from dataclasses import replace

import cv2
import numpy as np
import pytest

from losh.data.moving_shapes.render import RenderedClip, draw, render_clip
from losh.data.moving_shapes.scene import DIRECTIONS, MOTIONS, sample_scene


@pytest.fixture(scope="module")
def clips() -> list[RenderedClip]:
    return [render_clip(seed, 16, 96, 128) for seed in range(24)]


def inner(owner: np.ndarray) -> np.ndarray:
    """Pixels with one and the same object all around: no mixed edges."""
    kernel = np.ones((5, 5))
    return cv2.erode(owner, kernel) == cv2.dilate(owner, kernel)


def flow_error(clip: RenderedClip, source: int, target: int, flow: np.ndarray) -> float:
    """Mean difference (grey levels) of `source` from `target` fetched along the flow.

    Of moving pixels alone, where the same thing is seen in both frames; NaN if there is none.
    """
    count = clip.masks.shape[1]
    owners = np.where(clip.masks.any(axis=1), clip.masks.argmax(axis=1), count).astype(np.float32)
    y, x = np.mgrid[: flow.shape[1], : flow.shape[2]].astype(np.float32)

    def fetch(image: np.ndarray, how: int, outside: int) -> np.ndarray:
        image = image.astype(np.float32)
        return cv2.remap(image, x + flow[0], y + flow[1], how, borderMode=outside, borderValue=-1)

    same = fetch(owners[target], cv2.INTER_NEAREST, cv2.BORDER_CONSTANT) == owners[source]
    whole = fetch(inner(owners[target]), cv2.INTER_NEAREST, cv2.BORDER_CONSTANT) > 0
    seen = same & whole & inner(owners[source]) & (np.hypot(*flow) > 1)
    fetched = fetch(clip.frames[target], cv2.INTER_CUBIC, cv2.BORDER_REPLICATE)
    return np.abs(fetched - clip.frames[source])[seen].mean() if seen.any() else np.nan


@pytest.mark.parametrize("backward", [False, True])
def test_flow_carries_one_frame_into_the_next(clips, backward):
    errors = []
    for clip in clips[:10]:
        for t in range(0, 15, 4):
            source, target = (t + 1, t) if backward else (t, t + 1)
            flow = (clip.flow_backward if backward else clip.flow_forward)[t]
            errors.append([flow_error(clip, source, target, way) for way in (flow, -flow)])
    right, wrong = np.nanmean(errors, axis=0)
    assert right < 1.5  # 0.9 measured: interpolation of sub-pixel motion
    assert wrong > 15


def test_masks_do_not_overlap_and_show_in_annotated_frames(clips):
    for clip in clips:
        assert clip.masks.sum(axis=1).max() == 1
        areas = clip.masks[list(clip.scene.annotated)].sum(axis=(2, 3))
        assert areas.min() > 0.015 * 96 * 128


def test_a_mask_is_where_its_object_was_painted():
    """Taking the nearest object away changes the picture in its mask and nowhere else."""
    scene = sample_scene(np.random.default_rng(3), 3, 8, 96, 128)
    frames, owners = draw(scene)
    fewer, _ = draw(replace(scene, shapes=scene.shapes[:-1]))
    changed = np.abs(frames.astype(int) - fewer).max(axis=3) > 40
    mask = (owners == len(scene.shapes) - 1).astype(np.uint8)
    kernel = np.ones((3, 3))
    inside = np.stack([cv2.erode(m, kernel) for m in mask]) > 0
    outside = np.stack([cv2.dilate(m, kernel) for m in mask]) == 0
    assert changed[inside].mean() > 0.9 and not changed[outside].any()


def test_motions_are_seen_around_each_annotated_frame(clips):
    seen = set()
    for clip in clips:
        for k, shape in enumerate(clip.scene.shapes):
            kind = shape.motion.kind
            seen.add(kind)
            for t in clip.scene.annotated:
                window = [s for s in range(t - 3, t + 2) if clip.masks[s, k].any()]
                # rigid: one vector a frame
                steps = np.array([clip.flow_forward[s][:, clip.masks[s, k]][:, 0] for s in window])
                if kind == "still":
                    assert not steps.any()
                    continue
                assert np.linalg.norm(steps, axis=1).mean() >= 1.5, (clip.scene.seed, shape)
                if kind in DIRECTIONS:
                    assert (steps @ DIRECTIONS[kind] >= 1.5).all()
                elif kind == "bouncing":
                    assert not steps[:, 0].any() and steps[:, 1].min() < 0 < steps[:, 1].max()
                else:
                    angles = np.unwrap(np.arctan2(steps[:, 1], steps[:, 0]))
                    assert abs(angles[-1] - angles[0]) > 1.5  # rad: no straight line
    assert seen == set(MOTIONS)


@pytest.mark.parametrize(
    ("count", "height", "width"), [(4, 96, 128), (8, 64, 64), (90, 64, 128), (9, 160, 96)]
)
def test_other_sizes(count, height, width):
    clip = render_clip(1, count, height, width)
    assert clip.frames.shape == (count, height, width, 3)
    assert clip.masks[list(clip.scene.annotated)].any(axis=(2, 3)).all()
    # Whoever leaves a long clip comes back elsewhere, but never jumps while it is seen.
    assert np.abs(clip.flow_forward).max() < 12
