"""Changing params.yaml reruns only what it affects: DVC itself, with stand-ins for the stages."""

import csv
import io
import sys
import time
from contextlib import chdir
from pathlib import Path

import pytest
import torch
from dvc.repo import Repo
from project import Project
from safetensors.torch import load_file

from losh.core.params.zero_shot_models import MODELS
from losh.networks.backbones.weights import EMBEDDED

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[2]
BEFORE_TRAINING = [
    "download",
    "extract_frames",
    "compute_flow",
    "parse_text",
    "compute_features",
    "find_candidates",
]
DATASET_STAGES = [*BEFORE_TRAINING, "evaluate"]


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Project:
    project = Project(tmp_path_factory.mktemp("graph"))
    ran = project.repro()
    assert (
        ran[0] == "download@moving_shapes"
        and ran[-2:] == ["evaluate@moving_shapes", "report"]
        and len(ran) == 10
    )
    project.run("git", "add", "-A")
    project.run("git", "commit", "-qm", "run")
    return project


MS = "moving_shapes"


def test_the_table_of_experiments_begins_with_the_main_scores(project):
    columns = project.dvc("exp", "show", "--csv").split(",")
    assert columns[columns.index("parent") + 1].startswith("metrics/main/")


@pytest.mark.parametrize(
    ("key", "value", "expected"),
    [
        ("evaluate.rule", "mean", [f"evaluate@{MS}"]),
        ("train.seed", 7, ["train", f"evaluate@{MS}"]),
        ("model.cross_attention", False, ["train", f"evaluate@{MS}"]),
        ("flow.iterations", 5, [f"compute_flow@{MS}", "train_data", "train", f"evaluate@{MS}"]),
        (
            "short_text.mode",
            "subject",
            [*(f"{s}@{MS}" for s in BEFORE_TRAINING[3:]), "train_data", "train", f"evaluate@{MS}"],
        ),
        (
            "frames.window",
            5,
            [
                *(f"{s}@{MS}" for s in BEFORE_TRAINING if s not in ("download", "parse_text")),
                "train_data",
                "train",
                f"evaluate@{MS}",
            ],
        ),
        (
            f"datasets.{MS}.seed",
            9,
            [*(f"{s}@{MS}" for s in BEFORE_TRAINING), "train_data", "train", f"evaluate@{MS}"],
        ),
    ],
)
def test_a_change_runs_what_it_affects_and_nothing_else(project, key, value, expected):
    """The report comes last, after all of them."""
    project.set(key, value)
    assert sorted(project.repro()) == sorted([*expected, "report"])


def test_another_dataset_runs_its_own_stages_and_does_not_train_again(project):
    project.set("datasets.other", {"kind": "jhmdb_sentences"})
    # train_data looks at which datasets there are (a second); train itself does not run.
    assert sorted(project.repro()) == sorted(
        [*(f"{s}@other" for s in DATASET_STAGES), "train_data", "report"]
    )
    project.set("datasets.other.seed", 3)
    ran = project.repro()
    assert "train" not in ran and not any(MS in stage for stage in ran)
    project.run("git", "checkout", "-q", ".")
    project.run("git", "clean", "-fdxq", "data", "metrics")  # what the other dataset left


def test_other_contents_behind_a_name_run_its_readers_again(project):
    project.run("git", "checkout", "-q", "params.yaml")
    (project.root / "tmp").mkdir(exist_ok=True)
    overrides, checkpoint = "short_text.overrides", "model.backbone.checkpoint"
    weights = load_file(EMBEDDED)

    def save_weights(factor):
        torch.save({k: factor * x for k, x in weights.items()}, file := io.BytesIO())
        (project.root / "tmp" / checkpoint).write_bytes(file.getvalue())

    save_weights(1)
    (project.root / "tmp" / overrides).write_text("one")
    for key in (overrides, checkpoint):
        project.set(key, f"tmp/{key}")
    project.repro()
    text, after = BEFORE_TRAINING[3:], ["train", f"evaluate@{MS}", "report"]
    (project.root / "tmp" / overrides).write_text("two")
    assert sorted(project.repro()) == sorted([*(f"{s}@{MS}" for s in text), "train_data", *after])
    save_weights(2)
    assert sorted(project.repro()) == sorted(after)
    save_weights(1)
    assert project.repro() == []  # from the cache


def test_an_edit_reruns_the_training_of_the_base_that_runs_it(project):
    def edit(name):
        with (project.root / "src/losh" / name).open("a") as file:
            file.write("EDITED = 1\n")
        with chdir(project.root), Repo() as repo:
            return {stage.partition("@")[0] for stage in repo.status()} - {"check"}

    project.run("git", "checkout", "-q", "params.yaml")
    project.repro()
    assert edit("video_tool/chooser/network.py") == set()
    assert "train" not in edit("video_tool/words/noun_phrases.py") | set(project.repro())
    assert edit("bases/deformable/heads.py") == {"train", "evaluate"}
    (project.root / "tmp/network").mkdir(parents=True)
    (project.root / "tmp/network/config.json").write_text("{}")
    project.set("model.base", "objects")
    project.set("datasets", {"boxes": {"kind": "refcoco"}})
    project.set("train.datasets", ["boxes"])
    project.set("model.text_encoder", "tmp/network")
    for key in MODELS["losh_sam2"]:
        project.set(f"zero_shot.{key}", "tmp/network")
    project.repro()
    assert "train" in edit("bases/objects/parameters.py") & set(project.repro())
    for imported in ("chooser/task.py", "chooser/network.py", "words/noun_phrases.py"):
        edit(f"video_tool/{imported}")
        assert "train" in project.repro()
    project.run("git", "checkout", "-q", ".")
    project.run("git", "clean", "-fdxq", "data", "metrics")  # what the other dataset left


def test_a_typo_costs_nothing(project):
    project.run("git", "checkout", "-q", "params.yaml")
    project.repro()
    before = state_of_outputs(project)
    output = project.dvc("exp", "run", "-S", "sgmg.dropout=abc", fails=True)
    [line] = [line for line in output.splitlines() if line.startswith("error: ")]
    assert "sgmg.dropout" in line and "`git checkout params.yaml`" in line
    assert "dvc checkout" not in line
    assert "data/model/index.json" in before and "metrics/train.json" in before
    assert state_of_outputs(project) == before
    project.run("git", "checkout", "-q", "params.yaml")
    assert project.repro() == []


def state_of_outputs(project: Project) -> dict[str, bytes]:
    """Every file that the stages wrote."""
    return {
        str(path.relative_to(project.root)): path.read_bytes()
        for folder in ("data", "metrics")
        for path in sorted((project.root / folder).rglob("*"))
        if path.is_file()
    }


def run_queue(project: Project) -> None:
    """Run what is queued, and wait for its end."""
    project.dvc("queue", "start")
    deadline = time.monotonic() + 240
    # The worker leaves by itself some seconds after the last one; `queue stop` would stop the next
    # worker too.
    while any(
        word in (status := project.dvc("queue", "status"))
        for word in ("Queued", "Running", "1 active", "1 idle")
    ):
        assert time.monotonic() < deadline, status
        time.sleep(5)


def test_a_copy_of_the_repository_runs_its_own_code(project):
    """DVC runs experiments in copies. With an editable install, `import losh` would find the
    workspace's code: the stages' scripts must not.
    """
    script = (ROOT / "stages" / "train_data.py").read_text().split("from losh")[0]
    probe = project.root / "tmp" / "probe.py"
    probe.parent.mkdir(exist_ok=True)
    probe.write_text(f"{script}import losh\n\nprint(losh.__file__)\n")
    found = Path(project.run(sys.executable, str(probe)).strip())
    assert found.is_relative_to(project.root.resolve())


def test_the_ablation_is_queued_run_and_shown(project):
    """After an experiment that left its values in params.yaml, and with one dataset more."""
    project.run("git", "checkout", "-q", ".")
    project.set("model.cross_attention", False)
    project.set("train.losses.consistency", 0.0)
    losh = ["losh", "ablation"]
    unknown = project.run(*losh, "queue", "-S", "train.nonsense=1", fails=True)
    assert "train.nonsense" in unknown
    options = ["--rows", "base", "all", "-S", "train.epochs=2"]
    project.run(*losh, "queue", "--seeds", "3", *options)
    project.run(*losh, "queue", "--seeds", "13", "--rows", "all", "-S", "train.epochs=2")
    assert project.dvc("queue", "status").count("Queued") == 3
    run_queue(project)
    project.set("datasets.other", {"kind": "jhmdb_sentences"})
    shown = project.run(*losh, "show")
    with (project.root / "metrics" / "ablation.csv").open(newline="") as file:
        rows = list(csv.DictReader(file))
    assert [(row["row"], row["seed"], row["dataset"], row["state"]) for row in rows] == [
        ("base", "3", MS, "success"),
        ("all", "3", MS, "success"),
        ("all", "13", "", "failed"),
    ]
    for row in rows:
        assert "train.epochs=2" in row["changes"] and row["base"] == "sgmg"
        assert bool(row["mean_iou"]) == (row["state"] == "success")
    assert len({row["mean_iou"] for row in rows}) == 3 and "failed" in shown
    assert (project.root / "metrics" / "ablation.png").stat().st_size > 1000
