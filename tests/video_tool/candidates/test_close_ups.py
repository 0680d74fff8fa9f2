"""Close-ups go onto sheets and their masks back into the frames, with a scripted SAM 2."""

import numpy as np
import pytest
import torch

from losh.core.media.masks import box_of
from losh.video_tool.candidates.close_ups import outline_close_ups


class Bright:
    """Masks what is bright within a box."""

    side, sheets = 128, 0

    def encode(self, sheet):
        self.sheets += 1
        return torch.tensor(sheet[..., 0]) - 128.0

    def logits(self, sheet, box, several):
        left, top, right, bottom = map(round, box)
        logits = torch.full_like(sheet, -128)
        logits[top:bottom, left:right] = sheet[top:bottom, left:right]
        return logits.expand(3 if several else 1, -1, -1), None


def test_five_boxes_take_two_sheets_and_each_mask_returns_to_its_place():
    boxes = [(0, 0, 20, 50), (70, 10, 100, 60), (30, 20, 80, 30), (5, 5, 9, 9), (0, 0, 100, 60)]
    images, sam = np.zeros((5, 60, 100, 3), np.uint8), Bright()
    for image, (left, top, right, bottom) in zip(images, boxes, strict=True):
        image[top:bottom, left:right] = 255
    masks = list(outline_close_ups(sam, list(zip(images, boxes, strict=True))))
    assert [box_of(mask) for mask in masks] == [pytest.approx(box, abs=1) for box in boxes]
    assert sam.sheets == 2


def test_a_box_beyond_the_frame_has_no_mask():
    image = np.full((60, 100, 3), 255, np.uint8)
    assert list(outline_close_ups(Bright(), [(image, (120, -20, 130, -10))])) == [None]
