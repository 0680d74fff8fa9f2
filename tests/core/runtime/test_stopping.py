"""Ctrl-C gives one line, whenever it comes and however many processes a stage has."""

import os
import shutil
import signal
import subprocess
import sys

import pytest
from fixtures.repository import ROOT, WHOLE_PARAMS

LINE = "stopped by Ctrl-C"
IN_AN_IMPORT = """
import runpy, signal, sys

class Interrupting:
    def find_spec(self, name, *_):
        if name in ("numpy", "pydantic", "torch"):
            try:
                signal.raise_signal(signal.SIGINT)
            except BaseException as error:  # as compiled modules do
                raise ImportError(name) from error

sys.meta_path.insert(0, Interrupting())
runpy.run_path(sys.argv[1], run_name="__main__")
"""
WORKING = """
import os, time
{first}
from losh.core.stage.entry import running_stage

def work(seconds=600):
    os.write(1, b"ready\\n")
    time.sleep(seconds)

def in_a_pool(_):
    from losh.core.runtime.parallel import WorkerRequirements, map_items
    with map_items(work, [600, 0], WorkerRequirements(min_items=1)) as done:
        list(done)

def launched(_):
    from losh.core.runtime.distributed import launch
    launch(work, 2)

if __name__ == "__main__":
    with running_stage() as params:
        ({run})(params)
"""
QUIETLY = "from losh.core.stage.startup import prepare_process; prepare_process()"


def started(*arguments, cwd=None):
    return subprocess.Popen(
        [sys.executable, *arguments],
        cwd=cwd,
        env=os.environ | {"LOSH_WORKERS": "2", "PYTHONPATH": str(ROOT / "src")},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    )


@pytest.mark.parametrize("script", sorted((ROOT / "stages").glob("*.py")), ids=lambda p: p.stem)
def test_during_the_imports_of_each_stage(script):
    process = started("-c", IN_AN_IMPORT, script)
    [line] = process.communicate(timeout=120)[1].strip().splitlines()
    assert line.startswith(LINE) and process.returncode


@pytest.mark.integration
@pytest.mark.parametrize(
    ("first", "run", "processes"),
    [
        (QUIETLY, "lambda _: work()", 1),
        ("", "lambda _: work()", 1),  # a script of an earlier release
        (QUIETLY, "in_a_pool", 2),
        (QUIETLY, "launched", 2),
    ],
    ids=["alone", "earlier", "pool", "launch"],
)
def test_during_the_work(first, run, processes, tmp_path):
    shutil.copy(WHOLE_PARAMS, tmp_path / "params.yaml")
    (tmp_path / "mine.py").write_text(WORKING.format(first=first, run=run))
    process = started("mine.py", cwd=tmp_path)
    for _ in range(processes):
        assert process.stdout.readline() == "ready\n"
    os.killpg(process.pid, signal.SIGINT)  # as a terminal does
    said = process.communicate(timeout=120)[1].strip()
    assert said.startswith(LINE) and "\n" not in said, said
    assert process.returncode == 130
