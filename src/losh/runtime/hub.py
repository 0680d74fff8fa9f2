"""Files of the Hugging Face hub, fetched by name."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from losh.errors import UserError, first_line

PREFIX = "hf:/"
"""Of a model on the hub, hf://owner/name, as a Path writes it."""
MODEL = "model.safetensors"
FILES = ["*.json", "*.txt", "*.model", "*.safetensors"]
"""Of a repository that holds its weights in other forms too."""
TOKENIZERS = ("tokenizer.json", "vocab.json", "vocab.txt")
"""A model that reads text has one of these."""
WORDLESS = ("timm/", "facebook/sam2")
"""Models that read none."""


@contextmanager
def explained(name: str) -> Iterator[None]:
    """Turn the hub's errors into one line.

    Raises:
        UserError: there is no such repository or file, no network, or its licence is not accepted.
    """
    from huggingface_hub.errors import EntryNotFoundError, GatedRepoError, HTTPError

    try:
        yield
    except GatedRepoError:
        repository = name.partition("@")[0]
        raise UserError(
            f"{repository} requires accepting its licence",
            f"Accept it at https://huggingface.co/{repository}, then run `hf auth login`",
        ) from None
    except (OSError, ValueError, EntryNotFoundError, HTTPError) as error:
        raise UserError(
            f"{name} cannot be fetched ({first_line(error)})",
            "Check the name and the network, or name a folder or file that you have",
        ) from None


def fetch(name: str, file: str) -> Path:
    """Return a file of a repository, from the cache or else from the hub.

    Its folder's name is the commit.

    Args:
        name: `owner/name`, or `owner/name@revision`.

    Raises:
        UserError: see `explained`.
    """
    from huggingface_hub import hf_hub_download

    repository, _, revision = name.partition("@")
    with explained(name):
        return Path(hf_hub_download(repository, file, revision=revision or None))


def cached_model(name: str) -> Path | None:
    """Return the cache's folder of a model if it has the weights; never asks the network."""
    from huggingface_hub import snapshot_download
    from huggingface_hub.errors import LocalEntryNotFoundError

    repository, _, revision = name.partition("@")
    get = partial(snapshot_download, repository, revision=revision or None, allow_patterns=FILES)
    with explained(name), suppress(LocalEntryNotFoundError):
        folder = Path(get(local_files_only=True))
        files = {path.name for path in folder.iterdir()}
        only_sees = "preprocessor_config.json" in files and "tokenizer_config.json" not in files
        has_words = only_sees or repository.startswith(WORDLESS) or not files.isdisjoint(TOKENIZERS)
        if has_words and any(file.endswith(".safetensors") for file in files):
            return folder
    return None


def fetch_model(name: str) -> None:
    """Fetch a model's files, unless the cache has its weights: no network is needed later.

    Raises:
        UserError: see `explained`.
    """
    from huggingface_hub import snapshot_download

    repository, _, revision = name.partition("@")
    if cached_model(name) is None:
        with explained(name):
            snapshot_download(repository, revision=revision or None, allow_patterns=FILES)


def model_size(name: str) -> int:
    """Ask the hub, once, for the bytes of a model's weights; 0 if they are not one file.

    Raises:
        UserError: see `explained`.
    """
    from huggingface_hub import get_hf_file_metadata, hf_hub_url
    from huggingface_hub.errors import EntryNotFoundError

    repository, _, revision = name.partition("@")
    with explained(name), suppress(EntryNotFoundError):
        url = hf_hub_url(repository, MODEL, revision=revision or None)
        return get_hf_file_metadata(url, timeout=10).size or 0
    return 0


def model_file(path: Path) -> Path:
    """Return where a model file lies on this disk: that of hf://owner/name is fetched."""
    text = str(path)
    return fetch(text.removeprefix(PREFIX).strip("/"), MODEL) if text.startswith(PREFIX) else path
