"""Names under which release 0.5.0 had the head's targets and its thresholds."""

from typing import Any

from losh.video_tool.trained_head.pieces import MIN_THRESHOLD, RELATIVE_THRESHOLD, SEED_THRESHOLD
from losh.video_tool.trained_head.targets import (
    LOW_WEIGHT,
    CoreTarget,
    Ids,
    PhraseTarget,
    TrainingTargets,
)

Cores, DOUBT = CoreTarget, LOW_WEIGHT
SURE, NEARLY, LEAST = SEED_THRESHOLD, RELATIVE_THRESHOLD, MIN_THRESHOLD


class Lesson(PhraseTarget):
    """`PhraseTarget` with the earlier names of its fields."""

    def __init__(
        self, shown: Ids, doubtful: Ids = frozenset(), elsewhere: float = 1, sure: Ids = frozenset()
    ) -> None:
        super().__init__(shown, doubtful, elsewhere, sure)

    doubtful = property(lambda self: self.down_weighted)
    sure = property(lambda self: self.full_weight)


class Syllabus(TrainingTargets):
    """`TrainingTargets` with the earlier name of `by_clip`."""

    @property
    def lessons(self) -> dict[Any, dict[Any, Lesson]]:
        """See `by_clip`."""
        return {
            clip: {key: Lesson(*vars(one).values()) for key, one in own.items()}
            for clip, own in self.by_clip.items()
        }
