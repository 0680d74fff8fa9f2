"""Corrections and exports, in a real browser. Skipped without Gradio, Playwright or Chromium."""

import io
import json
import threading
import time
import zipfile
from dataclasses import replace

import numpy as np
import pytest
from fixtures.two_halves import TwoHalves
from PIL import Image
from video_tool.demo.visiting import (
    LEFT,
    LONG,
    RIGHT,
    SHORT,
    SLIDER,
    TOP,
    click,
    exported,
    mask_after,
    mask_it,
    press,
    redrawn,
    says,
    serving,
    shows_clip,
    upload,
    visiting,
)
from video_tool.predict.made_clips import picture, source, write_clip

from losh.video_tool.predict.clips import open_clip

pytestmark = pytest.mark.slow


class Pausing(TwoHalves):
    """Tracks only while `running` is set."""

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.running = threading.Event()
        self.running.set()

    def follow(self, video, targets):
        self.running.wait()
        return super().follow(video, targets)


@pytest.fixture
def tracker(monkeypatch):
    tracker = Pausing(monkeypatch)
    yield tracker
    tracker.running.set()


@pytest.fixture(scope="module")
def url(clip, tmp_path_factory):
    with (
        pytest.MonkeyPatch.context() as patch,
        serving(clip, tmp_path_factory.mktemp("page"), patch) as url,
    ):
        yield url


@pytest.fixture
def page(tracker, browser, url):
    with visiting(browser, url) as page:
        yield page


def other_clip(folder, frames=6):
    return write_clip(folder / "other.mp4", [255 - picture(64, 80, t) for t in range(frames)])


def shown_frame(page):
    """Return the number of the frame that takes clicks, by the place of its green bar."""
    data = page.request.get(page.locator("#frame img").evaluate("image => image.src")).body()
    row = np.asarray(Image.open(io.BytesIO(data)), int)[-2, 4::8]
    return int((row[:, 1] - row[:, 2]).argmax())


def offers_no_export(page):
    page.locator("#exported a[download]").wait_for(state="detached")


def test_each_click_improves_the_mask_and_the_result_is_exported(page, tracker):
    page.locator("#long textarea, #long input").fill("a unicorn")
    page.click("#run")
    assert not mask_after(page, "nothing fits").any()
    page.locator("#candidates img").nth(1).click()
    assert (mask_after(page, "candidate 2 of 2") == RIGHT).all()

    first = page.locator("#frame img").get_attribute("src")
    page.locator("#moment input[type=number]").fill("4")
    page.locator(f"#frame img:not([src='{first}'])").wait_for()
    click(page, "adds", 20, 16)
    assert mask_after(page, "corrected by 1 point in frame 4").all()
    click(page, "removes", 60, 48)
    assert (mask_after(page, "2 points") == TOP).all()
    _, added, removed = tracker.followed[-1]
    assert added.point == pytest.approx((20, 16), abs=2) and not added.exclude
    assert removed.point == pytest.approx((60, 48), abs=2) and removed.exclude

    runs = len(tracker.followed)
    page.locator("#invert input").check()
    with zipfile.ZipFile(exported(page, "Cut-out, PNGs")) as archive:
        assert ((np.asarray(Image.open(archive.open("00005.png")))[..., 3] > 0) == ~TOP).all()
    coco = json.loads(exported(page, "COCO").read_text())
    assert coco["annotations"][5]["bbox"] == [0, 32, 80, 32]
    assert coco["videos"][0]["file_name"] == "six.mp4", "no folder of this machine"
    page.click("#undo")
    assert mask_after(page, "1 point").all() and len(tracker.followed) == runs

    click(page, "selects another", 10, 10)
    assert (mask_after(page, "the object of 1 point") == LEFT).all()
    assert page.locator("#mode input:checked").input_value() == "adds"
    click(page, "draws a box", 70, 50)
    click(page, "draws a box", 50, 10)
    assert mask_after(page, "1 box and 1 point").all()
    assert tracker.followed[-1][1].box == pytest.approx((50, 10, 70, 50), abs=2)

    page.locator("#candidates img").nth(0).click()
    assert (mask_after(page, "candidate 1 of 2") == LEFT).all()
    page.locator("#join input").check()
    page.locator("#candidates img").nth(1).click()
    assert mask_after(page, "candidates 1, 2 of 2").all() and tracker.searches == 1


def test_clicks_and_picks_that_come_while_it_works_all_count(page, tracker):
    tracker.running.clear()
    with redrawn(page):
        page.dblclick("#run")
        tracker.running.set()
    tracker.running.clear()
    press(page, "adds", 60, 16)
    page.locator("#message .progress-text, #message .progress-level").first.wait_for()
    press(page, "removes", 20, 48)
    press(page, "removes", 60, 48)
    tracker.running.set()
    assert (mask_after(page, "corrected by 3 points") == TOP).all()
    assert [one.exclude for one in tracker.followed[-1][1:]] == [False, True, True]
    assert tracker.searches == 1

    tracker.running.clear()
    for number in (0, 1):
        page.locator("#candidates img").nth(number).click()
    tracker.running.set()
    assert (mask_after(page, "candidate 2 of 2") == RIGHT).all()

    tracker.running.clear()
    press(page, "selects another", 10, 10)
    page.locator("#frame img").click()  # without choosing a mode
    tracker.running.set()
    says(page, "the object of 2 points")


def test_a_refused_or_repeated_request_keeps_the_work(page, tracker, tmp_path):
    mask_it(page)
    click(page, "removes", 20, 48)
    page.locator(LONG).fill("")
    page.click("#run")
    assert (mask_after(page, "sentence") == LEFT & TOP).all()
    page.locator(LONG).fill("the square")
    page.locator(LONG).press("Enter")
    says(page, "candidate 1 of 2")
    assert tracker.searches == 1 and (mask_after(page, "1 point") == LEFT & TOP).all()
    assert not page.evaluate("dispatchEvent(new Event('beforeunload', {cancelable: true}))")
    upload(page, other_clip(tmp_path, 30))
    says(page, "longer than 1 s")
    click(page, "adds", 60, 16)
    says(page, "2 points")
    page.click("#run")
    says(page, "longer than 1 s")
    page.click("#undo")
    assert (mask_after(page, "1 point") == LEFT & TOP).all()
    assert json.loads(exported(page, "COCO").read_text())["videos"][0]["file_name"] == "six.mp4"


@pytest.mark.parametrize(("way", "suffix"), [("button", "mov"), ("drop", "mov"), ("drop", "avi")])
def test_a_clip_that_browsers_cannot_play_is_shown_and_exported_from_its_own_pixels(
    page, tmp_path, way, suffix
):
    """With FFmpeg on the PATH, Gradio's player converts such a file; without, it shows an error."""
    path = tmp_path / f"master.{suffix}"
    source(str(path), (64, 80), 6)
    if way == "button":
        upload(page, path)
    else:
        page.locator("#clip button[aria-label='Clear']").click()
        page.locator("#clip input[type=file]").set_input_files(str(path))
    shows_clip(page, path)
    assert not page.locator(".toast-body").count()
    mask_it(page)
    assert "Error" not in page.locator("#clip").inner_text()
    with zipfile.ZipFile(exported(page, "Cut-out, PNGs")) as archive:
        cut = np.asarray(Image.open(archive.open("00005.png")))
    assert np.array_equal(cut[LEFT, :3], [*open_clip(path).frames()][5].image[LEFT])
    assert json.loads(exported(page, "COCO").read_text())["videos"][0]["file_name"] == path.name


def test_the_picture_follows_a_slider_that_moves_while_it_works(page, tracker):
    mask_it(page)
    tracker.running.clear()
    press(page, "adds", 60, 16)
    press(page, "adds", 70, 16)
    with redrawn(page):
        page.locator(SLIDER).fill("3")
    tracker.running.set()
    says(page, "2 points in frame 0")
    assert (page.locator(SLIDER).input_value(), shown_frame(page)) == ("3", 3)
    press(page, "removes", 20, 48)
    says(page, "3 points in frames 0, 3")


def test_undo_after_the_first_corner_of_a_box_takes_only_that(page):
    mask_it(page)
    with redrawn(page):
        page.locator("#candidates img").nth(1).click()
    before = page.locator("#frame img").get_attribute("src")
    click(page, "draws a box", 10, 10)
    with redrawn(page):
        page.click("#undo")
    assert page.locator("#frame img").get_attribute("src") == before
    assert (mask_after(page, "candidate 2 of 2") == RIGHT).all()
    page.click("#undo")
    assert (mask_after(page, "candidate 1 of 2") == LEFT).all()
    page.locator("#candidates img").nth(1).click()  # an undone pick can be made again
    says(page, "candidate 2 of 2")


def test_files_stay_while_the_visitor_works_and_all_go_afterwards(
    tracker, browser, clip, tmp_path, monkeypatch
):
    def files():
        return {path for path in kept.rglob("*.*") if path.is_file()}

    age, kept = 12, tmp_path / "kept"
    monkeypatch.setattr("losh.video_tool.demo.page.MAX_AGE", age)
    with serving(clip, kept, monkeypatch) as url, visiting(browser, url) as page:
        upload(page, path := other_clip(tmp_path))
        shows_clip(page, path)
        mask_it(page)
        exported(page, "COCO")
        needed = {one for one in files() if one.suffix in (".mp4", ".zip", ".json")}
        assert {path.name, "overlay.mp4", "masks.zip", "coco.json"} <= {x.name for x in needed}
        for step in range(age + 3):
            page.locator(SLIDER).fill(str(1 + step % 2))
            time.sleep(1)
        assert needed <= files()
        deadline = time.monotonic() + 5 * age
        while files() and time.monotonic() < deadline:
            time.sleep(0.5)
        assert not files() and clip.exists()
        page.click("#export")
        says(page, "other.mp4 has expired")


def test_a_click_on_the_pixel_of_an_earlier_one_counts(page):
    mask_it(page)
    for count, mode in enumerate(["adds", "removes", "adds", "removes"], 1):
        press(page, mode, 60, 16)
        assert mask_after(page, f"{count} point")[16, 60] == (mode == "adds")
    page.click("#undo")
    assert mask_after(page, "3 points")[16, 60]


def test_a_candidate_that_is_added_after_a_point_removed_it_comes_back(page):
    mask_it(page)
    click(page, "removes", 60, 48)
    assert (mask_after(page, "1 point") == LEFT & TOP).all()
    page.locator("#join input").check()
    page.locator("#candidates img").nth(1).click()
    assert mask_after(page, "candidates 1, 2")[48, 60]


def test_a_frame_beyond_the_clip_gives_no_error(page, tmp_path, capfd):
    mask_it(page)
    with redrawn(page):
        page.locator(SLIDER).fill("5")
    upload(page, other_clip(tmp_path, 2))
    says(page, "to mask other.mp4")
    mask_it(page)
    assert page.locator(SLIDER).input_value() == "0"
    page.set_default_timeout(20_000)
    with redrawn(page):
        page.locator(SLIDER).fill("17")
    assert not page.locator(".toast-body").count() and "Traceback" not in capfd.readouterr().err


def test_the_page_says_that_a_box_replaces_the_candidate(page):
    mask_it(page)
    assert "replaces" in page.locator("#mode").inner_text()
    click(page, "draws a box", 70, 50)
    click(page, "draws a box", 50, 10)
    says(page, "1 box")
    said = page.locator("#message").inner_text()
    assert "replaces" in said and "Undo" in said and "candidate 1" not in said


def test_no_edit_of_the_sentence_loses_the_corrections(page, tracker):
    mask_it(page, "the red square")
    click(page, "removes", 20, 48)
    for sentence in ("The red square.", " the RED  square!", '"the red, square"'):
        exported(page, "COCO")
        says(page, "wrote")
        page.locator(LONG).fill(sentence)
        page.locator(LONG).press("Enter")
        assert (mask_after(page, "candidate 1") == LEFT & TOP).all() and tracker.searches == 1
    for sentence in ("the blue square", "the green square"):
        page.locator(LONG).fill(sentence)
        page.click("#run")
        assert (mask_after(page, sentence) == LEFT).all()
    says(page, '"Undo" returns to "the red square"')
    page.click("#undo")
    assert (mask_after(page, "1 point") == LEFT & TOP).all()
    press(page, "adds", 60, 16)
    says(page, "2 points")
    page.locator(LONG).fill("the red+ square")  # a sign is more than punctuation
    page.click("#run")
    assert (mask_after(page, "the red+ square") == LEFT).all()


def test_enter_in_the_short_text_masks_and_an_empty_export_is_named(page):
    page.set_default_timeout(20_000)
    page.locator(LONG).fill("a unicorn")
    page.locator(SHORT).press("Enter")
    says(page, "nothing fits")
    exported(page, "COCO")
    says(page, "empty in every frame")


def test_the_page_advises_no_option_of_the_command_line(page):
    mask_it(page, "the background")
    said = page.locator("#message").inner_text()
    assert "everything except" in said and "--invert" not in said


def test_clicks_act_on_the_shown_mask_of_an_inverse(page):
    mask_it(page, "everything except the square")
    assert (mask_after(page, "candidate 1 of 2") == RIGHT).all()
    press(page, "adds", 20, 48)
    assert (mask_after(page, "1 point") == RIGHT | ~TOP).all()
    press(page, "removes", 60, 16)
    assert not mask_after(page, "2 points")[16, 60]
    page.locator("#invert input").check()
    [category] = json.loads(exported(page, "COCO").read_text())["categories"]
    assert category["name"] == "the square"


def test_nothing_stale_is_offered_or_used(page, tmp_path):
    upload(page, first := write_clip(tmp_path / "first.mp4", [picture(64, 80, 0)] * 6))
    shows_clip(page, first)
    page.locator(SHORT).fill("the box")
    mask_it(page, "the red square")
    assert page.locator(SHORT).input_value() == ""
    exported(page, "COCO")
    page.locator("#invert input").check()
    offers_no_export(page)
    exported(page, "COCO")

    click(page, "removes", 20, 48)
    upload(page, other_clip(tmp_path))
    offers_no_export(page)
    old = page.locator("#masks a[download], #overlay video, #candidates img, #frame img")
    old.first.wait_for(state="detached")
    page.click("#undo")
    says(page, "no masks yet")
    assert not old.count()
    box = page.locator("#message").bounding_box()
    assert 0 <= box["y"] <= 900 - box["height"], "in sight of who presses the button"
    mask_it(page)
    assert (mask_after(page, "candidate 1 of 2") == LEFT).all()


def in_sight(page, selector):
    """Whether nothing hides the middle of an element, without any scrolling."""
    return page.locator(selector).evaluate(
        """one => {
            const box = one.getBoundingClientRect()
            return one.contains(
                document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))
        }"""
    )


def test_the_box_that_adds_candidates_is_in_sight_of_each(page, tracker, monkeypatch, tmp_path):
    def twelve(*given, usual=tracker.propose):
        (ranking,) = usual(*given)
        more = [replace(ranking.options[1], score=0.2 - n / 100) for n in range(10)]
        return [replace(ranking, options=[*ranking.options, *more])]

    monkeypatch.setattr(tracker, "propose", twelve)
    upload(page, path := write_clip(tmp_path / "wide.mp4", [picture(48, 96, 0)] * 2))
    shows_clip(page, path)
    mask_it(page)
    tiles = page.locator("#candidates img")
    for width, height in (1280, 800), (390, 700):
        page.set_viewport_size({"width": width, "height": height})
        for number in 0, 11:
            tile = tiles.nth(number)
            tile.evaluate("async x => (x.scrollIntoView({block: 'center'}), await x.decode())")
            assert in_sight(page, "#join input") and in_sight(
                page, f"#candidates img >> nth={number}"
            )
            shape = tile.evaluate("x => x.naturalHeight / x.naturalWidth")
            box = tile.locator("xpath=ancestor::button").bounding_box()
            assert box["height"] == pytest.approx(shape * box["width"], rel=0.1), "no blank part"
    page.locator("#join input").check()
    tiles.nth(11).click()
    says(page, "candidates 1, 12 of 12")


def test_a_cleared_clip_is_not_offered(page, tmp_path):
    upload(page, other_clip(tmp_path))
    says(page, "to mask other.mp4")
    page.locator("#clip button[aria-label='Clear']").click()
    page.locator("#message", has_text="other.mp4").wait_for(state="detached", timeout=20_000)
