"""A trained network, LoSh or its base pipeline alone, as a `Segmenter`."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor

from losh.core.media.packed_masks import fetch_masks
from losh.core.media.resized_frames import LoadedVideo
from losh.core.media.videos import StoredVideo
from losh.data.clips.batches import Batch
from losh.data.clips.samples import Sample
from losh.inference.predictor import Prediction, Predictor, Rule
from losh.inference.segmenter import Predictions, SamplePrediction, SampleSet, Segmenter
from losh.inference.tracker import WholeVideoTracker
from losh.networks.found_file import describe_training
from losh.networks.pretrained.frozen.store import FeatureStore

JOINT: Rule = "mean"
"""How pictures join the streams where the scored mask is the long stream's alone (our choice)."""


class NetworkSegmenter(Segmenter):
    """Tracks through whole videos, and predicts annotated frames from their windows in batches.

    Attributes:
        config: the model file's configuration; empty for a network without a file.
        protocol: selects the base pipeline's mask rule.
        chunk: frames of a whole video at once; None: all. A base's own `chunk` comes first.
    """

    def __init__(
        self,
        predictor: Predictor,
        config: dict[str, Any],
        protocol: str,
        chunk: int | None,
        features: FeatureStore | None = None,
    ) -> None:
        own = predictor.model.base.chunk
        chunk, self._remembers = own or chunk, (own or 1) > 1
        super().__init__(
            WholeVideoTracker(predictor, protocol, chunk, features, halves=not own),
            describe_training(config) if config else "",
            predictor.model.reads_short(predictor.rule),
        )
        self.predictor, self.config, self.protocol, self.chunk = predictor, config, protocol, chunk
        self.threads = predictor.threads

    @property
    def network(self) -> NetworkSegmenter:
        """This segmenter, which holds the trained network."""
        return self

    def load(self, video: StoredVideo) -> StoredVideo:
        """See Segmenter."""
        return LoadedVideo.of(video, self.predictor.input_size, self.threads)

    def batches(self, wanted: SampleSet) -> list[list[Sample]]:
        """Return this process's samples, in the batches that are predicted together."""
        if self._remembers:
            return super().batches(wanted)
        return self._predictor_for(wanted).batches(wanted.samples)[wanted.share]

    def annotated_frames(self, wanted: SampleSet) -> Predictions:
        """Predict the masks of all queries, as published; see `Predictor.windows`.

        A base with a memory is tracked through the whole video, as a window would cut that off.
        """
        if self._remembers:
            yield from super().annotated_frames(wanted)
            return
        predictor = self._predictor_for(wanted)
        batches = predictor.windows(
            wanted.samples, wanted.root, False, wanted.skipped, wanted.share, wanted.halved
        )
        for batch, predictions in batches:
            fetched = fetch_masks(self._cut(wanted, batch, predictions))
            for (_, sample), one in zip(batch.samples(), predictions, strict=True):
                masks, best, scores = next(fetched), one.best, one.scores[0].double().numpy()
                streams = next(fetched) if len(one.logits) > 1 else masks[best][None]
                yield sample, SamplePrediction(scores, masks, best, streams)

    def _cut(self, wanted: SampleSet, batch: Batch, found: list[Prediction]) -> Iterator[Tensor]:
        """Yield each sample's masks and, of two streams, then the best query's by each alone."""
        for (clip, sample), one in zip(batch.samples(), found, strict=True):
            target = batch.sizes(clip, wanted.size(sample)), self.protocol
            yield self.predictor.cut([x[0] for x in one.logits], *target)
            if len(one.logits) > 1:
                best = torch.stack([x[0, one.best] for x in one.logits])
                yield self.predictor.cut([best], *target)

    def _predictor_for(self, wanted: SampleSet) -> Predictor:
        """Keep the videos of a user's folder apart, since the user edits them one by one."""
        return replace(self.predictor, by_video=wanted.store.traits.is_edited)

    def with_both_streams(self) -> Segmenter | None:
        """Return a copy that also predicts the short stream; None if there is no unused one."""
        if self.predictor.rule != "long" or not self.predictor.model.short_stream:
            return None
        joint = replace(self.predictor, rule=JOINT)
        return NetworkSegmenter(joint, self.config, self.protocol, self.chunk)

    def unknown_words(self, sentences: Sequence[str]) -> list[str]:
        """Return the words that the weights never saw, in their order.

        Only the embedded text encoder can tell: its known words are one token each. Others spell
        every word from pieces, so that nothing is returned.
        """
        tokenizer = self.predictor.model.text_encoder.tokenizer
        if self.config["model"]["text_encoder"] != "embedded" or tokenizer is None:
            return []
        words = dict.fromkeys(re.findall(r"[^\W\d_]+", " ".join(sentences).lower()))
        return [w for w in words if len(tokenizer(w, add_special_tokens=False)["input_ids"]) > 1]

    def is_cut(self, sentence: str) -> bool:
        """Return True if the text encoder reads only the beginning of the sentence."""
        return self.predictor.model.text_encoder.cuts(sentence)
