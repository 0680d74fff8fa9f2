"""The scores of the model that training started from, beside those of the trained one."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from statistics import fmean

from losh.core.media.masks import Rle
from losh.evaluate.setup import ExpressionRow, Result, Setup


class Untrained:
    """The scores before training: what is shown of their result.

    Attributes:
        rows: `ExpressionRow.key` -> its quality and, of whole videos, the mask that pictures show.
    """

    def __init__(self, result: Result) -> None:
        self.metrics = result.metrics
        self.rows = {row.key: (row.quality, _shown(row)) for row in result.rows}

    def add_to(self, result: Result) -> None:
        """Give the trained model's result the section `untrained`, if anything was scored.

        A split of which only a sample was scored gets the number of those `sampled_videos`, and
        the trained model's J&F in them.
        """
        metrics, trained = dict(self.metrics), [x for x in result.rows if x.overlap is not None]
        for split in {row.split for row in trained if row.key not in self.rows}:
            if rows := [row for row in trained if row.split == split and row.key in self.rows]:
                sample = {
                    "sampled_videos": len({row.video for row in rows}),
                    "trained_j_and_f": fmean(row.quality for row in rows),
                }
                metrics |= {split: metrics[split] | sample} if split in metrics else sample
        if self.metrics:
            result.metrics["untrained"] = metrics


@contextmanager
def without_outputs(data: Setup) -> Iterator[Setup]:
    """Yield a setup for scores alone; what a protocol writes is dropped."""
    params = data.params.model_copy(update={"trivial": False, "pictures": 0, "write_masks": False})
    with tempfile.TemporaryDirectory(dir=data.out, prefix=".") as folder:
        yield replace(
            data, params=params, out=data.processes.gather(Path(folder))[0], submits=False
        )
        data.processes.wait()


def _shown(row: ExpressionRow) -> Rle | None:
    return None if row.shown is None or row.j is None else row.shown.scored
