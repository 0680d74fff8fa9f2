"""Names under which releases 0.4.0 and 0.5.0 compared the head with the untrained model."""

from typing import Any

from losh.masking.trained_head.subjects import Baseline
from losh.masking.trained_head.validation import Validation

Groundwork = Baseline


class Study(Validation):
    """`Validation` with the earlier names of its members."""

    judge = Validation.run

    @property
    def syllabus(self) -> Any:
        """See `targets`."""
        return self.targets

    @property
    def grounds(self) -> dict[str, Baseline]:
        """See `baselines`."""
        return self.baselines
