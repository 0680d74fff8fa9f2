"""Let a model read the features of compute_features instead of running its frozen encoders."""

from collections.abc import Iterable
from pathlib import Path

from losh.core.media.resizing import InputSize
from losh.inference.uncached_size import UncachedSize
from losh.networks.backbones.frozen import FrozenBackbone
from losh.networks.losh.frozen_text import FrozenText
from losh.networks.losh.losh import LoSh
from losh.networks.pretrained.frozen.store import FeatureStore


def open_features(
    model: LoSh, size: InputSize, root: Path, datasets: Iterable[str]
) -> dict[str, FeatureStore]:
    """Give the text encoder its cached sentences; return the caches of frames, for `ClipDataset`.

    Args:
        root: the folder data/.

    Raises:
        UserError: a cache is of other weights or sizes, or damaged.
    """
    backbone, text, stores = model.base.backbone, model.text_encoder, {}
    for name in sorted(set(datasets)):
        store = FeatureStore(root / "features" / name)
        if isinstance(text, FrozenText) and store.serves("text", text.tower.weights.identity):
            text.known |= store.sentences()
        if isinstance(size, UncachedSize):
            continue
        recipe = backbone.recipe.as_json(size) if isinstance(backbone, FrozenBackbone) else None
        if recipe is not None and store.serves("frames", recipe):
            stores[name] = store
    return stores
