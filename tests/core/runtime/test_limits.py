"""Beyond a limit, and without enough memory, there is one line."""

import cv2
import numpy as np
import pytest
import torch
from fixtures.dataset_fixtures import one_line_error
from PIL import Image

from losh.core.runtime import memory
from losh.errors import friendly
from losh.short_text.shorten import shorten
from losh.video_tool.predict.outputs import OutputPaths
from losh.video_tool.predict.predict import Request, Session
from losh.video_tool.predict.settings import check_sentences
from losh.video_tool.predict.video import legend


def test_a_sentence_may_be_as_long_as_the_limit():
    longest = "a man runs " + "far " * 4997 + "!"
    check_sentences([longest])
    assert shorten([longest], "subject")[0].text == "a man"
    assert np.array_equal(legend([longest], 96, 128), legend([longest[:300]], 96, 128))
    for read in (check_sentences, lambda texts: shorten(texts, "subject")):
        with one_line_error("20,001", "20,000"):
            read([longest + "!"])


def test_frames_that_cannot_fit_are_refused_before_the_model_is_loaded(tmp_path, monkeypatch):
    for t in range(4):
        Image.new("RGB", (100, 100)).save(tmp_path / f"{t}.png")
    (tmp_path / "model").touch()
    room = memory.LIBRARIES + 100 * 100 * (3 * 3 + memory.WORKING)
    monkeypatch.setattr(memory.resource, "getrlimit", lambda _: (room, room))
    memory.check_memory("clip", (100, 100), 3)
    with one_line_error("4 frame(s) of 100 x 100", "--chunk"):
        Session(tmp_path / "model", None, print).predict(
            Request(tmp_path, ["a dog"], OutputPaths(tmp_path / "o.mp4"))
        )


@pytest.mark.parametrize(
    "allocate",
    [
        lambda: np.empty(2**60, np.uint8),
        lambda: torch.empty(2**58),
        lambda: cv2.resize(np.zeros((2, 2), np.uint8), (2**30, 2**30)),
    ],
)
def test_each_librarys_lack_of_memory_is_one_line(allocate, capsys):
    with pytest.raises(SystemExit, match="1"):
        friendly(allocate)()
    (line,) = capsys.readouterr().err.splitlines()
    assert "memory ran out" in line


def test_other_errors_keep_their_traceback():
    with pytest.raises(ZeroDivisionError):
        friendly(lambda: 1 / 0)()
