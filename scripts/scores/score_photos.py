"""Score `losh.load("losh_sam2")` on photos of RefCOCO in which the object has a look-alike.

    python scripts/scores/score_photos.py FOLDER --split testA testB --photos 150 --out scores.json

FOLDER is as in docs/reference/datasets.md; photos that it lacks are left out. A sentence counts if
its photo has another object of its object's class. It is right if its mask's box has an IoU of at
least 0.5 with the true box. All sentences of a photo go into one call. Finished photos are kept in
scratch/score_photos for as long as code and settings stay the same, and a larger sample holds the
smaller one.
"""

import argparse
import json
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np

import losh
from losh.core.media.masks import Box, box_iou, box_of, encode
from losh.core.media.pictures import read_image
from losh.core.runtime.files import read_json, write_json
from losh.core.runtime.hashes import content_digest, fingerprint
from losh.core.runtime.layout import PACKAGE, SCRATCH
from losh.core.runtime.machine import keep_freed_memory
from losh.core.runtime.progress import Progress
from losh.data.datasets.published.refcoco import KINDS
from losh.data.datasets.reader import reader_class
from losh.data.sampling import draw
from losh.errors import UserError, friendly
from losh.evaluate.bootstrap import drawn_sums, percentile_interval
from losh.evaluate.result_files import rounded
from losh.video_tool.candidates.trained import chooser_file
from losh.video_tool.chooser.scenes import MIN_IOU
from losh.video_tool.predict.settings import WORD

Sentences = list[tuple[str, Box]]
"""Each with its object's box, in shares of the photo's width and height."""


def read_photos(folder: Path, kind: str, splits: list[str]) -> dict[Path, Sentences]:
    """Return the sentences that count, by their photo."""
    reader: Any = reader_class(kind)(kind, kind, folder)
    if missing := reader.layout.missing(folder):
        raise UserError(
            f"{folder} lacks {', '.join(missing)}", "See docs/reference/datasets.md#refcoco"
        )
    if unknown := sorted({*splits} - {*reader.splits}):
        raise UserError(f"{kind} has no split {unknown[0]}", f"Use {' or '.join(reader.splits)}")
    files = {v.video: v.media for v in reader.videos() if v.split in splits and v.media.is_file()}
    scenes, photos = reader.boxes(), dict[Path, Sentences]()
    # A bare number, such as that on a shirt, is no sentence to the library.
    for one in (
        one for one in reader.expressions() if one.video in files and WORD.search(one.text)
    ):
        objects = scenes[one.video]["objects"]
        classes = Counter(name for _, name, _ in objects)
        for number, name, box in objects:
            if number == one.instance and classes[name] > 1:
                photos.setdefault(files[one.video], []).append((one.text, box))
    return photos


def run_of(model: losh.Model) -> tuple[object, ...]:
    """Return all that decides a model's answers: code, settings, chooser and device."""
    params = model.corrector().params
    chooser = params.chooser != "rules" and content_digest(chooser_file(params.chooser))
    return content_digest(PACKAGE), params.model_dump(), chooser, model.device


def score_photo(model: losh.Model, path: Path, sentences: Sentences) -> list[dict[str, Any]]:
    """Return each sentence's `text` and `box_iou`, which is None without a mask."""
    image = read_image(path)
    masks = model.segment(image[None], [text for text, _ in sentences])[:, 0]
    sides = np.tile(image.shape[1::-1], 2)
    return [
        {"text": text, "box_iou": float(box_iou(box_of(mask), box * sides)) if mask else None}
        for (text, box), mask in zip(sentences, map(encode, masks), strict=True)
    ]


def summary(photos: list[list[dict[str, Any]]]) -> dict[str, Any]:
    """Return the share of right sentences, with its 95 % interval by the bootstrap over photos."""
    ious = [[one["box_iou"] for one in photo] for photo in photos]
    counts = np.array([(sum((x or 0) >= MIN_IOU for x in photo), len(photo)) for photo in ious])
    right, sentences = counts.sum(0).tolist()
    low, high = percentile_interval(np.divide(*drawn_sums(counts).T))
    return {
        "photos": len(photos),
        "sentences": sentences,
        "box_accuracy": right / sentences,
        "box_accuracy_interval": {"low": low, "high": high},
        "empty": sum(photo.count(None) for photo in ious) / sentences,
    }


@friendly
def main() -> None:
    """Print the scores as JSON."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--dataset", choices=KINDS, default="refcoco")
    parser.add_argument("--split", nargs="+", default=["val"])
    parser.add_argument("--photos", type=int, default=150, help="size of the sample")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()
    photos = read_photos(options.folder, options.dataset, options.split)
    sample = sorted(photos, key=lambda path: draw(f"{options.seed} {path.name}"))
    if not (sample := sample[: max(options.photos, 0)]):
        raise UserError("there is no photo to score", "Check --photos and the folder train2014")
    keep_freed_memory()  # as `losh predict` does
    model = losh.load("losh_sam2")
    run, rows = run_of(model), []
    for path in Progress(sample, desc="photos", unit="photo"):
        mark = fingerprint(run, content_digest(path), photos[path])
        kept = SCRATCH / "score_photos" / f"{path.stem}.{mark}.json"
        if not kept.exists():
            write_json(kept, score_photo(model, path, photos[path]))
        rows.append(read_json(kept, f"rm {kept}"))
    scores = {key: getattr(options, key) for key in ("dataset", "split", "seed")}
    scores |= rounded(summary(rows))
    print(json.dumps(scores, indent=2))
    if options.out:
        write_json(options.out, scores)


if __name__ == "__main__":
    main()
