"""Find what people type before the subject: requests, questions and opening phrases.

Each rule takes the words that are left, and returns how many of them it drops.
"""

import re

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.words import Word, any_of, is_being, is_head, is_modifier, is_participle

# The patterns read lower-case words, each followed by a space, with contractions written out.
_BE = any_of(lists.BE)
_ARTICLE = any_of(lists.DETERMINERS)
OUTPUT = re.compile(
    r"(?:(?:an?|the) )?(?:binary |segmentation |bounding )?"
    r"(?:masks?|segmentations?|outlines?|box|location|position) (?:of|for|around) "
)
POLITE = re.compile(
    r"(?:please|pls|plz|kindly|hey|hi|hello|ok|okay|now|just|only|then|also|and|so|[-*•>]"
    r"|if possible|excuse me|be so kind as to) "
)
ASKING = re.compile(
    r"(?:(?:how|where|why) )?(?:can|could|would|will|do|did|may|shall|should|are|have) (?:not )?"
    r"(?:you|u|we|i|someone|anyone) (?:(?:be )?able to |mind |possibly |maybe )?"
    r"|(?:what |all )?(?:i|we|you) (?:(?:would|will|am|are|was|were|have|been|just|only|really) )*"
    r"(?:(?:want|wanted|need|like|love|wish|have|trying|going) (?:you )?to "
    r"|(?:want|wanted|wanna|need|like|mean|meant|can|should|must|interested in|referring to"
    r"|(?:looking|searching) (?:for|at)|(?:talking|care) about|wonder|wondering) (?:is |if )?)"
    r"|(?:i|we|you) (?:will |could |would )?(?=see |saw |notice )"
    r"|(?:if )?you (?:could|would|will) |let (?:us|me) |help (?:me|us) (?:to )?|try (?:to|and) "
    r"|(?:is it|would it be) possible to |go ahead and |(?:how|what) about |(?:want|need) to "
    r"|(?:your|the|my) (?:task|goal|job) is to "
)
COMMAND = re.compile(
    r"\S+ (?:(?:and|or|&) (?:then )?\S+ )?(?:(?:for )?(?:me|us) )?"
    r"(?:track of |an eye on |attention to |a look at |rid of |in on |(?:out|up) )?"
    rf"(?:only |just |if |whether )?(?:{OUTPUT.pattern})?"
)
LOOKING = re.compile(
    r"(?:look (?:at|for)|search for|(?:focus|concentrate|click|zoom) on|point (?:to|at)) "
)
PRESENTING = re.compile(
    rf"(?:there|here) (?:{_BE}|comes?|goes|(?:will|should|must|seems to|appears to) be) "
    rf"|(?:this|it|that|these|those|they|he|she) {_BE} (?={_ARTICLE} )"
    rf"|(?:the|this) {any_of(lists.PICTURE)} (?:shows|contains) "
    rf"|(?:the|my) (?:target|object|subject|one|thing) (?:object |of interest |to \S+ )?"
    rf"(?:(?:i|we) (?:want|need|mean) )?is (?={_ARTICLE} )"
)
QUESTION = re.compile(
    rf"(?:where|when|why|how(?! many)(?: \S+)?|(?:what|which) (?:colou?r|way|direction)) "
    rf"(?:exactly |in (?:the|this) \S+ )?(?:{_BE}|do|does|did|has|have|can|will) (?:not )?"
    rf"|(?:what|who|which(?: ones?| of (?:them|these|those))?) {_BE} (?=(?:{_ARTICLE}|that) )"
    rf"|{_BE} (?:not )?(?:there (?:any )?|(?:it|this|that) (?={_ARTICLE} ))"
    rf"|(?:{_BE}|does|did|where) (?:not )?(?={_ARTICLE} )"
    r"|which (?:one )?of |(?:which|what) (?:(?:kind|type|sort) of )?|how many "
)
LABEL = re.compile(
    r"(?:target|object|query|prompt|question|task|subject):|(?:look|well|sorry),|\d+[.)]",
    re.IGNORECASE,
)
DEEPEST = 12
"""Openings in a row at most: "ok, now, in this video, can you please find ..." has six."""


def opening(words: list[Word]) -> int:
    """Return the index of the first word after all openings; at least one word is left."""
    start, asked = 0, False
    for _ in range(DEEPEST):
        rest = words[start:]
        asking = _matched(ASKING, rest)
        count = (
            asking
            or _matched(POLITE, rest)
            or _matched(PRESENTING, rest)
            or (asked and _matched(OUTPUT, rest))
            or _question(rest)
            or _command(rest, asked)
            or _phrase(rest)
        )
        if not 0 < count < len(rest):
            break
        start, asked = start + count, asked or bool(asking) or rest[0].lower == "please"
    return start


def _matched(pattern: re.Pattern[str], words: list[Word]) -> int:
    match = pattern.match("".join(f"{word.lower} " for word in words))
    return match.group().count(" ") if match else 0


def _question(words: list[Word]) -> int:
    """Drop "where is", "which". "What is the man holding?" stays: it does not ask for the man."""
    count = _matched(QUESTION, words)
    if count > 1 and words[0].lower in {"what", "who"} and words[1].lower in lists.BE:
        rest = words[count:]
        if not any(word.lower in lists.RELATIVES for word in rest[1:]):
            for word, after in zip(rest, [*(w.lower for w in rest[1:]), ""], strict=True):
                lacks_object = not after or after in lists.PREPOSITIONS - {"up", "down", "off"}
                if lacks_object and word.lower in lists.TRANSITIVE:
                    return 0
            if words[-1].lower in {"at", "on", "with", "to", "in", "for", "of", "from"}:
                return 0
    return count


def _command(words: list[Word], asked: bool) -> int:
    """Drop an imperative: "track the car", but not "track athlete" or "mask on the table".

    Args:
        asked: "can you" or the like came before, so that a verb is expected.
    """
    if count := _matched(LOOKING, words):
        return count
    first, count = words[0], _matched(COMMAND, words)
    if count == len(words):
        return 0
    after = words[count]
    article = after.lower in lists.DETERMINERS | {"all", "any"}
    if first.lower not in lists.COMMANDS | lists.COMMANDS_OR_NOUNS:
        if asked:
            is_verb = not (is_modifier(first) or first.lower in lists.PREPOSITIONS)
        else:  # "chase the ball" says what the object does
            is_verb = first.tag == "VB" and first.lower not in lists.VERBS | lists.AUXILIARIES
        return count if article and is_verb and not is_being(first) else 0
    if article or first.text.endswith(":"):
        return count
    if after.lower in lists.PREPOSITIONS | lists.AUXILIARIES | lists.CONJUNCTIONS:
        return 0
    if asked or first.lower in lists.COMMANDS or words[1].lower in {"me", "us", "out"}:
        return count
    if after.lower in {"that", "which"} or after.lower in lists.PLACES:  # "mask that hangs ..."
        beyond = words[count + 1 : count + 2]
        named = any(is_head(w) or w.tag == "JJ" or w.lower in COLOURS for w in beyond)
        return count if named and beyond[0].tag != "PRP" else 0
    if f"{first.lower} {after.lower.removesuffix('s')}" in lists.NOUN_PAIRS:
        return 0
    if is_modifier(after):
        return count if any(map(is_head, words[count + 1 : count + 4])) else 0
    named = is_being(after) or lists.listed(after.lower, lists.MOVERS)
    if first.lower in {"track", "mask", "show", "outline", "blur"} and not is_participle(after):
        named = named or (is_head(after) and not lists.listed(after.lower, lists.GARMENTS))
    return count if named and words[1].lower not in lists.CONJUNCTIONS else 0


def _phrase(words: list[Word]) -> int:
    """Drop an opening phrase or clause: "in this video,", "after sitting", "wearing a hat,"."""
    first = words[0]
    if len(words) < 2:
        return 0
    if LABEL.fullmatch(first.text):
        return 1
    adverb = first.tag == "RB" and first.lower not in lists.PLACES and not is_being(first)
    if (adverb or first.lower in {"first", "next"}) and (
        first.text.endswith(",") or words[1].lower in lists.DETERMINERS
    ):
        return 1
    linked = first.lower in lists.PREPOSITIONS | lists.SUBORDINATORS or (
        first.lower in lists.NEARNESS | {"left", "right", "out", "far"}
        and words[1].lower in lists.PREPOSITIONS
    )
    verbal = is_participle(first) or first.tag in {"VBN", "VBD"} or first.lower in lists.WEARING
    if not (linked or verbal or adverb) or is_being(words[1]):  # "running dog, the brown one"
        return 0
    for i in range(1, len(words)):
        if not words[i - 1].text.endswith((",", ":", ";", "-")):
            continue
        if words[i].lower in lists.DETERMINERS:
            if linked or not is_head(words[1]) or _has_verb(words[i:]):
                return i
        # In "in the big, red car" the phrase goes on.
        elif (words[i - 1].tag != "JJ" or words[i - 1].lower in lists.PLACES) and (
            linked or words[1].lower in lists.PREPOSITIONS | lists.DETERMINERS
        ):
            return i
    return _without_comma(words) if linked or (verbal and not is_head(words[1])) else 0


def _without_comma(words: list[Word]) -> int:
    """Return where a noun phrase or a request follows an opening phrase directly."""
    after_verb = 0
    for i in range(2, len(words)):
        before = words[i - 1]
        if before.lower in lists.RELATIVES:
            break
        if before.lower in lists.PREPOSITIONS | lists.CONJUNCTIONS | lists.DETERMINERS | {"all"}:
            continue
        if words[i].lower in lists.COMMANDS | {"there", "here", "please", "i", "we", "you"}:
            return i
        if words[i].lower not in lists.DETERMINERS:
            continue
        acts = is_participle(before) or before.tag in lists.VERB_TAGS
        if not acts or before.lower in lists.PLACES | lists.BE | {"stands", "sits", "lies"}:
            return i
        # It may be the verb's object: "after eating the banana the monkey climbs".
        if not after_verb and _has_verb(words[i:]):
            after_verb = i
    return after_verb


def _has_verb(words: list[Word]) -> bool:
    return any(word.tag in lists.VERB_TAGS and word.lower not in lists.PLACES for word in words)
