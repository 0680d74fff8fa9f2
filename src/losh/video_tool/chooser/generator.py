"""Sentences that people rarely wrote for RefCOCO, generated from a scene's boxes (ours).

They name several objects or none, count from a side, deny, speak of motion or an action, or name a
part or an object outside the detector's classes. Colours, sexes and motion are invented, and so are
the appearance cues that tell them, with about the noise of real ones.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise
from random import Random

from losh.video_tool.chooser import vocabulary as words
from losh.video_tool.chooser.appearance import COLOURS, colours_of, sex_of
from losh.video_tool.chooser.examples import (
    WAYS,
    Example,
    false_box,
    inside,
    is_small,
    jittered,
    shrink,
)
from losh.video_tool.chooser.inputs import UNLABELLED, Object, Question, read
from losh.video_tool.chooser.scenes import box_area
from losh.video_tool.words.scope import split_lack

MEASURES: dict[str, Callable[[Object], float]] = {
    "left": lambda one: -(one.box[0] + one.box[2]) / 2,
    "right": lambda one: (one.box[0] + one.box[2]) / 2,
    "top": lambda one: -(one.box[1] + one.box[3]) / 4,
    "bottom": lambda one: (one.box[1] + one.box[3]) / 4,
    "big": lambda one: box_area(one.box) ** 0.5,
    "small": lambda one: -(box_area(one.box) ** 0.5),
    "near": lambda one: (box_area(one.box) ** 0.5 + one.box[3]) / 2,
    "far": lambda one: -(box_area(one.box) ** 0.5 + one.box[3]) / 2,
}
"""Place -> what is highest for the object there."""
CLEAR = 0.035
"""Least difference of a measure that a sentence relies on."""
TRIES = 20


class _Unclear(Exception):
    """The scene has no clear answer to the sentence that was begun."""


@dataclass
class _Phrase:
    """A noun with what narrows it down, and the objects that it fits."""

    noun: str
    objects: list[Object]
    before: list[str] = field(default_factory=list)
    after: list[str] = field(default_factory=list)

    def add(self, text: str, objects: list[Object]) -> None:
        (self.before if text[0] == "<" else self.after).append(text.lstrip("<"))
        self.objects = objects

    def text(self, article: str, noun: str = "") -> str:
        return " ".join([article, *self.before, noun or self.noun, *self.after]).strip()


class Generator:
    """Writes one sentence about a scene, which it may change to suit the sentence.

    Attributes:
        ways: how objects move where the sentence says so, for `add_motion`.
        mistaken: an object that `add_cues` gives a wrong label, so that only its cues tell.
    """

    def __init__(self, objects: list[Object], rng: Random, labels: list[str]) -> None:
        self.rng, self.labels = rng, labels
        self.objects = objects[: rng.choice((1, 2, 3, 4, 6, 9))]
        self.label = rng.choice(self.objects[:5] if rng.random() < 0.7 else self.objects).label
        if rng.random() < 0.3:  # a small object beside large ones
            self.label = rng.choice(objects[-3:]).label
            self.objects = [o for o in objects if o in objects[:4] or o.label == self.label]
            shrink(
                [o for o in self.objects if o.label == self.label and box_area(o.box) > 0.03], rng
            )
            self.objects.sort(key=lambda one: -box_area(one.box))
        elif rng.random() < 0.45:
            self._line_up()
        largest = {one.label: box_area(one.box) for one in reversed(self.objects)}
        self.objects = [one for one in self.objects if box_area(one.box) > largest[one.label] / 8]
        self.kinds = {one: one.label for one in self.objects}
        self.other_noun = rng.choice(words.OTHER_NOUNS) if rng.random() < 0.25 else ""
        self.colours = {one: rng.choice(COLOURS[:4] + COLOURS) for one in self.objects}
        mixed, sex = rng.random() < 0.5, rng.choice((1, -1))
        self.sexes = {one: rng.choice((1, -1)) if mixed else sex for one in self.objects}
        self.ways: dict[Object, str] = {}
        self.searched = False
        self.actor: Object | None = None
        self.mistaken: Object | None = None

    def write(self, absent: bool) -> Example:
        """Return a sentence with its answer; `absent`: one that nothing fits."""
        weights = {
            self._one: 24,
            self._sized: 6,
            self._lacking: 4 * (not absent),
            self._several: 10,
            self._counted: 8,
            self._joined: 8,
        }
        weights |= {self._related: 3, self._part: 4 * (not absent), self._acting: 9 * (not absent)}
        for _ in range(TRIES):
            self.ways = {}
            (writer,) = self.rng.choices([*weights], [*weights.values()])
            try:
                long, short, right, several = writer()
                break
            except _Unclear:
                continue
        else:
            long, short, right, several = self._all(self._phrase(self.label, plain=True))
        if self.rng.random() < 0.12:
            long += f" {self.rng.choice(words.TAILS)}"
        alike = [one for one in self._of(self.kinds[right[0]]) if one not in right]
        if self.other_noun and writer != self._part:
            self._rename()
        elif self.rng.random() < (0.15 if several else 0.04):
            one = self.rng.choice(right)
            self.mistaken = one if one.confidence and one.label != "person" else None
        if absent:
            self._remove(right, long)
            right, alike = [], []
        # What the rule makes of an odd sentence is hard to foresee, so the network must cope.
        short = long if self.rng.random() < 0.3 else short
        question = Question(long, short, self.objects, searched=self.searched)
        return Example(question, right, several, alike if short != long else [])

    def add_cues(self, example: Example) -> None:
        """Give the objects appearance cues; the spreads are those of RefCOCO's pictures."""
        rng, question = self.rng, example.question
        meant = {self.kinds[one] for one in example.right if one in self.kinds} or {self.label}
        texts = [read(text).words for text in (question.long, question.short)]
        named = [({COLOURS[i] for i in colours_of(text)}, sex_of(text)) for text in texts]
        level, question.seen = rng.gauss(-1.75, 0.5), True
        lacks = [bool(split_lack(text)[1]) for text in (question.long, question.short)]
        if self.mistaken:
            self.mistaken.label = rng.choice(self.labels)
        for one in example.objects:
            noise, cues = [rng.gauss(0, 1) for _ in range(7)], list[float]()
            is_person = self.kinds.get(one) == "person" == one.label
            # A false box looks much like what it is taken for, so its confidence has to tell.
            is_false = one not in self.kinds and one.label in {*meant, self.other_noun}
            fits = 0.65 if is_false else (self.kinds.get(one) in meant) * (1 - 0.15 * is_small(one))
            for (colours, sex), names_action, lack in zip(named, (1, 0.5), lacks, strict=True):
                has = self.colours.get(one) in colours
                agrees = sex * is_person * self.sexes.get(one, 0)
                match = level + 1.2 * fits + 0.3 * agrees
                match += (0.5 * has - 0.35) * bool(colours)
                match += lack * (0.7 * (one in example.right) - 0.35 + 0.3 * noise[6])
                acts, spread = names_action * (one is self.actor), 0.4 if self.actor else 0.2
                around = match + 0.7 * acts + 0.3 * noise[0] + 0.4 * noise[5] + rng.gauss(0, spread)
                match += 0.45 * acts + 0.45 * noise[0] + rng.gauss(0, spread)
                colour = min(max((0.65 if has else -1.0) + 0.7 * noise[1], -2), 1)
                pixels = max((0.6 if has else -0.4) + 0.6 * noise[2] + 0.2 * noise[1], -1)
                cues += [match, colour * bool(colours), pixels * bool(colours)]
                kind = 1.45 * fits - 1.6 + 0.6 * noise[4]
                cues += [agrees * min(1.4 + 0.85 * noise[3], 2), kind, around]
            one.cues = tuple(cues)

    def _line_up(self) -> None:
        """Replace the objects of the class by a row of them."""
        rng = self.rng
        count, y = rng.randint(2, 6), rng.uniform(0.3, 0.7)
        span = rng.uniform(0.5, 1)
        start, step, height = rng.uniform(0, 1 - span), span / count, rng.uniform(0.06, 0.45)
        self.objects = [one for one in self.objects[:4] if one.label != self.label]
        scatter = rng.choice((0.02, 0.05, 0.2))
        for i in range(count):
            x, size = start + step * (i + rng.uniform(0.25, 0.75)), rng.uniform(0.7, 1.2)
            middle = min(max(y + rng.gauss(0, scatter), 0.1), 0.9)
            half = step * size * rng.uniform(0.3, 0.7), height * size
            box = x - half[0], middle - half[1], x + half[0], middle + half[1]
            self.objects.append(Object(self.label, jittered(box, rng, 0)))
        self.objects.sort(key=lambda one: -box_area(one.box))

    def _of(self, label: str) -> list[Object]:
        return [one for one in self.objects if self.kinds.get(one) == label]

    def _phrase(self, label: str, plain: bool = False) -> _Phrase:
        """Name a class, perhaps with a sex and a colour."""
        rng, objects = self.rng, self._of(label)
        example = rng.choice(objects)
        phrase = _Phrase(rng.choice(words.SYNONYMS.get(label, [label])), objects)
        if label == self.label and self.other_noun:
            phrase.noun = self.other_noun
        elif label == "person" and rng.random() < 0.55:
            phrase.noun = rng.choice(words.MEN if self.sexes[example] > 0 else words.WOMEN)
            phrase.objects = [one for one in objects if self.sexes[one] == self.sexes[example]]
        if plain or rng.random() > 0.35:
            return phrase
        colour, garment = self.colours[example], rng.choice(words.GARMENTS)
        having = [one for one in phrase.objects if self.colours[one] == colour]
        others = [one for one in phrase.objects if one not in having]
        colour = rng.choice(("gray", "grey")) if colour == "gray" else colour
        ways = [f"in {colour}", f"wearing {colour}", f"dressed in {colour}"]
        ways += [f"{verb} a {colour} {garment}" for verb in ("in", "wearing")]
        is_dressed = label == "person" and phrase.noun != self.other_noun
        if others and rng.random() < 0.45:
            denied = [
                f"{rng.choice(words.DENIALS)} {way}" for way in (ways if is_dressed else [colour])
            ]
            more = [f"without a {colour} {garment}", f"who does not wear {colour}"]
            phrase.add(rng.choice(denied + (more if is_dressed else [])), others)
        elif is_dressed:
            phrase.add(rng.choice([*ways, f"with the {colour} {garment}"]), having)
        else:
            phrase.add(rng.choice([f"<{colour}"] * 4 + [f"that is {colour}"]), having)
        return phrase

    def _place(self, phrase: _Phrase, count: int = 1, deny: bool = False) -> None:
        """Narrow a phrase down to the `count` objects at a place, or to the others."""
        rng, objects = self.rng, phrase.objects
        place = rng.choice([*MEASURES, "middle", "middle", *("left", "right") * 4])
        order = sorted(objects, key=MEASURES.get(place, MEASURES["left"]), reverse=True)
        if len(order) <= count:
            raise _Unclear
        if place == "middle":
            first = (len(order) - count) // 2
            there = order[first : first + count]
            if (len(order) - count) % 2:
                raise _Unclear
        elif MEASURES[place](order[count - 1]) - MEASURES[place](order[count]) < CLEAR:
            raise _Unclear
        else:
            there = order[:count]
        text = rng.choice(words.PLACES[place])
        if deny:
            text = f"the {text[1:]} one" if text[0] == "<" else text
            text = f"{rng.choice(words.DENIALS)} {text}"
            there = [one for one in order if one not in there]
        phrase.add(text, there)

    def _move(self, phrase: _Phrase, count: int) -> None:
        """Narrow a phrase down to `count` objects that move unlike the rest."""
        rng = self.rng
        way = rng.choice([*WAYS, "left", "right", "still", "still", "still"])
        chosen = rng.sample(phrase.objects, count)
        rest = [other for other in (*WAYS, *["still"] * 5) if other != way]
        rest = ["still"] if way == "active" else rest
        self.ways = {one: way if one in chosen else rng.choice(rest) for one in phrase.objects}
        self._say_motion(phrase, way, chosen)

    def _say_motion(self, phrase: _Phrase, way: str, objects: list[Object]) -> None:
        rng, text = self.rng, self.rng.choice(words.MOTIONS[way])
        if text.startswith("{verb}") and rng.random() < 0.3:
            text = rng.choice(("", "", "that ")) + text.format(verb=rng.choice(words.FINITE))
        elif not text.startswith(("<", "that")):
            text = rng.choice(("", "", "is ", "is ", "that is ")) + text
        phrase.add(text.format(verb=rng.choice(words.VERBS)), objects)

    def _single(self, label: str, plain: bool = False) -> _Phrase:
        phrase = self._phrase(label, plain)
        if len(phrase.objects) > 1:
            self._place(phrase)
        return phrase

    def _one(self) -> tuple[str, str, list[Object], bool]:
        rng, phrase = self.rng, self._phrase(self.label)
        short, draw = _Phrase(phrase.noun, [], [*phrase.before]).text("the"), rng.random()
        if draw < 0.35:
            self._move(phrase, 1)
        elif len(phrase.objects) > 1 and draw < 0.42:  # nothing decides, so size does
            phrase.objects = rng.choices(
                phrase.objects, [box_area(o.box) ** 2 for o in phrase.objects]
            )
        elif len(phrase.objects) > 1:
            deny = len(phrase.objects) == 2 and rng.random() < 0.5
            contrast = _Phrase(phrase.noun, phrase.objects)
            self._place(phrase, deny=deny)
            short = short if deny or rng.random() < 0.3 else phrase.text("the")
            if not deny and rng.random() < 0.25:  # "the left one, not the right one"
                self._place(contrast, deny=True)
                phrase.after += contrast.after * (phrase.objects[0] in contrast.objects)
            if not deny and rng.random() < 0.45:  # the place decides, and the motion is just so
                way = rng.choice([*WAYS, "still"])
                self.ways = {one: way for one in self._of(self.label) if rng.random() < 0.6}
                self.ways[phrase.objects[0]] = way if rng.random() < 0.8 else rng.choice(WAYS)
                self._say_motion(phrase, way, phrase.objects)
        elif draw < 0.75:  # the noun decides, and the place is just so
            phrase.add(rng.choice(words.PLACES[side_of(phrase.objects[0])]), phrase.objects)
            short = phrase.text("the")
        article = rng.choice(("the", "the", "the", "a", "a", "", "this"))
        return phrase.text(article), short, phrase.objects, False

    def _sized(self) -> tuple[str, str, list[Object], bool]:
        """Name the largest or the smallest of a kind."""
        phrase, size = self._phrase(self.label, plain=True), self.rng.choice(("big", "small"))
        order = sorted(phrase.objects, key=MEASURES[size], reverse=True)
        areas = [box_area(one.box) for one in order[:2]]
        if max(areas) < 1.15 * min(areas):
            raise _Unclear
        phrase.add(self.rng.choice(words.PLACES[size]), order[:1])
        text = phrase.text(self.rng.choice(("the", "the", "a", "")))
        return text, text, order[:1], False

    def _among_people(self, plain: bool = False) -> tuple[_Phrase, str, str]:
        """Begin a sentence about one of several people: its phrase, article and short text."""
        if len(self._of("person")) < 2 or self.other_noun:
            raise _Unclear
        phrase, article = self._phrase("person", plain), self.rng.choice(("the", "a", ""))
        return phrase, article, phrase.text(article)

    def _lacking(self) -> tuple[str, str, list[Object], bool]:
        """Name a person by what the others have, which only the appearance cues tell."""
        rng, (phrase, article, short) = self.rng, self._among_people(plain=True)
        phrase.add(f"without a {rng.choice(words.GARMENTS)}", [rng.choice(phrase.objects)])
        long = phrase.text(article)
        return long, rng.choice((short, long)), phrase.objects, False

    def _acting(self) -> tuple[str, str, list[Object], bool]:
        """Name a person by an action, which only the appearance cues tell."""
        rng, (phrase, article, short) = self.rng, self._among_people()
        (self.actor,) = rng.choices(
            phrase.objects, [box_area(o.box) ** 0.5 for o in phrase.objects]
        )
        phrase.add(rng.choice(("", "", "is ", "who is ")) + rng.choice(words.ACTIONS), [self.actor])
        return phrase.text(article), short, phrase.objects, False

    def _counted(self) -> tuple[str, str, list[Object], bool]:
        rng, phrase = self.rng, self._phrase(self.label, plain=True)
        side = rng.choice(("left", "right") * 5 + ("top", "bottom"))
        order = sorted(phrase.objects, key=MEASURES[side], reverse=True)
        if len(order) < 2 or len(order) < len(self._of(self.label)):
            raise _Unclear
        k = rng.choice([*range(min(len(order), 5)), *range(1, min(len(order), 4))])
        near = [MEASURES[side](one) for one in order[max(k - 1, 0) : k + 2]]
        if min(a - b for a, b in pairwise(near)) < CLEAR / 2:
            raise _Unclear
        nth = (
            "last" if k == len(order) - 1 and rng.random() < 0.2 else rng.choice(words.ORDINALS[k])
        )
        text = rng.choice(words.COUNTED)
        if nth == "last" and (" on " in text or "most" in text):
            raise _Unclear
        text = text.format(nth=nth, noun=phrase.noun, side=side, number=words.NUMBERS[k])
        short = rng.choice((f"the {phrase.noun}", f"the {nth} {phrase.noun}"))
        return rng.choice(("the ", "the ", "")) + text, short, [order[k]], False

    def _several(self) -> tuple[str, str, list[Object], bool]:
        rng, phrase = self.rng, self._phrase(self.label)
        draw, count = rng.random(), len(phrase.objects)
        if count == 1 and draw > 0.15:
            raise _Unclear
        if count > 1 and draw < 0.2:
            left_out = _Phrase(rng.choice((phrase.noun, "one")), phrase.objects)
            self._place(left_out)
            if rng.random() < 0.5 and not phrase.before + phrase.after:
                left_out = self._single(self.label)
            rest = [one for one in phrase.objects if one not in left_out.objects]
            if len(rest) == count:
                raise _Unclear
            long, short, *_ = self._all(phrase, numbered=False)
            return f"{long} {rng.choice(words.EXCEPT)} {left_out.text('the')}", short, rest, True
        if count > 2 and draw < 0.3:
            self._place(phrase, deny=True)
        elif count > 2 and draw < 0.5:
            self._place(phrase, rng.randint(2, min(count - 1, 3)))
            text = phrase.text(
                f"the {words.NUMBERS[len(phrase.objects) - 1]}", words.plural(phrase.noun)
            )
            return text, f"the {words.plural(phrase.noun)}", phrase.objects, True
        elif count > 2 and draw < 0.6:
            self._move(phrase, rng.randint(2, count))
        return self._all(phrase)

    def _all(self, phrase: _Phrase, numbered: bool = True) -> tuple[str, str, list[Object], bool]:
        rng, count, nouns = self.rng, len(phrase.objects), words.plural(phrase.noun)
        draw = rng.random()
        if phrase.noun == "person" and draw < 0.3 and not phrase.before:
            long = phrase.text("", rng.choice(words.EVERYONE))
        elif draw > 0.88:
            long = phrase.text(rng.choice(words.EVERY))
        else:
            articles = words.ALL + (words.BOTH * 2 if count == 2 and numbered else [])
            articles = [x for x in articles if "{" not in x or (numbered and 1 < count < 10)]
            number = words.NUMBERS[min(count, 9) - 1]
            long = phrase.text(rng.choice(articles).format(number=number), nouns)
        return long, f"the {nouns}", phrase.objects, True

    def _other_label(self) -> str:
        others = [one.label for one in self.objects if one.label != self.label]
        if not others:
            raise _Unclear
        return self.rng.choice(others)

    def _joined(self) -> tuple[str, str, list[Object], bool]:
        """Name two or three objects together, or an object and its owner."""
        rng, texts, right = self.rng, list[str](), list[Object]()
        is_alike = len(self._of(self.label)) > 1 and rng.random() < 0.2
        labels = [self.label, self.label if is_alike else self._other_label()]
        if not is_alike and rng.random() < 0.15:
            labels = list(dict.fromkeys([*labels, self._other_label()]))
        rng.shuffle(labels)
        for label in labels:
            phrase = self._phrase(label, plain=rng.random() < 0.8)
            if len(phrase.objects) > 1 and not is_alike and rng.random() < 0.65:
                texts.append(self._all(phrase)[0])
            elif (
                len(right) == 1 and self.kinds[right[0]] == "person" != label and rng.random() < 0.6
            ):
                phrase.objects = [_nearest(phrase.objects, right[0])]
                texts.append(phrase.text("his" if self.sexes[right[0]] > 0 else "her"))
            else:
                if len(phrase.objects) > 1:
                    self._place(phrase)
                texts.append(phrase.text(rng.choice(("the", "the", "a", ""))))
            if any(one in right for one in phrase.objects):
                raise _Unclear
            right += phrase.objects
        long = f"{', '.join(texts[:-1])} {rng.choice(words.AND)} {texts[-1]}"
        return rng.choice(("", "", "", "both ")) * (len(right) == 2) + long, texts[0], right, True

    def _related(self) -> tuple[str, str, list[Object], bool]:
        """Name one object by another, which is not meant."""
        rng, phrase = self.rng, self._phrase(self.label, plain=True)
        other = self._phrase(self._other_label(), plain=True)
        (anchor, *more), short = other.objects, phrase.text("the")
        if more:
            raise _Unclear
        side, nearest = rng.choice(("left", "right", "", "", "")), _nearest(phrase.objects, anchor)
        beyond = [o for o in phrase.objects if side and MEASURES[side](o) > MEASURES[side](anchor)]
        if len(beyond) == 1:
            relation = rng.choice(("to the {} of", "{} of", "on the {} of")).format(side)
            phrase.add(f"{relation} {other.text('the')}", beyond)
        elif len(phrase.objects) == 2 and rng.random() < 0.3:
            relation = rng.choice(("without", "not next to", "that is not near", "farthest from"))
            phrase.add(
                f"{relation} {other.text('the')}", [o for o in phrase.objects if o != nearest]
            )
        else:
            phrase.add(
                f"{rng.choice(words.NEAR)} {other.text(rng.choice(('the', 'a')))}", [nearest]
            )
        return phrase.text("the"), short, phrase.objects, False

    def _part(self) -> tuple[str, str, list[Object], bool]:
        """Name something that a person wears or has."""
        rng, people = self.rng, self._of("person")
        if not people or self.other_noun:
            raise _Unclear
        owner = self._single("person", plain=True)
        place, nouns = rng.choice(list(words.PARTS.items()))
        noun, self.searched, parts = rng.choice(nouns), True, {}
        for person in people:
            person.found = rng.uniform(0.1, 1) * (rng.random() < 0.4)
            if person in owner.objects or rng.random() < 0.6:
                box = jittered(inside(person.box, place), rng, 0.2)
                parts[person] = part = Object(noun, box, 0, rng.uniform(0.3, 1))
                self.kinds[part], self.colours[part] = noun, rng.choice(COLOURS)
        self.objects += parts.values()
        right, forms = parts[owner.objects[0]], words.OWNED[3 if owner.after else 0 :]
        colour = self.colours[right]
        named = f"{colour} {noun}" if rng.random() < 0.2 else noun
        if [self.colours[one] for one in parts.values()].count(colour) == 1:
            forms = [*forms, f"the {colour} {noun}"]
        if len(parts) == 1:
            forms = [*forms, "the {part}", "the {part}", "a {part}", "her {part}", "his {part}"]
        long = rng.choice(forms).format(owner=owner.text("the"), part=named)
        return long, rng.choice((long, f"the {named}")), [right], False

    def _rename(self) -> None:
        """Turn the class into one that the class detector lacks."""
        rng, mistaken = self.rng, self.rng.choice(self.labels)
        how = rng.choices(("known", "found", "mistaken", "missed"), (2, 4, 4, 1))[0]
        self.searched = how != "known"
        for one in self.objects:
            if self.kinds[one] != self.label:
                one.found = rng.uniform(0.1, 0.45) * (self.searched and rng.random() < 0.15)
            elif how == "known":
                one.label = self.other_noun
            elif how == "missed":
                one.label, one.confidence = rng.choice(((mistaken, 0.9), (UNLABELLED, 0)))
            else:
                one.found = rng.triangular(0.2, 1, 1)
                is_mistaken = how == "mistaken" and rng.random() < 0.8
                one.label, one.confidence = (mistaken, 0.9) if is_mistaken else (self.other_noun, 0)
        if self.searched:
            self._add_false_finds(how == "missed")

    def _add_false_finds(self, nothing_found: bool) -> None:
        rng, sources = self.rng, [*self.objects, Object(UNLABELLED, (0, 0, 1, 1))]
        for _ in range(rng.randint(0, 4 if nothing_found else 2)):
            is_named = self.other_noun and (not nothing_found or rng.random() < 0.3)
            label, found = (
                (self.other_noun, rng.triangular(0.1, 0.9, 0.1)) if is_named else (UNLABELLED, 0)
            )
            box = false_box(rng.choice(sources), self.objects, rng)
            self.objects.append(Object(label, box, 0, found))

    def _remove(self, right: list[Object], long: str) -> None:
        """Make the sentence fit nothing: change the named appearance, or remove the classes."""
        rng, reading = self.rng, read(long)
        kinds = {self.kinds[one] for one in right}
        colours, sex = colours_of(reading.words), sex_of(reading.words)
        is_plain = len(kinds) == 1 and not reading.flag("negated")
        if is_plain and (colours or sex) and rng.random() < 0.6:
            others = [name for i, name in enumerate(COLOURS) if i not in colours]
            for one in self._of(*kinds):
                if colours:
                    self.colours[one] = rng.choice(others)
                else:
                    self.sexes[one] = -sex
            return
        self.objects[:] = [one for one in self.objects if self.kinds.get(one) not in kinds]
        if not self.objects or rng.random() < 0.3:
            label = rng.choice([name for name in self.labels if name not in kinds] or [UNLABELLED])
            self.objects.append(Object(label, right[0].box))
        self.searched = True
        for one in self.objects:  # the phrase detector takes a dog for a cat
            one.found = rng.uniform(0.1, 1) * (rng.random() < 0.3)
        self._add_false_finds(nothing_found=True)


def side_of(one: Object) -> str:
    """Return the third of the frame in which an object lies."""
    return ("left", "middle", "right")[min(int(3 * MEASURES["right"](one)), 2)]


def _nearest(objects: list[Object], other: Object) -> Object:
    """Return the object whose box is clearly nearest to another's."""

    def distance(one: Object) -> float:
        a, b = one.box, other.box
        return abs(complex(a[0] + a[2] - b[0] - b[2], a[1] + a[3] - b[1] - b[3])) / 2

    first, *rest = sorted(objects, key=distance)
    if rest and distance(rest[0]) - distance(first) < 2 * CLEAR:
        raise _Unclear
    return first
