"""Read the recorded controls and tables of subjects that earlier releases wrote."""

import re
from typing import Any

AS_BEFORE = {
    "train.augmentation.mirror": "after_resizing",
    "train.augmentation.boxes": "of_masks",
    "model.cross_attention_start": "zero",
    "flow.neighbours": 1,
    "train.augmentation.pairs.same_action": 0.5,
    "datasets.moving_shapes.unnamed_colours": [],
    "datasets.moving_shapes.motion_words": True,
}
"""Values of newer keys with which a training is the one that was recorded without the key."""
_TEXT_IN_YAML_1_1 = re.compile(r"(?<=[ \[,])([-+]?\d+(?:[eE][-+]?|\.\d*[eE])\d+)(?=[\s,\]}]|$)")


def as_yaml_1_1(params: str) -> str:
    """Quote numbers such as `1e-05` in a params.yaml, which earlier records digest as texts."""
    return _TEXT_IN_YAML_1_1.sub(r'"\1"', params)


def complete_subject(subject: dict[str, Any]) -> None:
    """Add in place what an entry of an earlier subjects.json lacks."""
    choice = subject["choice"]
    if choice and choice.setdefault("uses_head", choice.get("pays")):
        # It has only the scores of the model that answered.
        for scores in filter(None, subject["splits"].values()):
            scores.setdefault("head", scores["trained"])
