"""Sentences as the model's input, each encoded once."""

from collections.abc import Iterable
from dataclasses import replace

import numpy as np
import torch

from losh.data.clips.samples import fold_text
from losh.networks.losh.own_encoders import OwnTextEncoder
from losh.networks.losh.structures import TextFeats, TextIds
from losh.networks.losh.text_encoder import SentenceFeatures, TextEncoder, pad_features


class TextCache:
    """Turns sentences into the model's input.

    With a frozen encoder each sentence is encoded once and its features stay on the CPU. Padding is
    masked, so the features do not depend on the batch beyond rounding (a test states by how much).
    The released code runs its frozen encoder twice a step. A base's own encoder runs on each batch:
    its network may read the padding, which the cache drops.

    Args:
        fold: lower-case each sentence and fold its white space first. The base pipeline decides
            (`folds_text`): not every published system does so everywhere.

    Attributes:
        features: of each encoded sentence, by its folded form, on the CPU.
    """

    def __init__(
        self,
        encoder: TextEncoder,
        device: torch.device,
        frozen: bool = True,
        fold: bool = True,
    ) -> None:
        self.encoder, self.device, self.fold = encoder, device, fold
        self._by_batch = frozen and isinstance(encoder, OwnTextEncoder)
        self.frozen = frozen and not self._by_batch
        self.features: dict[str, SentenceFeatures] = {}
        self._latest: TextCache | None = None

    def add(self, sentences: Iterable[str], alone: bool = False) -> None:
        """Encode the sentences that have no features yet; `alone`, none rounds as others decide."""
        new = sorted({self.as_read(sentence) for sentence in sentences} - self.features.keys())
        if new:
            # Full precision even inside autocast: the features are reused for good.
            with torch.autocast(self.device.type, enabled=False):
                features = self.encoder.features(new, self.device, 1 if alone else 64)
            self.features |= dict(zip(new, features, strict=True))

    def of_video(self, sentences: Iterable[str]) -> TextCache:
        """Return a cache with a video's sentences, whose rounding depends on no other video.

        A CPU encodes each once, alone. A GPU takes them as one batch, and so all anew.
        """
        wanted, is_alone = {*map(self.as_read, sentences)}, self.device.type == "cpu"
        if not self.frozen:
            return self
        if not is_alone and not (self._latest and self._latest.features.keys() == wanted):
            self._latest = TextCache(self.encoder, self.device, fold=self.fold)
        (cache := self._latest or self).add(wanted, is_alone)
        return cache

    def inputs(self, sentences: list[str]) -> TextFeats | TextIds:
        """Return features [B, S, D] or tokens [B, S] of a batch, on the device."""
        sentences = [self.as_read(sentence) for sentence in sentences]
        if not self.frozen:
            tokens = TextIds(*self.encoder.tokenize(sentences)).to(self.device)
            return self._encoded(tokens) if self._by_batch else tokens
        self.add(sentences)
        return pad_features([self.features[sentence] for sentence in sentences]).to(self.device)

    @torch.no_grad()
    def _encoded(self, tokens: TextIds) -> TextFeats:
        """Compute a batch's features as `add` does, but with those of the padding."""
        mode = self.encoder.training
        with torch.autocast(self.device.type, enabled=False):
            features = self.encoder.eval().to(self.device)(tokens.ids, tokens.mask)
        self.encoder.train(mode)
        # Copies: a backward pass cannot save the tensors of inference_mode.
        features = features.each(lambda x: x.to(torch.float32, copy=True))
        return replace(features, pad=features.pad.bool())

    def embedding(self, sentence: str) -> np.ndarray:
        """Return the frozen encoder's vector of a whole sentence, with a length of 1."""
        self.add([sentence])
        vector = self.features[self.as_read(sentence)].sentence
        assert vector is not None
        return (vector / vector.norm()).numpy()

    def as_read(self, sentence: str) -> str:
        """Return the sentence as the tokenizer gets it."""
        return fold_text(sentence) if self.fold else sentence
