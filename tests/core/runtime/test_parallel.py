"""Who works on items: this process, or one per core or GPU; and what an error leaves undone."""

import os
import subprocess
import sys
import threading
from functools import partial
from pathlib import Path

import pytest
from core.runtime.items_of_workers import end_at_once, visible_gpu, wait_for
from fixtures.dataset_fixtures import one_line_error

from losh.core.runtime.parallel import WorkerRequirements, map_items
from losh.core.runtime.prefetch import read_ahead


def test_reading_ahead_keeps_order_raises_errors_and_ends_its_thread():
    def numbers():
        yield from range(5)
        raise ValueError("here")

    items = []
    with pytest.raises(ValueError, match="here"):
        for item in read_ahead(numbers(), 2):
            items.append(item)
    assert items == list(range(5))
    endless = read_ahead(iter(int, 1), 2)
    next(endless)
    endless.close()
    assert not any(thread.name.startswith("read-ahead") for thread in threading.enumerate())


def test_a_killed_worker_is_one_line(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("LOSH_WORKERS", "2")
    with (
        one_line_error("killed", "LOSH_WORKERS"),
        map_items(end_at_once, range(4), WorkerRequirements(1)) as results,
    ):
        list(results)


@pytest.mark.parametrize(
    ("asked", "min_items", "expected"), [("", 1, "47"), ("3", 1, "447"), ("3", 8, "47")]
)
def test_workers_share_gpus_on_request(asked, min_items, expected, tmp_path, monkeypatch):
    monkeypatch.setenv("LOSH_WORKERS", asked)
    monkeypatch.setattr("losh.core.runtime.machine.core_count", lambda: 32)
    monkeypatch.setattr("losh.core.runtime.parallel._visible_gpus", lambda: ["4", "7"])
    work = partial(visible_gpu, tmp_path, len(expected))
    with map_items(work, range(8), WorkerRequirements(min_items, gpu=True)) as results:
        assert sorted(dict(results).values()) == list(expected)


KILLED = """
from pathlib import Path
from functools import partial
from losh.core.runtime.parallel import WorkerRequirements, map_items
from core.runtime.items_of_workers import squared
if __name__ == "__main__":
    with map_items(partial(squared, Path(".")), range(8), WorkerRequirements(1)) as results:
        list(results)
"""


@pytest.mark.integration
def test_workers_end_with_a_killed_parent(tmp_path: Path):
    (tmp_path / "killed.py").write_text(KILLED)
    variables = {"PYTHONPATH": os.pathsep.join(sys.path), "LOSH_PROBE": "x", "LOSH_WORKERS": "2"}
    parent = subprocess.Popen(
        [sys.executable, "killed.py"], cwd=tmp_path, env={**os.environ, **variables}
    )
    wait_for(lambda: list(tmp_path.glob("begun.3")))  # it waits for a file that never comes
    workers = {int(pid) for file in tmp_path.glob("begun.*") for pid in file.read_text().split()}
    assert workers and parent.pid not in workers
    parent.kill()
    parent.wait()
    wait_for(lambda: not any(Path(f"/proc/{pid}").exists() for pid in workers))


AFTER_THE_MAIN_THREAD = """
import os, threading
from losh.core.media import videos
from losh.core.runtime import parallel, prefetch

def work():
    begun = videos.read_ahead(iter(range(9)), 2)
    first = [next(begun) for _ in range(3)]
    has_begun.set()
    threading.main_thread().join()
    os.environ["LOSH_WORKERS"] = "2"
    with parallel.map_items(abs, range(9), parallel.WorkerRequirements(1)) as mapped:
        print(first + [*begun] == [*prefetch.read_ahead(range(9), 2)] == [*mapped] == [*range(9)])

has_begun = threading.Event()
threading.Thread(target=work).start()
has_begun.wait()
"""


def test_a_thread_that_outlives_the_main_one_still_gets_its_items():
    done = subprocess.run(
        [sys.executable, "-c", AFTER_THE_MAIN_THREAD], capture_output=True, text=True, timeout=300
    )
    assert done.stdout == "True\n", done.stderr
