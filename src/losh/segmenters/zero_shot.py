"""A zero-shot model as a `Segmenter`."""

import torch

from losh.params import ZeroShotParams
from losh.segmenters.segmenter import Segmenter
from losh.zero_shot import MODELS
from losh.zero_shot.find import live_tracker
from losh.zero_shot.weights import download_size


class ZeroShotSegmenter(Segmenter):
    """A model of `losh.zero_shot.MODELS`; its weights are loaded with the first video."""

    def __init__(self, name: str, params: ZeroShotParams, device: torch.device) -> None:
        weights = filter(None, (getattr(params, key) for key in MODELS[name]))
        super().__init__(
            live_tracker(name, params, device),
            f"{name} ({', '.join(one.partition('@')[0] for one in weights)})",
            params.prompt == "short" or name == "losh_sam2",
        )
        self.name, self.params = name, params

    def download_size(self, search: bool = True) -> int:
        """See Segmenter."""
        return download_size(self.name if search else "sam2", self.params)
