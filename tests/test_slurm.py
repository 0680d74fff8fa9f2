"""The files for Slurm: with stand-ins for its commands they start what docs/cluster.md says.

A job that is told to end passes that on, and queues again. tests/slurm has the real Slurm.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from core.runtime.items_of_workers import wait_for

ROOT = Path(__file__).parents[1]
GPUS = {"SLURM_GPUS_PER_NODE": "a100:4", "SLURM_GPUS_ON_NODE": "4"}
COMMANDS = {
    "scontrol": 'echo "scontrol $*" >> calls\n'
    '[ "$2" = job ] && echo "   PreemptTime=${PREEMPTED:-None}"',
    "python": 'echo "python $*" >> calls\nexit ${CHECK:-0}',
    "squeue": "echo ${STATE:-RUNNING}",
    "dvc": 'echo "dvc $*" >> calls',
    "dask": 'echo "dask $* SSL=$OPENSSL_CONF PATH=$PYTHONPATH THREADS=$OMP_NUM_THREADS" >> calls',
    "hostname": "echo node1",
    # As the real one, it has the cores of a task from its own variable alone. STEP stands for what
    # it starts.
    "srun": 'echo "srun $* TORCH=${TORCH_DISABLE_SHARE_RDZV_TCP_STORE:-}'
    ' THREADS=$OMP_NUM_THREADS CORES=${SRUN_CPUS_PER_TASK:-1}" >> calls\n'
    # As the real one: told to end itself, it kills its tasks at once.
    "trap 'kill -KILL $!' TERM\n"
    "$STEP & wait $!",
    "scancel": 'echo "scancel $*" >> calls\nkill -TERM $(cat pid)',
}


@pytest.fixture
def slurm(tmp_path: Path) -> dict[str, str]:
    """The environment of a job, in a folder where `calls` tells what was called."""
    (tmp_path / "bin").mkdir()
    for name, body in COMMANDS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/bash\n{body}\nexit ${{CODE:-0}}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    job = {"JOB_ID": "7", "JOB_NODELIST": "node[1-2]", "NNODES": "2", "SUBMIT_DIR": str(tmp_path)}
    job["CPUS_PER_TASK"] = "32"
    return {
        "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}",
        **{f"SLURM_{name}": value for name, value in job.items()},
    }


def start(slurm: dict[str, str], file: str, *arguments: str, **more: str) -> subprocess.Popen:
    command = ["bash", str(ROOT / "scripts" / "slurm" / f"{file}.sbatch"), *arguments]
    return subprocess.Popen(command, env={**slurm, **more}, start_new_session=True)


def calls(slurm: dict[str, str]) -> list[str]:
    return (Path(slurm["SLURM_SUBMIT_DIR"]) / "calls").read_text().splitlines()


def test_a_stage_runs_on_all_nodes_and_is_recorded(slurm: dict[str, str]):
    lock = Path(slurm["SLURM_SUBMIT_DIR"], ".dvc/tmp/rwlock")
    lock.parent.mkdir(parents=True)
    lock.touch()
    assert start(slurm, "stage", "evaluate", "a2d", STEP="true", **GPUS).wait(60) == 0
    check, step, last = calls(slurm)
    assert check.endswith(" 8 evaluate a2d") and "--nproc-per-node=gpu" in step
    assert not lock.exists()
    assert "--nnodes=2" in step and "store_type=file" in step and "TORCH=1" in step
    assert step.endswith(" CORES=32")
    assert "stages/evaluate.py a2d" in step and last == "dvc commit -f evaluate@a2d"


STAGE = """
import os, pathlib, psutil
from losh.core.runtime import distributed

processes = distributed.start()
ports = {one.laddr.port for one in psutil.Process().net_connections() if one.status == "LISTEN"}
has_store = int(os.environ["MASTER_PORT"]) in ports or psutil.Process().parent().net_connections()
is_first = not os.path.exists("failed")
seen = processes.gather(bool(has_store))
pathlib.Path("failed" if is_first else "stores").write_text(str(seen))
processes.wait()
os._exit(is_first)
"""


@pytest.mark.slow
def test_real_agents_meet_by_files_also_after_a_failure(slurm, tmp_path):
    (tmp_path / "stages").mkdir()
    (tmp_path / "stages/train.py").write_text(STAGE)
    agent = f'{sys.executable} -m torch.distributed.run --local-addr=127.0.0.1 "${{@:3}}"'
    (tmp_path / "bin/srun").write_text(f"#!/bin/bash\n{agent} & {agent} && wait $!\n")
    more = {"SLURM_GPUS_PER_NODE": "0", "GLOO_SOCKET_IFNAME": "lo", "OMP_NUM_THREADS": "1"}
    assert start(slurm, "stage", "train", LOSH_DEVICE="cpu", **more).wait(300) == 0
    assert (tmp_path / "stores").read_text() == "[False, False]"
    assert not list((tmp_path / ".dvc/tmp").iterdir())


def test_a_node_without_gpus_runs_one_process_on_all_its_cores(slurm):
    assert start(slurm, "stage", "train", STEP="true", SLURM_GPUS_PER_NODE="0").wait(60) == 0
    assert "--nproc-per-node=1 " in calls(slurm)[1] and " THREADS=32 " in calls(slurm)[1]


def test_a_failed_check_starts_nothing(slurm):
    assert start(slurm, "stage", "train", STEP="true", CHECK="1").wait(60) == 1
    assert len(calls(slurm)) == 1


@pytest.mark.parametrize("state", ["RUNNING", "COMPLETING"])
def test_a_job_that_is_told_to_end_passes_it_on_and_queues_again_unless_cancelled(slurm, state):
    folder = Path(slurm["SLURM_SUBMIT_DIR"])
    (folder / "step").write_text(
        'trap "echo told >> calls; exit 143" TERM; echo $$ > pid; '
        "for i in {1..600}; do sleep 0.1; done"
    )
    job = start(slurm, "stage", "train", STEP="bash step", STATE=state)
    wait_for((folder / "pid").exists)
    os.kill(job.pid, signal.SIGTERM)  # --signal=B: Slurm tells this shell alone
    code, requeue = (0, ["scontrol requeue 7"]) if state == "RUNNING" else (143, [])
    assert job.wait(60) == code
    assert calls(slurm)[2:] == ["scancel --signal=TERM 7", "told", *requeue]


def test_workers_join_the_scheduler_that_is_named(slurm: dict[str, str]):
    more = {"LOSH_CLUSTER": "tls://node0:8786", "SLURM_CPUS_PER_TASK": "4", "PYTHONPATH": "/mine"}
    assert start(slurm, "workers", **more).wait(60) == 0
    assert start(slurm, "workers", **more, SLURM_GPUS_PER_TASK="1").wait(60) == 0
    of_cores, of_a_gpu = calls(slurm)
    for call in (of_cores, of_a_gpu):
        assert call.startswith("dask worker tls://node0:8786 ")
        assert "/src:/mine " in call
        assert " --host node1 " in call, "it listens on its own node's address alone"
    assert " --nworkers 4 " in of_cores and "GPU" not in of_cores
    assert of_cores.endswith(" THREADS=1")
    assert " --nworkers 1 --resources GPU=1 " in of_a_gpu and of_a_gpu.endswith(" THREADS=4")
    assert start(slurm, "workers").wait(60) != 0


def test_workers_take_the_clusters_openssl_settings(slurm: dict[str, str]):
    (file := Path(slurm["SLURM_SUBMIT_DIR"], "tmp/cluster/openssl.cnf")).parent.mkdir(parents=True)
    file.touch()
    more = {"LOSH_CLUSTER": "tls://node0:8786", "SLURM_CPUS_PER_TASK": "4"}
    assert start(slurm, "workers", **more).wait(60) == 0
    assert f" SSL={file} " in calls(slurm)[0]


@pytest.mark.parametrize("file", ["stage", "workers"])
@pytest.mark.parametrize(
    ("active", "is_switched"),
    [
        ({}, True),
        ({"CONDA_DEFAULT_ENV": "base"}, True),
        ({"CONDA_DEFAULT_ENV": "cu126"}, False),
        ({"VIRTUAL_ENV": "/elsewhere"}, False),
    ],
)
def test_a_job_keeps_the_submitters_environment(slurm, tmp_path, file, active, is_switched):
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (tmp_path / ".venv/bin/activate").write_text("touch switched")
    more = {"PATH": f"{tmp_path / 'bin'}:/usr/bin:/bin", "LOSH_CLUSTER": "tls://head:8786"}
    assert start(slurm, file, "train", STEP="true", **more, **active).wait(60) == 0
    assert (tmp_path / "switched").exists() == is_switched
