"""Threads keep the order of their work and of its errors, and their queues are bounded."""

import threading
import time

import pytest

from losh.core.runtime.threads import WorkBehind, mapped


@pytest.mark.parametrize("threads", [1, 3])
def test_results_come_in_order_up_to_an_error_and_few_items_are_read_ahead(threads):
    read, results = [], []

    def work(number):
        time.sleep(0.01 * (number % 2 == 0))
        return 1 / (5 - number)

    with pytest.raises(ZeroDivisionError):
        results += mapped(work, (read.append(x) or x for x in range(100)), threads)
    assert results == [1 / 5, 1 / 4, 1 / 3, 1 / 2, 1] and len(read) <= 6 + 2 * threads


def test_adding_waits_while_too_many_jobs_are_open():
    done, gate = [], threading.Event()
    with WorkBehind(2) as behind:
        behind.add(gate.wait)
        behind.add(done.append, 1)
        threading.Timer(0.05, gate.set).start()
        behind.add(done.append, 2)
        assert gate.is_set()
    assert done == [1, 2]


def test_no_job_follows_one_that_has_failed():
    done, gate = [], threading.Event()
    with pytest.raises(ZeroDivisionError), WorkBehind(9) as behind:
        behind.add(lambda: 1 / (not gate.wait()))
        behind.add(done.append, 1)
        gate.set()
    assert not done
