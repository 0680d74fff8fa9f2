"""Tell a question that asks for the object from one that names it.

"What does the boy lift?" asks for a ball. "Where does the boy stand?" is about the boy.
"""

import re
from itertools import takewhile

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.openings import opening
from losh.short_text.tags import END
from losh.short_text.words import Word, is_being, is_head, is_participle, is_person, listed

_ASKING = lists.word_set("what who whom which whose whatever whoever whichever")
_DO = lists.word_set("do does did")
_SUBJECTS = lists.DETERMINERS | lists.word_set("i you we he she it they")
_PRESENT = lists.word_set("VBZ VBP MD")
_FINITE = _PRESENT | {"VBD"}
# "What colour is the car?" asks for no thing.
_QUALITIES = lists.word_set("color colour way direction")
# These name nothing: "which one is", "which of them does", "what else".
_VAGUE = re.compile(
    r"(?:else |exactly )?(?:ones? (?=of |is |are |was |were |do |does |did ))?"
    r"(?:of (?:them|these|those) (?=is |are |was |were |do |does |did ))?"
)
_WHEREABOUTS = lists.word_set("indoors outdoors here there now today")
_ENDS_OBJECT = lists.PREPOSITIONS | lists.SUBORDINATORS | _WHEREABOUTS


def asks_for_object(words: list[Word]) -> bool:
    """Whether a question word stands for the object, so that the nouns name other things."""
    asking = [i for i, word in enumerate(words) if word.lower in _ASKING]
    start = opening(words) if asking else 0
    return any(
        _asks_in_place(words, i) if i > start else _asks_in_front(words, i, start) for i in asking
    )


def _is_relative(words: list[Word], i: int) -> bool:
    """Whether "who" or the like continues the noun phrase before it: "the man in red who"."""
    if not i or words[i].lower == "what" or words[i - 1].lower in lists.PRONOUNS - {"one", "ones"}:
        return False
    before = words[i - 1]
    ends = is_head(before) or before.lower in COLOURS | lists.PLACES - {"behind"}
    return ends and before.text[-1:].isalnum()


def _asks_in_place(words: list[Word], i: int) -> bool:
    """Whether a word after the subject asks: "the boy lifts what?", not "the boy who lifts"."""
    rest, before = words[i + 1 :], words[i - 1].text
    if not rest or words[i].text.endswith("?") or before.endswith(tuple(".?!:")):
        return True
    if words[i].lower == "what" and (before.endswith((",", ";")) or rest[0].lower in _DO):
        return True
    chooses = words[i].lower == "which" and is_head(rest[0])  # "he gives the girl which toy"
    if (_is_relative(words, i) and not chooses) or rest[0].lower in _SUBJECTS:
        return False
    if before.endswith(","):  # "the boy sits, who does he hug?"
        return len(rest) > 1 and rest[1].lower in _SUBJECTS and words[-1].text.endswith("?")
    clause = takewhile(lambda word: word.lower not in lists.RELATIVES, rest)
    return not any(word.tag in _FINITE and word.lower not in lists.PLACES for word in clause)


def _asks_in_front(words: list[Word], i: int, start: int) -> bool:
    """Whether a question word before the subject asks for the object."""
    if _is_relative(words, i):
        return False
    asking = words[i].lower
    rest = [word for word in words[i + 1 :] if any(map(str.isalnum, word.lower))]
    if asking == "whose" or not rest or i == start:
        return True
    if rest[0].lower in _QUALITIES | {"about", "i", "we"} or _is_about_an_action(rest):
        return False
    if vague := _VAGUE.match("".join(f"{word.lower} " for word in rest)):
        rest = rest[vague[0].count(" ") :]
    if not rest or (i and words[i - 1].lower in lists.PREPOSITIONS):  # "on what is the cat?"
        return True
    if rest[0].lower in lists.BE:
        return _lacks_a_noun(asking, rest[1:])
    return asking not in {"what", "which"} or not _begins_with_noun(rest)


def _is_about_an_action(words: list[Word]) -> bool:
    """Whether the answer is no thing: "what is the man doing?", "what does he look like?"."""
    clause = takewhile(lambda word: word.lower not in lists.RELATIVES, words[1:])
    lower = [word.lower for word in clause]
    return lower[-2:] == ["look", "like"] or any(
        word in {"do", "doing"} and after in lists.PREPOSITIONS | _WHEREABOUTS | {""}
        for word, after in zip(lower, [*lower, ""][1:], strict=True)
    )


def _begins_with_noun(words: list[Word]) -> bool:
    """Whether a noun phrase follows "what" or "which": "what dog runs", not "what bites it"."""
    first, after = [*words, END][:2]
    if first.lower == "of" or is_being(first) or listed(first.lower, lists.MOVERS):
        return True
    if first.lower in lists.FUNCTION_WORDS - {"one"} or first.tag == "MD":
        return False
    if after.lower in _SUBJECTS | {"him", "them"} or first.tag == "RB":
        return False
    if first.tag == "VBZ" and is_head(after):  # "what helps children swim"
        return False
    if first.tag in {"VB", "VBP"} and first.lower not in lists.VERBS:  # a verb would end in -s
        return after.lower not in lists.PREPOSITIONS or any(w.tag in _FINITE for w in words[1:])
    # The tagger confuses verbs and plurals here. A noun needs a verb of its own.
    if first.tag not in lists.VERB_TAGS | {"NNS"} or after.lower == "of":
        return True
    ends = lists.RELATIVES | {"and", "to"}
    clause = takewhile(lambda word: word.lower not in ends, words[1:])
    return after.lower in lists.VERBS or any(
        word.lower in lists.AUXILIARIES or word.tag in (_FINITE if word is after else _PRESENT)
        for word in clause
    )


def _lacks_a_noun(asking: str, words: list[Word]) -> bool:
    """Whether the words after "what is" leave a place open, which the answer fills.

    "the pony next to in the field" and "the man holding" do, "the man holding the cup" does not.
    """
    head = next(filter(is_head, words), END)
    if asking == "what" and is_person(head):  # of a person one would ask "who"
        return True
    gaps, in_verbs = 0, False
    for i, word in enumerate(words[1:], 1):
        after = [*words, END][i + 1]
        if word.lower in lists.RELATIVES and _is_relative(words, i):
            # The gap of "the toy that the boy holds" is the clause's own.
            gaps -= after.lower in _SUBJECTS
            in_verbs = True
        elif in_verbs and (word.tag in lists.VERB_TAGS or is_participle(word)):
            in_verbs = word.lower in lists.AUXILIARIES
        else:
            in_verbs = False
            gaps += _is_open(words, i)
    return gaps > 0 or head.lower in {"it", "he", "she", "they"}


def _is_open(words: list[Word], i: int) -> bool:
    """Whether a preposition or a verb at `i` lacks its object."""
    before, word, after = [*words, END][i - 1 : i + 2]
    if word.lower in {"up", "down"} and before.lower in {"sitting", "standing", "lying"}:
        return False
    if (word.lower, after.lower) in {("next", "to"), ("away", "from")}:
        return False
    if word.lower in {"away", "giving", "handing", "offering"}:
        return True
    if word.lower in lists.PREPOSITIONS:
        return after is END or after.lower in _ENDS_OBJECT
    if not (is_participle(word) or word.lower == "got" or (word.tag, before.lower) == ("VB", "to")):
        return word.tag == "VBN" and after is END  # "what was the dog given?"
    if word.lower in lists.INTRANSITIVE or before.lower in lists.DETERMINERS:
        return False
    following = takewhile(lambda one: one.lower not in _ENDS_OBJECT, words[i + 1 :])
    return not any(is_head(one) or one.lower in COLOURS for one in following)
