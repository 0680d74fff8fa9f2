"""How some models stand on one split of a dataset, and whether the tests name a winner."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np
import pandas as pd
import scipy  # which loads a subpackage only when it is used

from losh.core.published_scores import Method
from losh.evaluate import bootstrap
from losh.evaluate.bootstrap import FEWEST_CLIPS
from losh.report.comparability import excludes_zero

FEW_CLIPS = "too few clips"
_UNTESTED = f"a test takes the scores of the same {FEWEST_CLIPS} or more videos or recordings"


@dataclass(frozen=True)
class Gain:
    """One model's score minus another's, with the tests that the data allow."""

    difference: float
    interval: bootstrap.Interval | None = None
    """Paired over videos."""
    p: float = math.nan
    """Of the paired t-test over seeds."""
    remark: str = ""
    """What the interval covers, or why there is none."""
    without: tuple[str, float] | None = None
    """The video that adds most to it, and the difference without that."""

    @property
    def is_clear(self) -> bool:
        """Whether there is a test, and it passes each."""
        passed = [excludes_zero(self.interval)] if self.interval else []
        passed += [] if math.isnan(self.p) else [self.p < 0.05]
        return bool(passed) and all(passed)

    @property
    def is_significant(self) -> bool:
        """Whether it is clear over seeds too."""
        return self.is_clear and not math.isnan(self.p)


def paired_gain(
    gains: Sequence[float], tables: Sequence[Sequence[pd.DataFrame | None]], score: str
) -> Gain:
    """Return the mean of each seed's gain, given both runs' samples of each seed, if at hand.

    Another seed may reverse it, which the paired t-test over seeds tells. So may other clips,
    which the paired bootstrap tells.
    """
    mean, is_spread = float(np.mean(gains)), np.ptp(gains) > 1e-12
    p = scipy.stats.ttest_1samp(gains, 0).pvalue if is_spread else math.nan
    if not (both := [(x, y) for x, y in tables if x is not None and y is not None]):
        return Gain(mean, p=p)
    both.sort(key=lambda pair: bootstrap.count_recordings(*pair))  # the first seed's hold
    ours, theirs = (pd.concat(side, ignore_index=True) for side in zip(*both, strict=True))
    if bootstrap.has_few_clips(ours, theirs):  # seeds alone must not make a gain significant
        return Gain(mean, remark=FEW_CLIPS)
    if not (interval := bootstrap.paired_intervals(ours, theirs, [score]).get(score)):
        return Gain(mean, p=p)
    covered = f"of {len(both)} of {len(gains)} seeds" * (len(both) < len(gains))
    return Gain(mean, interval, p, covered, bootstrap.without_best_clip(ours, theirs, score))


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
    seeds: dict[str, int] = field(default_factory=dict)
    """How many runs a model's scores are the means of."""
    weights: dict[str, dict[str, int]] = field(default_factory=dict)
    """The counts of a model's parameters, as in metrics/train.json."""
    lone_seeds: list[str] = field(default_factory=list)
    """The models that differ from another only in their seed. None of them is the best."""
    published: dict[Method, dict[str, float]] = field(default_factory=dict)
    """Others' scores on this split, which take part in no test."""
    benchmark: str = ""
    """The release and the split that those are of."""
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
        # Over the seeds that two rows share, the best may be behind.
        close = {k: x for k, x in self.leads.items() if not (x.is_clear and x.difference > 0)}
        leads = (close or self.leads).values()
        has_p = any(not math.isnan(lead.p) for lead in leads)
        has_interval = any(lead.interval for lead in leads)
        if not close:
            tests = ["95 % interval over videos excludes 0"] * has_interval
            tests += ["p over seeds is below 0.05"] * has_p
            untested = "" if has_p else "; other seeds are not tested"
            text = f"{self.best} gives the best masks. Each lead's {' and '.join(tests)}{untested}."
            return text + "".join(
                f" But one video carries its lead of {x.difference:+.3f} over {name}: without "
                f"{x.without[0]}, it is {x.without[1]:+.3f}."
                for name, x in self.leads.items()
                if x.without and x.without[1] < x.difference / 2
            )
        tests = ["the interval includes 0"] * has_interval + ["p is 0.05 or more"] * has_p
        rivals, why = " or ".join(close), " or ".join(tests) or _UNTESTED
        if all(lead.is_clear for lead in leads):
            why = "it is behind on their shared seeds"
        text = f"The data cannot tell whether {self.best} is better than {rivals}: {why}."
        return f"{text} {self.closest}".strip()
