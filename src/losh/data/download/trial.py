"""The few videos of a dataset that a trial takes, and the sizes of all for its estimate."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from losh.core.params import Params
from losh.core.runtime.files import write_csv
from losh.data.datasets.reader import Expression, Video
from losh.data.sampling import draw

TABLE = "trial.csv"
"""In data/raw/<name>, after a trial: a row for every video of the dataset."""


@dataclass(frozen=True)
class Trial:
    """How much of a dataset a trial takes."""

    videos: int
    """Of each split."""
    training_expressions: int
    """The split train gets further videos until it has so many, which fill a batch."""

    @classmethod
    def of(cls, params: Params) -> "Trial | None":
        """Return what `params.trial` asks for; None for a whole run."""
        if params.trial is None:
            return None
        return cls(params.trial, params.train.batch_size * params.train.expressions_per_window)

    def take(
        self, videos: Sequence[Video], expressions: Iterable[Expression], out: Path
    ) -> list[Video]:
        """Draw described videos by their names, and write `out`/TABLE."""
        described = Counter(expression.video for expression in expressions)
        taken, counts, sentences = set(), Counter[str](), 0
        for video in sorted(videos, key=lambda video: draw(video.video)):
            trains = video.split == "train"
            lacks = counts[video.split] < self.videos
            if described[video.video] and (
                lacks or (trains and sentences < self.training_expressions)
            ):
                taken.add(video.video)
                counts[video.split] += 1
                sentences += described[video.video] * trains
        rows = (
            # The length of a video file is not known before it is decoded.
            (
                v.split,
                len(v.frame_names or v.annotated),
                len(v.annotated),
                described[v.video],
                v.video in taken,
            )
            for v in videos
        )
        write_csv(out / TABLE, rows, ("split", "frames", "annotated", "expressions", "taken"))
        return [video for video in videos if video.video in taken]
