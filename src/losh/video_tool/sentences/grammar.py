"""Read a sentence into phrases: kind, describing words, number, order, conditions (ours).

At each token, the first rule whose pattern fits and which does not decline takes its words. A word
that no rule takes names the kind, describes it, or is reported as unread.
docs/reference/short_text.md lists the wordings.
"""

import re
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.negation import EXCEPT
from losh.short_text.sides import GOING
from losh.short_text.words import any_of, word_set
from losh.video_tool.sentences.drafts import Draft, Pick
from losh.video_tool.sentences.meaning import (
    Both,
    Comparison,
    Condition,
    Degree,
    Line,
    Not,
    Order,
    Phrase,
    Region,
    Relation,
    Sentence,
    Spot,
    State,
)
from losh.video_tool.sentences.tokens import ADJECTIVES, SIDE, Token, plain_text, tokens_of
from losh.video_tool.words.noun_phrases import (
    NAMING,
    PORTIONS,
    head_noun,
    noun_phrase,
    singular,
    tagged,
    target_nouns,
)

DEEPEST = 6
"""Phrases within phrases at most."""
SIDES = {"left": ("x", -1), "right": ("x", 1), "top": ("y", -1), "bottom": ("y", 1)}
SIDES |= {"up": SIDES["top"], "down": SIDES["bottom"]}
MOVING = State("moving")
REGIONS = word_set("part portion region area section")
"""Nouns for a part of the frame, or for the subject of a sentence that has no other."""
_ADVERBS = word_set(
    "ahead abreast astern aside apart afar yonder beyond opposite adjacent closeby infront upfront "
    "inbetween overhead underfoot aloft midair upstairs downstairs indoors outdoors upstream "
    "downstream uphill downhill underwater underground offshore onshore ashore aboard onboard "
    "onscreen offscreen onstage elsewhere somewhere north south east west forward forwards "
    "backward backwards onward onwards inward inwards outward outwards asleep awake afloat alive "
    "today itself himself herself themselves"
)
"""After a noun they end its name: "the car ahead", but "the overhead light"."""
_HEADINGS = {"top": "up", "bottom": "down", "leftward": "left", "rightward": "right"}
_QUANTITIES = {"area": "size", "diameter": "size", "radius": "size", "velocity": "speed"}
_QUANTITIES |= {
    "intensity": "brightness",
    "displacement": "travel",
    "movement": "travel",
    "distance": "travel",
}
_QUANTITIES |= {name: name for name in word_set("size speed brightness length width height growth")}
_SHARES = {"half": 1 / 2, "halves": 1 / 2, "quadrant": 1 / 2, "quadrants": 1 / 2, "3th": 1 / 3}
_SHARES |= {"thirds": 1 / 3, "quarter": 1 / 4, "quarters": 1 / 4}
_STOP_WORDS = lists.AUXILIARIES | word_set(
    "the a an this his her its their my your our some it very really also only just please thanks "
    "clearly visible located situated positioned placed found shown seen present there exactly "
    "in on at of with to by for from as quite relatively single individual sized shape shaped "
    "overall"
)
_PLURAL = word_set("are were do have move grow shrink stay remain go fall rise lie touch get drift")
_FUNCTION = (
    lists.FUNCTION_WORDS
    | lists.SUBORDINATORS
    | lists.PLACES
    | word_set(
        "more less least other others twice times half row rows column columns not no nor else same"
    )
)

# The patterns read plain tokens, each followed by a space.
_SPOT = (
    r"(?:(?:top|bottom) (?:left|right|middle)|(?:left|right) (?:top|bottom|middle)"
    rf"|middle (?:of the )?(?:left|right|top|bottom)|{SIDE}) (?!rows? |columns? )"
    r"(?:hand (?=side|corner|edge|half|one))?"
)
_PART = rf"(?:{any_of(_SHARES)}|sides?|edge|corners?|{any_of(REGIONS)}|end)"
_AT = r"(?:(?:in|on|at|to|towards|within|inside|from|of|along) )?(?:the )?"
_FRAME = rf"(?:the |this )?(?:whole |entire )?(?:{any_of(lists.PICTURE)}|field of view|view|grid) "
_DET = r"(?:the|an?|all|every|each|both|any|those|these|another) "
_NTH = r"-?\d{1,4}th "
_LINES = r"(?:the )?(?:\S+ ){0,3}(?:rows?|columns?) "
_NO_OF = rf"(?!(?:side )?of (?!{_FRAME}))"
_BECOMES = r"(?:gets?|getting|got|becom\w+|became|grow\w*|grew) "
_MOVES = r"(?:mov(?:es?|ed|ing)|go(?:es|ing)?|went|travel\w*|drift(?:s|ed|ing)|heading|in motion) "
_HAS_CHANGED = r"\b(?:moved|went|travell?ed|drifted|grown|grew|expanded|shr[au]nk|got|became) "
_WAY = (
    rf"(?:directly |fast |slow )?(?:(?:(?:from|to) (?:the )?)?(?:{SIDE}|up|down|\w+ward) {_NO_OF}"
    r"|towards |away from )"
)
_AFTER_SUBJECT = "|".join(f"(?<={word} )" for word in ("that", "which", "who", "not", "and", "or"))
_ADJECTIVE = any_of(ADJECTIVES)
_GRADE = r"(?:the )?(?P<grade>most |least |more |less |as )?"

Rule = Callable[["_Reader", Draft, re.Match[str]], bool | None]
_RULES: list[tuple[re.Pattern[str], Rule]] = []


def _rule(pattern: str) -> Callable[[Rule], Rule]:
    """Register a method for a pattern. It returns False to decline."""

    def register(method: Rule) -> Rule:
        _RULES.append((re.compile(pattern), method))
        return method

    return register


def parse(sentence: str, own: Collection[str] = (), names: Collection[str] = ()) -> Sentence:
    """Return what a sentence asks for; `print` it to see how it was read.

    Args:
        own: words to take as describing words, although they could be measured: "dark", "round".
        names: trained subjects, in the singular. They win over keywords: "part", "end cap".
    """
    return reading_of(sentence, frozenset(own), frozenset(names)).sentence


class Reading(NamedTuple):
    """A sentence's meaning, and which of its tokens gave it."""

    sentence: Sentence
    tokens: tuple[Token, ...]
    skipped: frozenset[int]
    """The indices of the unread tokens."""
    steps: dict[int, bool]
    """Where each item of a subject begins -> whether it follows the noun."""


@lru_cache(maxsize=2**12)
def reading_of(
    sentence: str, own: frozenset[str], names: frozenset[str], without: frozenset[int] = frozenset()
) -> Reading:
    """Read as `parse` does, `without` the tokens of these indices."""
    tokens = tokens_of(sentence, own, sorted(filter(_has_keyword, names)))
    tokens = [token for i, token in enumerate(tokens) if i not in without]
    reader = _Reader(tokens, len(target_nouns(sentence)))
    phrases = reader.joined("subject")
    kind = next((one.kind for one in phrases if one.kind), "")
    if not kind and (nouns := REGIONS.intersection(singular(x.typed) for x in tokens) - names):
        return reading_of(sentence, own, names | nouns, without)
    meaning = Sentence(
        tuple(replace(one, kind=one.kind or kind, when=reader.when) for one in phrases),
        tuple(filter(None, (tokens[i].typed for i in sorted(reader.skipped)))),
        doubts := tuple(dict.fromkeys(reader.doubts)),
        tuple(one for one in doubts if one not in reader.usual),
    )
    return Reading(meaning, tuple(tokens), frozenset(reader.skipped), reader.steps)


@lru_cache(maxsize=2**10)
def _has_keyword(name: str) -> bool:
    """Whether the grammar could take a name for something else."""
    keywords = {word for pattern, _ in _RULES for word in re.findall("[a-z]+", pattern.pattern)}
    keywords |= lists.COMMANDS_OR_NOUNS | COLOURS
    return " and " not in name and (
        not keywords.isdisjoint(name.split())
        or may_be_shorter(name)
        or parse(f"the {name}").phrases[0].kind != name
    )


def may_be_shorter(name: str) -> bool:
    """Whether a singular name's last word may be a verb or an adverb: "square slide"."""
    first, _, last = name.rpartition(" ")
    is_verb = re.fullmatch(f"{GOING}|grows|shrinks", f"{last}s")
    return bool(first and (is_verb or _ADVERBS & {last, f"{last}s"}))


def _name_in(words: list[str]) -> tuple[str, int]:
    """Return `noun_phrase` of the words with an article before them."""
    return noun_phrase(tagged(" ".join(["the", *words])), 0)


def _up_to_noun(words: list[str], is_headed: bool) -> list[str]:
    """Leave out an adverb after a noun, and a verb of motion if a direction follows the words."""
    for i, word in enumerate(words[1:], 1):
        before = words[: i - (word == "ahead" and words[i - 1] in ("straight", "dead", "way"))]
        is_last = not words[i + 1 :]
        if word in _ADVERBS and (is_last or _name_in(before)[0]):
            return before
        is_verb = is_last and is_headed and word.endswith("s") and re.fullmatch(GOING, word)
        if is_verb and _name_in(before)[0]:
            return before
    return words


def _spot(words: str) -> Spot:
    """Return the point of "top left", or the line of "left"."""
    named = words.split()
    at = {SIDES[word][0]: (SIDES[word][1] + 1) / 2 for word in named if word in SIDES}
    middle = 0.5 if "middle" in named else None
    return Spot(at.get("x", middle), at.get("y", middle))


def _nearest(to: Spot | Phrase, sign: int = -1) -> Order:
    """Return the order by distance; that to a side of the frame is the order along an axis."""
    if isinstance(to, Spot) and (to.x is None) != (to.y is None) and 0.5 not in (to.x, to.y):
        return Order("y" if to.x is None else "x", -sign if to.x or to.y else sign)
    return Order("distance", sign, to)


def _region(spot: Spot, share: float, is_vague: bool = False) -> Region:
    """Return the region that takes a share of the frame's sides around a spot."""

    def span(at: float | None) -> tuple[float, float]:
        size = 1 / 3 if is_vague and at == 0.5 else share
        return (0, 1) if at is None else (at * (1 - size), at * (1 - size) + size)

    (left, right), (top, bottom) = span(spot.x), span(spot.y)
    return Region(round(left, 9), round(top, 9), round(right, 9), round(bottom, 9), is_vague)


class _Reader:
    """The tokens of one sentence, how far they have been read, and the rules."""

    def __init__(self, tokens: list[Token], noun_count: int) -> None:
        self.noun_count = noun_count
        """How many kinds `target_nouns` finds, which knows what people wear and hold."""
        self.tokens, self.text = tokens, plain_text(tokens)
        self.at, self.depth, self.when = 0, 0, ""
        self.skipped: set[int] = set()
        self.steps: dict[int, bool] = {}
        self.doubts: list[str] = []
        self.usual: set[str] = set()
        """The doubts whose reading is by far the likeliest."""

    def sees(self, pattern: str) -> re.Match[str] | None:
        return re.compile(pattern).match(self.text, self.at)

    def take(self, pattern: str) -> re.Match[str] | None:
        if found := self.sees(pattern):
            self.at = found.end()
        return found

    def typed(self, start: int) -> list[str]:
        """Return the words from a character of `text` up to those not yet read."""
        first, end = (self.text.count(" ", 0, at) for at in (start, self.at))
        return [token.typed for token in self.tokens[first:end] if token.typed]

    def skip(self, start: int, end: int | None = None) -> None:
        """Report the words between two characters of `text` as unread."""
        self.skipped.update(range(*(self.text.count(" ", 0, at) for at in (start, end or self.at))))

    def skip_negation(self, draft: Draft) -> None:
        """Report a "not" that has found nothing to negate."""
        if draft.denies:
            self.skip(*draft.negation)
            draft.denies = False

    def doubt(self, start: int, reading: str, is_usual: bool = False) -> None:
        self.doubts.append(f'"{" ".join(self.typed(start))}" is taken {reading}')
        if is_usual:
            self.usual.add(self.doubts[-1])

    def joined(self, role: str) -> list[Phrase]:
        """Read phrases that "and" joins."""
        drafts = [self.draft(role)]
        while self._begins_another(drafts[-1]) and self.take(r"(?:(?:,|and|or|nor|also) )+"):
            drafts.append(self.draft(role))
        for one, later in zip(drafts[-2::-1], drafts[:0:-1], strict=True):
            if not one.is_past_noun:
                one.share(later)
        return [phrase for one in drafts for phrase in one.phrases(self.doubts)]

    def draft(self, role: str) -> Draft:
        draft = Draft(self.at, role)
        self.depth += 1
        # In "the largest of the cells that ...", the subject's noun follows "of".
        is_subject = role == "subject" or (role == "among" and not any(self.steps.values()))
        while self.at < len(self.text) and not self._ends(draft):
            start, had = self.at, draft.is_specific and draft.has_noun and len(draft.clauses) + 1
            if is_subject:
                self.steps[self.text.count(" ", 0, start)] = draft.has_noun
            if self.depth > DEEPEST:
                self.at = len(self.text)
                self.skip(start)
            elif not any(self._applies(draft, *rule) for rule in _RULES):
                self._words(draft)
            if role == "landmark" and had and len(draft.clauses) >= had:
                self.doubt(start, "to describe the landmark")
        self.depth -= 1
        self.skip_negation(draft)
        draft.text = " ".join(self.typed(draft.start))
        return draft

    def _applies(self, draft: Draft, pattern: re.Pattern[str], rule: Rule) -> bool:
        if not (found := pattern.match(self.text, self.at)):
            return False
        self.at = found.end()
        draft.is_past_noun |= bool(re.match("(?:in|on|at|from|to|of) ", found[0]))
        if rule(self, draft, found) is False:
            self.at = found.start()
        return self.at > found.start()

    def _begins_another(self, draft: Draft) -> bool:
        """Whether a joint follows, and after it a phrase of its own."""
        if not (joint := self.sees(r"(?:(?:,|and|or|nor) )+(?:also )?(?=\S)")):
            return False
        rest = self.text[joint.end() :]
        is_place = re.match(rf"the (?:{_SPOT}(?:{_PART} |$)|(?:\S+ ){{1,2}}(?:row|column) )", rest)
        if is_place and draft.is_past_noun and draft.clauses and draft.role != "exception":
            return False
        noun = head_noun(draft.kind)
        is_like = re.match(
            rf"(?:the |all )+(?:most |-?\d|(?:\S+ ){{0,3}}(?:ones?|{re.escape(noun)}s?) )", rest
        )
        if draft.has_tail and self.noun_count < 2 and not is_like:  # "a man with a hat and a coat"
            return False
        if re.match(_DET, rest):
            return joint[0] != ", " or bool(re.search(r"\b(?:and|or) ", rest))
        words = re.split(r"\b(?:in|on|at|to|of|that|which|than|and|or|the|with) ", rest)[0].split()
        nouns = {noun, "one"}
        if draft.has_noun and any(singular(word) in nouns for word in words):
            return True
        follows_noun = draft.kind and singular(self.text[: self.at].split()[-1]) in nouns
        return bool(follows_noun and joint[0] != ", " and self._run(joint.end(), draft))

    def _ends(self, draft: Draft) -> bool:
        if self.at == draft.start:
            return False
        if draft.role == "subject" or self._begins_another(draft):
            return self._begins_another(draft)
        if draft.role != "landmark":
            return bool(self.sees(", ") or (draft.role == "among" and self.sees(f"{EXCEPT} |but ")))
        if self.sees("(?:and|or|nor|,) "):
            return draft.has_noun or not draft.last_words
        verb = self.sees(r"(?:that |which )?(\S+) ")
        is_subjects = verb and verb[1] in _PLURAL and not draft.several and draft.picks[0].count < 2
        is_main_verb = self.sees("(?:is|does) ") and not re.search(
            "(?:that|which|who) $", self.text[: self.at]
        )
        return bool(is_subjects or is_main_verb or self.sees(rf"(?:than|but|{EXCEPT}) "))

    def landmark(self, draft: Draft) -> Phrase:
        if self.take(r"(?:each other|one another|another|(?:all |any )?(?:the )?others?) "):
            other = self.draft("landmark") if self._run(self.at, draft) else Draft(0)
            return replace(other.phrases(self.doubts)[0], several=True)
        start, is_any = self.at, self.sees("an? ")
        first, *more = self.draft("landmark").phrases(self.doubts)
        is_amount = self.text[start : start + 1].isdigit() and not first.order  # "than 2.5 mm"
        if is_amount or not (first.kind or first.words or first.geometry):  # "above it"
            self.skip(min(start, self.at - 1))
        if more or self.sees("(?:and|or) the "):
            self.doubt(start, "as the only landmark")
        return replace(first, several=True) if is_any and not first.order else first

    def target(self, draft: Draft) -> Phrase | Spot:
        """Read a place of the frame, or else a landmark."""
        start = self.at
        place = self.take(
            rf"(?:the |an |any )?(?:(?:very|far|image|frame) )?(?:({_SPOT})(?:{_PART} |line )?"
            rf"|edge )(?:of {_FRAME})?"
        )
        if place and not (self.sees("ones? |moving ") or self._run(self.at, draft)):
            if other := self.take(rf"(?:and|or|nor) (?:the )?{_SPOT}(?:{_PART} |$)"):
                self.skip(other.start())
            return _spot(place[1] or "")
        self.at = start
        return self.landmark(draft)

    def _run(self, start: int, draft: Draft) -> list[Token]:
        """Return the tokens from a character on that mean nothing to the grammar."""
        run: list[Token] = []
        for token in self.tokens[self.text.count(" ", 0, start) :]:
            word = token.plain
            is_name = word in NAMING and not draft.has_noun
            if word.isdigit():  # "player 7", but not "cell 3 from the left"
                is_name = bool(run) and not re.match(r"\d+ (?:from|most) ", self.text[start:])
                is_name = is_name and singular(last := run[-1].typed) == last not in COLOURS
            found = (pattern.match(self.text, start) for pattern, _ in _RULES)
            is_known = word in _STOP_WORDS or word in _FUNCTION or any(x and x[0] for x in found)
            if is_known and not is_name:
                break
            run.append(token)
            start += len(word) + 1
        return run

    def _words(self, draft: Draft) -> None:
        """Read words that no rule takes: the kind, describing words, or one that is unread."""
        start, run = self.at, self._run(self.at, draft)
        self.at += sum(len(token.plain) + 1 for token in run)
        if not run:
            word = self.text[start:].partition(" ")[0]
            self.at += len(word) + 1
            if word not in _STOP_WORDS:
                self.skip(start)
            draft.has_noun |= word in ("in", "on", "at", "with", "by")  # what follows is no subject
            return
        words = [token.plain if token.plain.isdigit() else token.typed for token in run]
        if not draft.has_noun and not self.sees("ones? "):
            words = self._name(draft, words, run)
        elif draft.kind and singular(words[-1]) == draft.kind:  # "the cell in the cell"
            self.doubt(start, "for the subject itself")
        # "The ant walks left": only its place between noun and direction makes this a verb.
        is_verb = draft.has_noun and words and re.fullmatch(GOING, words[-1]) and self.sees(_WAY)
        if described := [*filter(None, words[:-1] if is_verb else words)]:
            draft.describe(described)
            draft.has_tail = draft.has_noun
        draft.verb = "moving" if is_verb else ""
        if is_verb:
            self.doubt(self.at - len(run[-1].plain) - 1, 'for "moving"', is_usual=True)
            draft.add(MOVING, is_open=True)

    def _name(self, draft: Draft, words: list[str], run: list[Token]) -> list[str]:
        """Take the kind from a run of words, and return the others."""
        places = [i for i, word in enumerate(words) if not word.isdigit()]
        # The tagger may not take a name for a noun, nor an adjective for one, so it sees others.
        shown = ["plain" if x.is_adjective else word for word, x in zip(words, run, strict=True)]
        for i in (i for i, token in enumerate(run) if token.is_name):
            shown[i] = "widget" if singular(words[i]) == words[i] else "widgets"
        is_headed = bool(self.sees(f"{any_of(lists.DIRECTIONS)} |along |past "))
        thing, end = _name_in(_up_to_noun([shown[i] for i in places], is_headed))
        if not (nouns := places[: end - 1][-len(thing.split()) :] if thing else []):
            return words
        first, last = nouns[0], nouns[-1] + 1
        number = [word for word in words[last : last + 1] if word.isdigit()]
        noun = singular(words[last - 1]) if run[last - 1].is_name else thing.split()[-1]
        name = [*words[first : last - 1], noun, *number]
        is_plural = singular(words[last - 1]) != words[last - 1]
        pick = draft.picks[-1]
        unit = self.text.rfind(f"{pick.count} {' '.join(name)} ", 0, self.at)
        if unit >= 0 and name[1:] and not is_plural:  # "the 5 mm screw"
            name, pick.count = [self.tokens[self.text.count(" ", 0, unit)].typed, *name], 0
        if words[:first]:
            draft.describe(words[:first])
        draft.kind, draft.has_noun, draft.is_past_noun = " ".join(name), True, True
        draft.several, draft.last_words = draft.several or is_plural, []
        return words[last + len(number) :]

    def graded(
        self, draft: Draft, order: Order, match: re.Match[str], plain: Condition | None = None
    ) -> None:
        """Add "large", "larger than X" or "largest"; `plain` is the condition of the first."""
        grade = (match["grade"] or "").strip()
        if grade in ("least", "less"):
            order, plain = replace(order, sign=-order.sign), None
        if grade == "as" and self.take("as "):
            draft.add(Comparison(replace(order, sign=0), self.landmark(draft)))
        elif grade not in ("most", "least"):
            draft.add(plain or Degree(order), order, is_open=bool(grade))
        elif draft.picks[-1].count > 1 and re.search(
            r"\bis (?:the )?$", self.text[: match.start()]
        ):
            draft.among = draft.phrases(self.doubts)[0]  # "which of the two largest is leftmost"
            draft.picks, draft.clauses, draft.several = [Pick(order)], [], False
        elif not draft.rank_by(order):
            self.doubt(match.start(), "loosely, since another order comes first")

    # What is not understood, although its words are.

    @_rule(
        rf"{_BECOMES}(?:more|less) (?!large|small|near|far)\S+ |(?:speed|slow)\w* (?:up|down) "
        r"|every (?:other|\d+th) |back and 4th |(?:up and down|side by side) |at (?:least|most) "
    )
    def _unknown(self, draft: Draft, match: re.Match[str]) -> None:
        self.skip(match.start())
        draft.several = True if match[0].startswith("every") else draft.several

    @_rule(rf"(?:behind|in front of|past|before|after|opposite|beyond|along) (?={_DET}(?!{SIDE} ))")
    def _unknown_relation(self, draft: Draft, match: re.Match[str]) -> None:
        self.landmark(draft)
        self.skip(match.start())
        draft.settle()

    # Time, and words that add nothing.

    @_rule(
        r"(?:at|in|by|on) the (?:very )?(?:(?P<start>start|beginning|1th frame)|end|-1th frame) "
        rf"{_NO_OF}|(?P<first>initially|originally|at 1th) |finally "
        r"|(?:(?P<starts>starts?|started|begins?)(?: out| off)?|ends?(?: up)?|finish(?:es)?) "
        rf"(?=(?:in|on|at|as|most|near|above|below) )"
        rf"|still (?={_MOVES}|\w+ing |visible |present |there |in {_FRAME})"
    )
    def _time(self, draft: Draft, match: re.Match[str]) -> None:
        when = "start" if match["start"] or match["first"] or match["starts"] else "end"
        if match[0] == "still " and (self.when or self.sees(r".*\b(?:start|beginning|1th) ")):
            return
        if self.when not in ("", when):
            self.skip(match.start())
        elif when == "end" and re.search(_HAS_CHANGED, self.text[: match.start()]):
            self.doubt(match.start(), "for the whole clip")
        else:
            self.when = when
            has_others = self.sees(r"(?:\S+ )*(?:and|but|that|which) ") or (
                draft.clauses and re.search(" (?:and|but) ", self.text)
            )
            if has_others or draft.role == "exception":
                self.doubt(match.start(), "as the moment of the whole sentence")

    @_rule(
        rf"(?:in|of|on|within|throughout|during|across|over) {_FRAME}|over time |at all "
        r"|of (?:them all|them|all(?= $| in | that )) "
        r"|(?:the )?top (?=\d+ (?:most|(?:\S+ ){0,2}by) )|(?:counting|counted) (?=from )"
        r"|(?:sit|sits|sitting|lies?|lying|stands?|standing|appears?|stays?|remains?) "
        r"(?=(?:in|on|at|to) the (?!same)|most |near |above |below |between )"
    )
    def _nothing(self, draft: Draft, match: re.Match[str]) -> None:
        pass

    @_rule(rf"(?:in|by) ({any_of(_QUANTITIES)}) ")
    def _by_measure(self, draft: Draft, match: re.Match[str]) -> None:
        measure, pick = _QUANTITIES[match[1]], draft.picks[-1]
        orders = [pick.order, *(one.order for one in draft.clauses)]
        if not any(orders) and (pick.ranks or pick.count):
            pick.order = Order(measure)
        elif not any(order and order.measure == measure for order in orders):
            self.skip(match.start())

    @_rule(r"but one |next (?=most (?!near ))")
    def _second(self, draft: Draft, match: re.Match[str]) -> bool | None:
        pick = draft.picks[-1]
        if match[0] == "but one " and not (pick.order or pick.ranks):  # "all but one"
            return False
        pick.ranks = (-2,) if pick.ranks == (-1,) else (2,)
        return None

    # Exceptions, denials and joints.

    @_rule(
        rf"(?:{EXCEPT}|besides|save for|minus|not counting|not including|ignoring|leaving out) "
        r"|(?:but(?: not| for)?|save|without|not(?: among| one of)?|neither) "
        r"(?=(?:the (?!same )|those |\d+ |one $))|(?<=all )but "
    )
    def _except(self, draft: Draft, match: re.Match[str]) -> None:
        draft.settle()
        for one in self.joined("exception"):
            draft.kind = draft.kind or one.kind
            if one.words and not (one.geometry or one.denied) and one.kind in ("", draft.kind):
                draft.denied = [" and ".join([*draft.denied, " ".join(one.words)])]
            else:
                draft.exceptions.append(one)
        if len(draft.denied) == 1 and " and " not in draft.denied[0]:
            draft.denied = draft.denied[0].split()

    @_rule(
        r"(?:no more long(?! than)|not|never|non|no|neither|without|hardly|barely) "
        rf"|outside (?:of )?(?=the (?:{SIDE}|{_NTH}))"
    )
    def _not(self, draft: Draft, match: re.Match[str]) -> None:
        draft.denies, draft.negation = not draft.denies, match.span()
        if match[0] == "no more long ":
            self.when = self.when or "end"
            self.doubt(match.start(), f'for "not at the {self.when}", whatever was before')

    @_rule(r"(and|or|nor|but|while|,|either) ")
    def _joint(self, draft: Draft, match: re.Match[str]) -> None:
        if match[1] != "either":
            self.skip_negation(draft)
        if match[1] == "and" and draft.is_past_noun and draft.clauses and self.sees("the "):
            draft.joint = "or"  # "in the top row and the left column"
        elif match[1] != "either":
            draft.joint = {"or": "or", "nor": "or", ",": draft.joint or ","}.get(match[1], "and")

    # Motion and growth.

    @_rule(
        rf"(?P<shrinking>{_BECOMES}more small|shrink\w*|shr[au]nk|contract(?:s|ing)"
        r"|decreas\w+ in (?:size|area)|whose (?:size|area) (?:is )?decreas\w+) "
        rf"|(?P<growing>{_BECOMES}more large|grow(?:s|ing|n)?|grew|expand(?:s|ing|ed)?"
        r"|swell(?:s|ing)?|enlarg(?:es?|ing)|increas\w+ in (?:size|area)"
        r"|whose (?:size|area) (?:is )?increas\w+) "
    )
    def _growth(self, draft: Draft, match: re.Match[str]) -> None:
        draft.verb = match.lastgroup or ""
        draft.add(State(draft.verb), is_open=True)

    @_rule(rf"{_GRADE}(?P<pace>fast|slow) (?P<verb>growing|shrinking) ")
    def _pace_of_growth(self, draft: Draft, match: re.Match[str]) -> None:
        draft.verb = match["verb"]
        draft.add(State(draft.verb), is_open=True)
        self._pace(draft, match)

    @_rule(
        r"(?P<resizing>chang\w+ (?:in |its |their )?(?:size|area)|whose size changes) "
        r"|(?P<steady>whose size (?:does not change|(?:stays|remains|is) (?:the same|constant))"
        r"|(?:stay|remain|keep)\w* (?:the same|its|their|a constant) size"
        r"|constant size) "
        r"|(?P<still>(?:(?:stay|remain|stand|sit|keep|hold)\w* )?(?:still|stationary|static|"
        r"motionless|immobile|unmoving|nonmoving|resting|at rest|parked|in place)"
        r"|(?:stay|remain)\w* (?:put|fixed|in the same (?:place|position|spot)"
        r"|where \S+ (?:is|are))"
        r"|(?<=that )rests?) "
        r"|(?P<appearing>(?:appear(?:s|ing)?|enter(?:s|ing)?)(?: later)?) "
        rf"(?:{_FRAME})?(?=$|and |or )"
        rf"|(?P<disappearing>(?:disappear|vanish)\w* |(?:leav|exit)\w+ {_FRAME})"
    )
    def _state(self, draft: Draft, match: re.Match[str]) -> None:
        name = match.lastgroup or ""
        opposite = {"steady": State("resizing"), "still": MOVING}.get(name)
        draft.add(Not(opposite) if opposite else State(name))

    @_rule(
        r"(?P<down>fall(?:s|ing)?|fell|sinking|descend(?:s|ing)?|dropping|(?<=that )"
        r"(?:sink|drop)s?) "
        r"|(?P<up>ris(?:es?|ing)|ascend(?:s|ing)?) "
        rf"|{_MOVES}(?:around (?!the )|about )?|(?P<other>(?:(?=\w+ing )|{_AFTER_SUBJECT})"
        rf"(?!cross|that |which |who |not |to |and |then |never ){GOING}) "
    )
    def _motion(self, draft: Draft, match: re.Match[str]) -> bool | None:
        if match["other"] in NAMING and not draft.has_noun:
            return False
        if match["other"]:
            self.doubt(
                match.start(),
                'for "moving"',
                is_usual=bool(self.sees(f"{_WAY}|{_GRADE}(?:fast|slow) ")),
            )
        way = "down" if match["down"] else "up" if match["up"] else ""
        draft.add(State(f"moving {way}".strip()), is_open=not way)
        draft.verb = "moving"
        return None

    def complement(self, draft: Draft, start: int) -> None:
        """Let an adverb take the place of its verb, so that "not moving left" may move."""
        if not draft.reopen() and draft.was_denied and not (draft.joint or draft.denies):
            self.doubt(start, "as not negated")

    @_rule(
        rf"(?:directly )?(?:(?:from (?:the )?)?{SIDE} (?=to (?:the )?{SIDE} ))?(?:"
        r"(?:to|towards) (?:the )?(?P<to>"
        rf"(?!middle ){_SPOT})"
        r"(?:side |edge |corner )?|(?P<way>(?:(?:left|right|up|down)"
        rf"(?:ward)? ){{1,2}})){_NO_OF}"
        rf"(?!{_PART} )|from (?:the )?(?P<origin>left|right|top|bottom) "
        r"|(?P<axis>horizontally|sideways|vertically|diagonally) "
    )
    def _direction(self, draft: Draft, match: re.Match[str]) -> bool | None:
        is_before_verb = match["way"] and self.sees("moving ") and not draft.is_past_noun
        if draft.verb != "moving" and not (
            is_before_verb and re.match(r"\w+ward|up|down", match[0])
        ):
            return False
        self.complement(draft, match.start())
        if match["axis"]:
            draft.add(State(f"moving {match['axis'].replace('sideways', 'horizontally')}"))
            return None
        opposite = {"left": "right", "right": "left", "top": "down", "bottom": "up"}
        ways = (match["to"] or match["way"] or opposite[match["origin"]]).split()
        names = [_HEADINGS.get(way, way) for way in ways]
        first, *more = (State(f"moving {name}") for name in names if name in SIDES)
        draft.add(Both(first, more[0]) if more else first)
        return None

    @_rule(
        rf"(?P<approaching>approach(?:es|ing)? |{_BECOMES}more near to )"
        r"|(?P<towards>(?:towards|more near to|to(?= the middle )) )|(?:more far )?away from "
    )
    def _approach(self, draft: Draft, match: re.Match[str]) -> bool | None:
        if draft.verb != "moving" and not match["approaching"]:
            return False
        self.complement(draft, match.start())
        name = "approaching" if match.lastgroup else "leaving"
        draft.add(Relation(name, (self.target(draft),)))
        draft.verb = ""
        return None

    @_rule(
        rf"(?:by )?(?:very |a )?{_GRADE}(?:(?P<pace>fast|slow|far|long|short|large|small) "
        r"(?:distance |way |amount )?|(?<=most )|(?<=least )|(?<=more )|(?<=less ))"
        rf"(?!{_ADJECTIVE} |{SIDE} (?!$)|near )"
    )
    def _pace(self, draft: Draft, match: re.Match[str]) -> bool | None:
        pace, verb = match["pace"], draft.verb
        is_adjective = not draft.is_past_noun and not match[0].endswith("ing ")
        if not verb or is_adjective:  # "the moving large cell"
            return False
        sign = -1 if pace in ("slow", "short", "small") else 1
        if verb == "moving":
            order = Order("speed" if pace in ("fast", "slow") else "travel", sign)
        else:
            order = Order("growth", sign if verb == "growing" else -sign)
        is_least = match["grade"] in ("least ", "less ") or (verb == "moving" and pace == "short")
        if draft.was_denied or (verb == "moving" and is_least):
            self.complement(draft, match.start())
        self.graded(draft, order, match)
        return None

    # Rows, columns and parts of the frame.

    @_rule(r"(?:(?:in|of|from|for) (?:each|every)|per) (row|column) ")
    def _per_line(self, draft: Draft, match: re.Match[str]) -> None:
        draft.per = match[1]

    @_rule(
        rf"{_AT}(?:(?P<rows>(?:(?:(?:most )?(?:top|bottom|middle) |{_NTH}|\d+ (?=.*rows ))"
        r"(?:(?:and|or|,) (?:the )?)?)+)rows? "
        rf"|(?P<columns>(?:(?:(?:most |far )?(?:left|right|middle) (?:hand |most )?|{_NTH}"
        r"|\d+ (?=.*columns ))(?:(?:and|or|,) (?:the )?)?)+)columns? "
        r"|(?P<outer>outer )?(?P<name>row|column)s? (?(outer)|(?:number )?"
        r"(?P<number>(?:\d+|one) (?:(?:(?:and|or|,) )+\d+ )*)))"
        r"(?:from the (?P<side>left|right|top|bottom) )?"
    )
    def _line(self, draft: Draft, match: re.Match[str]) -> None:
        name = match["name"] or ("row" if match["rows"] else "column")
        numbers = re.sub(r"(\d) ", r"\1th ", (match["number"] or "1 and -1 ").replace("one", "1"))
        named = match["rows"] or match["columns"] or numbers
        ranks = [-SIDES[word][1] for word in named.split() if word in SIDES]
        ranks += [int(n) for n in re.findall(r"(-?\d+)th", named)] + [0] * ("middle" in named)
        if (count := re.search(r"\b(\d{1,4}) ", named)) and ranks in ([1], [-1]):
            ranks = [ranks[0] * n for n in range(1, int(count[1]) + 1)]
        elif count or (len(ranks) > 1 and not re.search("and|or|,", named)):
            self.skip(match.start())
        axis, sign = SIDES.get(match["side"], ("", -1))
        if axis and (axis == "y") != (name == "row"):  # "the second in the top row from the right"
            self.at, sign = self.text.rindex("from", 0, self.at), -1
        draft.add(Line(name, tuple(-sign * rank for rank in ranks)))
        draft.verb = ""

    @_rule(
        rf"(?:starting )?(?:from (?:the )?(?:far |very )?(?P<spot>{_SPOT})(?:side |edge |corner )?"
        rf"(?!{_PART} )(?:to (?:the )?{SIDE} )?|(?P<first>{SIDE}) to {SIDE} )"
    )
    def _counted_from(self, draft: Draft, match: re.Match[str]) -> bool | None:
        pick = draft.picks[-1]
        if pick.order:
            self.doubt(match.start(), "for a place, since another order comes first")
        elif not (pick.ranks or pick.count) and "to" in match[0].split():  # nothing is counted
            self.skip(match.start())
            return None
        if pick.order or not (pick.ranks or pick.count):
            return False
        pick.order, draft.joint = _nearest(_spot(match["spot"] or match["first"])), ""
        return None

    @_rule(
        r"(?:(?P<just>directly|just|right) )?(?:(?:(?P<at>to|on|at) )?(?:the )?"
        r"(?:directly |immediate )?"
        rf"(?P<side>left|right) (?:hand )?(?:side )?of (?!{_FRAME}|{_LINES}(?<=row ))"
        r"|(?P<top>above|over|on top of) |(?:below|under|beneath|underneath) )"
        r"(?=\S)(?!average |median |\d+ (?:pixels?|px) )"
    )
    def _beside(self, draft: Draft, match: re.Match[str]) -> bool | None:
        if match["side"] and not (match["at"] or draft.is_past_noun):  # "the left of the two"
            return False
        side = match["side"] or ("top" if match["top"] else "bottom")
        order, other = Order(*SIDES[side]), self.target(draft)
        draft.verb, draft.is_past_noun = "", True
        if isinstance(other, Spot):
            is_middle = getattr(other, order.measure) == 0.5
            draft.add(_region(_spot(side), 1 / 2))
            if not is_middle:
                self.doubt(match.start(), f"for the {side} half")
        elif match["top"] in ("over", "on top of"):
            draft.add(Relation("touching", (other,)))
            self.doubt(match.start(), 'for "crossing"; say "above" for a place')
        else:
            draft.add(Comparison(order, other))
            if match["just"] and draft.several and not draft.was_denied:
                draft.add(Relation(f"in the {'row' if match['side'] else 'column'} of", (other,)))
        return None

    @_rule(rf"{_AT}(?P<spot>{_SPOT})(?P<grade>most )(?!{_ADJECTIVE} |far |near )")
    @_rule(
        rf"(?:the )?(?P<grade>most |more )(?:far )?(?:(?:to|towards|on|at) )?(?:the )?"
        rf"(?P<spot>{_SPOT}|up |down )(?:up |down |side )?(?!{_PART} |{any_of(_QUANTITIES)} )"
    )
    def _furthest(self, draft: Draft, match: re.Match[str]) -> None:
        spot = _spot(match["spot"])
        order = Order("middle", -1) if spot == Spot(0.5, 0.5) else _nearest(spot)
        self.graded(draft, order, match, _region(spot, 1 / 2, True))

    @_rule(
        rf"(?!(?:the )?{any_of(_QUANTITIES)} ){_GRADE}"
        r"(?:(?P<word>large|small|top|bottom|fast|slow|long|short) )?"
        rf"(?P<quantity>{any_of(_QUANTITIES)}) (?<!top area )(?<!bottom area )"
    )
    def _quantity(self, draft: Draft, match: re.Match[str]) -> bool | None:
        if not draft.is_past_noun:
            return False
        sign = -1 if match["word"] in ("small", "bottom", "slow", "short") else 1
        self.graded(draft, Order(_QUANTITIES[match["quantity"]], sign), match)
        return None

    @_rule(
        rf"(?:right (?=(?:in|at) the middle ))?{_AT}(?P<far>(?:far|very|extreme"
        r"|most) )?(?:dead |exact )?"
        rf"(?P<spot>{_SPOT})(?P<n>[23] (?=thirds |quarters ))?(?:(?P<part>{_PART}) "
        rf"|(?=(?:and|or) (?:the )?{_SPOT}(?P<shared>{_PART}) ))?(?P<frame>of {_FRAME})?"
    )
    def _place(self, draft: Draft, match: re.Match[str]) -> None:
        spot, part = _spot(match["spot"]), match["part"] or match["shared"] or ""
        is_centre, is_point = spot == Spot(0.5, 0.5), None not in (spot.x, spot.y)
        draft.verb = ""
        if part in _SHARES:
            share = 1 / 2 if is_point and part.startswith("qua") else _SHARES[part]
            draft.add(_region(Spot(0.5) if is_centre else spot, share * int(match["n"] or 1)))
            if is_centre:
                self.doubt(match.start(), "across the frame's width")
        elif part == "corners":  # "the top corners"
            draft.add(Both(_region(spot, 1 / 2), State("in a corner")))
        else:
            order = Order("middle", -1) if is_centre and not match["frame"] else _nearest(spot)
            is_narrow = match["far"] or part in ("edge", "corner", "end")
            draft.add(_region(spot, 1 / 3 if is_narrow else 1 / 2, True), order)

    @_rule(rf"{_AT}(?:(?:each|every|any|all|a|the) )*(?:4 )?corners? ")
    def _corner(self, draft: Draft, match: re.Match[str]) -> None:
        draft.add(State("in a corner"))
        draft.several = True if re.search("each|every|corners", match[0]) else draft.several

    @_rule(r"(?:on|along|in) the (?:main )?diagonal ")
    def _diagonal(self, draft: Draft, match: re.Match[str]) -> None:
        draft.add(State("on the diagonal"))
        self.doubt(match.start(), "from the top left to the bottom right")

    @_rule(rf"{_GRADE}(?:outer|peripheral) |(?:on|at|along|around) (?:the|an) (?:edge|outside) ")
    def _outer(self, draft: Draft, match: re.Match[str]) -> None:
        is_far = match["grade"] == "most "
        self.graded(draft, _nearest(Spot(0.5, 0.5), 1) if is_far else _nearest(Spot()), match)

    # Other objects.

    @_rule(
        rf"(?:right |directly |just )?(?:{_GRADE}(?P<word>near|far) (?:away )?(?:to |from |by )?"
        r"|(?:next to|by|beside|adjacent to|neighbou?ring|surrounding|around|(?P<away>away from)) "
        rf"(?={_DET})|neighbou?r(?P<s>s)? (?:of|to) )"
    )
    def _near(self, draft: Draft, match: re.Match[str]) -> None:
        sign = 1 if match["word"] == "far" or match["away"] else -1
        draft.several = True if match["s"] else draft.several
        if found := self.take("neighbou?r(s)? of "):
            draft.several = bool(found[1])
        if self.take("(?:a|any|the) corners? "):
            order = Order("corner", sign)
        elif self.take("the (?:camera|viewer) |us |me ") or not (
            self.sees(f"{_DET}|{SIDE} |edge |one another ") or match[0].endswith(("to ", "from "))
        ):
            order = Order("size", -sign)
            self.doubt(match.start(), f'for "{order}", since depth is not known')
        else:
            order, draft.is_past_noun = _nearest(self.target(draft), sign), True
        draft.verb = ""
        self.graded(draft, order, match)

    @_rule(r"(?:in|at) (?:the )?(?:(front|foreground)|back|background|rear) |front ")
    def _depth(self, draft: Draft, match: re.Match[str]) -> None:
        order = Order("size", 1 if "f" in match[0] else -1)
        draft.add(Degree(order), order)
        self.doubt(match.start(), f'for "{order}", since depth is not known')

    @_rule(rf"{_GRADE}(?:isolated|lonely) ")
    def _isolated(self, draft: Draft, match: re.Match[str]) -> None:
        self.graded(draft, _nearest(Phrase(several=True), 1), match)

    @_rule(
        r"(?P<touching>(?:touch|overlap|intersect)(?:s|es|ed|p?ing)?(?: with)?|cross"
        r"(?:es|ing|ed by)"
        r"|(?<=that )cross|(?<=not )cross|in contact with|cut off by) "
        rf"|(?:(?P<inside>inside|within)|outside)(?: of)? (?={_DET})"
        r"|(?:in|on) the same (?P<line>row|column) as "
    )
    def _relation(self, draft: Draft, match: re.Match[str]) -> None:
        is_mutual = match["touching"] and not self.sees(f"{_DET}|one another |others? ")
        other = Phrase(several=True) if is_mutual else self.target(draft)
        name = f"in the {match['line']} of" if match["line"] else match.lastgroup
        if match["line"]:
            self.doubt(match.start(), "without the landmark itself", is_usual=True)
        draft.add(Relation(name, (other,)) if name else Not(Relation("inside", (other,))))
        draft.verb = ""

    @_rule(r"(?:in )?between ")
    def _between(self, draft: Draft, match: re.Match[str]) -> None:
        ends = [self.draft("landmark")]
        if self.take("and "):
            ends.append(self.draft("landmark"))
            if not ends[0].is_past_noun:
                ends[0].share(ends[1])
        draft.add(Relation("between", tuple(p for one in ends for p in one.phrases(self.doubts))))

    @_rule(rf"(?:(?:out )?of|(?:from )?among(?:st)?) (?={_DET}|\d+ )")
    def _among(self, draft: Draft, match: re.Match[str]) -> None:
        whole, *others = self.draft("among").phrases(self.doubts)
        if whole.kind and not whole.several and draft.is_specific:  # "the top of the cell"
            self.doubt(match.start(), "for whole objects")
        if others or (draft.kind and whole.kind not in ("", draft.kind)):
            self.skip(match.start())
            return
        if not (draft.is_specific or draft.has_noun or draft.picks != [Pick()]):
            draft.several = draft.several or whole.several
        draft.kind, draft.has_noun, draft.joint = draft.kind or whole.kind, True, ""
        draft.words += whole.words
        draft.denied += whole.denied
        draft.several = bool(draft.several)
        if whole.geometry or whole.count:
            several = whole.several or not (whole.order and whole.is_ranked)
            draft.among = replace(whole, kind="", words=(), denied=(), several=several)

    # Sizes, shapes and comparisons.

    @_rule(rf"(?:(?:of|with) )?the same ({any_of(_QUANTITIES)}) as ")
    def _same(self, draft: Draft, match: re.Match[str]) -> None:
        measure = "y" if match[1] == "height" else _QUANTITIES[match[1]]
        draft.add(Comparison(Order(measure, 0), self.landmark(draft)))

    @_rule(rf"(above|below) (average|median) (?:in )?(?:({any_of(_QUANTITIES)}|sized) )?")
    def _above_average(self, draft: Draft, match: re.Match[str]) -> None:
        order = Order(_QUANTITIES.get(match[3], "size"), 1 if match[1] == "above" else -1)
        draft.add(Comparison(order, match[2].replace("average", "mean")))

    @_rule(r"(?:medium|(?:average|(median)) (?=size))\s?(?:sized? )?(?<= )")
    def _medium(self, draft: Draft, match: re.Match[str]) -> None:
        if match[1]:
            draft.picks[-1] = Pick(Order("size"), (0,))
        else:
            draft.add(Degree(Order("size", 0)))

    @_rule(rf"{_GRADE}(?P<word>{_ADJECTIVE}) ")
    def _adjective(self, draft: Draft, match: re.Match[str]) -> None:
        measure, sign, _ = ADJECTIVES[match["word"]]
        shape = State("round") if sign > 0 else Not(State("round"))
        is_shape = measure == "roundness" and not match["grade"]
        self.graded(draft, Order(measure, sign), match, shape if is_shape else None)

    @_rule(r"than (?!to )")
    def _than(self, draft: Draft, match: re.Match[str]) -> bool | None:
        order = draft.clauses[-1].order if draft.clauses else None
        if draft.clauses and isinstance(last := draft.clauses[-1].condition, Not):
            order = last.condition.order if isinstance(last.condition, Degree) else None
        if not (order and draft.reopen()):
            return False
        than: Phrase | str | float
        noun = re.escape(draft.kind)
        if usual := self.take(rf"(?:the )?(average|mean|median) (?:size |speed |one |{noun} )?"):
            than = usual[1].replace("average", "mean")
        elif number := self.take(r"(\d+) (?:square )?(?:pixels?|px) "):
            than = float(number[1])
            if order.measure == "size":
                self.doubt(number.start(), "for an area", is_usual=True)
        else:
            than = self.landmark(draft)
        draft.add(Comparison(order, than))
        return None

    # Numbers, and words in place of the noun.

    @_rule(
        rf"(?:(?P<back>\d{{1,4}})th |next )(?:to |from (?:the )?)?-1th "
        r"|(?P<first>\d{1,4})(?:th)? (?:to|through) (?:the )?(?P<last>\d{1,4})(?:th)? "
        rf"|(?P<rank>{_NTH})"
        r"|(?:number )?(?P<number>\d{1,4}) (?=from )"
    )
    def _ordinal(self, draft: Draft, match: re.Match[str]) -> bool | None:
        if match["number"] and not (draft.kind or match[0].startswith("number")):
            return False
        if match["first"]:
            ranks = tuple(range(int(match["first"]), int(match["last"]) + 1))
        elif rank := match["rank"] or match["number"]:
            ranks = (int(rank.removesuffix("th ")),)
        else:
            ranks = (-int(match["back"] or 2),)
        if not ranks or 0 in ranks or draft.denies:
            return False
        draft.pick.ranks += ranks
        draft.settle()
        return None

    @_rule(r"(\d{1,6}|both|pair of) |(?<!\S )one (?=\S)(?!that |in |on )|(?<=but )one $")
    def _count(self, draft: Draft, match: re.Match[str]) -> bool | None:
        if match[1] == "both" and (draft.has_noun or self.sees(r".*\band (?:the|most) ")):
            return None
        count = int(match[1]) if (match[1] or "").isdigit() else 2 if match[1] else 1
        before = self.text[: match.start()].split()[-1:]
        is_label = draft.kind and not (draft.joint or before == ["the"] or draft.picks[-1].ranks)
        if is_label or before == ["at"] or self.sees(f"of (?!{_DET}|them )"):  # "the bag at 4"
            return False
        if not count or draft.pick.count or draft.denies:
            return False
        draft.picks[-1].count, draft.joint = count, ""
        return None

    @_rule(
        r"(?P<every>all|every|each|any|everything|anything|whatever|whichever) "
        r"|(?P<people>every(?:one|body)) "
        r"|(?P<many>ones|objects|things|items|those|these|them) |(?:one|object|thing|item) "
    )
    def _pronoun(self, draft: Draft, match: re.Match[str]) -> None:
        if match["every"] and self.sees(r"(?:\S+ )+(?:most|least) ") and match[0].startswith("wh"):
            return  # "whichever cell is the largest" is one
        draft.is_every |= bool(match["every"] or match["people"])
        draft.kind = draft.kind or "person" * bool(match["people"])
        draft.several = bool(draft.several or match.lastgroup)
        if not match["every"] and not (
            match[0] in ("those ", "these ") and self._run(self.at, draft)
        ):
            draft.has_noun = draft.is_past_noun = True
            draft.verb, draft.last_words = "", []

    @_rule(r"(?:that|which|who|whose) (?:(?=(\S+) ))?|(?=(is|are) )\S+ ")
    def _relative(self, draft: Draft, match: re.Match[str]) -> None:
        if match.start() == draft.start:  # "that cell"
            return
        verb = match[1] or match[2]
        draft.has_noun = draft.is_past_noun = True
        if verb in _PLURAL and not (draft.picks[0].order or draft.picks[0].ranks):
            draft.several = True
        elif (
            match[2] == "is" and not draft.is_every and self.sees("(?:the )?(?:most|least|\\d+th) ")
        ):
            draft.several = False  # "which of the cells is the largest"

    @_rule(rf"{any_of(PORTIONS - {'half'})}(?:e?s)? of ")
    def _portion(self, draft: Draft, match: re.Match[str]) -> None:
        draft.describe(self.typed(match.start())[:1])
