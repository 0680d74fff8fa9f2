"""The published scores of benchmarks: for `--published`, and for the recipes that name a method."""

from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import yaml

_OF_RECIPES = {"published_map": "map_all_queries", "published_j_and_f": "j_and_f"}
"""A key of the section evaluate -> the score that it holds."""


@dataclass(frozen=True)
class Method:
    """A published model."""

    name: str
    citation: str
    source: str
    """Where its scores were read."""


@dataclass(frozen=True)
class Benchmark:
    """One split of one release of a dataset."""

    name: str
    split: str
    samples: int
    """Their number tells it from a subset and from other releases."""
    scores: dict[str, dict[str, float]]
    """A key of `methods` -> score -> its value, from 0 to 1."""
    prefix: str = ""
    """Of these scores' dotted keys in metrics/eval/D.json."""
    release: str = ""
    """Empty if there is only one."""

    @property
    def title(self) -> str:
        """Its name, release and split."""
        return f"{f'{self.name} {self.release}'.strip()}, {self.split}"


def methods() -> dict[str, Method]:
    """Return them by the names that recipes use."""
    return {key: Method(**one) for key, one in _file()["methods"].items()}


def benchmark_of(kind: str) -> Benchmark | None:
    """Return that of a dataset's `kind`, if it has published scores."""
    return Benchmark(**found) if (found := _file()["benchmarks"].get(kind)) else None


def is_of_another_release(figure: float, kind: str, samples: int) -> bool:
    """Whether a figure is known to be of one release, which so many scored samples may not be."""
    if not ((one := benchmark_of(kind)) and one.release and samples != one.samples):
        return False
    return any(figure in scores.values() for scores in one.scores.values())


def fill_in_published(recipe: dict[str, Any]) -> None:
    """Replace a method's name by its score, as in `published_j_and_f: {mevis: samwise}`.

    An unknown name stays, for the schema to refuse.
    """
    for key, score in _OF_RECIPES.items():
        match recipe:
            case {"evaluate": dict(section)} if isinstance(figures := section.get(key), dict):
                for kind, name in figures.items():
                    if isinstance(name, str) and (one := benchmark_of(kind)):
                        figures[kind] = one.scores.get(name, {}).get(score, name)


@cache
def _file() -> dict[str, Any]:
    return yaml.safe_load(Path(__file__).with_name("published_scores.yaml").read_bytes())
