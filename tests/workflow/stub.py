"""A stand-in for every stage's script: outputs that depend on the stage's params and deps alone.

The graph that DVC runs is the repository's own dvc.yaml; what the stages compute is tested
elsewhere.
"""

import hashlib
import sys
from pathlib import Path

import yaml

SAMPLES = """\
video,expression_set,expression_id,frame,iou,intersection,union,j,f,j_and_f,kind
a,,0,4,{0},1,2,,,,plain
b,,0,4,{0},1,2,,,,plain
"""
"""The columns of evaluate's table that others read."""

name = Path(__file__).stem
dataset = sys.argv[1] if len(sys.argv) > 1 else ""


params = yaml.load(Path("params.yaml").read_text(), yaml.CSafeLoader)


def fill(text: str) -> str:
    return text.replace("${key}", dataset).replace("${model.base}", params["model"]["base"])


if name == "train" and params["train"]["seed"] == 13:
    sys.exit("error: a training that fails")
stage = yaml.load(Path("dvc.yaml").read_text(), yaml.CSafeLoader)["stages"][name]
stage = stage.get("do", stage)
digest = hashlib.sha256()
# The further parameters of train_data are for dvc.lock alone.
for key in ["train.datasets"] if name == "train_data" else stage.get("params", []):
    value = params
    for part in fill(key).split("."):
        value = value[part]
    digest.update(repr(value).encode())
if name == "train_data":
    # The one stage whose output follows only a part of what it depends on.
    wanted = params["train"]["datasets"]
    files = [
        p
        for d in wanted
        for p in [
            Path("data/frames") / d / "index.json",
            Path("data/flow") / d / "index.json",
            Path(f"data/short_text/{d}.csv"),
        ]
    ]
else:
    files = [
        p
        for dep in stage["deps"]
        if dep.startswith("data")
        for p in sorted([Path(fill(dep)), *Path(fill(dep)).rglob("*")])
        if p.is_file()
    ]
for path in files:
    digest.update(path.read_bytes())

value = f"{int(digest.hexdigest()[:4], 16) / 65536:.4f}"
with Path("ran.log").open("a") as log:
    log.write(f"{name}@{dataset}\n" if dataset else f"{name}\n")
for out in [*stage.get("outs", []), *stage.get("metrics", []), *stage.get("plots", [])]:
    path = Path(fill(next(iter(out)) if isinstance(out, dict) else out))
    if path.suffix == ".json":
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f'{{"mean_iou": {value}}}\n')
    elif isinstance(out, dict) and "x" in next(iter(out.values())):
        shown = next(iter(out.values()))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{shown['x']},{shown['y']}\n0.5,{value}\n")
    elif path.suffix:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(digest.hexdigest())
    else:
        path.mkdir(parents=True, exist_ok=True)
        # Raw expressions follow the dataset alone, as the reader's do.
        for file in ("index.json", "expressions.csv"):
            (path / file).write_text(digest.hexdigest())
        if name == "evaluate":
            (path / "expressions.csv").write_text(SAMPLES.format(value))
if name == "train":
    for curve in ("loss/total", "validation/mean_iou"):
        path = Path(f"metrics/train/plots/metrics/{curve}.tsv")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"step\t{path.stem}\n1\t{value}\n2\t{value}\n")
    (steps := Path("metrics/train/plots/steps/loss")).mkdir(parents=True)
    for loss in ("total", "dice", "intersection", "consistency"):
        (steps / f"{loss}.tsv").write_text(f"step\t{loss}\n1\t{value}\n2\t{value}\n")
    Path("metrics/train/curves.png").write_bytes(b"\x89PNG")
