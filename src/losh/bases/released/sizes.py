"""The input sizes at which the released codes score their checkpoints.

They go by the scored dataset, not by the file. Sources: `configs/` of MTTR and LoSh; `datasets/`,
`inference_ytvos.py` and `inference_davis.py` of ReferFormer and SgMg; `datasets/` of SAMWISE.
"""

from typing import Any

from losh.core.dataset_traits import traits_of
from losh.core.params import EvaluateParams
from losh.errors import UserError

SIDES = ("short_side", "long_side")
NO_LIMIT = 8192
"""The largest long side that a parameter takes."""
_WHOLE_VIDEOS = dict.fromkeys(("youtube_vos", "davis"), (360, NO_LIMIT))
_DEFORMABLE = {"a2d": (360, 640), "refcoco": (360, 640), **_WHOLE_VIDEOS}
PUBLISHED_SIDES = {
    # MTTR has no code for DAVIS; our recipe scores it there as on Refer-YouTube-VOS.
    "mttr": {"a2d": (320, 576), "youtube_vos": (360, 640), "davis": (360, 640)},
    "referformer": _DEFORMABLE,
    "sgmg": _DEFORMABLE,
    "samwise": {"refcoco": (1024, 1024)},  # videos have the import's 1020 and 1024
}
"""Base -> protocol -> short side and limit of the long one, in px."""
TRAINED_ON = "trained_on"
"""In `imported` of a model file: the protocol of the training data, where the checkpoint tells."""


def is_as_released(config: dict[str, Any]) -> bool:
    """Whether a model file's configuration is an import's, and no own loop has trained it since."""
    return "imported" in config and "datasets" not in config


def published_sides(config: dict[str, Any], protocol: str | None) -> dict[str, int]:
    """Return the sides that replace those of a model file's configuration on a dataset.

    There are none for a model of ours, on other data than the authors scored (`protocol` None for
    a user's own), and for a side that was given to the import.
    """
    if not is_as_released(config):
        return {}
    sides = PUBLISHED_SIDES.get(config["model"]["base"], {}).get(protocol or "", ())
    return {key: px for key, px in zip(SIDES, sides, strict=False) if key not in config["imported"]}


def rounds_as_torchvision(config: dict[str, Any], protocol: str) -> bool:
    """Whether a model file's base resizes such frames by torchvision's `Resize`."""
    return config.get("model", {}).get("base") == "samwise" and protocol != "refcoco"


def sides_on(config: dict[str, Any], kind: str, scoring: EvaluateParams | None) -> dict[str, int]:
    """Return both sides of an imported model on a kind of dataset, before `scoring` changes them.

    Raises:
        UserError: the authors' files differ in size, and nothing tells this one's.
    """
    from losh.data.datasets.reader import reader_class  # imports OpenCV

    protocol = str(reader_class(kind).protocol) if traits_of(kind).is_benchmark else None
    base, published = config["model"]["base"], published_sides(config, protocol)
    is_told = {"short_side", TRAINED_ON} & config["imported"].keys()
    is_given = scoring is not None and scoring.short_side
    of_files = {short for short, _ in PUBLISHED_SIDES[base].values()}
    if len(of_files) > 1 and not ("short_side" in published or is_told or is_given):
        raise UserError(
            f"MTTR has no published input size for the dataset kind {kind}, and this checkpoint "
            "does not say what it was trained on: A2D-Sentences (320 by at most 576 px) or "
            "Refer-YouTube-VOS (360 by at most 640 px)",
            "Give the sides to `losh import-checkpoint` by --short-side and --long-side, and name "
            "the file that it writes; or set evaluate.short_side and evaluate.long_side",
        )
    return {name: config[name] for name in SIDES} | published
