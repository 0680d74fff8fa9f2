"""Short texts against 3,308 human-made ones, and what must hold of every short text."""

from collections import Counter
from collections.abc import Callable, Sequence

import pandas as pd
import pytest
from fixtures.tiny_training import SHARED

from losh.data.moving_shapes.language import describe_scene
from losh.short_text.shorten import Short, folded, shorten

ODD = [
    # no subject, or none but signs
    "!!!", "...", "?", "-", ",", "a", "the", "standing", "left", "on the left", "there is",
    "there is a", "is", "who", "of", "in", "and", "a and",
    # not English, or nothing that reads as text
    "🐶", "🐶 running", "NA", "null", "123", "a  \t man\t\tis   running\n",
    "\u00a0a man\u00a0walking", "ein Mann läuft", "一个男人在跑",
    # endless repetitions
    "man " * 500, "running " * 300, "on the left " * 200, "in in in in", "with", "next to",
    "the left of the left of the left", "in " + "leftmost " * 60, "running " + "left " * 3000,
    "on the " + "most " * 500, "a man running " + "in the first row from left " * 40 + "from lefty",
    # quotes, brackets, and sentences that stop too early
    "a 'man' is \"running\"", "(a man) is running", "man, is", "a man's", "of the screen",
    "wearing", "wearing a hat", "a wearing", "is in a", "who is in", "there's", "it is", "I see",
    "we can see", "in the middle of the", "second from the", "in the hand", "left of", "behind",
    "a behind", "the the the",
]  # fmt: skip


def human_pairs() -> pd.DataFrame:
    """The 3,308 human pairs, from the optional data; skips without them."""
    path = SHARED / "a2d_short_queries_dev.csv"
    if not path.is_file():
        pytest.skip(f"{path} is missing")
    return pd.read_csv(path, dtype=str, keep_default_na=False)


def agreement(ours: Sequence[Short], theirs: Sequence[str]) -> tuple[float, float]:
    """The share of exact matches, without case and repeated white space, and the mean word F1."""
    exact = f1 = 0.0
    for short, text in zip(ours, theirs, strict=True):
        first, second = folded(short.text).split(), folded(text).split()
        exact += first == second
        f1 += 2 * sum((Counter(first) & Counter(second)).values()) / (len(first) + len(second))
    return exact / len(ours), f1 / len(ours)


def is_subsequence(short: str, long: str) -> bool:
    """Whether the short text's words are words of the long text in their order.

    Punctuation at a word's end does not count.
    """
    words = iter(word.rstrip(",;:.") for word in long.split())
    return all(word.rstrip(",;:.") in words for word in short.split())


def test_agreement_with_the_human_pairs() -> None:
    pairs = human_pairs()
    assert len(pairs) == 3308
    shorts = shorten(pairs["query"].tolist(), "subject_with_position")
    exact, f1 = agreement(shorts, pairs["short_query"].tolist())
    print(f"exact {exact:.4f}, word F1 {f1:.4f}")
    assert exact >= 0.9616
    assert f1 >= 0.98


@pytest.mark.parametrize("sentences_of", [lambda: ODD, lambda: human_pairs()["query"].tolist()])
def test_short_texts_are_subsequences_that_are_not_empty(
    sentences_of: Callable[[], list[str]],
) -> None:
    sentences = sentences_of()
    subjects, placed = shorten(sentences, "subject"), shorten(sentences, "subject_with_position")
    for sentence, less, more in zip(sentences, subjects, placed, strict=True):
        assert less.text.strip() and more.text.strip() and more.step, sentence
        assert is_subsequence(less.text, more.text), (less, more)
        assert is_subsequence(more.text, sentence), more
        assert "\t" not in more.text and "\n" not in more.text


def test_moving_shapes_sentences_give_their_true_subject() -> None:
    described = [d for seed in range(150) for d in describe_scene(seed, 16, 96, 128)[1]]
    texts = [d.text for d in described]
    subjects = agreement(shorten(texts, "subject"), [d.short_text for d in described])
    placed = [d.short_text_with_position for d in described]
    assert subjects[0] >= 0.99
    assert agreement(shorten(texts, "subject_with_position"), placed)[0] >= 0.99


def test_a_sentence_gives_the_same_alone_and_among_others() -> None:
    sentences = ["a man is riding a horse", *ODD, "a man is riding a horse"]
    together = shorten(sentences, "subject_with_position")
    assert together == [shorten([sentence], "subject_with_position")[0] for sentence in sentences]
