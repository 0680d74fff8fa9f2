"""Processes that load clips end with the main process, whatever ends it."""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
from fixtures.small_models import save_untrained
from fixtures.tiny_training import ROOT, tiny_params

from losh.core.runtime.files import quoted
from losh.train.inputs import load_train_samples, load_validation

pytestmark = pytest.mark.integration

SCRIPT = """
import json, sys
from pathlib import Path
from losh.errors import friendly
from fixtures.tiny_training import tiny_params
what, here, changes = sys.argv[1], Path(sys.argv[2]), json.loads(sys.argv[3])
params = tiny_params(**changes)
if what == "evaluate":
    from losh.evaluate.evaluation import evaluate
    places = here / "data", here / "metrics", here / "m.safetensors"
    friendly(evaluate)("tiny", params.evaluate, *places)
else:
    from losh.train.training import train
    friendly(train)(params, here / "model", here / "metrics", here / "data", here / "scratch")
"""


def damage(data: Path, video: str) -> None:
    """Overwrite the frames of a stored video, and leave the archive's directory readable."""
    path = data / "frames" / "tiny" / f"{quoted(video)}.zip"
    content = bytearray(path.read_bytes())
    content[60 : len(content) // 2] = bytes(len(content) // 2 - 60)
    path.write_bytes(content)


@pytest.mark.parametrize("what", ["evaluate", "train", "validation"])
def test_an_error_while_workers_load_ends_the_process(what: str, tiny_data: Path, tmp_path: Path):
    data = tmp_path / "data"
    shutil.copytree(tiny_data, data)
    changes = {"train__validation_fraction": 0.3 if what == "validation" else 0.0}
    changes |= {"evaluate__batch_size": 1, "evaluate__on_error": "stop"}
    samples, _ = load_train_samples(["tiny"], data)
    held_out = {
        (s.dataset, s.video) for s in load_validation(tiny_params(**changes), samples, data)
    }
    if what == "evaluate":
        save_untrained(tmp_path / "m.safetensors")
        index = json.loads((data / "frames/tiny/index.json").read_text())["videos"]
        damage(data, next(name for name, row in index.items() if row["split"] != "train"))
    else:
        # The main process reads the first training sample itself: no worker lives then.
        training = [s.video for s in samples if (s.dataset, s.video) not in held_out]
        others = [video for video in training if video != training[0]]
        damage(data, min(held_out)[1] if what == "validation" else others[0])
    with subprocess.Popen(
        [sys.executable, "-c", SCRIPT, what, str(tmp_path), json.dumps(changes)],
        env={
            **os.environ,
            "LOSH_WORKERS": "2",
            "LOSH_DEVICE": "cpu",
            "OMP_NUM_THREADS": "1",
            "PYTHONPATH": os.pathsep.join([str(ROOT / "src"), str(ROOT / "tests")]),
        },
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        lines = []
        for line in process.stderr:
            lines.append(line)
            if "error:" in line:
                break
        printed_at = time.monotonic()
        try:
            assert process.wait(10) == 1, lines
        finally:
            process.kill()
        assert time.monotonic() - printed_at < 10
        assert "error:" in lines[-1] and not any("Traceback" in line for line in lines), lines
