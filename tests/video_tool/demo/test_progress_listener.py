"""The page hears of the model's progress bars."""

import gc
import re

from fixtures.local_hub import hub as hub

from losh.core.runtime.hub import fetch_model
from losh.core.runtime.progress import Progress, listening


def test_a_listener_gets_the_part_done_and_the_time_left():
    heard = []
    with listening(lambda *report: heard.append(report)):
        list(Progress(range(4), "track", mininterval=0, leave=False))
    list(Progress(range(5), "later", mininterval=0, leave=False))
    assert list(dict(heard)) == [0, 0.25, 0.5, 0.75, 1]
    assert re.fullmatch(r"track, \d\d:\d\d left", dict(heard)[0.5])


def test_a_listener_hears_of_a_download(hub):
    heard = []
    with listening(lambda *report: heard.append(report)):
        fetch_model("some/words")
    gc.collect()  # the hub's client leaves its bars open, and they would print at exit
    assert heard[-1][0] > 0 and re.fullmatch(r"downloading some/words: \d+ of \d+ MB", heard[-1][1])


def test_the_time_left_leaves_out_the_wait_for_the_first_item():
    heard, now = [], [0.0]
    with listening(lambda _, line: heard.append(line)):
        bar = Progress(total=12, desc="flow", mininterval=0, miniters=1)
        bar._time = lambda: bar.start_t + now[0]
        for now[0] in (600.0, 602.0):
            bar.update()
    bar.close()
    assert heard == ["flow", "flow", "flow, 00:20 left"]
