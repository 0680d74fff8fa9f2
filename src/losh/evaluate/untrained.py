"""Score the model that training started from, on the same samples as the trained one."""

import tempfile
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean
from typing import Any

import pandas as pd

from losh.core.media.masks import Rle
from losh.core.reuse.cache_key import cache_key, must_recompute, say_reused
from losh.core.reuse.code import TOOL
from losh.core.runtime.files import (
    content_digest,
    fingerprint,
    read_json,
    resolve_in_repo,
    sha256_of,
    write_json,
)
from losh.core.runtime.locks import keep_newest
from losh.evaluate.protocols import Protocol
from losh.evaluate.score_cache import finished_parts
from losh.evaluate.setup import ExpressionRow, ModelSetup, Result
from losh.inference.segmenter import Segmenter

KEPT = 8
"""Results that stay in scratch/evaluate: the newest."""
_PLAIN = {
    "trivial": False,
    "pictures": 0,
    "write_masks": False,
    "epoch": None,
    "published_map": None,
    "published_j_and_f": None,
}
"""What does not concern the start's scores."""


@dataclass(frozen=True)
class Untrained:
    """The scores before training."""

    metrics: dict[str, Any]
    """As `Result.metrics`."""
    rows: dict[tuple, tuple[float, Rle | None]]
    """`ExpressionRow.key` -> its quality and, of whole videos, the mask that pictures show."""

    def beside(self, trained: list[ExpressionRow]) -> dict[str, Any]:
        """Return the metrics. A split of which only a sample was scored says so.

        It gets the number of those `sampled_videos`, and the trained model's J&F in them.
        """
        metrics = dict(self.metrics)
        for split in {row.split for row in trained if row.key not in self.rows}:
            if rows := [row for row in trained if row.split == split and row.key in self.rows]:
                sample = {
                    "sampled_videos": len({row.video for row in rows}),
                    "trained_j_and_f": fmean(row.quality for row in rows),
                }
                metrics |= {split: metrics[split] | sample} if split in metrics else sample
        return metrics

    def add_to(self, trained: Result) -> None:
        """Give a result the section `untrained`, if anything was scored."""
        if self.metrics:
            trained.metrics["untrained"] = self.beside(trained.rows)


def score_untrained(
    setup: ModelSetup,
    protocol: Protocol,
    expressions: pd.DataFrame,
    model: Callable[[], Segmenter],
    identity: Any,
    scratch: Path,
) -> Untrained:
    """Score a model, or read its scores from `scratch`: experiments share them.

    Args:
        setup: of the trained model.
        model: makes the untrained one.
        identity: JSON values that change with the model.
    """
    store, processes = setup.store, setup.processes
    params = setup.params.model_copy(update=_PLAIN)
    folders = store.root, setup.root / "features" / store.root.name
    indices = filter(Path.is_file, (folder / "index.json" for folder in folders))
    candidates = content_digest(setup.root / "candidates" / store.root.name)
    data = *map(sha256_of, indices), candidates, expressions.to_csv()
    trained = network.config.get("model", {}) if (network := setup.model.network) else {}
    key = cache_key("evaluate", store.root.name, other_bases=[trained.get("base", ""), TOOL])
    mark = key.digest(identity, params.model_dump(), store.root.name, processes.device.type)
    path = resolve_in_repo(scratch / "evaluate") / fingerprint(mark, data) / "scores.json"
    if processes.gather(processes.is_main and path.exists() and not must_recompute())[0]:
        if processes.is_main:
            say_reused(f"evaluate@{store.root.name}", "the scores before training")
    else:
        # What the protocol writes, such as a submission, is not wanted of this model.
        with (
            tempfile.TemporaryDirectory(dir=setup.out) as folder,
            finished_parts(scratch, mark, processes) as finished,
        ):
            out = processes.gather(Path(folder))[0]
            other = replace(setup, params=params, out=out, model=model(), finished=finished)
            result = protocol.evaluate(other, expressions, f"{store.index['name']} before training")
            finished.stays = setup.finished.stays and not any(x.lowered_to for x in result.rows)
            processes.wait()
        rows = [[row.key, row.quality, _shown(row)] for row in result.rows]
        if processes.is_main:
            write_json(path, {"metrics": result.metrics, "rows": rows})
            keep_newest([one.parent for one in path.parents[1].glob(f"*/{path.name}")], KEPT)
        processes.wait()
    if not processes.is_main:
        return Untrained({}, {})
    kept = read_json(path, "dvc repro -f evaluate")
    return Untrained(kept["metrics"], {tuple(key): (q, mask) for key, q, mask in kept["rows"]})


def _shown(row: ExpressionRow) -> Rle | None:
    return None if row.shown is None or row.j is None else row.shown.scored
