"""SigLIP's text tower as the model's text encoder. Its weights are in no state dict."""

from collections.abc import Sequence

import torch
from torch import Tensor, nn

from losh.networks.losh.text_encoder import SentenceFeatures, TextEncoder
from losh.networks.pretrained.frozen.text import TextTower
from losh.networks.pretrained.frozen.weights import Weights


class FrozenText(TextEncoder):
    """See TextEncoder. It is never trained, so only `features` computes anything.

    Attributes:
        known: lower-case sentence -> the result of `TextTower.encode`, from the stage's cache.
    """

    def __init__(self, weights: Weights) -> None:
        nn.Module.__init__(self)  # TextEncoder would load a network
        self.tower = TextTower(weights)
        self.known: dict[str, Tensor] = {}
        self.tokenizer, self.pooled, self.width = None, True, self.tower.width
        self.frozen = True

    def cuts(self, sentence: str) -> bool:
        return len(self.tower.tokenizer(sentence, verbose=False)["input_ids"]) > self.tower.length

    def features(
        self, sentences: Sequence[str], device: torch.device | str = "cpu", batch_size: int = 64
    ) -> list[SentenceFeatures]:
        encoded = (
            self.known[text] if text in self.known else self.tower.encode(text, device)
            for text in map(str.lower, sentences)
        )
        return [SentenceFeatures(x[1:].float(), x[0].float()) for x in encoded]
