"""A project whose stages' own scripts run in this process, where dvc.yaml says that they must."""

import hashlib
import io
import json
import os
import runpy
import shutil
import subprocess
import sys
from contextlib import (
    ExitStack,
    chdir,
    contextmanager,
    nullcontext,
    redirect_stderr,
    redirect_stdout,
)
from functools import cache
from pathlib import Path
from unittest.mock import patch

import pandas as pd
import torch
import torchvision
from fixtures.dataset_fixtures import make_a2d, make_jhmdb, write_table
from fixtures.repository import ROOT
from safetensors.torch import load_file

from losh.core.dotted import flat, value_at
from losh.core.media import decoding
from losh.core.reuse.dvc_files import STAGES, stage_definitions, written_entry
from losh.core.reuse.watching import OUTPUTS
from losh.core.runtime.files import link
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.data.datasets.published.jhmdb_sentences import part_of
from losh.data.download import validate
from losh.data.flow import raft
from losh.data.flow.checkpoints import import_ptlflow


class Refused(Exception):
    """The stage check has ended with this text."""


def _write_jhmdb(root):
    """Write clips of each part of the data, whose sentences give pairs of both kinds."""
    texts = [f"a {who} is {what}" for what in ("running", "sitting") for who in ("man", "woman")]
    films = [f"film{n}" for n in range(99)]
    films = [
        x for p in ("fit", "validation", "test") for x in [f for f in films if part_of(f) == p][:4]
    ]
    folders = sorted(make_jhmdb(root, videos=len(films)).glob("Rename_Images/*/*"))
    rows, samples = [("video_id", "query")], []
    for folder, film, text in zip(folders, films, texts * 3, strict=True):
        action = "run" if "run" in text else "sit"
        name = f"{film}_{action}_f_cm_np1_le_med_0"
        for part in (root / "Rename_Images", root / "puppet_mask"):
            os.renames(part / folder.parent.name / folder.name, part / action / name)
        rows.append((name, text))
        samples.append([name, "00003.png"])
    write_table(root / "jhmdb_annotation.txt", rows)
    (root / "jhmdb_sentences_samples_metadata.json").write_text(json.dumps(samples))


def _torchvision_weights(name):
    return torchvision.models.get_model(name.replace("video_swin", "swin3d")).state_dict()


@cache
def _ptlflow_weights(url, **_):
    model = url.rpartition("/")[2].partition("-")[0]
    return import_ptlflow().get_model_reference(model)().state_dict()


def _no_download(url, *_, **__):
    raise AssertionError(f"the sweep must not download {url}")


STAND_INS = {
    # Random weights in the published layouts; only the Hugging Face hub is asked for real ones.
    "losh.networks.backbones.weights.torchvision_weights": _torchvision_weights,
    "torch.hub.load_state_dict_from_url": _ptlflow_weights,
    "losh.data.download.prepare.fetch": _no_download,
    "losh.data.download.prepare.fetch_mirrors": _no_download,
    "losh.train.trainer.INITIAL_SCALE": 1.0,  # or fp16 drops all of a case's few steps
    # No parameter reaches these, and they would take most of a case's time.
    "losh.core.stage.startup.prepare_process": lambda: None,
    "losh.core.stage.entry.watched": nullcontext,
    "losh.core.reuse.code.Imports.follow": lambda self, *_: self,
    "losh.core.reuse.cache_key.StageCode.digests": lambda *_: {},
    "losh.core.reuse.cache_key.StageCode.files_of": lambda *_: {},
    **{
        f"losh.report.{name}_chart": lambda *_, **__: ""
        for name in (
            "page.line",
            "precision.line",
            "precision.bar",
            "dataset.time",
            "dataset.interval",
        )
    },
}


class Project:
    """A git repository in which `values` are committed and have run."""

    def __init__(self, root, values):
        self.root, self.kept, self.printed = root, {}, ""
        with self.entered():
            make_a2d(Path("data/sources/a2d_sentences"), 3, 1, short_queries=True, missing=0)
            _write_jhmdb(Path("data/sources/jhmdb_sentences"))
            weights = load_file(raft.EMBEDDED["raft_small"])
            torch.save({f"module.{k}": 0.99 * x for k, x in weights.items()}, "raft-small.pth")
            torch.save(_torchvision_weights("raft_small"), "torchvision.pth")
            Path("params.yaml").write_text(json.dumps(values))
            who = "-c user.name=t -c user.email=t@example.invalid"
            for command in ("init -q", "add params.yaml", f"{who} commit -qm Start"):
                subprocess.run(["git", *command.split()], check=True)
            self.results = self.run(values)
            self.lasting = set(self.kept)
            table = pd.read_csv(f"data/short_text/{values['train']['datasets'][0]}.csv")
            rows = [(text, "a thing") for text in sorted({*table["text"]})]
            write_table(Path("overrides.csv"), [("long", "short"), *rows])

    @contextmanager
    def entered(self):
        with chdir(self.root), patch.dict(os.environ, LOSH_WORKERS="0"), ExitStack() as patches:
            for name, stand_in in STAND_INS.items():
                patches.enter_context(patch(name, stand_in))
            yield

    def run(self, values):
        """Run the workflow; return digests of the `data`, `weights`, `scores` and other `files`."""
        Path("params.yaml").write_text(json.dumps(values))
        before = content_digest(Path("data/inputs"))
        has_passed, self.printed = _run_script("check")
        if not has_passed:
            assert content_digest(Path("data/inputs")) == before, "check has touched an output"
            raise Refused(self.printed)
        for folder in ("metrics", "scratch/train", *(f"data/{name}" for name in OUTPUTS[2:])):
            shutil.rmtree(folder, ignore_errors=True)
        for remembered in (decoding.video_size, decoding.image_size, validate._opened):
            remembered.cache_clear()  # by path: a stage's own process would not have them
        for stage in STAGES[1:]:
            is_per_dataset = "${key}" in stage_definitions()[stage]["cmd"]
            for dataset in values["datasets"] if is_per_dataset else [""]:
                self._reproduce(stage, dataset, values)
        return _results()

    def forget(self):
        """Remove the outputs of all runs but the committed one."""
        for key in self.kept.keys() - self.lasting:
            shutil.rmtree(self.kept.pop(key))

    def _reproduce(self, stage, dataset, values):
        entry = written_entry(stage, values["model"]["base"], dataset)
        deps = [content_digest(Path(dep)) for dep in entry.deps]
        key = fingerprint(stage, dataset, deps, [value_at(values, key) for key in entry.params])
        if key in self.kept:
            _link(entry.outs, self.kept[key], Path())
            return
        has_passed, printed = _run_script(stage, *filter(None, [dataset]))
        assert has_passed, f"check passed, and {stage} stopped: {printed.rpartition('error:')[2]}"
        self.kept[key] = Path("kept", key)
        _link(entry.outs, Path(), self.kept[key])


def _link(outs, source, target):
    for out in outs:
        for file in filter(Path.is_file, [source / out, *(source / out).rglob("*")]):
            link(file, target / file.relative_to(source))


def _run_script(stage, *arguments):
    command, printed = [str(ROOT / "stages" / f"{stage}.py"), *arguments], io.StringIO()
    with (
        patch.object(sys, "argv", command),
        patch.object(sys, "path", [*sys.path]),
        redirect_stdout(printed),
        redirect_stderr(printed),
    ):
        try:
            runpy.run_path(command[0], run_name="__main__")
        except SystemExit as stop:
            return not stop.code, printed.getvalue()
    return True, printed.getvalue()


def _results():
    """Leave out headers and indices, which repeat the parameters."""

    def digests(*patterns):
        files = (file for pattern in patterns for file in Path().glob(pattern))
        return {str(file): content_digest(file) for file in files}

    scores = [json.loads(file.read_text()) for file in Path("metrics/main").iterdir()]
    weights = hashlib.sha256()
    for _, tensor in sorted(load_file("data/model/last.safetensors").items()):
        weights.update(tensor.numpy().tobytes())
    return {
        "data": digests("data/frames/*/*.zip", "data/flow/*/*.h5", "data/short_text/*"),
        "weights": weights.hexdigest(),
        "scores": {k: x for one in scores for k, x in flat(one).items() if isinstance(x, float)},
        "files": digests(
            "metrics/eval/*", "metrics/train/plots", "data/evaluate", "data/model/epoch*"
        ),
    }
