"""docs/cluster.md on a real Slurm of two CPU nodes, in a project of `losh init`: `make test-slurm`.

The file's name keeps it out of `make test`. Its tests share one cluster and one project.
"""

import os
import re
import shutil
import subprocess
import textwrap
import time
from pathlib import Path

import psutil
import pytest
import yaml
from fixtures.tiny_training import ROOT, TINY_SHAPES, tiny_raw
from workflow.project import clone, environment

NEEDED = ("slurmctld", "slurmd", "sbatch", "munged", "ip", "unshare", "nsenter", "openssl")
UNSHARE = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--net", "--uts"]
SUBMIT = "losh submit --gpus-per-node=0 --cpus-per-task=1"
PATIENCE = 1200
HOLD = """
import time
from losh.train.trainer import Trainer

def after_a_step(self, go_on=Trainer._save_if_due):
    if Path("tmp/hold").exists():
        Path(f"tmp/held{self.processes.rank}").touch()
        while not self.stop.signal:
            time.sleep(0.1)
    go_on(self)

Trainer._save_if_due = after_a_step
"""
"""For stages/train.py: while tmp/hold exists, a tiny training lasts until a signal comes."""


class Cluster:
    """Runs commands on the host `head`, in the project."""

    def __init__(self, first_process, root, variables):
        self.enter = ["nsenter", f"--target={first_process}", "--pid", "--mount", "--net", "--uts"]
        self.root, self.variables = root, variables

    def run(self, command, fails=False):
        done = subprocess.run(
            # Not nsenter's --wd, which opens the folder outside of the mount namespace.
            [*self.enter, "env", f"--chdir={self.root}", "bash", "-ec", command],
            env=self.variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE,
        )
        assert (done.returncode != 0) == fails, f"{command}\n{done.stdout[-4000:]}"
        return done.stdout

    def submit(self):
        """The jobs that train and that evaluate."""
        return re.findall(r"^job (\d+): ", self.run(SUBMIT), re.MULTILINE)

    def field(self, job, name):
        return re.search(rf"\b{name}=(\S+)", self.run(f"scontrol show job {job}"))[1]

    def log(self, job):
        return (self.root / f"losh-{job}.log").read_text()

    def wait(self, until):
        end = time.monotonic() + PATIENCE
        while not until():
            assert time.monotonic() < end, self.run("squeue; tail -n 30 losh-*.log")
            time.sleep(2)

    def wait_for_the_end(self):
        self.wait(lambda: not self.run("squeue --noheader"))

    def wait_for_a_step(self, job):
        def is_held():
            assert self.field(job, "JobState") in ("PENDING", "RUNNING"), self.log(job)
            return len(list(self.root.glob("tmp/held*"))) == 2

        self.wait(is_held)
        self.run("rm tmp/held*")

    def outputs(self, folder):
        paths = sorted((self.root / folder).rglob("*"))
        return {path.name: path.read_bytes() for path in paths if path.is_file()}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("only root can make the cluster's network namespaces")
    if missing := [name for name in NEEDED if not shutil.which(name)]:
        pytest.skip(f"not installed: {', '.join(missing)} (CONTRIBUTING.md names the packages)")
    if refusal := subprocess.run([*UNSHARE, "true"], capture_output=True, text=True).stderr:
        pytest.skip(f"this machine allows no namespaces: {refusal}")
    folder = tmp_path_factory.mktemp("slurm")
    # Nothing of a real cluster that this machine belongs to.
    ours = {k: v for k, v in environment().items() if not re.match("SLURM|SBATCH|SRUN|DASK", k)}
    ours |= {"SLURM_CONF": str(folder / "slurm.conf"), "HF_HUB_OFFLINE": "1", "LOSH_DEVICE": "cpu"}
    ours |= {"PYTHONPATH": str(clone(folder / "installed") / "src"), "LOSH_WORKERS": "0"}
    command = [*UNSHARE, "bash", Path(__file__).with_name("cluster.sh")]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=folder, env=ours, text=True, **pipes) as process:
        assert process.stdout.readline() == "ready\n"
        (first,) = psutil.Process(process.pid).children()
        cluster = Cluster(first.pid, folder / "project", ours)
        make_project(cluster)
        cluster.wait(lambda: cluster.run("sinfo --noheader --format=%D,%T") == "2,idle\n")
        yield cluster
        started = first.children(recursive=True)
    assert not psutil.wait_procs(started, timeout=60)[1]


def make_project(cluster):
    (cluster.root / "tmp").mkdir(parents=True)
    cluster.run("losh init .")
    raw = tiny_raw(
        {"moving_shapes": TINY_SHAPES},
        train__datasets=["moving_shapes"],
        train__epochs=2,
        train__batch_size=8,
        train__losses__consistency=0.0,
    )
    (cluster.root / "params.yaml").write_text(yaml.safe_dump(raw, sort_keys=False))
    script = cluster.root / "stages/train.py"
    script.write_text(script.read_text().replace("\nif __name__", HOLD + "\nif __name__"))


@pytest.fixture(scope="module")
def trained(cluster):
    """The jobs and the model files of a training that nothing interrupts."""
    jobs = cluster.submit()
    cluster.wait_for_the_end()
    for job in jobs:
        assert cluster.field(job, "JobState") == "COMPLETED", cluster.log(job)
    return jobs, cluster.outputs("data/model")


def test_mistakes_are_named_once_and_before_any_work(cluster):
    assert "--gpus-per-node=0" in cluster.run("losh submit --cpus-per-task=1", fails=True)
    many = "export LOSH_PROCESSES_PER_NODE=5; "
    assert "too few for 10 processes" in cluster.run(many + SUBMIT, fails=True)
    by_hand = "sbatch --parsable --gpus-per-node=0 -c 1 scripts/slurm/stage.sbatch train"
    job = cluster.run(many + by_hand).strip()
    cluster.wait_for_the_end()
    (line,) = cluster.log(job).splitlines()
    assert "too few for 10 processes" in line and cluster.field(job, "JobState") == "FAILED"


def test_two_nodes_train_and_then_evaluate(cluster, trained):
    (train, evaluate), _ = trained
    assert "2 process(es)" in cluster.log(train) and "Traceback" not in cluster.log(train)
    assert cluster.log(train).count("epoch 2: loss.total") == 1
    assert "No job is needed" in cluster.run(SUBMIT), "dvc.lock records both"
    assert "moving_shapes: " in cluster.run("losh summary --brief"), cluster.log(evaluate)


def test_scancel_cancels_and_a_time_limit_resumes_to_the_same_bytes(cluster, trained):
    cluster.run("rm -r scratch/train data/model; touch tmp/hold")
    train, evaluate = cluster.submit()
    cluster.wait_for_a_step(train)
    cluster.run(f"scancel {train}")
    cluster.wait_for_the_end()
    assert [cluster.field(job, "JobState") for job in (train, evaluate)] == ["CANCELLED"] * 2
    assert cluster.field(train, "Restarts") == "0"
    assert "the state is saved" in cluster.log(train)

    train, evaluate = cluster.submit()
    cluster.wait_for_a_step(train)
    # Slurm's own warning, two minutes before the new limit, is what stops the training.
    hours, minutes, _ = map(int, cluster.field(train, "RunTime").split(":"))
    cluster.run(f"rm tmp/hold; scontrol update job {train} TimeLimit={60 * hours + minutes + 3}")
    cluster.wait(lambda: cluster.field(train, "JobState") not in ("RUNNING", "COMPLETING"))
    assert cluster.field(train, "Restarts") == "1", cluster.log(train)
    cluster.run(f"scontrol update job {train} TimeLimit=60")
    assert cluster.field(evaluate, "JobState") == "PENDING"
    cluster.wait_for_the_end()
    assert re.findall(r"resuming at step (\d+)", cluster.log(train)) == ["1", "2"]
    assert cluster.field(evaluate, "JobState") == "COMPLETED", cluster.log(train)
    assert cluster.outputs("data/model") == trained[1] and "model.safetensors" in trained[1]


def test_a_requeued_job_stops_after_an_edit_and_goes_on_when_told(cluster, trained):
    cluster.run("rm -r scratch/train data/model; touch tmp/hold")
    train, evaluate = cluster.submit()
    cluster.wait_for_a_step(train)
    cluster.run("echo 'EDITED = 1' >> $PYTHONPATH/losh/train/criterion.py; rm tmp/hold")
    cluster.run(f"scancel {evaluate}; scancel --batch --signal=TERM {train}")  # as the time limit
    cluster.wait_for_the_end()
    line = cluster.log(train).splitlines()[-1]
    assert [cluster.field(train, name) for name in ("JobState", "Restarts")] == ["FAILED", "1"]
    assert "does not start over" in line and "train/criterion.py" in line

    setting = re.search(r"LOSH_RESUME=\S+", line)[0]
    train = re.search(r"^job (\d+): ", cluster.run(f"{setting} {SUBMIT}"), re.MULTILINE)[1]
    cluster.wait_for_the_end()
    assert "resuming at step 1" in cluster.log(train)
    assert "train/criterion.py" in (cluster.root / "metrics/train.json").read_text()
    assert cluster.outputs("data/model") == trained[1]


def test_dask_workers_on_both_nodes_prepare_the_same_bytes(cluster, trained):
    page = (ROOT / "docs/reference/hardware.md").read_text(encoding="utf-8")
    certificate = re.search(r"^    mkdir -p -m 700 .*?^    cd \.\./\.\.$", page, re.M | re.S)[0]
    cluster.run(textwrap.dedent(certificate))
    alone = cluster.outputs("data/frames")
    cluster.run(f"""
        export DASK_CONFIG=$PWD/tmp/cluster/dask.yaml LOSH_CLUSTER=tls://head:8786
        OPENSSL_CONF=$PWD/tmp/cluster/openssl.cnf \
        dask scheduler --protocol tls --host head --dashboard-address 127.0.0.1:0 &> tmp/log &
        sbatch --array=1-2 --cpus-per-task=1 scripts/slurm/workers.sbatch
        rm -rf scratch/extract_frames
        LOSH_CLUSTER_WAIT={PATIENCE} dvc repro --force --single-item extract_frames
    """)
    assert cluster.outputs("data/frames") == alone and len(alone) > 5
    log = cluster.root / "tmp/log"
    cluster.wait(lambda: all(f"tls://10.77.0.{node}:" in log.read_text() for node in (1, 2)))
    assert "Receive client connection" in log.read_text()
    cluster.run("scancel --name=losh-workers")
    cluster.wait_for_the_end()
