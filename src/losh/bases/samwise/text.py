"""A BERT-like text encoder in three stages, between which the adapters change the words."""

from math import ceil
from typing import Any

from torch import Tensor

from losh.errors import UserError
from losh.networks.losh.structures import TextFeats
from losh.networks.losh.text_encoder import BERT_LIKE, TextEncoder, attention_bias


class StagedText(TextEncoder):
    """See TextEncoder. Its features are those of the first stage, which reads no frames.

    A stage is a third of the layers: RoBERTa's end at 4, 8 and 12.
    """

    def __init__(self, source: str | dict[str, Any]) -> None:
        super().__init__(source)
        if (kind := self.model.config.model_type) not in BERT_LIKE:
            raise UserError(
                f"model.text_encoder is a {kind}, and samwise runs the layers of RoBERTa or BERT",
                "Take roberta-base",
                {"model.text_encoder": "roberta-base"},
            )

    def forward(self, ids: Tensor, mask: Tensor) -> TextFeats:
        pad = mask == 0
        return TextFeats(self.stage(0, self.model.embeddings(input_ids=ids), pad), pad)

    def stage(self, index: int, words: Tensor, pad: Tensor) -> Tensor:
        """Run a stage's layers on words [B, S, D] with their padding [B, S]."""
        layers = self.model.encoder.layer
        first, last = (ceil(len(layers) * i / 3) for i in (index, index + 1))
        bias = attention_bias(pad, words.dtype)
        for layer in layers[first:last]:
            words = layer(words, bias)
        return words
