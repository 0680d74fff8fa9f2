"""SigLIP's text tower (arXiv 2303.15343), loaded when the first sentence needs it."""

from functools import cached_property
from typing import Any

import torch
from torch import Tensor

from losh.networks.pretrained.frozen.weights import Weights


class TextTower:
    """Encodes each sentence by itself, so that its features never depend on a batch."""

    def __init__(self, weights: Weights) -> None:
        self.weights = weights
        config = weights.config("text")
        self.width: int = config["hidden_size"]
        self.length: int = config["max_position_embeddings"]

    @cached_property
    def model(self) -> Any:
        """The network."""
        return self.weights.load("text")

    @cached_property
    def tokenizer(self) -> Any:
        """The tokenizer; a UserError if it cannot be loaded."""
        from transformers import AutoTokenizer, PretrainedConfig

        # The model's own configuration would log complaints about ids that it never uses.
        return self.weights.files.load(AutoTokenizer, config=PretrainedConfig())

    @torch.no_grad()
    def encode(self, sentence: str, device: torch.device | str) -> Tensor:
        """Return the sentence's embedding, then its S tokens' features: float16 [1 + S, D]."""
        ids = self.tokenizer(sentence.lower(), truncation=True, max_length=self.length)["input_ids"]
        # It was trained on padded text without a mask, and pools the last position.
        padded = ids + [self.tokenizer.pad_token_id] * (self.length - len(ids))
        out = self.model.to(device)(input_ids=torch.tensor([padded], device=device))
        return torch.cat([out.pooler_output, out.last_hidden_state[0, : len(ids)]]).half().cpu()
