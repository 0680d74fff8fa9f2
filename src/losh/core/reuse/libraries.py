"""The libraries whose versions can change a stage's result."""

import sys
from collections.abc import Iterable
from functools import cache
from importlib import metadata
from pathlib import Path

from losh.core.reuse.ast_digest import summary_of

_OF_PICTURES = ("pillow", "opencv-python", "opencv-python-headless")
_DECODERS = (*_OF_PICTURES, "av", "tifffile", "imagecodecs")
_OF_STAGES = {
    "download": (*_DECODERS, "numpy"),  # its random numbers draw the generated clips
    "extract_frames": _DECODERS,
    "compute_flow": (*_OF_PICTURES, "torch", "torchvision", "timm", "ptlflow", "numpy"),
    "parse_text": ("spacy",),
    "train_data": (),
    "report": (),
}
"""The other stages run networks."""
_BESIDES_NETWORKS = {"find_candidates": ("spacy",), "evaluate": ("spacy", "pycocotools")}
_JUDGED = sys.stdlib_module_names | {
    *("", "losh", "PIL", "av", "cv2", "numpy", "ptlflow", "pycocotools", "scipy", "spacy"),
    *("tifffile", "timm", "torch", "torchvision", "transformers"),
    "triton",  # each torch requires one version of it
    # These only store, check, show or distribute.
    *("chardet", "cloudpickle", "distributed", "dulwich", "dvc", "dvc_data", "dvclive", "filelock"),
    *("gradio", "h5py", "huggingface_hub", "jinja2", "loguru", "markupsafe", "matplotlib"),
    *("pandas", "psutil", "pydantic", "pydantic_core", "ruamel", "safetensors", "tabulate"),
    *("tqdm", "typer", "yaml"),
}
"""What our own code imports. Any other library counts wherever it is imported."""


def libraries_of(stage: str, modules: Iterable[Path], of_networks: Iterable[str]) -> list[str]:
    """Return the distributions that count for a stage which runs these Python files."""
    imported = {name.partition(".")[0] for x in modules for name, _, _ in summary_of(x).imports}
    added = {one for name in imported - _JUDGED for one in _distributions().get(name, ())}
    return sorted({*_OF_STAGES.get(stage, of_networks), *_BESIDES_NETWORKS.get(stage, ()), *added})


_distributions = cache(metadata.packages_distributions)  # takes half a second
