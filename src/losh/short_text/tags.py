"""Tell nouns from verbs where the tagger fails: it learnt from full sentences, not captions."""

import re
from dataclasses import replace
from itertools import takewhile

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.words import (
    Word,
    is_being,
    is_head,
    is_manner,
    is_modifier,
    is_participle,
    listed,
)

END = Word("", "", "")
"""What stands before the first word and after the last."""
_THIRD_PERSON = re.compile(r"(?!besides|always|sometimes|sideways|\w+wards)[a-z]{2,}[^siu\W]s")


def corrected(words: list[Word]) -> list[Word]:
    """Return the words with better tags: "can" in "a red can", "graze" in "cows graze"."""
    result = [END, END]
    for word, after, beyond in zip(words, [*words, END][1:], [*words, END, END][2:], strict=True):
        tag = "VBZ" if _is_action(result, word, after, beyond) else _tag(result, word, after)
        result.append(word if tag == word.tag else replace(word, tag=tag))
    return result[2:]


def with_either_number(words: list[Word]) -> list[Word]:
    """Return the words with the verb of "which duck(s) dive(s)?" tagged, which looks like a noun.

    It is the first word of either number that can follow the subject.
    """
    typed = [word.text.lower().rstrip(".,?!") for word in words]
    marked = [lists.one_number(text) != text for text in [*typed, ""]]
    things = (lists.MOVERS | lists.GARMENTS | lists.PARTS | lists.LIFELESS) - lists.VERBS
    needs_verb = typed[:1] in (["which"], ["what"]) and lists.AUXILIARIES.isdisjoint(
        word.lower for word in words
    )
    for i in range(1, len(words)):
        before, word, after = [*words, END][i - 1 : i + 2]
        if not marked[i] or word.lower in lists.FUNCTION_WORDS | things or is_being(word):
            continue
        # A noun in "the tire swing(s) move(s)" and "the dog(s) with the chew stick(s) is/are".
        if after.lower in lists.AUXILIARIES or (marked[i + 1] and not marked[i - 1]):
            continue
        # The tagger takes many a noun after "which" for a verb.
        if marked[i - 1] or (needs_verb and i == 2):
            before = replace(before, tag="NN") if before.tag in {"VB", "VBP"} else before
        ended = marked[i - 1] or is_head(before) or _ends_phrase([END, *words[:i]])
        acts = needs_verb or any(marked[:i]) or word.lower in lists.VERBS
        acts = acts or after.lower in lists.DETERMINERS
        if acts and (ended or before.tag == "RB") and before.lower not in lists.AUXILIARIES:
            return [*words[: i - 1], before, replace(word, tag="VBZ"), *words[i + 1 :]]
    return words


def _is_action(past: list[Word], word: Word, after: Word, beyond: Word) -> bool:
    """Whether a word in -s after a noun is its verb and no plural: "the crane circles slowly"."""
    before = past[-1]
    if not _THIRD_PERSON.fullmatch(word.lower) or word.lower in lists.FUNCTION_WORDS:
        return False
    if not is_head(before) or before.tag == "NNS" or not before.text[-1:].isalpha():
        return False
    if before.lower.endswith("'s") or listed(word.lower, lists.GARMENTS | lists.PARTS):
        return False
    # Another verb follows in "the tennis balls slowly roll".
    adverb = is_manner(after.lower)
    following = beyond if adverb else after
    if following.lower in lists.AUXILIARIES | lists.VERBS - lists.DIRECTIONS | {"of"}:
        return False
    if adverb:
        return not (is_participle(beyond) or beyond.tag in lists.VERB_TAGS | {"JJ"})
    acts = is_being(before) or listed(before.lower, lists.MOVERS)
    if acts and listed(word.lower, lists.ACTIONS):
        return True
    # A plural cannot follow "a": "a crane circles", but "a car parts shop".
    phrase = takewhile(lambda w: w.lower not in lists.FUNCTION_WORDS, reversed(past[2:]))
    first = len(past) - len(list(phrase)) - 1
    begins = past[first - 1].lower not in lists.PREPOSITIONS | lists.WEARING | lists.CONJUNCTIONS
    counted = any(w.tag == "CD" or w.lower in {"few", "couple", "dozen"} for w in past[first:])
    singular = past[first].lower in {"a", "an", "this", "another", "each", "every"}
    return singular and begins and not counted and not is_head(after)


def _tag(past: list[Word], word: Word, after: Word) -> str:
    """Return a word's tag; `past` are the corrected words before it."""
    before = past[-1]
    noun, verb = ("NNS", "VBZ") if _has_ending(past, word, after) else ("NN", "VBP")
    if word.lower == "square" and (listed(after.lower, lists.VERBS) or not is_head(after)):
        return noun
    if word.lower == "non":
        return "JJ"
    if word.lower == "can":
        if after.lower == "not" and not after.text:  # "can't"
            return "MD"
        helps = after.lower in lists.VERBS | {"be", "not", "you"} or after.tag in {"VB", "RB"}
        is_tin = before.lower in lists.CANS or is_modifier(before) or is_participle(after)
        return "MD" if is_being(before) or (helps and not is_tin) else noun
    if word.lower in lists.FUNCTION_WORDS | lists.PLACES | COLOURS or is_participle(word):
        return word.tag
    known = listed(word.lower, lists.VERBS)
    if is_being(word) or (listed(word.lower, lists.MOVERS) and not known):
        has_object = is_head(before) and after.lower in lists.DETERMINERS  # "a man trains a dog"
        return word.tag if has_object or word.tag == "NNS" else noun
    if word.tag in {"VBD", "VBN"} and not known:
        return noun if before.lower in {"a", "an", "the"} and not is_head(after) else word.tag
    if not known and word.tag not in lists.VERB_TAGS | lists.NOUN_TAGS:
        return word.tag
    if before is END:
        return noun if after.lower in lists.BE or is_participle(after) else word.tag
    if after.lower in lists.BE | {"has", "of"} or before.lower.endswith("'s"):
        return noun
    if after.lower in lists.MOVES and noun == "NN":  # "the baby swing moves"
        return noun
    if f"{before.lower} {word.lower.removesuffix('s')}" in lists.NOUN_PAIRS and is_head(before):
        return word.tag if is_being(before) else noun
    directed = after.lower in lists.DETERMINERS | lists.DIRECTIONS
    ended = _ends_phrase(past)
    if is_modifier(before) and not (is_head(before) or ended):
        moves = word.lower in lists.MOVES and directed  # "the leftmost goes up"
        return verb if moves else word.tag if after.lower in lists.DETERMINERS else noun
    plural = before.tag == "NNS" and before.lower not in {"sports", "kids", "clothes", "arts"}
    acts = plural or is_being(before) or listed(before.lower, lists.MOVERS)
    if not known:
        is_thing = word.lower in lists.COMMANDS_OR_NOUNS and not acts  # "the wrist watch"
        if (is_thing or listed(word.lower, lists.PARTS)) and is_head(before) and not directed:
            return noun
        goes_on = directed or after.lower in lists.PREPOSITIONS or (plural and after is END)
        agrees = plural != word.lower.endswith("s") and not word.lower.endswith("ss")
        sure = plural or past[-2].lower in {"a", "an"} or after.lower in lists.DETERMINERS
        is_verb = acts and goes_on and agrees and sure and not listed(word.lower, lists.GARMENTS)
        return verb if is_verb else word.tag
    if listed(after.lower, lists.GARMENTS):  # "in blue jump suit"
        return word.tag if acts else noun
    if acts or ended:
        return verb
    if not is_head(before):
        return word.tag
    if directed or word.lower in lists.MOVES or not listed(word.lower, lists.THINGS):
        return verb
    return noun if noun == "NN" else word.tag


def _has_ending(past: list[Word], word: Word, after: Word) -> bool:
    """Whether a final -s marks a plural or a verb; not in "glass", "canvas" or "a darts board"."""
    if not word.lower.endswith("s") or word.lower.endswith("ss"):
        return False
    if word.lower[:-1] in lists.VERBS | lists.BEINGS | lists.ANIMALS | lists.MOVERS:
        return True
    # A plural cannot follow "a", but "a few".
    start = next(w for w in reversed(past) if w.tag != "JJ" and w.lower not in COLOURS)
    is_one = start.lower in {"a", "an"} and all(w.lower != "few" for w in past) and is_head(after)
    return word.tag not in {"NN", "NNP"} and not is_one


def _ends_phrase(past: list[Word]) -> bool:
    """Whether a noun phrase can end here: "in red", "on the left"; not "a red", "the left"."""
    last = past[-1].lower
    if last not in COLOURS | lists.PLACES:
        return listed(last, lists.GARMENTS)
    inside = COLOURS | lists.CONJUNCTIONS
    if last in lists.PLACES:
        inside |= lists.PLACES | lists.PLACE_DEGREES | {"the", "a"}
    return next(w.lower for w in reversed(past) if w.lower not in inside) in lists.PREPOSITIONS
