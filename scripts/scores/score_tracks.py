"""Score a chooser on VID-Sentence's tracks: boxes over time and sentences, without pictures.

    python scripts/scores/score_tracks.py tracks.jsonl.gz --split test --out scores.json

VID-Sentence (Chen et al., 2019) is for non-commercial use, so nothing here trains on it. No
command fetches or writes the file: make it from that dataset's annotations, at 16 frames a video.
A line of JSON is a video: `id`, `split`, `width`, `height`, `objects` (each a `category` and
`boxes`: x, y, width and height in each frame, or null) and `sentences` (each a `text` and an
`object` index). Only sentences whose object shares its class with another are scored.
"""

import argparse
import gzip
import json
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np
import pandas as pd

from losh.core.runtime.files import write_json
from losh.networks.pretrained.weights import find_weights
from losh.short_text.shorten import shorten
from losh.video_tool.candidates.trained import EMBEDDED
from losh.video_tool.chooser.answers import answer
from losh.video_tool.chooser.files import load_chooser
from losh.video_tool.chooser.inputs import Object, Question, motion_of
from losh.video_tool.chooser.network import ChooserNetwork
from losh.video_tool.chooser.scenes import box_area
from losh.video_tool.chooser.words import WordVectors
from losh.video_tool.words.wording import heading_of, is_still

SPEED = 15.0
"""There is no optical flow, so a box that crosses the frame stands for this speed."""
Track = tuple[str, Question, int]
"""A video's name, a question, and the index of the right object."""


def read_tracks(path: Path, split: str) -> list[Track]:
    """Return the sentences of a split whose object has a rival."""
    found = []
    with gzip.open(path) as lines:
        for video in map(json.loads, lines):
            if video["split"] != split:
                continue
            objects = _objects(video)
            for sentence in video["sentences"]:
                right = objects[sentence["object"]]
                if sum(one.label == right.label for one in objects) > 1:
                    found.append((video["id"], sentence["text"], objects, sentence["object"]))
    shorts = shorten([text for _, text, *_ in found], "subject_with_position")
    return [
        (name, Question(text, short.text, objects), right)
        for (name, text, objects, right), short in zip(found, shorts, strict=True)
    ]


def _objects(video: dict[str, Any]) -> list[Object]:
    """Return a video's objects. With three or more in view, their median step is the camera's."""
    table = np.array([[box or [np.nan] * 4 for box in one["boxes"]] for one in video["objects"]])
    table = table.astype(float)
    table[..., 2:] += table[..., :2]
    table /= (video["width"], video["height"]) * 2
    steps = np.ma.masked_invalid(np.diff(table[..., :2] + table[..., 2:], axis=1) / 2)
    steps -= np.ma.median(steps, axis=0) * (steps.count(axis=0) >= 3)
    objects = []
    for track, boxes, own in zip(video["objects"], table, SPEED * steps.filled(0), strict=True):
        seen = boxes[~np.isnan(boxes[:, 0])]
        speed, rightward = np.linalg.norm(own, axis=1).sum(), own[:, 0].sum()
        motion = motion_of(seen, 1 - len(seen) / len(boxes), speed, rightward)
        label = track["category"].replace("_", " ")
        objects.append(Object(label, tuple(seen.mean(0)), motion=motion))
    return objects


def score(model: ChooserNetwork, vectors: WordVectors, tracks: list[Track]) -> pd.DataFrame:
    """Return a row per sentence: `video`, `right`, `empty`, `largest` (is right), `motion`."""
    answers = answer(model, vectors, [question for _, question, _ in tracks])
    rows = [
        {
            "video": name,
            "right": one.best == right,
            "empty": not one.chosen,
            "largest": np.argmax([box_area(o.box) for o in question.objects]) == right,
            "motion": bool(heading_of(question.long)) or is_still(question.long),
        }
        for (name, question, right), one in zip(tracks, answers, strict=True)
    ]
    return pd.DataFrame(rows)


def main() -> None:
    """Print the scores, and write them if asked."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("tracks", type=Path)
    parser.add_argument("--split", default="val", choices=("train", "val", "test"))
    parser.add_argument("--chooser", type=Path, default=EMBEDDED)
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()
    model, config = load_chooser(options.chooser)
    vectors = WordVectors(find_weights(config["model"]["text_encoder"]))
    table = score(model, vectors, read_tracks(options.tracks, options.split))
    shares = {
        "likeliest_is_right": table["right"],
        "likeliest_is_right_with_motion_words": table["right"][table["motion"]],
        "nothing_fits": table["empty"],
        "largest_is_right": table["largest"],
    }
    scores = {"split": options.split, "sentences": len(table)}
    scores |= {name: round(fmean(values), 4) for name, values in shares.items()}
    print(json.dumps(scores, indent=2))
    if options.out:
        write_json(options.out, scores)


if __name__ == "__main__":
    main()
