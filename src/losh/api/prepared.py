"""The clips that the data stages have prepared, as a `Dataset`."""

from dataclasses import asdict
from pathlib import Path

import numpy as np
from torch import nn
from torch.utils.data import Dataset

from losh.api.freshness import require_prepared
from losh.api.items import ClipSource, Item, Split, checksum
from losh.api.networks import record_training_data, require_trainable, unwrapped
from losh.core.media.stores import FrameStore
from losh.core.params import Params
from losh.data.clips.dataset import ClipDataset, ClipRequest, LoadedClip, readable
from losh.data.clips.samples import Sample, build_samples, group_samples, read_expressions
from losh.errors import UserError
from losh.inference.cached_features import open_features
from losh.inference.uncached_size import UncachedSize
from losh.train.building import clips_maker, read_samples
from losh.train.inputs import folds_text, footage_of


class TrainingClips(ClipSource, Dataset):
    """An item is a `LoadedClip`: a window of frames with its expressions, masks and flow.

    Args:
        network: decides how clips are padded and sentences are tokenised.
        root: the folder data/.
        augment: draw `train.flip` and `train.augmentation` from torch's generator.
        split: `validation` has the videos that `train` holds out, and `test` those that the stage
            evaluate scores. Neither has augmentation or flow.
        name: the dataset of the split `test`, if the parameters have several.

    Raises:
        UserError: the stage check would refuse the parameters, or the data are missing or were
            prepared with others.
    """

    def __init__(
        self,
        params: Params,
        network: nn.Module,
        root: str | Path = "data",
        augment: bool = True,
        *,
        split: Split = "train",
        name: str | None = None,
    ) -> None:
        network, root, options = unwrapped(network), Path(root), params.train
        self.root, self.names = root, _dataset_names(params, split, name)
        require_trainable(params, reads_cache=split == "train")
        require_prepared(params, root, self.names, with_flow=split == "train")
        super().__init__(params, network, split, augment, folds_text(network, self.names, root))
        self.samples = self._read_samples(params)
        groups = group_samples(self.samples, options.expressions_per_window)
        size = self._size if params.caches_frames else UncachedSize(**asdict(self._size))
        cached = open_features(network, size, root, self.names)
        self._clips: ClipDataset
        if split == "train":
            kinds = {one: params.datasets[one].kind for one in self.names}
            record_training_data(params, network, kinds, footage_of(self.samples, root))
            self._clips = clips_maker(options)(
                root, groups, size, options.flip, options.augmentation, self._has_flow, cached
            )
        else:
            self._clips = ClipDataset(root, groups, size, features=cached)

    def _read_samples(self, params: Params) -> list[Sample]:
        if self.split == "test":
            table = read_expressions(self.root / "short_text" / f"{self.names[0]}.csv")
            return build_samples(FrameStore(self.root / "frames" / self.names[0]), table, False)[0]
        samples = read_samples(params, self.root)
        if self.split == "validation" and not samples.held_out:
            raise UserError("no video is held out", "Raise train.validation_fraction")
        return samples.trained if self.split == "train" else samples.held_out

    def __len__(self) -> int:
        return len(self._clips)

    def __getitem__(self, index: int | ClipRequest) -> LoadedClip:
        """Load a clip; a `ClipRequest` brings the seed of its augmentation."""
        request = index if isinstance(index, ClipRequest) else self._request(index)
        item = Item(**vars(readable([self._clips[request]])[0]))
        if item.features:
            item.checksum = checksum(item.frames)
        if not isinstance(request, ClipRequest):
            first = item.samples[0]
            store = self._clips.frames[first.dataset]
            frames = [store.annotation(first.video, first.window[k]) for k in first.annotated]
            item.truths = np.array([[one.mask(s.instance) for one in frames] for s in item.samples])
            item.size, item.protocol = frames[0].size, store.index["protocol"]
        return item


def _dataset_names(params: Params, split: Split, name: str | None) -> list[str]:
    if split != "test":
        if name is not None:
            raise UserError("name= is for the split test", "Set train.datasets instead")
        return params.train.datasets
    names = [one for one in params.datasets if name in (None, one)]
    if len(names) != 1:
        raise UserError(f"the datasets are {', '.join(params.datasets)}", "Give one as name=")
    return names
