"""Items worked on by a Dask cluster: a real scheduler and three workers on loopback, over TLS."""

import contextlib
import os
import pickle
import re
import signal
import socket
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import dask
import distributed  # noqa: F401 - its settings come with it, before `here` adds to them
import psutil
import pytest
import yaml
from core.runtime.items_of_workers import squared, wait_for
from fixtures.dataset_fixtures import one_line_error
from fixtures.repository import ROOT

from losh.core.runtime import parallel
from losh.core.runtime.parallel import WorkerRequirements, map_items
from losh.errors import UserError

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """Start a cluster as the manual does; yield Dask's settings and ours for it."""
    root, page = tmp_path_factory.mktemp("cluster"), ROOT / "docs/reference/hardware.md"
    steps = re.search(r"^    mkdir -p -m 700 .*?^    cd \.\./\.\.$", page.read_text(), re.M | re.S)[
        0
    ]
    subprocess.run(textwrap.dedent(steps), shell=True, cwd=root, check=True, capture_output=True)
    folder = root / "tmp/cluster"
    settings = yaml.safe_load((folder / "dask.yaml").read_text())["distributed"]
    # A task may lose one worker; by default three.
    settings["scheduler"] = {"allowed-failures": 1}
    (folder / "dask.yaml").write_text(yaml.safe_dump({"distributed": settings}))
    variables = {"DASK_CONFIG": str(folder), "PYTHONPATH": os.pathsep.join(sys.path)}
    variables["OPENSSL_CONF"] = str(folder / "openssl.cnf")
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    address = f"tls://127.0.0.1:{port}"
    loopback = "--host 127.0.0.1 --dashboard-address 127.0.0.1:0"
    processes = [
        psutil.Popen(
            [sys.executable, "-m", *f"distributed.cli.dask_{options} {loopback}".split()],
            cwd=folder,
            env={**os.environ, **variables, "OMP_NUM_THREADS": "1"},
            stderr=(folder / "log").open("a"),
        )
        for options in (
            f"scheduler --port {port} --protocol tls",
            f"worker {address} --nworkers 3 --nthreads 1 --resources GPU=1",
        )
    ]
    merged = dask.config.merge(dask.config.config, {"distributed": settings})
    yield {"address": address, "dask": merged}
    for process in processes:  # a nanny before its worker, which it would start again
        for part in (process, *process.children(recursive=True)):
            with contextlib.suppress(psutil.NoSuchProcess):
                part.kill()
        process.wait()


@pytest.fixture
def here(
    cluster: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Path]:
    """A working folder whose stages use the cluster."""
    folder = tmp_path / "here"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setenv("LOSH_CLUSTER", cluster["address"])
    with dask.config.set(cluster["dask"]):
        yield folder


def test_a_lost_workers_items_are_done_by_others_each_once_and_in_order(
    here: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv("LOSH_PROBE", "as the stage has it")
    items = list(range(12))
    with map_items(partial(squared, tmp_path), items, WorkerRequirements(gpu=True)) as results:
        found = [next(results)]
        # Dask decides which of the items that wait is begun first.
        wait_for(lambda: any(file.stat().st_size for file in tmp_path.glob("begun.[3-9]")))
        in_work = next(file for file in tmp_path.glob("begun.[3-9]") if file.stat().st_size)
        os.kill(int(in_work.read_text()), signal.SIGKILL)
        (tmp_path / "go").touch()
        found += list(results)
    assert found == [item * item for item in items]
    assert len(in_work.read_text().split()) == 2, "the lost item was begun again"
    written = {path.name: path.read_text() for path in here.glob("*.txt")}
    assert written == {f"{item}.txt": "as the stage has it" for item in items}
    assert not list((here / "scratch").iterdir())


def test_an_item_that_ends_its_workers_stops_the_stage(here: Path):
    with one_line_error(), map_items(signal.raise_signal, [signal.SIGKILL]) as results:
        list(results)


def test_without_a_certificate_is_one_line(here: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("LOSH_CLUSTER_WAIT", "1")
    none = {"distributed.comm.tls.ca-file": None, "distributed.comm.tls.client.cert": None}
    with dask.config.set(none), one_line_error("LOSH_CLUSTER"), map_items(abs, [1]):
        pass


@pytest.mark.parametrize("address", ["tcp://10.1.2.3:8786", "scheduler", "http://127.0.0.1:80"])
def test_unencrypted_and_unknown_addresses_are_refused(
    address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOSH_CLUSTER", address)
    with pytest.raises(UserError, match="LOSH_CLUSTER"), map_items(abs, [1]):
        pass
    assert not list(tmp_path.iterdir())


def test_a_worker_elsewhere_or_with_other_code_refuses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    token, versions = tmp_path / "token", parallel._versions()
    token.touch()
    run = partial(parallel.run_on_worker, tmp_path, token)
    assert run(versions, {}, pickle.dumps(abs), -1) == 1
    with pytest.raises(UserError, match="code"):
        run({**versions, "code": "0" * 16}, {}, b"must not be unpickled", -1)
    token.unlink()
    with pytest.raises(UserError):
        run(versions, {}, pickle.dumps(abs), -1)
