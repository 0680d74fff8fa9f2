"""Whether two runs were scored on the same samples and trained on the same data."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from losh.evaluate.main_scores import ABSENT_FRAMES, ABSENT_SAMPLES, SCORED

TRAINED = "training_data"
"""A section of metrics/train.json, made by `losh.data.sample_digest`."""
OTHER_SAMPLES, OTHER_TRAINING = "the scored samples differ", "the training data differ"


@dataclass(frozen=True)
class RunData:
    """What a run's metrics say of its data."""

    scored: Mapping[str, str] = field(default_factory=dict)
    """Split -> the name of its scored samples."""
    trained: Mapping[str, str] = field(default_factory=dict)
    """Dataset -> the name of its training data; empty for a model that was not trained here."""
    samples: int | None = None
    scores_absent: bool | None = None
    """Whether frames that lack the object were scored; None if none is recorded."""

    @classmethod
    def of(cls, scores: Mapping[str, Any], training: Mapping[str, Any]) -> RunData:
        """Read it from the contents of metrics/eval/D.json and metrics/train.json."""
        absent = True if ABSENT_SAMPLES in scores else False if ABSENT_FRAMES in scores else None
        return cls(scores.get(SCORED, {}), training.get(TRAINED, {}), scores.get("samples"), absent)

    def unlike(self, other: RunData, split: str = "") -> dict[str, str]:
        """Return which of OTHER_SAMPLES and OTHER_TRAINING hold, each with both sides' data.

        Args:
            split: only its scores are compared, if the runs have such a split.
        """
        found = {}
        if self.scored and other.scored:
            ours = {split: self.scored[split]} if split in self.scored else self.scored
            if not set(ours.values()) <= set(other.scored.values()):
                theirs = {key: other.scored[key] for key in ours if key in other.scored}
                found[OTHER_SAMPLES] = _both(ours, theirs or other.scored)
        elif None not in (self.samples, other.samples) and self.samples != other.samples:
            found[OTHER_SAMPLES] = f"{self.samples} samples against {other.samples}"
        if OTHER_SAMPLES in found and {self.scores_absent, other.scores_absent} == {True, False}:
            found[OTHER_SAMPLES] += "; 0.17.0 did not score frames where the object is absent"
        trained = [sorted(run.trained.values()) for run in (self, other)]
        if all(trained) and trained[0] != trained[1]:
            found[OTHER_TRAINING] = _both(self.trained, other.trained)
        return found

    def names(self, split: str = "") -> dict[str, str]:
        """Return SCORED and TRAINED as one text each, as far as they are known, for a table."""
        scored = [self.scored[split]] if split in self.scored else self.scored.values()
        parts = {SCORED: scored, TRAINED: self.trained.values()}
        return {section: "; ".join(sorted(names)) for section, names in parts.items() if names}

    def caveat(self, other: RunData, split: str = "") -> str:
        """Say in a few words what `unlike` finds; "" if nothing."""
        return " and ".join(self.unlike(other, split))


def excludes_zero(interval: tuple[float, float] | None) -> bool:
    """Whether a difference passes the test over clips, given its paired interval if it has one."""
    return interval is not None and (interval[0] > 0 or interval[1] < 0)


def _both(ours: Mapping[str, str], theirs: Mapping[str, str]) -> str:
    changed = [key for key in {**ours, **theirs} if ours.get(key) != theirs.get(key)]
    return "; ".join(
        f"{key}: {ours.get(key, 'none')}, against {theirs.get(key, 'none')}" for key in changed
    )


def caveat_among(runs: Iterable[Mapping[str, str]]) -> str:
    """Return `RunData.caveat` for any number of runs, given their `RunData.names`."""
    names = {item for run in runs for item in run.items()}
    sections = [section for section, _ in names]
    phrases = {SCORED: OTHER_SAMPLES, TRAINED: OTHER_TRAINING}
    return " and ".join(text for section, text in phrases.items() if sections.count(section) > 1)
