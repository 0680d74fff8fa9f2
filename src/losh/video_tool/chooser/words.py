"""Word vectors: a frozen sentence encoder's embedding of each word by itself.

The network puts words in context. So any number of sentences costs no more than their vocabulary,
and "goldfish" still lies near "fish".
"""

import re
from collections.abc import Iterable, Mapping
from functools import cached_property
from itertools import groupby
from typing import Any

import numpy as np
import torch

from losh.networks.pretrained.weights import Weights

MOST_WORDS = 40
"""Words of a sentence that are read."""
MOST_TOKENS = 16
"""Tokens of one word that are read."""
BATCH = 128


def words_of(text: str) -> list[str]:
    """Split a text into lower-case words, with "'s" and the "not" of "n't" as words."""
    text = text.lower().replace("’", "'").replace("n't", " not")
    return re.findall(r"'s\b|[^\W_]+", text)


class WordVectors:
    """Unit vectors of words and names, float32 [C]; each is computed once, on the CPU.

    Args:
        known: vectors that a stage has cached.
    """

    def __init__(self, weights: Weights, known: Mapping[str, np.ndarray] | None = None) -> None:
        self.weights, self.known = weights, dict(known or {})

    def __getitem__(self, word: str) -> np.ndarray:
        if word not in self.known:
            self.add([word])
        return self.known[word]

    @torch.inference_mode()
    def add(self, words: Iterable[str]) -> None:
        """Compute the vectors of new words."""
        new = sorted(set(words) - self.known.keys())
        if not new:
            return
        tokenizer, model = self._encoder
        tokens = tokenizer(new, truncation=True, max_length=MOST_TOKENS)["input_ids"]
        by_length = sorted(zip(new, tokens, strict=True), key=lambda pair: len(pair[1]))
        for _, group in groupby(by_length, key=lambda pair: len(pair[1])):
            names, ids = zip(*group, strict=True)
            with torch.autocast("cpu", enabled=False):
                parts = [model(x).last_hidden_state.mean(1) for x in torch.tensor(ids).split(BATCH)]
            # Rounded as the cache stores them.
            vectors = torch.nn.functional.normalize(torch.cat(parts)).half().float()
            self.known |= zip(names, vectors.numpy(), strict=True)

    @cached_property
    def _encoder(self) -> tuple[Any, Any]:
        from transformers import AutoModel, AutoTokenizer

        # Loading may draw random numbers, and training must not notice when that happens.
        with torch.random.fork_rng(devices=[]):
            network = self.weights.network(AutoModel, optional="pooler")
        return self.weights.load(AutoTokenizer), network
