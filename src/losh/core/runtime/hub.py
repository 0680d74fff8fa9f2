"""Files of the Hugging Face hub, fetched by name."""

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from pathlib import Path

from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.progress import download_bar
from losh.errors import UserError, first_line

PREFIX = "hf:/"
"""Of a model on the hub, hf://owner/name, as a Path writes it."""
MODEL = "model.safetensors"
SETTINGS = [
    *("config.json", "*processor_config.json", "tokenizer*", "*_tokens.json", "*_tokens_map.json"),
    *("*vocab*", "merges.txt", "*.model", "*.codes"),
]
"""Configurations and tokenizers: what transformers reads beside the weights."""
SAFETENSORS = "model*.safetensors*"
PICKLES = "pytorch_model*.bin*"
"""Fetched only where there are no safetensors; transformers reads them with `weights_only`."""
FILES = [*SETTINGS, SAFETENSORS]
"""Of a repository that holds its weights in other forms too."""
TOKENIZERS = ("tokenizer.json", "vocab.json", "vocab.txt")
"""A model that reads text has one of these."""
WORDLESS = ("timm/", "facebook/sam2")
"""Models that read none."""
_ADDRESS = r"://[^/\s]+/(?:api/models/)?(\S+?)/(?:resolve|revision|tree)/"
"""Of a model's file or listing on the hub."""


@contextmanager
def explained(name: str) -> Iterator[None]:
    """Turn the hub's errors into one line.

    Raises:
        UserError: whatever kept the block from its files, with the remedy.
    """
    from huggingface_hub.errors import GatedRepoError

    try:
        yield
    except GatedRepoError:
        repository = name.partition("@")[0]
        raise UserError(
            f"{repository} requires accepting its licence",
            f"Accept it at https://huggingface.co/{repository}, then run `hf auth login`",
        ) from None
    except UserError, MemoryError:
        raise
    except Exception as error:  # Xet's are plain RuntimeErrors
        what = f"{name} cannot be fetched ({first_line(error)[:300]})"
        raise UserError(what, _remedy(error)) from None


def failed_model(error: BaseException) -> str | None:
    """Return the model whose download caused a library's error; None if the hub's client did not.

    Only an address in the errors tells its name. Without one, it is "the model".
    """
    causes = [error]
    while cause := causes[-1].__cause__:  # not the context: that error may have been handled
        causes.append(cause)
    if not any(type(one).__module__.startswith("huggingface_hub.") for one in causes):
        return None
    address = re.search(_ADDRESS, " ".join(map(str, causes)))
    return address[1] if address else "the model"


def _remedy(error: BaseException) -> str:
    """Return what to do about a failed download. The client wraps its first error in others."""
    from huggingface_hub import constants

    if re.search("no space left|quota exceeded|read-only file|permission denied", str(error), re.I):
        return f"Make room in {constants.HF_HUB_CACHE}, or set HF_HOME to a writable folder"
    if "socksio" in str(error):
        return "Your proxy is a SOCKS one: run `pip install socksio`"
    if constants.HF_HUB_OFFLINE:
        return "Unset HF_HUB_OFFLINE to use the network, or name a folder or file that you have"
    # The client has its own types of error, or those of httpx. Xet raises Python's.
    if type(error) in (RuntimeError, ConnectionError) and not constants.HF_HUB_DISABLE_XET:
        return "Try again, or set HF_HUB_DISABLE_XET=1 to download without the hub's Xet storage"
    answers = (getattr(one, "response", None) for one in (error, error.__cause__))
    status = max(getattr(answer, "status_code", 0) for answer in answers)
    if status == 429:
        return "The hub limits requests: wait a few minutes, or run `hf auth login`"
    if status >= 500:
        return "The hub is failing: try again later"
    return "Check the name and the network, or name a folder or file that you have"


def fetch(name: str, file: str, offline: bool = False) -> Path:
    """Return a file of a repository, from the cache or else, unless `offline`, from the hub.

    Its folder's name is the commit.

    Args:
        name: `owner/name`, or `owner/name@revision`.

    Raises:
        UserError: see `explained`.
    """
    from huggingface_hub import hf_hub_download

    repository, _, revision = name.partition("@")
    with explained(name), download_bar(repository) as bar:
        path = hf_hub_download(
            repository, file, revision=revision or None, local_files_only=offline, tqdm_class=bar
        )
    return Path(path)


def snapshot(name: str) -> Path | None:
    """Return the cache's folder of a model, whole or not; never asks the network."""
    from huggingface_hub import snapshot_download
    from huggingface_hub.errors import LocalEntryNotFoundError

    repository, _, revision = name.partition("@")
    with explained(name), suppress(LocalEntryNotFoundError):
        local = snapshot_download(
            repository, revision=revision or None, allow_patterns=[], local_files_only=True
        )
        return Path(local)
    return None


def cached_model(name: str, with_network: bool = True) -> Path | None:
    """Return the cache's folder of a model if it is complete; never asks the network.

    Args:
        with_network: False asks only for configurations and the tokenizer.
    """
    repository, folder = name.partition("@")[0], snapshot(name)
    if folder is None:
        return None
    wanted = _listed(repository, folder.name, with_network)
    if wanted is None:
        return folder if _looks_complete(repository, folder, with_network) else None
    return folder if all((folder / file).is_file() for file in wanted) else None


def _listed(repository: str, commit: str, with_network: bool) -> list[str] | None:
    """Return the files to fetch; None if the cache has no list of the repository's files."""
    from huggingface_hub import get_cached_repo_tree
    from huggingface_hub.errors import CachedRepoTreeNotFoundError

    try:
        tree = get_cached_repo_tree(repository, revision=commit)
    except CachedRepoTreeNotFoundError:
        return None
    files = [file.path for file in tree if "/" not in file.path]
    patterns = [*SETTINGS]
    if with_network:
        is_safe = any(fnmatchcase(file, SAFETENSORS) for file in files)
        patterns.append(SAFETENSORS if is_safe else PICKLES)
    return [file for file in files if any(fnmatchcase(file, pattern) for pattern in patterns)]


def _looks_complete(repository: str, folder: Path, with_network: bool) -> bool:
    """Judge by its configuration a folder that transformers filled, or that was copied."""
    files = {path.name for path in folder.iterdir() if path.is_file()}
    if "config.json" not in files:
        return False
    config = (folder / "config.json").read_text("utf-8", "replace")
    sees = re.search('"(vision_config|num_channels|patch_size)"', config) is not None
    reads = '"text_config"' in config or not (sees or repository.startswith(WORDLESS))
    return (
        (not with_network or _has_weights(folder))
        and (not reads or not files.isdisjoint(TOKENIZERS))
        and (not sees or any(file.endswith("processor_config.json") for file in files))
    )


def _has_weights(folder: Path) -> bool:
    """Whether a folder has weights in one file, or all shards, as in model-00001-of-00002."""
    for pattern in ("model*.safetensors", "pytorch_model*.bin"):
        if files := list(folder.glob(pattern)):
            shards = re.search(r"-of-(\d+)", files[0].name)
            if shards is None or int(shards[1]) == len(files):
                return True
    return False


def complete_model(name: str, with_network: bool = True) -> bool:
    """Download the files that the cache lacks; return whether there were any.

    Args:
        name: `owner/name@commit`.

    Raises:
        UserError: see `explained`.
    """
    from huggingface_hub import snapshot_download

    repository, _, commit = name.partition("@")
    before = _files_of(name)
    with explained(name):
        patterns = FILES if with_network else SETTINGS
        with download_bar(repository) as bar:
            snapshot_download(
                repository,
                revision=commit,
                allow_patterns=patterns,
                ignore_patterns="*/*",
                tqdm_class=bar,
            )
        if rest := sorted({*(_listed(repository, commit, with_network) or ())} - _files_of(name)):
            with download_bar(repository) as bar:
                snapshot_download(repository, revision=commit, allow_patterns=rest, tqdm_class=bar)
    return _files_of(name) != before


def _files_of(name: str) -> set[str]:
    folder = snapshot(name)
    return {path.name for path in folder.iterdir() if path.is_file()} if folder else set()


def fetch_model(name: str, with_network: bool = True) -> Path:
    """Return the cache's folder of a model, completed first; no network is needed later.

    The folder's name is the commit. A name without one keeps the commit that the cache has.

    Args:
        with_network: False fetches only configurations and the tokenizer.

    Raises:
        UserError: see `explained`.
    """
    if folder := cached_model(name, with_network):
        return folder
    folder = snapshot(name) or fetch(name, "config.json").parent
    try:
        complete_model(f"{name.partition('@')[0]}@{folder.name}", with_network)
    except UserError:
        # Offline, the files at hand may be all that the caller reads.
        if not (_has_weights(folder) if with_network else _files_of(name) & {*TOKENIZERS}):
            raise
    return folder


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


def model_identity(name: str | Path) -> str:
    """Return `owner/name@commit` of what a name loads now, or the digest of a file or folder.

    Args:
        name: hf://owner/name, whose file is fetched; owner/name, whose weights are not; or a path.

    Raises:
        UserError: see `explained`.
    """
    text, path = str(name), resolve_in_repo(Path(name))
    if path.exists():
        return content_digest(path)
    repository, _, commit = text.removeprefix(PREFIX).strip("/").partition("@")
    if text.startswith(PREFIX):
        commit = model_file(Path(name)).parent.name
    elif not re.fullmatch("[0-9a-f]{40}", commit):
        commit = (snapshot(text) or fetch(text, "config.json").parent).name
    return f"{repository}@{commit}"
