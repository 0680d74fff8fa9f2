"""The copy of a model file that leaves this machine: its header names no local folder."""

import json
import re
from base64 import b64decode, b64encode
from contextlib import suppress
from pathlib import Path, PureWindowsPath
from typing import Any

from safetensors import safe_open
from safetensors.torch import load_file, save_file

from losh.core.runtime.files import atomic_write, resolve_in_repo
from losh.networks.losh.header import METADATA, TOKENIZER, config_in

_OUTSIDE = re.compile(r"(/|~\w*/|\.\./|[A-Za-z]:\\)[^/]")
"""The beginning of a path that leaves the project."""
_HUB_NAME = re.compile(r"\w[\w.-]*/[\w.-]+(@.+)?")
_WEIGHTS = re.compile(
    r"(model|imported)\.text_encoder|(model|origins)\.backbone(\.checkpoint|\.aligned)?"
    r"|.*name_or_path"
)
"""Keys whose value is a name on the hub, or any path."""
_TOKENIZER_CONFIG = "tokenizer_config.json"


def without_folders(value: Any, key: str = "") -> Any:
    """Return a configuration, or its part at the dotted `key`, with only the last name of a path.

    An own base's parameters keep their paths inside the project, which is shared with its code.
    """
    if key == TOKENIZER and _TOKENIZER_CONFIG in (value or {}):
        return value | {_TOKENIZER_CONFIG: _tokenizer_config(value[_TOKENIZER_CONFIG])}
    if isinstance(value, dict) and key != TOKENIZER:  # Base64 may begin with a slash
        return {k: without_folders(x, f"{key}.{k}".lstrip(".")) for k, x in value.items()}
    if isinstance(value, list):
        return [without_folders(x, key) for x in value]
    if isinstance(value, str) and _is_local(value, key):
        return PureWindowsPath(value).name  # it knows both separators
    return value


def _is_local(name: str, key: str) -> bool:
    if not _WEIGHTS.fullmatch(key):
        return bool(_OUTSIDE.match(name))
    is_file = name.endswith((".safetensors", ".pth", ".pt", ".bin", ".ckpt", ".tar"))
    return is_file or not _HUB_NAME.fullmatch(name) or resolve_in_repo(Path(name)).exists()


def _tokenizer_config(encoded: str) -> str:
    """Drop the paths that `save_pretrained` of transformers 4 writes; loading sets them anew."""
    with suppress(ValueError, AttributeError):  # a damaged one is refused where it is loaded
        config = json.loads(b64decode(encoded))
        paths = {key for key in config if key.endswith(("name_or_path", "_file"))}
        if any(config[key] for key in paths):
            kept = {key: value for key, value in config.items() if key not in paths}
            return b64encode(json.dumps(kept).encode()).decode()
    return encoded


def write_shared(model: Path, out: Path) -> None:
    """Copy a model file with its configuration `without_folders`; format and weights stay."""
    with safe_open(model, "pt") as file:
        config = without_folders(config_in(file, model))
    with atomic_write(out) as part:
        save_file(load_file(model), part, {METADATA: json.dumps(config, sort_keys=True)})
