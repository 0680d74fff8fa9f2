"""The page hears of the model's progress bars."""

import re

from losh.core.runtime.progress import Progress, listening


def test_a_listener_gets_the_part_done_and_the_time_left():
    heard = []
    with listening(lambda *report: heard.append(report)):
        list(Progress(range(4), "track", mininterval=0, leave=False))
    list(Progress(range(5), "later", mininterval=0, leave=False))
    assert list(dict(heard)) == [0, 0.25, 0.5, 0.75, 1]
    assert re.fullmatch(r"track, \d\d:\d\d left", dict(heard)[0.5])
