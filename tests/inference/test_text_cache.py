"""What is written "The Man  Left" is read as "the man left", by any text encoder."""

import pytest
import torch

from losh.inference.predictor import TextCache
from losh.networks.losh.text_encoder import SentenceFeatures


class NotingEncoder:
    """Keeps the sentences that reach it."""

    def __init__(self) -> None:
        self.read: list[str] = []

    def features(self, sentences: list[str], *_: object, **__: object) -> list[SentenceFeatures]:
        self.read += sentences
        return [SentenceFeatures(torch.zeros(1, 4), None) for _ in sentences]

    def tokenize(self, sentences: list[str]) -> tuple[torch.Tensor, torch.Tensor]:
        self.read += sentences
        return (torch.ones(len(sentences), 1, dtype=torch.long),) * 2


@pytest.mark.parametrize(("frozen", "times"), [(True, 1), (False, 2)], ids=["features", "tokens"])
def test_case_and_white_space_do_not_reach_the_encoder(frozen: bool, times: int):
    """A frozen encoder reads a sentence once, however it is written."""
    encoder = NotingEncoder()
    TextCache(encoder, torch.device("cpu"), frozen).inputs(["The Man  Left", "the man left"])
    assert encoder.read == ["the man left"] * times
