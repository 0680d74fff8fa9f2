"""Keep a partly understood sentence from giving a wrong answer without a note (ours).

The grammar reads word by word, so "that stop moving" would leave "moving". Here such a clause is
dropped whole, but for a place before its verb. Wordings
that say more than their rule computes are reported.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.negation import EXCEPT
from losh.short_text.words import Word, any_of, listed, word_set
from losh.video_tool.sentences.grammar import Reading, reading_of
from losh.video_tool.sentences.meaning import UNRESTRICTED, Sentence
from losh.video_tool.sentences.tokens import ADJECTIVES, SIDE, plain_text
from losh.video_tool.words.noun_phrases import (
    CLOTHES,
    NAMING,
    PAST,
    TAKES_OBJECT,
    head_noun,
    singular,
)

# The patterns read plain tokens, each followed by a space. "?" stands for an unread one.
_OPENS = re.compile(rf"(?:,|and|but|that|which|who|whose|with|without|while|{EXCEPT}) ")
_SETTING = re.compile(
    r"(?:(?:in|on|of) (?:the|this)|the(?= \? \? )) (?:\? )+"
    r"(?=$|(?:,|and|but|that|which|in|on|at|most) )"
)
"""As in "on the belt" and "the whole time": the words around it mean the same without it."""
_EMPHASIS = re.compile(
    r"completely|perfectly|totally|entirely|fully|steadily|gradually|constantly|noticeably|visibly"
    r"|slightly|much|always|currently|now|already|here"
)
_PLACE = (
    r"(?:(?:in|on|at|to) the (?!same|start|end|beginning|-?1th frame)|most |near |above |below )"
)
_ENDS_PLACE = re.compile(
    rf"(?:in|on|at|to|from) (?:\S+ )*(?:{SIDE}|side|edge|corner|half|3th|quarter|row|column|front"
    rf"|back|foreground|background|{any_of(lists.PICTURE)}) $"
)
_MAIN_VERBS = word_set("is are was were has have had does do did will can")
_NEGATIONS = word_set("not no never non neither nor without hardly barely")
_CLOTHING = re.compile(
    rf"in {any_of(ADJECTIVES)}|(?!(?:the|in|on|at|to|from|very|far|most|{SIDE}) )\S+ top"
)
"""The grammar takes "in dark" for a brightness, and "in a red top" for a place."""
_RELATION = re.compile(
    rf"(?:behind|in front of) |(?:in|on) an? |in (?:the )?(?:{any_of(COLOURS | CLOTHES)})s? "
)
"""Not "in the boat": the place before it may be the boat's left."""
_SITES = NAMING | word_set(
    "landing crossing opening clearing drawing siding swings slides stands steps leaves skis lifts "
    "floats sails rolls rocks rows docks parks points circles crosses exits lands bends passes"
)
"""They look like verbs, but "on the left steps" is not "on the left"."""
_OPPOSITES = "large and most small|small and most large|left and most right|top and most bottom"
_MOVES = r"(?:mov|go|went|travel|drift|swim|walk|run)\w*"
_ADJECTIVE = any_of(ADJECTIVES)
_AMBIGUOUS = {
    "for the mean position": (
        rf"(?:stay|remain|appear|never)\w* (?={_PLACE})",
        rf"{_MOVES} (?:(?:to|from) the \S+ (?:half|3th|quarter|row|column)|from the middle) ",
    ),
    "for any time in the clip": (
        r"throughout |(?:during|over|in) the (?:whole|entire) (?:video|clip) ",
    ),
    "for a place, not for a time": (r"middle of the (?:video|clip|footage) ",),
    'for "not moving"': (rf"(?<!stay )(?<!stand )still (?={_PLACE})",),
    "for the whole path": (
        rf"{_MOVES} (?:the )?most (?:far )?(?:to the )?(?:{SIDE}|up|down) ",
        rf"{_MOVES} (?:to the )?(?:{SIDE}|up|down) (?:the )?most (?:far )?$",
    ),
    "for an area": (r"(?:diameter|radius) than |most \w+ (?:change|increase|decrease) ",),
    "for motion": (r"falls? (?:in|within|inside|outside|between|on|below|above) ",),
    "to compare objects, not moments": (r"more \w+ (?:at|by|in) the (?:start|end|-?1th frame) ",),
    "for the most isolated": (r"most far (?:away )?from (?:each other|one another) ",),
    "for a position": (r"same height ",),
    UNRESTRICTED: (
        r"some |(?<!every )single (?!most )|not both |(?:in|on|by) $",
        r"only (?=(?:visible |present )?\w+ the (?:start|end|-?1th) )",
    ),
    "for all together": (r"(?:in|on|at|of|from|for) (?:each|every) (?!row |column |other )",),
    "for two objects": (rf"most (?!{_OPPOSITES})\w+ (?:and|,) most \w+ ",),
    "for the subject itself": (r"(?<!contact )(?:with|in|on) the (?:most )?\w+ ones? ",),
    "to compare distances to the first landmark": (r"more (?:near|far) (?:to|from) .* than ",),
}
"""What the rules compute -> wordings that may mean something else."""
_MISREAD = {
    "for a length, not for a time": (
        rf"(?:{_MOVES}|still|visible|present|frame|view|for) (?:the )?"
        r"(?:most|more) (?:long|short) (?!distance|way)",
    ),
    "for a side of the frame": (
        r"(?:that|which|has|have) left ",
        r"(?<!the )(?<!most )(?<!moving )left (?=\w+ the (?:end|-1th) )",
        rf"(?:its|their) {SIDE} ",
    ),
    "for a size": (
        rf"(?:{_MOVES}|gr[eo]w\w*|shr\w+) (?:above|below) (?:average|median) (?!speed |in )",
        rf"(?:medium|(?:above|below) average) (?={_ADJECTIVE} )",
    ),
    "for motion": (
        r"distance (?:to|from) ",
        rf"(?:go|went)\w* (?:more )?(?!fast|slow|long|short){_ADJECTIVE} ",
    ),
    "for an object": (
        r"than (?:wide|tall|long|top|thick) $",
        rf"(?:but not|between|between .* and) the (?:{SIDE} )?(?:edge |{SIDE} (?=$|and ))",
    ),
    "for equality": (r"not (?:\w+ )?as \w+ as |as \w+ as .* or more ",),
}
"""The same, of wordings that hardly ever mean what is computed."""
_SAME_IN_PLURAL = ("fish", "sheep", "deer", "shrimp", "salmon", "trout", "sperm", "yeast", "fruit")


def parse_whole_clauses(
    sentence: str,
    own: Collection[str] = (),
    names: Collection[str] = (),
    unseen: Collection[str] = (),
) -> Sentence:
    """Return `grammar.parse` of a sentence without the clauses that are only partly read.

    Args:
        unseen: describing words that the model does not know.
    """
    given = sentence, frozenset(own), frozenset(names)
    whole = kept = reading_of(*given)
    unknown = whole.skipped | {i for i, token in enumerate(whole.tokens) if token.typed in unseen}
    dropped = frozenset[int]()
    for clause in _partly_read(whole, unknown):
        rest = reading_of(*given, dropped.union(clause))
        # Describing words beside an unknown one still count, unless the grammar failed there too.
        is_broken = not whole.skipped.isdisjoint(clause) and any(
            whole.tokens[i].typed in unseen for i in clause
        )
        if (is_broken or _computed(rest) != _computed(kept)) and rest.sentence.phrases[
            0
        ].kind == whole.sentence.phrases[0].kind:
            dropped = dropped.union(_after_place(whole, clause, unknown))
            kept = reading_of(*given, dropped)
    indices = [i for i in range(len(whole.tokens)) if i not in dropped]
    unread = dropped.union(indices[i] for i in kept.skipped if i < len(indices))
    misread = _taken_for(kept, _MISREAD)
    ambiguities = [*misread, *_ambiguities(kept)]
    return replace(
        kept.sentence,
        unread=tuple(filter(None, (whole.tokens[i].typed.strip(",") for i in sorted(unread)))),
        doubts=(*kept.sentence.doubts, *ambiguities),
        guesses=(*kept.sentence.guesses, *ambiguities),
        misread=tuple(misread),
    )


def _computed(reading: Reading) -> list[object]:
    return [(one.geometry, one.when, one.several) for one in reading.sentence.phrases]


def _partly_read(reading: Reading, unknown: frozenset[int]) -> list[range]:
    """Return the tokens of each clause that follows a noun and has an unknown token."""
    words = ["?" if i in unknown else token.plain for i, token in enumerate(reading.tokens)]
    harmful = {i for i in unknown if not _EMPHASIS.fullmatch(reading.tokens[i].plain)}
    starts, was_past_noun = [], False
    for i, is_past_noun in reading.steps.items():
        rest = "".join(f"{word} " for word in words[i:])
        if setting := _SETTING.match(rest):
            harmful -= {*range(i, i + setting[0].count(" "))} - reading.skipped
        if not (is_past_noun and was_past_noun) or _OPENS.match(rest):
            starts.append(i)
        was_past_noun = is_past_noun
    clauses = map(range, starts, [*starts[1:], len(words)], strict=False)
    # A joint before the next subject stays.
    clauses_only = (one[:-1] if words[one[-1]] in ("and", "or") else one for one in clauses)
    return [one for one in clauses_only if reading.steps[one.start] and harmful.intersection(one)]


def _after_place(reading: Reading, clause: range, unknown: frozenset[int]) -> range:
    """Return "is smiling" of "on the left is smiling", or else the whole clause.

    What precedes a verb is complete, if all of it was read, is said of the subject, and is not
    denied.
    """
    words = [token.plain.lower() for token in reading.tokens]
    name = head_noun(reading.sentence.phrases[0].kind)
    noun = next((i for i, x in enumerate(reading.tokens) if singular(x.typed) == name), 0)
    for i in range(1, clause.stop):
        last = words[i - 1]
        # An article that no rule takes begins another object: "that the one on the left is ...".
        is_other = last in lists.DETERMINERS and {i - 1, i} <= reading.steps.keys()
        if last in _NEGATIONS or (
            i > noun + 1 and (i - 1 in unknown or is_other or last == "whose")
        ):
            break
        if i > 1 and _CLOTHING.fullmatch(f"{words[i - 2]} {last}"):
            break
        if i <= clause.start or i not in reading.steps:
            continue
        is_main_verb = words[i] in _MAIN_VERBS and last not in lists.FUNCTION_WORDS
        follows_place = _ENDS_PLACE.search(plain_text(reading.tokens[clause.start : i]))
        if is_main_verb or (follows_place and _describes(words[i:])):
            return range(i, clause.stop)
    return clause


def _describes(words: list[str]) -> bool:
    """Whether the words after a place say more of the subject, unlike "on the left bank"."""
    word, after, *_ = *words, ""
    if _RELATION.match(" ".join([*words, ""])) or word in lists.WEARING:
        return True
    if word in ("seen", "viewed") or (word, after) == ("looking", "from"):  # the sides may swap
        return False
    if after in lists.DETERMINERS and word.endswith(("s", "ing")):
        return word not in lists.FUNCTION_WORDS
    if word in _SITES:
        return False
    if lists.is_participle(Word(word, word, "")):
        is_whole = not after or after in lists.FUNCTION_WORDS | lists.DIRECTIONS | {","}
        takes_object = word in TAKES_OBJECT or word.removesuffix("ing") in lists.HANDLING
        return is_whole or takes_object or lists.is_manner(after)
    if word in PAST or re.fullmatch(r"\w{2,}[^e]ed(?<!bed)", word):
        return after in lists.PREPOSITIONS - {"of"}
    return word.endswith("s") and listed(word, lists.VERBS | lists.ACTIONS)


def _taken_for(reading: Reading, wordings: Mapping[str, Sequence[str]]) -> list[str]:
    """Return a note for each of these wordings that a sentence has."""
    text, notes = plain_text(reading.tokens), []
    for computed, patterns in wordings.items():
        if found := re.search(rf"(?<!\S)(?:{'|'.join(patterns)})", text):
            tokens = reading.tokens[slice(*(text.count(" ", 0, at) for at in found.span()))]
            notes.append(f'"{" ".join(x.typed for x in tokens if x.typed)}" is taken {computed}')
    return notes


def _ambiguities(reading: Reading) -> list[str]:
    """Return a note for each wording that has a second meaning."""
    text, notes = plain_text(reading.tokens), _taken_for(reading, _AMBIGUOUS)
    for one in reading.sentence.phrases:
        if one.several and re.search(r"than (?:the )?others? ", text):
            notes.append('"than the others" is taken for all others; "than average" gives more')
        if one.kind.endswith(_SAME_IN_PLURAL) and one.order and not (one.is_ranked or one.count):
            notes.append(f'"{one.kind}" is taken for one; say "all" or "{one.order}"')
    return notes
