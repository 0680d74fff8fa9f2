"""Whether the workspace's model has seen a sentence's subject in training."""

from collections.abc import Collection
from pathlib import Path
from typing import Any

from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError
from losh.networks.losh.header import FINE_TUNED
from losh.video_tool.predict.settings import READY_MODEL, WORD
from losh.video_tool.sentences.grammar import may_be_shorter
from losh.video_tool.words.noun_phrases import singular, target_nouns

SHORT_TEXTS = Path("data/short_text")


def trained_words(config: dict[str, Any]) -> set[str] | None:
    """Return the singular nouns that a network can know, from its file and the workspace's tables.

    None where it may know any: a pretrained text encoder carries real videos' words over to others.
    """
    from losh.data.clips.samples import read_expressions
    from losh.data.moving_shapes.scene import SHAPES

    kinds = config.get("datasets") or {}
    tables = [SHORT_TEXTS / f"{name}.csv" for name in kinds if kinds[name] != "moving_shapes"]
    is_of_shapes = bool(kinds) and not (tables or config.get(FINE_TUNED))
    if not (config["model"]["text_encoder"] == "embedded" or is_of_shapes):
        return None
    if not all(map(Path.is_file, tables)):
        return None
    words = {*SHAPES, "shape"}
    for table in map(read_expressions, tables):
        for text in {*table.loc[table["split"] == "train", "text"]}:
            words.update(map(singular, WORD.findall(text.lower())), target_nouns(text))
    return words


def require_trained_subject(sentence: str, words: Collection[str]) -> None:
    """Raise a UserError, which names both models, if `words` lack the head noun of a subject."""
    for thing in target_nouns(sentence):
        heads = WORD.findall(thing)[-2 if may_be_shorter(thing) else -1 :]
        if heads and not any(singular(head) in words for head in heads):
            raise UserError(
                f'no model was named, and the one trained here has never seen "{thing}"',
                f"For any video, give --model {READY_MODEL}; for this model's guess, --model "
                f"{DEFAULT_MODEL} (in Python, give either to losh.load)",
            )
