"""Weights of others, by a hub name, a name with its revision, or a folder."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from safetensors import SafetensorError

from losh.errors import UserError, first_line
from losh.runtime.files import content_digest, resolve_in_repo
from losh.runtime.hub import cached_model, fetch, fetch_model, model_size
from losh.zero_shot import MODELS

if TYPE_CHECKING:
    import torch

    from losh.params import ZeroShotParams


@dataclass(frozen=True)
class Weights:
    """A model's files."""

    name: str
    """`owner/name` on the hub, or a folder's path."""
    revision: str | None
    """The commit on the hub; None for a folder."""
    version: str
    """The commit, or the digest of the folder's contents."""

    def load(self, kind: Any, **options: Any) -> Any:
        """Load a transformers class from them; cached files need no network.

        Raises:
            UserError: they cannot be fetched, or do not fit the class.
        """
        # By its folder: given a hub name, a processor asks the hub even if all is cached.
        folder = cached_model(f"{self.name}@{self.revision}") if self.revision else None
        try:
            with _quiet():
                return kind.from_pretrained(
                    str(folder or self.name), revision=self.revision or "main", **options
                )
        except (OSError, ValueError, KeyError, RuntimeError, SafetensorError) as error:
            raise UserError(
                f"{self.name} cannot be loaded ({first_line(error)})",
                "Check the name and the network, or name a folder that holds the model's files",
            ) from None

    def network(self, kind: Any, device: torch.device, **options: Any) -> Any:
        """Load a network for inference, in float32 whatever it was saved in.

        Raises:
            UserError: see `load`; or weights are missing, which transformers would draw at random.
        """
        model, report = self.load(kind, dtype="float32", output_loading_info=True, **options)
        if missing := sorted(report["missing_keys"]):
            raise UserError(
                f"{self.name} lacks {len(missing)} weights of {type(model).__name__}, such as "
                f"{missing[0]}",
                "Name complete weights of that model",
            )
        return model.to(device).eval()


@contextmanager
def _quiet() -> Iterator[None]:
    """Keep transformers' load reports and bars off the screen."""
    from transformers import logging

    level, has_bars = logging.get_verbosity(), logging.is_progress_bar_enabled()
    logging.set_verbosity_error()
    logging.disable_progress_bar()
    try:
        yield
    finally:
        logging.set_verbosity(level)
        if has_bars:
            logging.enable_progress_bar()


def find_weights(name: str) -> Weights:
    """Resolve a name to one version, and download it unless it is cached.

    Args:
        name: `owner/name`, `owner/name@revision`, or a folder.

    Raises:
        UserError: see `fetch`.
    """
    folder = resolve_in_repo(Path(name))
    if folder.is_dir():
        return Weights(str(folder), None, content_digest(folder)[:16])
    repository, cached = name.partition("@")[0], cached_model(name)
    commit = (cached or fetch(name, "config.json").parent).name
    fetch_model(f"{repository}@{commit}")
    return Weights(repository, commit, commit)


def missing_weights(model: str, params: ZeroShotParams) -> list[str]:
    """Return the hub names that a model of `MODELS`, or `sam2` alone, has yet to download."""
    names = [getattr(params, key) for key in MODELS.get(model, (model,))]
    return [n for n in names if not resolve_in_repo(Path(n)).is_dir() and not cached_model(n)]


def download_size(model: str, params: ZeroShotParams) -> int:
    """Return the bytes of `missing_weights`; the hub is asked only if there are any.

    Raises:
        UserError: see `model_size`.
    """
    return sum(map(model_size, missing_weights(model, params)))
