"""The words of an expression: lists that the short-text rule needs, and part-of-speech tags."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import batched

from losh.core.runtime.parallel import WorkerRequirements, map_items
from losh.core.runtime.tagger import load_tagger
from losh.short_text.colours import COLOURS


def word_set(text: str) -> frozenset[str]:
    """Return the words of a text that white space separates."""
    return frozenset(text.split())


_words = word_set


AUXILIARIES = _words("is are was were am be been being has have had do does did will would could")
RELATIVES = _words("who which that whose whom where when while as")
DETERMINERS = _words(
    "a an the this these those his her its their my your our some another each every both"
)
CONJUNCTIONS = _words("and or but &")

# Positions in the picture. They are never taken for a verb ("left") or a head noun.
PLACES = _words(
    "left right leftmost rightmost most middle center centre central front back behind rear bottom "
    "top topmost corner side foreground background edge end upper lower"
)
PLACE_DEGREES = _words("far very extreme")
# Those that can stand before a noun as its position: "the left ball", "top right bird".
PLACE_ADJECTIVES = PLACES - _words("behind corner side foreground background edge end") | {"far"}
ORDINALS = _words(
    "first second third fourth forth fifth sixth seventh eighth ninth tenth last 1st 2nd 3rd 4th "
    "5th 6th 7th 8th 9th 10th"
)
RANKS = _words("track row lane rank line")
PICTURE = _words("screen image picture frame video photo scene clip footage")

PREPOSITIONS = _words(
    "in on at of with without from to by near nearby next beside behind under underneath below "
    "beneath above over between among against around along alongside across outside inside within "
    "into onto through toward towards during for like off past before after up down about "
    "throughout"
)
# Those that begin a relation to another thing, even without a verb ("a man under the net is ...").
RELATIONS = PREPOSITIONS - _words("in on at of with without from to like up down off about for")
RELATIONS |= _words("beyond atop amid amidst amongst aboard astride upon")
# Those that need a second word: "the car ahead of the bus", but "the car ahead".
TWO_WORDS = {
    "to": _words("next opposite"),
    "of": _words("ahead abreast north south east west"),
    "from": _words("away far opposite"),
}

# The same with a preposition after them, unless they precede a noun ("the closest dog").
NEARNESS = _words("closest nearest farthest furthest close closer nearer adjacent")
# First words of the relations that place the subject by a neighbour: "next to", "to the left of".
NEIGHBOURS = _words("beside behind between beyond on to at in left right").union(
    *TWO_WORDS.values()
)

# Verbs that the tagger takes for nouns: "the ball moves left".
MOVES = _words(
    "moves runs rolls turns swims drives flies goes jumps walks climbs skis spins bounces falls"
)

# Verbs of clothing: what follows them describes the subject and is kept.
WEARING = _words("wearing wears wear dressed clad clothed")
GARMENTS = _words(
    "shirt tshirt t-shirt top coat jacket suit dress skirt pant jean short trouser hat cap helmet "
    "uniform jersey vest sweater hoodie costume kimono clothes cloth clothing outfit robe gown "
    "glass glasses sunglass sunglasses goggle shoe boot sock glove scarf tie mask apron bikini "
    "trunk leotard tight armor gear blouse tuxedo pajama onesie headband belt diaper bottoms"
)
_PERSONS = _words("man woman person boy girl guy men women lady child children kid")
PERSONS = _PERSONS | _words("ladies dude")
# Beings: "with a dog" is company, so a relation; "with black hair" is appearance.
BEINGS = _PERSONS | _words(
    "people someone somebody baby player friend owner mother father dog puppy cat kitten bird "
    "horse other"
)
# Words in -ing that look like participles.
ING_NOUNS = _words(
    "ring king wing string thing something anything nothing everything spring sling swing morning "
    "evening building ceiling clothing wedding railing painting earring duckling sibling during "
    "viking starling gosling dumpling seedling sapling pudding awning herring stocking lightning"
)
# Words in -ing that form compounds after another noun too: "toy racing car".
COMPOUNDS = _words("racing bowling boxing")
# Adverbs that may stand between the subject and its verb, in addition to those in -ly.
ADVERBS = _words("also just still now then fast very not always again together alone")

BE = _words("is are was were")
SUBORDINATORS = _words(
    "when while whilst as once if although though because since until despite upon throughout amid "
    "amongst unlike atop"
)
PRONOUNS = _words(
    "i you u he she it we they me us him them one ones what whoever whatever whichever there here "
    "all any how why please"
)
EVERYTHING = _words("all everything anything everyone anyone everybody anybody")
DIRECTIONS = _words(
    "left right up down away forward forwards backward backwards around across over into towards "
    "toward through"
)
FUNCTION_WORDS = AUXILIARIES | RELATIVES | DETERMINERS | CONJUNCTIONS | PREPOSITIONS | PRONOUNS

ANIMALS = _words(
    "animal rabbit bunny monkey ape gorilla cow calf bull cattle sheep lamb goat pig deer bear "
    "panda tiger lion leopard elephant giraffe zebra camel donkey pony fox wolf mouse mice rat "
    "hamster squirrel kangaroo duck goose geese swan hen chicken parrot pigeon eagle owl penguin "
    "fish goldfish shark whale dolphin seal turtle lizard snake frog crab bee butterfly spider "
    "doberman caiman cayman"
)
ROLES = _words(
    "adult toddler athlete runner rider cyclist skier skater skateboarder surfer swimmer dancer "
    "driver goalkeeper referee worker pedestrian"
)
# Things that move, so that a verb after them is expected.
MOVERS = _words(
    "car truck bus van train tram boat ship plane airplane aeroplane bike bicycle motorbike "
    "motorcycle vehicle drone kite ball robot helicopter tractor scooter kayak canoe yacht ferry"
)
# Verbs that are nouns too: "a tire swing", "a microphone stand".
THINGS = _words(
    "swing fly flies slide roll stand stop drink lift jump ride drive ski float dive sail skate "
    "brush comb wave rest shake catch dance hold pull step leaves spin turn walk run climb"
)
VERBS = THINGS | _words(
    "move go come swim crawl hop leap sit lie lay sleep eat graze chew bite lick sniff peck play "
    "chase follow fight kick hit throw toss push pour shoot carry carries take grab pick put bend "
    "lean kneel crouch fall bounce rise enter leave approach appear disappear stay remain wait "
    "look stare talk speak sing smile laugh cry cries clap bark flap gallop trot wander roam glide "
    "drift rotate hang perch get make try tries "
    "scratch stretch land dig feed flip hide hug kiss pass reach shout sway touch tumble wag yawn "
    "soar hover flutter swoop swerve sneeze howl growl roar hiss purr chirp sprint jog stroll nod "
    "frown grin juggle dribble"
)
# Verbs after a being or a vehicle, and mostly nouns elsewhere: "the bird circles", "red circles".
ACTIONS = _words(
    "circle dart dash race speed cruise brake park reverse rear buck paddle row surf march pace "
    "limp hunt bow point signal gesture pose wink whistle crow sink rock bob splash crash skid "
    "dock exit cross cook paint read punch serve score bat pitch squat nap pant groom cough"
)
# Adverbs in -ly of degree or place, and other words in -ly. The rest say how something is done.
DEGREES = _words(
    "directly partially partly mostly only slightly barely fully completely immediately exactly "
    "nearly really clearly entirely totally"
)
NO_MANNER = DEGREES | _words(
    "fly butterfly dragonfly firefly family belly jelly lily holly bully rally dolly assembly "
    "supply curly ugly elderly woolly wooly lonely lovely friendly silly"
)
# Without an object, a question asks for it: "what is the man holding?"
TRANSITIVE = _words(
    "holding carrying wearing riding chasing following pushing pulling throwing kicking catching "
    "hitting using watching touching feeding lifting eating drinking hugging"
)
PARTS = _words("tail head hand arm leg foot paw ear face wing wheel door")
# With these, a question lacks nothing: "who is the man standing on the left?"
INTRANSITIVE = _words(
    "standing sitting lying kneeling leaning sleeping resting waiting walking running jumping "
    "swimming flying crawling moving going coming falling rolling dancing skiing skating surfing "
    "smiling laughing crying talking speaking"
)
BODY = _words("hair beard mustache moustache ponytail neck shoulder lap knee wrist mouth body")
# People whom `is_being` does not know.
_OTHER_PEOPLE = _words(
    "dude male female teenager teen infant mom mum dad parent son daughter sister brother wife "
    "husband bride groom couple crowd doctor nurse teacher student coach trainer keeper officer "
    "soldier farmer chef waiter clown singer musician performer tourist passenger jockey diver "
    "climber snowboarder biker opponent partner"
)
# They only end like "fireman" or "cowboy".
_NO_PEOPLE = _words(
    "ottoman talisman walkman pullman snowman snowmen ramen specimen abdomen stamen omen bitumen "
    "lumen regimen tallboy lowboy gameboy doberman caiman cayman"
)
_PETS = _words("dog puppy cat kitten bird horse other")
# Places and things that wear no clothes.
LIFELESS = _words(
    "ground floor grass field sand beach snow ice water sea river lake pool road street sidewalk "
    "path court stage park garden yard forest hill rock tree wall fence bridge stair step ladder "
    "branch roof door window room kitchen bench chair stool sofa couch bed table desk mat rug "
    "swing skateboard surfboard snowboard board ski bag backpack umbrella stick racket guitar "
    "camera phone microphone book bottle cup toy rope leash"
)
# Stems of the verbs whose object is within reach: "eating corn", "climbing a wall".
HANDLING = _words(
    "eat drink chew bit lick climb play dribbl bounc tak do mak us driv push pull drag lift rais "
    "grab touch open clos cut wash clean brush read swing wav shak juggl paddl row cross perform"
)
CANS = _words("trash garbage watering tin soda beer coke cola spray paint oil gas milk metal jerry")
COMMANDS = _words(
    "find locate localize localise detect identify select segment isolate extract follow choose "
    "remove erase annotate give tell see know generate create provide indicate pinpoint highlight"
)
COMMANDS_OR_NOUNS = _words(
    "track mask show mark outline label tag trace spot watch circle cut crop blur pick "
    "point draw paint get keep make output return zoom pay check display"
)
_NOUN_PAIRS = (
    "track athlete, track runner, track cyclist, track worker, track bike, track ball, show dog, "
    "show horse, show pony, show car, show girl, watch dog, spot light, paint horse, paint ball, "
    "pick truck, bus stop, tram stop, bike stand, car lift, bread roll, paper roll, water ski, "
    "water slide, jet ski, roller skate"
)
NOUN_PAIRS = frozenset(_NOUN_PAIRS.split(", "))

NOUN_TAGS = {"NN", "NNS", "NNP", "NNPS", "PRP", "EX", "FW"}
VERB_TAGS = {"VBZ", "VBD", "VBP", "VBN", "VB"}
MODIFIER_TAGS = {"DT", "PDT", "JJ", "JJR", "JJS", "CD", "PRP$", "POS"}
# A present participle by its form, with common misspellings ("walkng", "runnig").
PARTICIPLE = re.compile(r"\w{2,}(?:ing|[^aeiou\W]ng|nig)")
CONTRACTION = re.compile(r"(\w.*?)(n't|'s|'re|'m|'ve|'ll|'d)")
WRITTEN_OUT = {
    "n't": "not", "'s": "is", "'re": "are", "'m": "am", "'ve": "have", "'ll": "will", "'d": "would"
}  # fmt: skip
STEMS = {"ca": "can", "wo": "will", "sha": "shall", "ai": "is"}
NO_APOSTROPHE = {"cannot": "can't"} | {
    word.replace("'", ""): word
    for word in _words(
        "isn't aren't wasn't weren't doesn't don't didn't hasn't haven't can't won't couldn't "
        "ain't hadn't wouldn't shouldn't mustn't "
        "that's there's here's what's where's who's he's she's they're i'm let's"
    )
}
APOSTROPHES = str.maketrans("’‘ʼ´`", "'''''")

READ = 200
"""Words in which the subject is sought: the rule's time grows with the square of their number."""
BATCH = 1000
MIN_BATCHES = 50
"""Batches that justify another process, which loads the model for seconds."""
EDGES = '.,;:!?"“”()[]…'


@dataclass(frozen=True)
class Word:
    """A word as written (`text`), lower-cased without punctuation (`lower`), and its Penn tag.

    A contraction is two words, of which the second has no `text`.
    """

    text: str
    lower: str
    tag: str


def any_of(names: Iterable[str]) -> str:
    """Return a regular expression that matches each of the words."""
    return "(?:" + "|".join(sorted(names)) + ")"


def is_being(word: Word) -> bool:
    """Whether a word names a person or an animal."""
    return word.lower != "other" and any(listed(word.lower, n) for n in (BEINGS, ANIMALS, ROLES))


def is_person(word: Word) -> bool:
    """Whether a word names a person: "nurse", "policeman"."""
    compound = word.lower.endswith(("man", "men", "boy", "girl", "person"))
    compound = compound and word.lower not in _NO_PEOPLE
    return compound or listed(word.lower, (BEINGS - _PETS) | ROLES | _OTHER_PEOPLE)


def is_modifier(word: Word) -> bool:
    """Whether a word can stand before a noun: determiner, adjective, number, colour, place."""
    return word.tag in MODIFIER_TAGS or word.lower in COLOURS | PLACES | DETERMINERS | ORDINALS


def is_head(word: Word) -> bool:
    """Whether a word can be what an expression is about."""
    if word.lower in PLACES | ORDINALS | COLOURS:
        return False
    return word.tag in NOUN_TAGS or listed(word.lower, BEINGS) or word.lower in {"one", "ones"}


def is_manner(word: str) -> bool:
    """Whether a word says how something moves, so that a verb is near: "slowly", "away"."""
    if word.endswith("ly"):
        return word not in NO_MANNER
    return word in {"away", "fast", "forward", "forwards", "backward", "backwards", "overhead"}


def listed(word: str, names: frozenset[str]) -> bool:
    """Whether a list has the word or its singular."""
    return (
        word in names
        or (word.endswith("s") and word[:-1] in names)
        or (word.endswith("es") and word[:-2] in names)
    )


def is_participle(word: Word) -> bool:
    """Whether a word is a present participle by its form; the tagger misses many of them."""
    return bool(PARTICIPLE.fullmatch(word.lower)) and word.lower not in ING_NOUNS


def split_words(sentence: str) -> list[tuple[str, str]]:
    """Return `Word.text` and `Word.lower` of each word, with contractions written out."""
    texts = sentence.split()
    # Lower case: the tagger takes a capitalised first word for a name.
    bare = [text.translate(APOSTROPHES).strip(EDGES + "'").lower() or text for text in texts]
    words = []
    for i, (text, lower) in enumerate(zip(texts, bare, strict=True)):
        match = CONTRACTION.fullmatch(NO_APOSTROPHE.get(lower, lower))
        if not match or (match[2] == "'s" and _owns(match[1], bare[i + 1 :])):
            words.append((text, lower))
            continue
        stem = STEMS.get(match[1], match[1])
        words += [(text, stem), ("", "us" if stem == "let" else WRITTEN_OUT[match[2]])]
    return words


def _owns(stem: str, rest: list[str]) -> bool:
    """Whether "'s" is a genitive: "the man's running shoes", but not "the man's running"."""
    if stem in PRONOUNS | RELATIVES | {"let"}:
        return False
    first, second = [*rest, "", ""][:2]
    if first in DETERMINERS | PREPOSITIONS | {"not", "been", "being", "got", "just", "still"}:
        return False
    if first in {"asleep", "awake", "alone", "here", "there"} or (first in COLOURS and not second):
        return False
    if first in WEARING or (first.endswith("ed") and len(first) > 4 and second in PREPOSITIONS):
        return False
    if not PARTICIPLE.fullmatch(first) or first in ING_NOUNS:
        return True
    if not second or second in (FUNCTION_WORDS - BE) | DIRECTIONS | ADVERBS:
        return False
    purposes = COMPOUNDS | {"walking", "fishing", "shopping", "sleeping", "steering"}
    is_thing = first in purposes or listed(second, GARMENTS) or not BE.isdisjoint(rest[:3])
    return is_thing and not second.endswith("ly")


def one_number(lower: str) -> str:
    """Return the plain form of a word of either number: "duck(s)", "is/are", "flies/fly".

    Other words stay as they are.
    """
    if match := re.fullmatch(r"(\w+)\((?:e?s|ies|ren|are|were|have)\)?", lower):
        return match[1]
    first, _, second = lower.partition("/")
    if first and second in AUXILIARIES:
        return second
    short, long = sorted((first, second), key=len)
    return short if short and long in {f"{short}s", f"{short}es", f"{short[:-1]}ies"} else lower


def tag_words(sentences: list[str]) -> Iterator[list[Word]]:
    """Tag the words of each sentence, as `split_words` separates them.

    Batches are cut before they are distributed, so results do not depend on the processes.
    """
    batches = [*batched(sentences, BATCH, strict=False)]
    with map_items(_tag_batch, batches, WorkerRequirements(min_items=MIN_BATCHES)) as tagged:
        for batch in tagged:
            yield from batch


def _tag_batch(sentences: Iterable[str]) -> list[list[Word]]:
    from spacy.tokens import Doc

    tagger = load_tagger()
    split = [split_words(sentence) for sentence in sentences]
    bare = [[one_number(lower) for _, lower in words] for words in split]
    docs = tagger.pipe((Doc(tagger.vocab, words=words) for words in bare), batch_size=BATCH)
    return [
        [Word(text, token.text, token.tag_) for (text, _), token in zip(texts, doc, strict=True)]
        for texts, doc in zip(split, docs, strict=True)
    ]
