"""Which detections are one object, and which pixels are whose, on painted squares."""

from dataclasses import replace

import cv2
import numpy as np

from losh.core.media.masks import box_of, decode, encode
from losh.video_tool.candidates.association import link
from losh.video_tool.candidates.key_frames import read_key_frames
from losh.video_tool.candidates.neighbours import resolve_overlaps
from losh.video_tool.candidates.regions import region_of
from losh.video_tool.predict.clips import ArrayClip

NOISE = np.random.default_rng(0).integers(0, 200, (24, 40, 3), np.uint8)
WALL = cv2.resize(NOISE // 8, (320, 192))
SKIN = cv2.resize(NOISE, (160, 96))[:48, :48]


def square(left, top=60, width=48):
    mask = np.zeros((192, 320), bool)
    mask[top : top + 48, left : left + width] = True
    return encode(mask)


def linked(*paths, tint=0, follow=None):
    """Film like squares at (left, top) or None, and return each object's corners by key frame."""
    frames = np.stack([WALL] * len(paths[0]))
    for path in paths:
        for t, (frame, place) in enumerate(zip(frames, path, strict=True)):
            if place:
                skin = cv2.add(SKIN, (40 + tint * t, 40, 40, 0))
                frame[place[1] : place[1] + 48, place[0] : place[0] + 48] = skin
    keys = read_key_frames(ArrayClip(frames), 3)
    regions = [
        region_of(t, keys[t], square(*path[t]), 0.9, "car")
        for t in keys
        for path in paths
        if path[t]
    ]
    groups = link(regions, list(keys), keys, follow)
    return sorted([r.box[:2] for r in sorted(group, key=lambda r: r.frame)] for group in groups)


def test_look_alikes_that_change_places_are_followed():
    rightward, leftward = ([(20 + 6 * t, top) for t in range(41)] for top in (40, 100))
    objects = linked(rightward, leftward[::-1])
    assert [{top for _, top in corners} for corners in objects] == [{40}, {100}]


def test_an_object_whose_colours_change_stays_one():
    assert len(linked([(20 + 3 * t, 60) for t in range(30)], tint=6)) == 1


def test_look_alikes_that_come_in_turn_are_two():
    passing = [(20 + 8 * t, 60) for t in range(12)]
    assert len(linked(passing + [None] * 10 + passing, follow=lambda *_: square(60))) == 2


def test_an_object_that_was_hidden_for_a_moment_is_one_unless_it_is_back_far_away():
    def hidden(left):
        before, after = ([(start + 2 * t, 60) for t in range(12)] for start in (20, left))
        passer = [(20 + 3 * t, 130) for t in range(32)]  # in a still picture it would have left
        return [one for one in linked(before + [None] * 8 + after, passer) if one[0][1] == 60]

    assert len(hidden(70)) == 1 and len(hidden(240)) == 2


def test_a_person_who_is_taken_for_a_dog_stays_one_if_sam2_leads_there():
    frames = read_key_frames(ArrayClip(np.stack([WALL] * 2)), 2)
    person = region_of(0, frames[0], square(0), 0.9, "person")
    dog = region_of(1, frames[1], square(260), 0.9, "dog")

    def count(followed):
        return len(link([person, dog], [0, 1], frames, lambda *_: square(followed)))

    assert (count(260), count(0)) == (1, 2)


def objects_of(*tracks):
    frames = read_key_frames(ArrayClip(np.stack([WALL] * 2)), 2)
    regions = [
        [region_of(t, frames[t], mask, 0.95, "person") for t, mask in enumerate(track)]
        for track in tracks
    ]
    return resolve_overlaps(regions, frames)


def test_a_mask_of_two_gives_up_the_other_and_starts_no_track():
    first, second = objects_of([square(50, width=96), square(50)], [square(98), square(98)])
    assert [(one.frame, one.box) for one in first] == [(t, (50, 60, 98, 108)) for t in (1, 0)]
    assert [box_of(mask) for mask in first[0].neighbours] == [second[0].box]


def test_a_part_takes_nothing_from_its_whole():
    whole, _ = objects_of([square(50, width=96)] * 2, [square(98)] * 2)
    assert whole[0].box == (50, 60, 146, 108) and not whole[0].neighbours


def test_a_driver_behind_the_glass_is_no_neighbour_but_a_rider_is():
    frames = read_key_frames(ArrayClip(WALL[None]), 1)

    def neighbours(top):
        person, car = square(100, top), np.zeros(WALL.shape[:2], bool)
        car[50:150, 50:250] = True
        masks = {"car": encode(car & ~decode(person)), "person": person}
        objects = [[region_of(0, frames[0], mask, 0.95, name)] for name, mask in masks.items()]
        return len(resolve_overlaps(objects, frames)[0][0].neighbours)

    assert (neighbours(60), neighbours(20)) == (0, 1)


def test_a_cut_before_an_unsearched_key_frame_counts():
    frames = read_key_frames(ArrayClip(np.stack([WALL] * 3)), 3)
    regions = [region_of(t, frames[t], square(130 * t), 0.9, "camel") for t in (0, 2)]
    frames[1] = replace(frames[1], back=None)
    probed = []
    objects = link(regions, [0, 2], frames, lambda *given: probed.append(given))
    assert len(objects) == 1 and not probed
