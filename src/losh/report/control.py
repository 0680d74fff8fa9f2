"""The recorded control of a training with LoSh: its base alone, at its best learning rate.

`losh ablation show` writes the record. It counts only for the parameters that it was made with.
"""

import json
from dataclasses import dataclass
from statistics import fmean
from typing import Any

from losh.core.configuration import base_names, parse_yaml
from losh.core.dotted import flat
from losh.core.params.training import usual_text_rate
from losh.core.runtime.hashes import fingerprint
from losh.evaluate.main_scores import main_score
from losh.migrations.results import AS_BEFORE, as_yaml_1_1
from losh.report.comparability import RunData, caveat_among

EFFECTS = "metrics/losh_effect.json"
BASE, SEED, RULE = "model.base", "train.seed", "evaluate.rule"
SWITCHES = {
    "short_stream": "model.short_stream",
    "cross_attention": "model.cross_attention",
    "intersection": "train.losses.intersection",
    "consistency": "train.losses.consistency",
}
"""Part of the method -> the parameter that switches it; a loss is off at weight 0."""
MISLEADING = "kinds.misleading.mean_iou"
_AUGMENTATION = "train.augmentation.short_text"
SET_BY_ROWS = {BASE, RULE, SEED, *SWITCHES.values(), _AUGMENTATION}
OF_FROZEN_ENCODERS = {
    "model.backbone.aligned_side",
    "train.cache_features",
    "train.cache_precision",
}


@dataclass(frozen=True)
class Control:
    """The recorded scores of a base pipeline alone, beside those of this run."""

    title: str
    """Says how the control was trained."""
    rows: dict[str, tuple[float, float]]
    """A kind of sentences -> the control's mean score, and this run's; all sentences first."""
    caveat: str
    """Why the two are not of the same data; empty if they are."""


def recorded_control(
    effects: str | None, params: str, dataset: str, scores: dict[str, Any], training: dict[str, Any]
) -> Control | None:
    """Return the control of a run with LoSh, or None if none is recorded for its parameters.

    Args:
        effects: the text of `EFFECTS`, if there is such a file.
        params: the text of params.yaml.
        scores: the run's metrics/eval/DATASET.json.
        training: its metrics/train.json.
    """
    model = parse_yaml(params).get("model", {})
    base = model.get("base", "")
    record = json.loads(effects or "{}").get(dataset, {}).get(base)
    if not (record and scores["samples"] and model.get("short_stream")):
        return None
    spellings = params, as_yaml_1_1(params)
    if not any(record["settings"] == params_digest(text, base) for text in spellings):
        return None
    best, values = record.get("tuned", record), flat(scores)
    title = f"{base} alone: mean of {len(best['base'])} recorded seeds"
    if "rates_tried" in best:
        title += f", best of {best['rates_tried']} rates"
    # A record that does not name its score is of the mean IoU, if the dataset has one.
    keys = [record["score"]] if "score" in record else ["mean_iou", main_score(values)]
    if (key := next(filter(values.__contains__, keys), None)) is None:
        return None
    label = "all sentences, J&F" if key.endswith("j_and_f") else "all sentences"
    rows = {label: (fmean(best["base"]), values[key])}
    if "misleading" in best:
        rows["sentences that mislead"] = fmean(best["misleading"]["base"]), values[MISLEADING]
    names = RunData.of(scores, training).names()
    caveat = record.get("caveat") or caveat_among([record.get("data", {}), names])
    return Control(title, rows, caveat or "")


def params_digest(text: str | bytes, base: str) -> str:
    """Digest a params.yaml without what the ablation's rows set, and without other bases."""
    others = {*base_names(), "zero_shot"} - {base}
    sections = parse_yaml(text if isinstance(text, str) else text.decode())
    params = flat({key: part for key, part in sections.items() if key not in others})
    if params.get(rate := "train.text_encoder_learning_rate", 0) is None:
        params[rate] = usual_text_rate(params.get("model.text_encoder"))
    # A null or a false says as much as an absent key.
    without = {*SET_BY_ROWS, "evaluate.candidates"}  # of models that are not trained here
    without |= {key for key, value in AS_BEFORE.items() if params.get(key) == value}
    if not params.get("model.backbone.aligned"):
        without |= OF_FROZEN_ENCODERS
    return fingerprint(
        {k: v for k, v in params.items() if k not in without and v not in (None, False)}
    )
