"""How some models stand on one split of a dataset, and whether the tests name a winner."""

import math
from dataclasses import dataclass, field

import pandas as pd

from losh.evaluate.bootstrap import FEWEST_CLIPS, Interval

FEW_CLIPS = "too few clips"


@dataclass(frozen=True)
class Gain:
    """One model's score minus another's, with the tests that the data allow."""

    difference: float
    interval: Interval | None = None
    """Paired over videos."""
    p: float = math.nan
    """Of the paired t-test over seeds."""
    remark: str = ""
    """What the interval covers, or why there is none."""

    @property
    def is_clear(self) -> bool:
        """Whether there is a test, and it passes each."""
        passed = [self.interval[0] > 0 or self.interval[1] < 0] if self.interval else []
        passed += [] if math.isnan(self.p) else [self.p < 0.05]
        return bool(passed) and all(passed)

    @property
    def is_significant(self) -> bool:
        """Whether it is clear over seeds too."""
        return self.is_clear and not math.isnan(self.p)


@dataclass(kw_only=True)
class Standings:
    """The models' scores on one split."""

    dataset: str
    split: str = ""
    size: str = ""
    """How much was scored, in words."""
    scores: pd.DataFrame
    """A row for each model's label, and a column for each score; the main score comes first."""
    deviations: dict[str, float] = field(default_factory=dict)
    """Of a model's main score over its seeds."""
    against: str = ""
    """What the gains are counted from."""
    gains: dict[str, dict[str, Gain]] = field(default_factory=dict)
    """By score and model."""
    leads: dict[str, Gain] = field(default_factory=dict)
    """Of `best` over each other model, in the main score."""
    closest: str = ""
    """A sentence on `best` and the next model, for when the tests cannot tell."""
    obstacle: str = ""
    """Why the scores cannot be ranked at all; it follows "since"."""
    notes: list[str] = field(default_factory=list)
    """What a reader must know of the scores."""
    advice: str = ""
    """The user's next command."""
    decides: bool = True
    """False for `valid` beside `test`: a training may have chosen its model on that split."""

    @property
    def title(self) -> str:
        """The dataset and the split."""
        return ", ".join(filter(None, (self.dataset, self.split)))

    @property
    def score(self) -> str:
        """The one that ranks the models."""
        return str(self.scores.columns[0])

    @property
    def best(self) -> str:
        """The model with the highest main score."""
        return str(self.scores[self.score].idxmax())

    @property
    def verdict(self) -> str:
        """Name the winner, if its lead over each other model is clear; empty for one model."""
        if not (self.decides and self.leads):
            return ""
        if self.obstacle:
            return f"No winner is named, since {self.obstacle}."
        close = {name: lead for name, lead in self.leads.items() if not lead.is_clear}
        leads = (close or self.leads).values()
        has_p = any(not math.isnan(lead.p) for lead in leads)
        has_interval = any(lead.interval for lead in leads)
        if not close:
            tests = ["95 % interval over videos excludes 0"] * has_interval
            tests += ["p over seeds is below 0.05"] * has_p
            untested = "" if has_p else "; other seeds are not tested"
            return f"{self.best} gives the best masks. Each lead's {' and '.join(tests)}{untested}."
        why = f"a test takes the scores of the same {FEWEST_CLIPS} or more videos or recordings"
        if has_p or has_interval:
            tests = ["the interval includes 0"] * has_interval + ["p is 0.05 or more"] * has_p
            why = " or ".join(tests)
        rivals = " or ".join(close)
        text = f"The data cannot tell whether {self.best} is better than {rivals}: {why}."
        return f"{text} {self.closest}".strip()
