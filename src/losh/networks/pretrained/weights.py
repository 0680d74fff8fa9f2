"""Load transformers' networks, processors and tokenizers from the hub or from a folder.

Importing this module imports neither torch nor transformers.
"""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any
from zipfile import is_zipfile

from losh.core.runtime.files import is_dir, is_file, resolve_in_repo
from losh.core.runtime.hashes import content_digest
from losh.core.runtime.hub import cached_model, complete_model, fetch_model, snapshot
from losh.core.runtime.old_torch_files import as_zip
from losh.core.runtime.progress import say_waiting
from losh.core.runtime.tensor_files import UNREADABLE, reason_of
from losh.errors import UserError

if TYPE_CHECKING:
    import torch

ADVICE = "Check the name and the network, or name a folder that holds all of the model's files"
FOLDER_ADVICE = "Give a hub name, or a folder in the format of transformers, with its config.json"


@dataclass(frozen=True)
class Weights:
    """A model's files."""

    name: str
    """`owner/name` on the hub, or a folder's path."""
    revision: str | None
    """The commit on the hub; None for a folder."""
    version: str
    """The commit, or the digest of the folder's contents."""
    key: str = ""
    """The parameter that names them, for errors."""

    @property
    def folder(self) -> Path:
        """Where the files lie."""
        if self.revision is None:
            return Path(self.name)
        pinned = f"{self.name}@{self.revision}"
        return snapshot(pinned) or fetch_model(pinned)

    def load(self, kind: Any, **options: Any) -> Any:
        """Load a configuration, processor or tokenizer by its transformers class.

        Raises:
            UserError: files are missing or damaged, or do not fit the class.
        """
        try:
            return _read(kind, self.folder, options)
        except UNREADABLE as error:
            why = reason_of(error)
        # Another program may have cached only the files that it needed.
        with suppress(UserError, *UNREADABLE):
            if self.revision and complete_model(f"{self.name}@{self.revision}"):
                return _read(kind, self.folder, options)
        raise self._error(f"cannot be loaded ({why})", ADVICE)

    def network(
        self, kind: Any, device: "torch.device | str" = "cpu", optional: str = "", **options: Any
    ) -> Any:
        """Load a network in eval mode, in float32 whatever it was saved in.

        Args:
            optional: a layer that the files may lack. It then gets the same random weights
                every time.

        Raises:
            UserError: see `load`; or weights are missing, which transformers would draw at random.
        """
        from losh.networks.products import with_fast_products

        # Without use_kernels=False, transformers 5.27 downloads compiled code while it runs.
        options |= {"dtype": "float32", "output_loading_info": True, "use_kernels": False}
        say_waiting(f"loading {Path(self.name).name}")
        model, report = self.load(kind, **options)
        absent = sorted(report["missing_keys"])
        if missing := [key for key in absent if key.partition(".")[0] != optional]:
            raise self._error(
                f"lacks {len(missing)} weights of {type(model).__name__}, such as {missing[0]}",
                "Name complete weights of that model",
            )
        if absent:
            _initialise(getattr(model, optional), model.config.initializer_range)
        for name, weight in model.named_parameters():
            if not weight.detach().sum().isfinite():  # a detector would then find "no object"
                raise self._error(f"has broken weights ({name} is not finite)", "Name other ones")
        return with_fast_products(model).to(device).eval()

    def _error(self, what: str, advice: str) -> UserError:
        return UserError(f"{self.key}{': ' if self.key else ''}{self.name} {what}", advice)


def _read(kind: Any, folder: Path, options: dict[str, Any]) -> Any:
    # By its folder: given a hub name, a processor asks the hub even if all is cached.
    with _quiet(), _repacked(folder) if "dtype" in options else nullcontext(folder) as readable:
        loaded = kind.from_pretrained(str(readable), **options)
    # Without a tokenizer's files transformers makes an empty one.
    tokenizer = getattr(loaded, "tokenizer", loaded)
    special = getattr(tokenizer, "all_special_tokens", None)
    if special is not None and len(tokenizer) <= len(special):
        raise OSError("it has no tokenizer")
    return loaded


@contextmanager
def _repacked(folder: Path) -> Iterator[Path]:
    """Yield a network's folder, or a copy in which weights of PyTorch before 1.6 are zips."""
    files = [] if any(folder.glob("model*.safetensors")) else [*folder.glob("pytorch_model*.bin")]
    if all(map(is_zipfile, files)):
        yield folder
        return
    with TemporaryDirectory() as name:
        for file in folder.iterdir():
            if file in files and (packed := as_zip(file)):
                Path(name, file.name).write_bytes(packed.getbuffer())
            else:
                Path(name, file.name).symlink_to(file.absolute())
        yield Path(name)


def _initialise(layer: "torch.nn.Module", std: float) -> None:
    """Draw a layer's weights, the same every time: features of a frozen encoder are cached."""
    import torch

    generator = torch.Generator().manual_seed(0)
    for name, parameter in layer.named_parameters():
        if name.endswith("weight"):
            torch.nn.init.normal_(parameter, std=std, generator=generator)
        else:
            torch.nn.init.zeros_(parameter)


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


def find_weights(
    name: str, key: str = "", *, with_network: bool = True, with_digest: bool = True
) -> Weights:
    """Resolve a name to one version, and download the files that the cache lacks.

    Args:
        name: `owner/name`, `owner/name@revision`, or a folder.
        key: the parameter that holds the name, for errors.
        with_network: False fetches only configurations and the tokenizer.
        with_digest: False spares reading a whole folder, and leaves its `version` empty.

    Raises:
        UserError: the files cannot be fetched.
    """
    folder = resolve_in_repo(Path(name))
    if is_dir(folder):  # else the hub's model of that name would be taken
        return Weights(str(folder), None, content_digest(folder)[:16] if with_digest else "", key)
    if is_file(folder):
        raise UserError(f"{key}{': ' if key else ''}{name} is one file", FOLDER_ADVICE)
    try:
        commit = fetch_model(name, with_network).name
    except UserError as error:
        raise (UserError(f"{key}: {error}") if key else error) from None
    return Weights(name.partition("@")[0], commit, commit, key)


def is_at_hand(name: str) -> bool:
    """Whether a model is a folder or complete in the cache; never asks the network."""
    return resolve_in_repo(Path(name)).is_dir() or cached_model(name) is not None


def set_existing(target: Any, **values: Any) -> None:
    """Set undocumented attributes of a transformers object; a plain assignment would miss a rename.

    Raises:
        UserError: the object has no such attribute.
    """
    for name, value in values.items():
        if not hasattr(target, name):
            raise UserError(
                f"transformers {version('transformers')} has no {type(target).__name__}.{name}, "
                "which LoSh sets",
                "Install the version in requirements.lock, or upgrade LoSh",
            )
        setattr(target, name, value)
