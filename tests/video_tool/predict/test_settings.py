"""How the section zero_shot reaches a model outside the workflow."""

from pathlib import Path

import pytest
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import WHOLE_PARAMS

import losh
from losh.core.params import ZeroShotParams
from losh.core.params.zero_shot import FOR_OWN_VIDEO, UNLESS_TUNED
from losh.errors import UserError

SECTION = "zero_shot:\n  sam2_step: 1\n"


@pytest.fixture(autouse=True)
def elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def loaded(content, **settings):
    Path("params.yaml").write_bytes(content if isinstance(content, bytes) else content.encode())
    return losh.load(settings=losh.Settings(**settings)).tracker.params


@pytest.mark.parametrize(
    "content",
    [
        SECTION,
        f"# mine\n{SECTION}",
        f"\ufeff{SECTION}".replace("\n", "\r\n"),
        '{"zero_shot": {"sam2_step": 1}}',
        f"train: {{of: another tool}}\n{SECTION}",
        WHOLE_PARAMS.read_text().replace("sam2_step: 4", "sam2_step: 1"),
    ],
    ids=["alone", "comment", "windows", "json", "others", "whole"],
)
def test_the_section_is_read(content):
    assert loaded(content).sam2_step == 1


@pytest.mark.parametrize("content", ["", "zero_shot:\n", "# zero_shot\n", "a: [", b"\xff"])
def test_without_it_the_defaults_hold(content):
    assert loaded(content) == ZeroShotParams(**FOR_OWN_VIDEO, **UNLESS_TUNED)


def test_what_a_file_or_a_setting_says_beats_the_defaults_for_own_video():
    shipped = loaded(WHOLE_PARAMS.read_text())
    assert (shipped.quality, shipped.precision, shipped.cuts) == ("auto", "auto", True)
    tuned = loaded("zero_shot: {sam2_side: 512, precision: fp32, cuts: false}")
    assert tuned.quality is tuned.sam2_track_side is None
    assert (tuned.precision, tuned.cuts) == ("fp32", False)
    assert loaded("zero_shot: {quality: fast}", quality="best").quality == "best"
    with one_line_error("quality is 'high'"):
        losh.Settings(quality="high")


def test_settings_override_single_keys():
    params = loaded(f"{SECTION}  key_frames: 2\n", zero_shot={"key_frames": 3})
    assert params == ZeroShotParams(sam2_step=1, key_frames=3, **FOR_OWN_VIDEO)
    with one_line_error("zero_shot.key_frames"):
        losh.Settings(zero_shot={"key_frames": 0})


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("zero_shot:\n  sam2_stp: 1\n", "params.yaml: zero_shot.sam2_stp"),
        ("zero_shot: 3\n", "params.yaml: zero_shot"),
        ("zero_shot: [", "not valid YAML"),
        (SECTION.encode("utf-16"), "UTF-8"),
    ],
)
def test_a_wrong_section_is_one_line(content, cause):
    with one_line_error(cause):
        loaded(content)


def test_without_a_trained_model_the_library_takes_losh_sam2():
    assert losh.load().trained_on.startswith("losh_sam2")


def test_an_alias_reaches_the_settings(command, scripted, place):
    words = f"{place}/clip box --masks m --alias"
    assert "two names" in command(f"{words} cord", 1).err
    command(f"{words} 'vocal cord=vocal fold'")
    assert scripted.settings.zero_shot == {"aliases": {"vocal cord": "vocal fold"}}


@pytest.mark.parametrize(("typed", "scale"), [("0.5", 0.5), ("whole", "whole")])
def test_a_scale_reaches_the_settings(command, scripted, place, typed, scale):
    words = f"{place}/clip box --masks m --scale"
    for wrong in "0", "9", "nan", "half":
        assert "scale is" in command(f"{words} {wrong}", 1).err
    command(f"{words} {typed}")
    assert scripted.settings.scale == scale


def test_a_scale_reaches_the_model(place):
    with pytest.raises(UserError, match="at a scale"):
        losh.load(place / "model.safetensors", settings=losh.Settings(scale=1))
