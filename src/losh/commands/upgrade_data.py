"""The steps of `losh upgrade` for what earlier releases left in data/, scratch/ and git."""

import json
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path

from losh.core.configuration import load_params, read_text
from losh.core.dataset_traits import traits_of
from losh.core.params import Params
from losh.core.runtime.files import exists, is_dir, is_file, paths_below, read_json, write_json
from losh.core.runtime.git import git
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.layout import DATA_METRICS, SCRATCH
from losh.data.datasets.sources import MISSING
from losh.data.download.prepare import missing_videos
from losh.data.flow.quality import write_flow_metrics
from losh.data.sample_digest import record_left_out
from losh.data.train_data import TrainingPart, artefact_files
from losh.errors import UserError
from losh.short_text.quality import write_text_metrics


def upgrade_data(path: Path) -> None:
    """Upgrade what is stored beside an upgraded params.yaml."""
    _commit_kept_trees(path.parent)
    if not is_dir(path.with_name("data")):
        return
    _measure_stored_data(path)
    params = load_params(path)
    with chdir(path.parent), _same_training_data(params):  # sources are relative to it
        for name in params.datasets:
            with _if_stored():
                _count_missing_videos(name, is_trained=params.train.epochs > 0)


@contextmanager
def _if_stored() -> Iterator[None]:
    """Leave the block where data are missing or too old to read: their stage makes them again."""
    try:
        yield
    except PermissionError:
        raise
    except UserError, OSError, KeyError:
        pass


def _commit_kept_trees(project: Path) -> None:
    """Wrap in commits the trees by which 0.17.0 kept the code of ablation rows.

    libgit2's fetch fails at a ref to a tree, and DVC then loses a temporary experiment.
    """
    listed = git(project, "for-each-ref", "--format=%(objecttype) %(refname)", "refs/losh/trees")
    for kind, ref in map(str.split, (listed or "").splitlines()):
        wrap = "-c", "user.name=losh", "-c", "user.email=", "commit-tree", "-m", "A row's code", ref
        if kind == "tree" and (commit := git(project, *wrap)):
            git(project, "update-ref", ref, commit.strip())


@contextmanager
def _same_training_data(params: Params, data: Path = Path("data")) -> Iterator[None]:
    """Keep finished and stopped trainings valid across a block that only rewrites records.

    They know their data by digests, which earlier releases took of whole files, with the test data.
    """

    def part_of(name: str) -> TrainingPart:
        return TrainingPart.of(name, data, params.train.validation_fraction > 0)

    before: dict[str, tuple[str, str]] = {}
    for name in params.train.datasets:
        files = artefact_files(name, data) | {"features": data / "features" / name / "index.json"}
        with _if_stored():
            whole = {part: sha256_of(file) for part, file in files.items() if is_file(file)}
            read = part_of(name).digests()
            before |= {one: (name, part) for part, one in (*whole.items(), *read.items())}
    # A training that cannot be read stops us here, before the block makes its digests wrong.
    trainings = filter(is_file, (path / "inputs.json" for path in paths_below(SCRATCH / "train")))
    texts = {file: read_text(file) for file in trainings}
    yield
    parts = [part_of(name) for name in {name for name, _ in before.values()}]
    now = {part.name: part.digests() for part in parts}
    # Checkpoints up to 0.17.0 count their steps without such samples, and must not resume.
    if not params.pipeline.is_dense and any(map(_has_absent_objects, parts)):
        texts = {}
    if is_file(record := data / "train_data.json"):
        texts[record] = read_text(record)
    for file, stored in texts.items():
        text = stored
        for digest, (name, part) in before.items():
            text = text.replace(digest, now[name][part])
        if text != stored:
            write_json(file, json.loads(text))


def _has_absent_objects(part: TrainingPart) -> bool:
    """Whether a sample's annotated frame lacks its object."""
    videos = part.index["videos"]
    return traits_of(part.index.get("kind")).may_be_absent and any(
        row.instance not in videos[row.video]["instances"].get(str(t), ())
        for row in part.rows.itertuples()
        if row.video in videos
        for t in videos[row.video]["annotated"]
    )


def _count_missing_videos(name: str, is_trained: bool, data: Path = Path("data")) -> None:
    """Add the count that data up to 0.10.0 lack, wherever the stages now write it.

    Else scores lack their mark, and the next run of download outdates the flow and the training.
    """
    record, index = data / "raw" / name / "dataset.json", data / "frames" / name / "index.json"
    dataset = read_json(record, "dvc repro")
    if MISSING in dataset or dataset["media"] == "embedded":
        return
    try:
        missing = missing_videos(record.parent)
    except UserError as error:
        if not dataset["complete"]:
            print(
                f"note: the missing videos of {name} cannot be counted ({error.what}). Run "
                "`losh upgrade` again when its files are there, before `dvc commit`"
            )
        return
    if not missing:
        return
    if is_file(index):
        write_json(index, read_json(index, "dvc repro") | {MISSING: missing})
        train_data = data / "train_data.json"
        if is_trained and is_file(train_data) and is_file(data / "model/model.safetensors"):
            record_left_out(read_json(train_data, "dvc repro")["datasets"], data, data / "model")
    # Last, so that a stopped upgrade is done again.
    whole = {} if traits_of(dataset["kind"]).is_benchmark else {"complete": False}
    write_json(record, dataset | whole | {MISSING: missing})
    print(f"counted the missing videos of {name}; `dvc commit` them (docs/reference/upgrading.md)")


def _measure_stored_data(path: Path) -> None:
    """Write the metrics that data of an earlier release lack: `dvc commit` needs all outputs."""
    params, data, out = load_params(path), path.with_name("data"), path.parent / DATA_METRICS
    for name in params.datasets:
        with _if_stored():
            if not exists(out / name / "short_text.json"):
                write_text_metrics(name, params.short_text.mode, data, out)
        with _if_stored():
            if not exists(out / name / "flow.json"):
                write_flow_metrics(name, data, out)
