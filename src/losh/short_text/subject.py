"""Find the subject of an expression: whether it has one, and where it ends."""

import re
from itertools import takewhile

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.words import Word, is_head, is_modifier, is_participle, listed

# "on the left side of the road", "in front of a car"; not "on the left of the image", which is a
# position in the picture.
BESIDE = re.compile(
    r"(?:(?:on|to|at) (?:the )?(?:(?:far|very|extreme|immediate) )?(?:left|right)(?: hand)?"
    rf"(?: side)?|in (?:front|back)|on top) (?:of|from(?= the (?!{lists.any_of(lists.PLACES)}\b))) "
    rf"(?!(?:the )?{lists.any_of(lists.PICTURE)}\b)"
)
# A full stop, but not that of "Mr." or "no. 7".
STOP = re.compile(r"(?!(?:mrs?|ms|dr|st|no|nr|approx|\w)\.)[^.]*[.?!;]", re.IGNORECASE)


def names_something(words: list[Word], before_be: bool = False) -> bool:
    """Whether words can be a subject: not "he", "the one", "who", "after" or "jumping".

    Args:
        before_be: "is" or the like follows them, so that they are no verb.
    """
    first = words[0]
    if first.lower in lists.AUXILIARIES | {"what", "who", "whoever", "whatever"}:
        return False
    content = {word.lower for word in words} - lists.FUNCTION_WORDS
    if content and content <= COLOURS:  # "in blue"
        return True
    acts = is_participle(first) or (
        first.lower in lists.VERBS - {"fly", "swing", "slide", "leaves"} and not before_be
    )
    if acts or first.lower in lists.PREPOSITIONS | lists.SUBORDINATORS:
        after = takewhile(lambda word: word.lower not in lists.FUNCTION_WORDS, words[1:])
        return any(is_head(word) and word.lower not in lists.DIRECTIONS for word in after)
    empty = lists.FUNCTION_WORDS | lists.ADVERBS | lists.COMMANDS
    return any(word.lower not in empty and any(map(str.isalnum, word.lower)) for word in words)


def stands_alone(words: list[Word]) -> bool:
    """Whether the words before the first preposition name something.

    Articles, ordinals and places alone do not.
    """
    empty = lists.DETERMINERS | lists.CONJUNCTIONS | lists.ORDINALS | lists.PLACES
    start = takewhile(lambda word: word.lower not in lists.PREPOSITIONS, words)
    return any(word.lower not in empty for word in start)


def predicate(words: list[Word], start: int) -> tuple[int, str]:
    """Return the index of the first word after the subject, and its kind.

    Kinds: "auxiliary" (is, has, can), "relative" (who, that), "participle" (running), "verb"
    (jumps, held), "relation" (under, next to), "closing" (please, another sentence), and "" if all
    words belong to the subject.
    """
    head = False  # whether a head noun, or a preposition that must follow one, came before
    for i in range(start + 1, len(words)):
        head = head or is_head(words[i - 1]) or words[i - 1].lower in lists.PREPOSITIONS
        word = words[i]
        if head and closes(words, i):
            return i, "closing"
        if word.lower == "being" and words[i - 1].lower == "human":
            continue
        if word.lower in lists.AUXILIARIES or word.tag == "MD":
            return i, "auxiliary"
        is_pronoun = head and word.lower in {"i", "you", "we", "he", "she", "they"}
        if word.lower in lists.RELATIVES or is_pronoun or _begins_clause(words, start, i):
            return i, "relative"
        if word.lower in lists.WEARING | COLOURS or listed(word.lower, lists.GARMENTS):
            continue
        if begins_relation(words, i) and stands_alone(words[start:i]):
            return i, "relation"
        if word.lower in lists.PLACES:
            continue
        if head and _is_asked_verb(words, start, i):
            return i, "verb"
        if is_the_noun(words, start, i):
            continue
        if is_participle(word):
            if not participle_describes(words, start, i):
                return i, "participle"
        elif (head or listed(word.lower, lists.VERBS)) and is_verb(words, i):
            return i, "verb"
    return len(words), ""


def _begins_clause(words: list[Word], start: int, i: int) -> bool:
    """Whether a clause about someone else begins without "that": "the hat the man is wearing"."""
    before = words[i - 1]
    if words[i].lower not in {"a", "an", "the"} or not before.text[-1:].isalpha():
        return False
    phrase = takewhile(lambda word: word.lower not in lists.FUNCTION_WORDS, words[i + 1 :])
    is_thing = is_head(before) and not any(map(lists.is_being, words[start:i]))
    return is_thing and any(map(lists.is_being, phrase))


def _is_asked_verb(words: list[Word], start: int, i: int) -> bool:
    """Whether the verb that "does" needs is at `i`: "where does the box stand?"."""
    if not start or words[start - 1].lower not in {"do", "does", "did"}:
        return False
    verbs = lists.VERBS | lists.ACTIONS
    later = any(word.lower in verbs or word.tag in lists.VERB_TAGS for word in words[i + 1 :])
    return words[i].lower in verbs and not later


def closes(words: list[Word], i: int) -> bool:
    """Whether thanks, or another sentence, begin at `i`."""
    polite = words[i].lower in {"please", "pls", "plz", "thanks", "thank"}
    return polite or bool(STOP.fullmatch(words[i - 1].text))


def is_the_noun(words: list[Word], start: int, i: int) -> bool:
    """Whether only articles and colours are before `i`: "the red skis", "with pink frosting"."""
    if i + 1 < len(words) and words[i + 1].lower in lists.DETERMINERS:
        return False  # "licking her paws"
    is_thing = words[i].lower in {"drawing", "carving", "opening", "crossing", "bearing"}
    if is_thing and not any(is_head(word) for word in words[start:i]):
        return True
    first = i
    while first > start and words[first - 1].lower in lists.DETERMINERS | COLOURS:
        first -= 1
    if first > start:
        return words[first - 1].lower in {"with", "of"}
    # "a starling", but "the blonde sitting": a colour may be the noun.
    ends = i + 1 == len(words) and not is_participle(words[i])
    return ends or words[i - 1].lower in {"a", "an", "the"}


def is_verb(words: list[Word], i: int) -> bool:
    """Whether a verb is at `i`: finite, or a past participle without a noun after it.

    An unknown bare form at the end is more often a noun.
    """
    tag = words[i].tag
    if tag in {"VB", "VBP"} and i + 1 == len(words):
        return words[i].lower in lists.VERBS or words[i - 1].tag == "NNS"
    if tag in {"VBN", "VBD"} and _is_inside_phrase(words, i):
        return False
    return tag in lists.VERB_TAGS and not (
        words[i].lower.endswith("ed") and past_describes(words, i)
    )


def begins_noun(words: list[Word], i: int) -> bool:
    """Whether a noun, or what can stand between an article and its noun, is at `i`."""
    # "moving left" ends there, "the jumping left dog" goes on.
    while i < len(words) and words[i].lower in lists.PLACES:
        i += 1
    if i == len(words) or words[i].tag == "DT" or words[i].lower in lists.DETERMINERS:
        return False
    return words[i].tag in lists.NOUN_TAGS or is_modifier(words[i])


def participle_describes(words: list[Word], start: int, i: int) -> bool:
    """Whether a present participle modifies the noun after it.

    "racing car", "a bouncing ball", "in running shoes": a noun follows, and no head came before or
    the participle begins its noun phrase.
    """
    if not begins_noun(words, i + 1):
        return False
    fresh = all(
        is_modifier(word) or is_participle(word) or word.lower in lists.CONJUNCTIONS
        for word in words[start:i]
    )
    return (
        fresh
        or _is_inside_phrase(words, i)
        or words[i].lower in lists.COMPOUNDS
        or words[i - 1].lower in lists.PREPOSITIONS | lists.DETERMINERS | lists.WEARING
    )


def _is_inside_phrase(words: list[Word], i: int) -> bool:
    """Whether a participle stands between a preposition's first modifiers and its noun.

    "with two glowing eyes", "in long sleeved pajamas"; but "in plaid holding a cup" has ended.
    """

    def modifies(word: Word) -> bool:
        if word.tag == "RB":  # "long", "neatly"; an adverb of manner announces the verb in -ing
            acts = is_participle(words[i]) and lists.is_manner(word.lower)
            return not acts and word.lower not in lists.ADVERBS | lists.DIRECTIONS
        return is_modifier(word) and word.lower not in lists.BEINGS

    before = [word.lower for word in takewhile(modifies, reversed(words[:i]))]
    if not 0 < len(before) < i or not begins_noun(words, i + 1):
        return False
    if before[0] in COLOURS or not (lists.PLACES | lists.ORDINALS).isdisjoint(before):
        return False
    link = words[i - len(before) - 1].lower
    if before[-1] in {"a", "an"} or link in lists.WEARING | {"with", "without"}:
        return link in lists.PREPOSITIONS | lists.WEARING | lists.CONJUNCTIONS
    noun = takewhile(lambda word: word.lower not in lists.FUNCTION_WORDS, words[i + 1 : i + 4])
    is_worn = any(listed(word.lower, lists.GARMENTS | lists.BODY) for word in noun)
    return is_worn and link in lists.PREPOSITIONS | lists.CONJUNCTIONS


def past_describes(words: list[Word], i: int) -> bool:
    """Whether a past participle modifies the noun after it.

    "in pink dotted dress", but not "ball dribbled by a boy".
    """
    before = words[i - 1]
    return begins_noun(words, i + 1) and (
        is_modifier(before)
        or before.lower in lists.PREPOSITIONS | lists.CONJUNCTIONS | lists.WEARING
    )


def begins_relation(words: list[Word], i: int) -> bool:
    """Whether a relation to another thing begins at `i`.

    "under the net", "next to a car", "in the hand of", "of the screen".
    """
    lower = [word.lower for word in words[i : i + 9]]
    after = lower[1:2]
    if lower[0] in {"on", "to", "at", "in"} and BESIDE.match(" ".join(lower)):
        return True
    if after and lower[0] in lists.TWO_WORDS.get(after[0], ()):
        return lower[0] == "next" or words[i - 1].lower not in lists.DETERMINERS | {"to"}
    if lower[0] == "opposite":  # not "the opposite side"
        return bool(after) and after[0] in lists.DETERMINERS
    if lower[0] == "behind":  # "on the middle behind" is a position
        return (
            bool(after)
            and words[i - 1].lower not in lists.PLACES | lists.DETERMINERS
            and (words[i + 1].lower in lists.DETERMINERS or begins_noun(words, i + 1))
        )
    if lower[0] == "in":  # "in the hand of", "in hands of": a thing that is held
        return bool({"hand", "hands"} & set(lower[1:3]))
    if lower[0] == "of":
        return bool(set(lower[1:3]) & lists.PICTURE) and words[i - 1].lower in lists.PLACES
    # "the square left of the circle", but not "on the left of the screen"
    if lower[0] in {"left", "right"}:
        return after == ["of"] and stands_alone(words[i - 1 : i])
    if lower[0] in lists.NEARNESS:
        return not is_modifier(words[i - 1])
    return lower[0] in lists.RELATIONS


def trimmed(words: list[Word], indices: list[int]) -> list[int]:
    """Drop conjunctions, prepositions, articles and adverbs at the end of the chosen words."""
    loose = lists.CONJUNCTIONS | lists.PREPOSITIONS | {"a", "an", "the"} | lists.ADVERBS
    loose |= {"far", "farther", "further"}  # of "far away from"
    while len(indices) > 1:
        last = words[indices[-1]]
        if last.lower in lists.PLACES or not (
            last.lower in loose or (last.tag == "RB" and last.lower.endswith("ly"))
        ):
            break
        indices = indices[:-1]
    return indices
