"""Draw each sentence's numbered candidates, from which a user picks."""

from collections.abc import Sequence
from itertools import islice

import cv2
import numpy as np

from losh.core.media.drawing import overlay
from losh.core.media.resizing import resize_frame, resize_mask
from losh.video_tool.candidates.candidate import Candidate, FoundObject
from losh.video_tool.predict.clips import Clip
from losh.video_tool.predict.corrections import Choice
from losh.video_tool.predict.video import BACKGROUND, COLOURS, INK, legend

SIDE = 400
"""Longest side of a candidate's frame, in pixels."""
LABEL = (32, 240)
"""Height and least width of the label above it."""
COLUMNS, GAP = 3, 3


def draw_tiles(
    clip: Clip, options: Sequence[Candidate], colour: tuple[int, int, int] = COLOURS[0]
) -> list[np.ndarray]:
    """Draw each candidate in its clearest frame, below its number, score and frame.

    Returns:
        uint8 [h, w, 3] RGB each, of one size.
    """
    height, width = (max(1, round(side * SIDE / max(clip.size))) for side in clip.size)
    wanted = {option.frame for option in options}
    frames = enumerate(islice(clip.frames(), max(wanted, default=-1) + 1))
    images = {t: resize_frame(frame.image, (height, width)) for t, frame in frames if t in wanted}
    tiles, font = [], cv2.FONT_HERSHEY_SIMPLEX
    for number, option in enumerate(options, 1):
        mask = resize_mask(FoundObject.of(0, option.mask).mask(clip.size), (height, width))
        image = images[option.frame]
        # A light tint on a darkened scene: the user must still see the object's own colours.
        image = overlay(np.where(mask[..., None], image, image // 2), mask, colour, 0.15)
        tile = np.full((LABEL[0] + height, max(LABEL[1], width), 3), BACKGROUND, np.uint8)
        tile[LABEL[0] :, :width] = image
        about = f"score {option.score:.2f}, frame {clip.first + option.frame}"
        cv2.putText(tile, str(number), (4, 25), font, 0.8, colour, 2, cv2.LINE_AA)
        cv2.putText(tile, about, (44, 23), font, 0.5, INK, 1, cv2.LINE_AA)
        tiles.append(tile)
    return tiles


def draw_candidates(clip: Clip, choices: Sequence[Choice]) -> np.ndarray:
    """Draw a heading and rows of candidates for each sentence: uint8 [h, w, 3] RGB."""
    width, parts = COLUMNS * (SIDE + GAP), []
    for i, choice in enumerate(choices):
        assert choice.ranking is not None
        colour = COLOURS[i % len(COLOURS)]
        parts.append(
            legend([choice.describe(choice.ranking.sentence)], width // 2, width, [colour])
        )
        for n, tile in enumerate(draw_tiles(clip, choice.ranking.options, colour)):
            step = tile.shape[1] + GAP
            left = n % (width // step) * step
            if left == 0:
                parts.append(np.full((len(tile) + GAP, width, 3), BACKGROUND, np.uint8))
            parts[-1][:-GAP, left : left + tile.shape[1]] = tile
    return np.concatenate(parts)
