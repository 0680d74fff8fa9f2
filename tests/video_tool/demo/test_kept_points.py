"""A point holds in its own frame, and the page names a frame that so stops a later click."""

import zipfile

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves
from PIL import Image
from video_tool.demo.visiting import SLIDER, click, mask_it, redrawn, says, serving, visiting

from losh.core.media.masks import decode, encode, encode_mask
from losh.video_tool.candidates.candidate import FoundObject
from losh.video_tool.demo.kept_points import Step, notes_on
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking.correcting import correct

SIZE, FRAMES = (64, 80), 6


def things(t):
    """Return a resting object, one that moves further than its width, and a third."""
    masks = np.zeros((3, *SIZE), bool)
    masks[0, 2:18, 4:30] = masks[1, 24:40, 12 * t : 12 * t + 11] = masks[2, 46:62, 50:70] = True
    return masks


def on(thing, t, exclude=False):
    return Prompt(t, point=[(15, 10), (12 * t + 5, 32), (60, 54)][thing], exclude=exclude)


def corrected(points):
    """Return the first thing's masks after the real rules, with a tracker that makes no error."""

    def apply(mask, prompts):
        pixels = decode(mask) if mask else np.zeros(SIZE, bool)
        for one in prompts:
            (thing,) = [x for x in things(one.frame) if x[int(one.point[1]), int(one.point[0])]]
            pixels = pixels & ~thing if one.exclude else pixels | thing
        return encode(pixels)

    def retrack(prompts, numbers):
        shown = (things(prompts[0].frame) & decode(prompts[0].mask)).any((1, 2))
        return ((t, encode(things(t)[shown].any(0))) for t in numbers)

    return correct([encode(things(t)[0]) for t in range(FRAMES)], points, apply, retrack)


@pytest.mark.parametrize("is_inverse", [False, True])
@pytest.mark.parametrize(
    ("points", "frames"),
    [
        ([on(1, 0), on(1, 4, True)], [0]),
        ([on(1, 5), on(1, 4, True)], [5]),
        ([on(2, 0), on(0, 2, True), on(0, 5)], [2]),
        ([on(2, 0), on(0, 1), on(0, 4, True)], [1]),  # the earlier point had changed nothing
        ([on(1, 0), on(1, 5), on(1, 3, True)], [0, 5]),
        ([on(1, 0), on(1, 4, True), on(2, 2)], [0]),
        ([on(1, 0), on(1, 4, True), on(1, 0, True)], []),
        ([on(1, 0), on(0, 4, True)], []),
        ([on(1, 2), on(1, 2, True)], []),
    ],
)
def test_only_frames_that_stop_a_later_click_are_named(points, frames, is_inverse):
    def shown(count):
        masks = (decode(x) if x else np.zeros(SIZE, bool) for x in corrected(points[:count]))
        return [encode_mask(mask != is_inverse) for mask in masks]

    kept = ()
    for count in range(1, len(points) + 1):
        step = Step(shown(count - 1), shown(count), SIZE, is_inverse)
        kept = step.kept_points((1, *points[:count]), kept)
    assert [one.frame for one in kept] == frames
    said = " ".join(notes_on(kept, is_inverse))
    assert bool(said) == bool(frames) and ", ".join(map(str, frames)) in said
    assert all(('"removes"' in said) == (one.exclude == is_inverse) for one in kept)


class ThreeThings(TwoHalves):
    def follow(self, video, targets):
        masks = corrected([part for part in targets[0] if isinstance(part, Prompt)])
        for frame, mask in zip(video.frames(), masks, strict=True):
            yield frame, [FoundObject.of(1.0, mask)]


@pytest.mark.slow
def test_the_page_names_the_frame_and_its_advice_works(browser, clip, tmp_path, monkeypatch):
    def point(mode, t):
        if page.locator(SLIDER).input_value() != str(t):
            with redrawn(page):
                page.locator(SLIDER).fill(str(t))
        click(page, mode, *on(1, t).point)

    def frames_with_it():
        with page.expect_download() as download:
            page.locator("#masks a[download]").first.click()
        with zipfile.ZipFile(download.value.path()) as archive:
            masks = [np.asarray(Image.open(archive.open(f"png/{t:05d}.png"))) for t in range(6)]
        return [t for t, mask in enumerate(masks) if mask[things(t)[1]].any()]

    ThreeThings(monkeypatch)
    with serving(clip, tmp_path, monkeypatch) as url, visiting(browser, url) as page:
        message = page.locator("#message")
        mask_it(page)
        point("adds", 0)
        point("removes", 4)
        says(page, "2 points")
        assert frames_with_it() == [0]
        first = message.locator("p").first.inner_text()  # further lines may need scrolling
        assert "frame 0 keeps" in first and '"removes"' in first
        assert "newest wins" not in page.inner_text("body")
        point("removes", 0)
        says(page, "3 points")
        assert frames_with_it() == [] and "keeps" not in message.inner_text()
        page.click("#undo")
        says(page, "frame 0 keeps")
