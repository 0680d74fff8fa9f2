"""The lines with which a run ends: its main scores, and their change since the last commit's."""

from collections.abc import Iterator
from pathlib import Path

from losh.core.runtime.files import read_json
from losh.evaluate.main_scores import main_keys, marks_of, parts_of, sole_split
from losh.report.comparability import RunData
from losh.report.dataset import read_training
from losh.report.earlier import earlier_scores
from losh.report.provenance import Provenance, scores_file


def closing_lines(dataset: str) -> Iterator[str]:
    """Yield a line for each scored split of a dataset, and one for each mark of its scores."""
    if Provenance().outdated(dataset):
        return
    scores = read_json(Path(scores_file(dataset)), "dvc repro")
    earlier, parts = earlier_scores(dataset, scores), parts_of(scores | {"sets": {}})
    before = parts_of(earlier.scores) if earlier and not earlier.is_repeated else {}
    keys, data = main_keys(parts.values()), RunData.of(scores, read_training())
    for part, row in parts.items():
        then = before.get(part, {})
        cells = [
            f"{key} {row[key]:.3f}" + (f" ({row[key] - then[key]:+.3f})" if key in then else "")
            for key in keys
            if key in row
        ]
        if earlier and then.keys() & row.keys() & {*keys}:
            caveat = data.caveat(RunData.of(earlier.scores, earlier.training), part)
            cells.append(f"against commit {earlier.commit}" + f", but {caveat}" * bool(caveat))
        if cells:
            name = " ".join(filter(None, (dataset, sole_split(scores), part)))
            yield f"{name}: {', '.join(cells)}"
    yield from (f"The scores of {dataset} {mark}." for mark in marks_of(scores))
