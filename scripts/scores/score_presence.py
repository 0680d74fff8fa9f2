"""Ask `losh.load("losh_sam2")` for things that a photo or a clip shows or lacks.

    python scripts/scores/score_presence.py FOLDER

It writes the column `masked` of metrics/real_video/losh_sam2_presence.csv anew: whether the
sentence gets an object. FOLDER holds each `picture` of that table under its name, as a photo, a
video or a folder of frames: "COCO 1271.jpg", "DAVIS dog". Finished pictures are kept in
scratch/score_presence for as long as code and settings stay the same.
"""

import argparse
from pathlib import Path

import pandas as pd
from score_photos import run_of

import losh
from losh.core.media.pictures import read_image
from losh.core.runtime.files import atomic_write, read_json, write_json
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.layout import SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.progress import Progress
from losh.errors import UserError, friendly
from losh.video_tool.predict.clips import open_clip

CASES = Path(__file__).parents[2] / "metrics/real_video/losh_sam2_presence.csv"


def _masked(model: losh.Model, path: Path, sentences: list[str]) -> list[int]:
    """Return 1 for each sentence that gets an object. Tracking it would not change that."""
    frames = read_image(path)[None] if path.suffix == ".jpg" else open_clip(path)
    return [int(bool(one.chosen)) for one in model.candidates(frames, sentences)]


@friendly
def main() -> None:
    """Print the share of sentences that get an object."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--cases", type=Path, default=CASES)
    options = parser.parse_args()
    cases, paths = pd.read_csv(options.cases), {x.stem: x for x in options.folder.glob("*")}
    if missing := sorted({*cases["picture"]} - {*paths}):
        raise UserError(f"{options.folder} lacks {missing[0]}", "Put or link it there")
    keep_freed_memory()  # as `losh predict` does
    model = losh.load("losh_sam2")
    run, groups = run_of(model), [*cases.groupby("picture")]
    for name, own in Progress(groups, desc="presence", unit="picture"):
        sentences = list(own["sentence"])
        mark = fingerprint(run, content_digest(paths[name]), sentences)
        kept = SCRATCH / "score_presence" / f"{name}.{mark}.json"
        if not kept.exists():
            write_json(kept, _masked(model, paths[name], sentences))
        cases.loc[own.index, "masked"] = read_json(kept, f"rm '{kept}'")
    with atomic_write(options.cases) as part:
        cases.to_csv(part, index=False, lineterminator="\n")
    print(cases.groupby(["nouns", "there"])["masked"].agg(["size", "mean"]).round(3))


if __name__ == "__main__":
    main()
