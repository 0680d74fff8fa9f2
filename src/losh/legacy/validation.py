"""Names under which releases 0.4.0 and 0.5.0 compared the head with the untrained model."""

from pathlib import Path
from statistics import fmean
from typing import Any

from losh.core.params import Params
from losh.inference.predictor import Predictor
from losh.legacy.targets import Syllabus
from losh.video_tool.trained_head.selection import ASSUMED
from losh.video_tool.trained_head.subjects import MARGIN, Baseline
from losh.video_tool.trained_head.validation import Validation

Groundwork = Baseline
UNCHECKED = ASSUMED


class Study(Validation):
    """`Validation` with the earlier names of its members."""

    judge = Validation.run

    @property
    def syllabus(self) -> Any:
        """See `targets`."""
        syllabus = object.__new__(Syllabus)
        vars(syllabus).update(vars(self.targets))
        return syllabus

    @property
    def grounds(self) -> dict[str, Baseline]:
        """See `baselines`."""
        return self.baselines


def estimate_for_others(trained: dict[str, float], untrained: dict[str, float]) -> float:
    """Return the J&F that those releases assumed of the head where no held-out clip has a subject.

    It is the mean over the held-out subjects, `trained`, or 0 if the head was better on none.
    """
    if not trained:
        return UNCHECKED
    is_better = any(score > untrained[name] + MARGIN for name, score in trained.items())
    return fmean(trained.values()) if is_better else 0.0


def compare_with_fallback(params: Params, predictor: Predictor, root: Path) -> dict[str, Any]:
    """Return what a model file says of its fallback: the subjects, and the training footage."""
    return Validation(params, root).run(predictor)[0]
