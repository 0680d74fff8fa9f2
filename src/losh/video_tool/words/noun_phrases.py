"""Find an expression's target nouns: the names of what is to be masked. Needs no tagger.

Parts of speech are guessed from word lists and endings, then corrected like the tagger's. On
captions they name the right class more often than spaCy's do.
"""

import re
import sys
from functools import lru_cache
from itertools import takewhile

from losh.short_text import words as lists
from losh.short_text.colours import COLOURS
from losh.short_text.negation import EXCEPT, denials
from losh.short_text.openings import opening
from losh.short_text.tags import END, corrected
from losh.short_text.words import PERSONS, READ, Word, any_of, is_being, listed, word_set

CLOTHES = lists.GARMENTS - word_set("glass short tight pant jean trunk cloth") | word_set(
    "pants jeans shorts trousers tights trunks goggles pajamas overalls leggings tee sweatshirt "
    "jumper cardigan blazer tux polo wetsuit swimsuit raincoat sleeve hood collar beanie visor "
    "bandana veil sneaker sandal necklace bracelet earring wristband watch"
)
BODY_PARTS = lists.PARTS - {"wheel", "door"} | word_set(
    "hair ponytail beard mustache eye nose mouth neck shoulder chest elbow finger lap knee butt "
    "body torso"
)
CARRIED = word_set("bag backpack handbag purse suitcase umbrella phone racket bat cane leash")
WORN_OR_CARRIED = CLOTHES | BODY_PARTS | CARRIED
"""Last words of what `target_nouns` gives for objects that belong to a body."""

SOMEONE = word_set(
    "everyone everybody anyone anybody someone somebody he she him her who whoever people"
)
_COUNTING = "one two three four five six seven eight nine ten eleven twelve"
COUNTS = {word: count for count, word in enumerate(_COUNTING.split(), 1)} | {"twenty": 20}
NUMBERS = frozenset(COUNTS)
ALL = sys.maxsize
"""The count of "all of them"."""
QUANTITIES = NUMBERS | word_set("all any ones several many few either other others only number")
ADJECTIVES = word_set(
    "big large huge giant small little tiny tall short long wide narrow thin fat skinny old young "
    "elderly high low near far close full empty whole entire half partial main single lone same "
    "visible blurry fuzzy clear plain open round bald curly shirtless male female pretty cute "
    "shiny wooden upright sideways solid soft distant next more less least better best farther "
    "further farthest furthest leftest rightest teal khaki camo colour color coloured colourful"
)
# "a slice of pizza" and "a herd of cows" ask for the noun after "of".
PORTIONS = word_set(
    "piece slice part portion section bit chunk half halves bunch pile stack group pair couple set "
    "herd flock crowd team lot rest kind type sort reflection"
)
VAGUE = word_set(
    "thing object item stuff area something anything everything nothing image scene video oclock "
    "o'clock"
)
FILLERS = word_set("yes yeah ok okay sorry lol um umm almost already upside out away")
PAST = word_set(
    "held worn driven ridden thrown drawn taken seen shown hidden eaten broken made bent cut sat "
    "stood ran fell flew went came tied used"
)
# Participles that belong to a name: "parking meter".
NAMING = lists.COMPOUNDS | word_set("parking dining shopping fishing steering frying stuffed")
TAKES_OBJECT = lists.TRANSITIVE | word_set(
    "cutting taking playing reading brushing swinging facing showing serving making getting"
)
_LATIN_US = word_set(
    "nucle nucleol bacill cocc vill microvill fung alveol glomerul bronch thromb embol calcul "
    "menisc sulc gyr nev loc foc radi"
)
SINGULARS = {
    **{"men": "man", "women": "woman", "children": "child", "people": "person", "feet": "foot"},
    **{"teeth": "tooth", "mice": "mouse", "geese": "goose", "oxen": "ox", "cattle": "cow"},
    **{"knives": "knife", "wives": "wife", "buses": "bus", "busses": "bus", "cacti": "cactus"},
    **{"skis": "ski", "taxis": "taxi", "kiwis": "kiwi", "bikinis": "bikini", "emus": "emu"},
    **{f"{stem}i": f"{stem}us" for stem in _LATIN_US},
    **{f"{stem}a": f"{stem}um" for stem in word_set("bacteri cili flagell ov sept strat myceli")},
    **{f"{stem}a": f"{stem}on" for stem in word_set("mitochondri gangli spermatozo protozo")},
    **{f"{stem}ices": f"{stem}ex" for stem in word_set("vort vert ap cort")},
    **{f"{stem}ices": f"{stem}ix" for stem in word_set("matr append hel var")},
    **{f"{stem}es": f"{stem}is" for stem in word_set("test metastas mitos stenos anastomos")},
    **{"stomata": "stoma", "foramina": "foramen", "lice": "louse", "irises": "iris"},
    **{word: word for word in word_set("scissors pliers binoculars lens canvas species series")},
}
ENDINGS = [
    (re.compile(plural), one)
    for plural, one in (
        (r"(police|fire|fisher|gentle|horse|sports|business|snow|work)(wo)?men$", r"\1\2man"),
        (r"(^[ptl]|cook|hood|brown|vegg|mov|bean|smooth|goal|coll|magp|neckt|bowt)ies$", r"\1ie"),
        (r"ies$", "y"),
        (r"(larv|pup|alg|amoeb|hyph|vertebr|lamin|lacun|fasci|corne|ul|[ei]ll)ae$", r"\1a"),
        (r"(nucle|vir|fet|sin|octop|cact|fung|walr)uses$", r"\1us"),
        (r"(al|el|ol|ar|ea|oa|oo)ves$", r"\1f"),
        (r"(ss|sh|ch|x|ato|ango|alo|ingo)es$", r"\1"),
        (r"(?<=\w[^siu])s$", ""),
    )
]

_SKIPPED = QUANTITIES | lists.DETERMINERS | lists.PLACES | lists.ORDINALS | COLOURS
_SKIPPED |= FILLERS | ADJECTIVES | lists.PLACE_DEGREES | lists.ADVERBS | {"row", "column", "lane"}
_ENDS = lists.AUXILIARIES | lists.RELATIVES | lists.WEARING | lists.SUBORDINATORS | lists.PRONOUNS
_SIDES = lists.PLACES - {"behind"} | {"last", "far"}
_SCENE = rf"(?: (?:in|of) (?:the|this) {any_of(lists.PICTURE)})?"
INVERSE = re.compile(
    rf"(?:everything|anything|all|the (?:whole|entire) {any_of(lists.PICTURE)})(?: else)?"
    rf"{_SCENE},? (?:{EXCEPT}|but(?: not| for)?|besides|(?:that|which) is(?: not|n't)) "
    rf"(?!{any_of(NUMBERS)}(?: of |$))(.*\w.*)",
    re.IGNORECASE,
)
BACKGROUND = re.compile(
    rf"(?:all (?:of )?)?(?:the )?(?:whole |entire )?(?:background|backdrop){_SCENE}(?: only)?",
    re.IGNORECASE,
)
COUNTED = re.compile(
    rf"(?:all (?:of )?)?(?P<article>(?:the|these|those) )?(?P<count>both|[2-9]|{any_of(NUMBERS)}) "
)
GROUP = re.compile(
    r"all (?:of (?:them|these|those) |$)"
    r"|(?:(?:the|a|this|that) )?(?:(?:whole|entire) group|(?:whole |entire )?(?:herd|flock)) "
)


def target_nouns(sentence: str) -> list[str]:
    """Return the singular nouns of what is to be masked, each once; none for "the left one".

    "the woman's red jacket" gives ["jacket"], "the boy and his bicycle" ["boy", "bicycle"].
    Compounds stay ("wine glass"); articles, numbers, colours, sizes and positions go.
    """
    words = tagged(sentence)
    denied = [denial.span for denial in denials(words) if not denial.of_phrase]
    nouns = _joined_nouns([word for i, word in enumerate(words) if not any(i in d for d in denied)])
    if not nouns and denied and words[denied[0][0]].lower == "not":
        # "not the nearest pizza" is a pizza too; "not the dog" is no dog.
        rest = words[denied[0][0] + 1 :]
        is_first = all(word.lower in lists.DETERMINERS for word in words[: denied[0][0]])
        if is_first and sum(word.lower not in lists.DETERMINERS for word in rest) > 1:
            nouns = _joined_nouns(rest)[:1]
    return list(dict.fromkeys(nouns))


def count_of(sentence: str) -> int:
    """Return how many objects are asked for, if that is said outright and more than one; else 0.

    "both dogs" and "the two on the left" give 2, "the whole herd" `ALL`. "Two from the left", "one
    of the two dogs" and "two dogs and a cat" give 0.
    """
    words, nouns = tagged(sentence), target_nouns(sentence)
    if not words or len(nouns) > 1:
        return 0
    rest = [word.lower for word in words[opening(words) :]]
    text = "".join(f"{word} " for word in rest)
    if GROUP.match(text):
        return ALL
    match = COUNTED.match(text)
    is_joined = re.search(rf" and (?:an?|the|{any_of(NUMBERS)}) ", text)
    if not match or match["count"] == "one" or is_joined:
        return 0
    if nouns:  # not "two tone car"
        counts = head_noun(nouns[0]) not in rest
    else:
        after = text[match.end() :]
        counts = bool(re.match(r"$|of (?:them|these|those) ", after) or match["article"])
        counts &= not after.startswith("from ")
    return counts * (COUNTS | {"both": 2} | {str(n): n for n in range(2, 10)})[match["count"]]


def inverse_of(sentence: str) -> str | None:
    """Return X of "everything except X", "" of "the background", and None of other sentences."""
    words = tagged(sentence)
    typed = sentence.translate(lists.APOSTROPHES).split()
    opened = sum(bool(word.text) for word in words[: opening(words)]) if words else 0
    for start in (0, opened):
        text = re.sub(r"(?i)(?:,? please)?[ .!?]*$", "", " ".join(typed[start:]))
        if BACKGROUND.fullmatch(text):
            return ""
        if match := INVERSE.fullmatch(text):
            return match[1]
    return None


def subject_of(expression: str) -> str:
    """Return the words up to the head noun: "tall man" of "the tall man with a dog"."""
    if not (words := tagged(expression)):
        return expression
    start = opening(words)
    skipped = lists.DETERMINERS | lists.PLACES | lists.ORDINALS | lists.PREPOSITIONS
    phrase = [
        word for word in words[start : noun_phrase(words, start)[1]] if word.lower not in skipped
    ]
    return " ".join(word.lower for word in phrase or words)


def head_noun(phrase: str) -> str:
    """Return the last word of a noun phrase."""
    return phrase.rpartition(" ")[2]


def singular(noun: str) -> str:
    """Return a noun's singular; "jeans" and "scissors" have none."""
    if noun in SINGULARS or noun in CLOTHES:
        return SINGULARS.get(noun, noun)
    return next((end.sub(one, noun) for end, one in ENDINGS if end.search(noun)), noun)


@lru_cache(maxsize=64)
def tagged(sentence: str) -> list[Word]:
    """Return a sentence's words with guessed tags. Callers share the list."""
    split = lists.split_words(" ".join(sentence.split()[:READ]))
    return corrected([Word(text, lower, _guess(lower)) for text, lower in split])


@lru_cache(maxsize=20_000)
def _guess(word: str) -> str:
    """Return a Penn tag by the word alone."""
    parts = word.split("-")
    if word in lists.DETERMINERS:
        return "DT"
    if word in NUMBERS or not word[0].isalpha():
        return "CD"
    if word in _SKIPPED or _is_compared(word) or parts[0] == "non":
        return "JJ"
    if word in lists.FUNCTION_WORDS or word in _ENDS or word in {"no", "not"}:
        return "IN"
    if len(parts) > 1:  # "black-and-white" and "long-haired", but not "go-kart"
        return "JJ" if _guess(parts[-1] or "-") in {"JJ", "VBN", "VBG"} else "NN"
    if lists.is_participle(Word(word, word, "")):
        return "VBG"
    if word in PAST or re.fullmatch(r"\w{2,}[^e]ed(?<!bed)", word):
        return "VBN"
    if word.endswith("ly") and (lists.is_manner(word) or word in lists.DEGREES):
        return "RB"
    return "NN" if singular(word) == word or word.endswith("'s") else "NNS"


def _is_compared(word: str) -> bool:
    """Whether a word is "bigger", "palest" or the like, of a known adjective."""
    stem = re.sub(r"(?:er|est|ish)$", "", word)
    forms = (stem, f"{stem}e", re.sub(r"(.)\1$", r"\1", stem), re.sub("i$", "y", stem))
    known = any(form in ADJECTIVES or form in COLOURS for form in forms)
    return stem != word and known and word not in {"opener", "father", "number"}


def _joined_nouns(words: list[Word]) -> list[str]:
    """Return the names of the first noun phrase and of those that "and" joins to it."""
    if not words:
        return []
    start: int | None = opening(words)
    if start and words[start - 1].lower == "what" and words[start].tag == "DT":
        return []  # "what the man holds" is not the man
    nouns = []
    while start is not None:
        noun, end = noun_phrase(words, start)
        nouns.append(noun)
        start = _next_phrase(words, end)
    return [noun for noun in nouns if noun]


def _next_phrase(words: list[Word], end: int) -> int | None:
    """Return where another target begins, after a noun phrase that ends at `end`."""
    joints = [i for i in range(end, len(words) - 1) if words[i].lower in {"and", "&"}]
    if not joints:
        return None
    if joints[0] == end:
        return None if words[end + 1].tag.startswith("VB") else end + 1
    if end and words[end - 1].text.endswith(",") and words[end].tag in {"DT", "NN", "NNS"}:
        return end  # "the cat, the dog and the bird"
    # After "a man in a hat", "and a coat" describes him, but "and the woman" does not.
    tail = words[end : joints[0]]
    after = next((i for i in joints if words[i + 1].tag == "DT"), None)
    if after is None or any(w.lower in lists.AUXILIARIES or w.lower == "between" for w in tail):
        return None
    noun, stop = noun_phrase(words, after + 1)
    nouns = [singular(word.lower) for word in words[end:after] if word.tag in {"NN", "NNS"}]
    parallel = stop < len(words) and words[stop].lower == tail[0].lower
    head = Word(noun, head_noun(noun), "NN")
    if head.lower in CLOTHES or head.lower in BODY_PARTS:
        return None
    dressed = CLOTHES.issuperset(nouns) and is_being(head)
    again = head.lower in nouns and words[after + 1].lower not in {"a", "an", "another"}
    return after + 1 if not nouns or dressed or parallel or again else None


def noun_phrase(words: list[Word], start: int) -> tuple[str, int]:
    """Return the name in the noun phrase at `start`, or "", and the phrase's end."""
    nouns: list[str] = []
    padded = [*words, END, END, END]  # also the word before the first
    i = start
    while i < len(words):
        word, after = words[i], padded[i + 1]
        if word.lower in SOMEONE and not nouns and (word.lower != "her" or after is END):
            return "person", i + 1
        if word.lower.endswith("'s") or _owns(word, after):
            nouns = []
        elif _is_noun(padded, i, nouns):
            nouns.append(word.lower)
            if listed(word.lower, PERSONS) or not word.text[-1:].isalnum():
                return _name(nouns), i + 1
        elif nouns:
            is_portion = word.lower == "of" and listed(nouns[-1], PORTIONS)
            if not (is_portion or _describes_next(words, i, nouns[-1])):
                break
            nouns = []
        elif (skip := _before_noun(padded, i)) is None:
            break
        else:
            i += skip
        i += 1
    return _name(nouns), min(i, len(words))


def _owns(word: Word, after: Word) -> bool:
    """Whether a word is a genitive without "'s": "the dogs' bowl", "mans hat"."""
    if after.tag not in {"NN", "NNS", "JJ"} or not word.lower.endswith("s"):
        return False
    marked = word.text.translate(lists.APOSTROPHES).endswith("'")
    belongs = is_being(word) and singular(after.lower) in WORN_OR_CARRIED
    return marked or belongs or word.lower in {"mans", "womans", "childs", "ladys"}


def _is_noun(words: list[Word], i: int, nouns: list[str]) -> bool:
    """Whether the word at `i` is part of the name, after the `nouns` so far."""
    before, word, after = words[i - 1], words[i], words[i + 1]
    goes_on = after.tag in {"NN", "NNS"} or after.lower in COLOURS or after.lower == "one"
    if word.lower in {"orange", "light"}:  # colours, unless the phrase ends with them
        is_fruit = listed(after.lower, word_set("slice juice peel wedge bulb"))
        goes_on = goes_on or after.tag == "VBN"
        goes_on = goes_on or (after.lower in lists.CONJUNCTIONS and words[i + 2].tag != "DT")
        return is_fruit or not (goes_on or (nouns and word.lower == "orange"))
    if word.lower == "top":
        worn = before.lower in COLOURS or before.lower in {"tank", "crop", "bikini"}
        return worn and not goes_on and after.lower not in lists.PLACES
    if word.lower in NAMING:
        return after.tag in {"NN", "NNS"} and (not nouns or word.lower in lists.COMPOUNDS)
    if word.lower == "hand" and after.lower in {"side", "corner"}:
        return False
    if word.tag not in {"NN", "NNS"} or word.lower in _SKIPPED or _guess(word.lower) == "JJ":
        return False
    # "the crane hoists a beam"
    return not (nouns and word.tag == "NNS" and after.tag == "DT" and word.text[-1:].isalpha())


def _describes_next(words: list[Word], i: int, noun: str) -> bool:
    """Whether `noun` only describes a later one: "sugar coated donut", "red hat blue shirt guy"."""
    if noun in lists.PICTURE - {"screen", "frame"}:  # "top photo second man"
        rest = takewhile(lambda word: word.tag not in {"IN", "DT"}, words[i:])
        return any(map(is_being, rest))
    if singular(noun) in CLOTHES or noun == "hair":
        rest = takewhile(lambda word: word.tag in {"NN", "NNS", "JJ"}, words[i:])
        return any(word.lower in PERSONS for word in rest)
    named = i + 1 < len(words) and words[i + 1].tag in {"NN", "NNS"}
    return named and words[i].tag == "VBN" and not is_being(words[i - 1])


def _before_noun(words: list[Word], i: int) -> int | None:
    """Return how many more words go with one that precedes the noun; None if no noun can follow."""
    before, word, after = words[i - 1], words[i], words[i + 1]
    if word.lower == "no":  # "no glasses man"
        return 1
    if word.lower == "of":  # "one of the dogs", but not "left of the dog"
        return None if before.lower in {"left", "right"} else 0
    if word.lower in lists.PREPOSITIONS - {"next"}:  # "second from the left zebra"
        first = i + 1 + (after.lower == "the")
        count = len(list(takewhile(lambda w: w.lower in _SIDES, words[first:])))
        ends = not count or words[first + count].lower == "of"
        return None if ends else first + count - i - 1
    if word.lower == "that":
        return 0 if before is END or before.lower in lists.CONJUNCTIONS else None
    if word.tag.startswith("VB"):  # "running dog", but not "holding a cup"
        acts = word.lower in TAKES_OBJECT and before.tag != "DT" and not is_being(after)
        return None if acts or after.tag == "DT" or before.lower in {"one", "ones"} else 0
    return None if word.lower in _ENDS and word.lower not in _SKIPPED else 0


def _name(nouns: list[str]) -> str:
    """Return the nouns as a singular name, without the clothes of "white shirt skater"."""
    if not nouns or singular(nouns[-1]) in VAGUE:
        return ""
    *first, head = nouns
    if head in PERSONS or (is_being(Word(head, head, "")) and WORN_OR_CARRIED & set(first)):
        first = []
    is_vessel = head == "glasses" and first[-1:] in (["wine"], ["beer"], ["water"])
    return " ".join([*first, "glass" if is_vessel else singular(head)])
