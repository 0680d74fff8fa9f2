"""Descriptions of a run's inputs that only programs of earlier releases ask for."""

from collections.abc import Iterator

from losh.checks.models import loaded_models
from losh.core.params import Params


def hub_models(params: Params) -> Iterator[str]:
    """Return the models of the Hugging Face hub that the run will load."""
    yield from dict.fromkeys(model.name for model in loaded_models(params) if model.is_on_hub)
