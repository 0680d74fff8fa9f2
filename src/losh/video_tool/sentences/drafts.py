"""A phrase while the grammar reads it, and the usual reading of what the sentence leaves open."""

from dataclasses import dataclass, field, replace

from losh.short_text.colours import COLOURS
from losh.video_tool.sentences.meaning import (
    IGNORED,
    Both,
    Comparison,
    Condition,
    Degree,
    Either,
    Line,
    Not,
    Order,
    Phrase,
    Region,
    State,
)

_OPPOSITES = (
    {"moving left", "moving right"},
    {"moving up", "moving down"},
    {"growing", "shrinking"},
    {"appearing", "disappearing"},
)


@dataclass
class Pick:
    """An order, and how many or which are taken by it."""

    order: Order | None = None
    ranks: tuple[int, ...] = ()
    count: int = 0


@dataclass
class Clause:
    """A condition. "The left cell" takes `order` in its place, and "the left cells" do not."""

    condition: Condition
    order: Order | None = None
    follows_noun: bool = False


@dataclass
class Draft:
    """See `Phrase`. "The largest and smallest cell" has two picks, and gives two phrases."""

    start: int
    role: str = "subject"
    """Or "landmark", "exception" or "among"."""
    kind: str = ""
    words: list[str] = field(default_factory=list)
    denied: list[str] = field(default_factory=list)
    several: bool | None = None
    is_every: bool = False
    picks: list[Pick] = field(default_factory=lambda: [Pick()])
    clauses: list[Clause] = field(default_factory=list)
    exceptions: list[Phrase] = field(default_factory=list)
    among: Phrase | None = None
    per: str = ""
    text: str = ""
    has_noun: bool = False
    """Whether the noun, or a word such as "one", has been read."""
    is_past_noun: bool = False
    """Also after "in" or "from", where the noun was left out."""
    has_tail: bool = False
    """Whether describing words have followed the noun."""
    denies: bool = False
    """Whether a "not" waits for what it denies."""
    negation: tuple[int, int] = 0, 0
    """Where that word stands."""
    joint: str = ""
    """An "and", "or" or "," that waits for what it joins."""
    verb: str = ""
    """What an adverb would now describe: "moving", "growing" or "shrinking"."""
    was_denied: bool = False
    last_words: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    _undo: tuple[list[Clause], bool, str] | None = None

    @property
    def pick(self) -> Pick:
        """The one being read. A joint after an order begins the next."""
        if self.joint and self.picks[-1].order:
            self.picks.append(Pick())
        return self.picks[-1]

    @property
    def is_specific(self) -> bool:
        """Whether it has more than its kind."""
        return bool(self.words or self.clauses or self.picks[0].order)

    def settle(self) -> bool:
        """Use up the waiting "not" and joint; return whether the item at hand is denied."""
        self.was_denied = self.denies or (self.joint == "or" and self.was_denied)
        self.denies, self.joint, self.last_words, self._undo = False, "", [], None
        return self.was_denied

    def add(self, condition: Condition, order: Order | None = None, is_open: bool = False) -> None:
        """Add a condition. `reopen` takes back one that `is_open`, as "moving" before "left"."""
        joint, last = self.joint, self.clauses[-1] if self.clauses else None
        is_denied = self.settle()
        undo = [*self.clauses], is_denied, joint
        if is_denied:
            condition, order = _denied(condition), None
            joint = "or" if joint == "or" and last and not isinstance(last.condition, Not) else ""
        if last and (joint == "or" or (joint and _exclude(last.condition, condition))):
            if last.order and order and not self.is_past_noun and isinstance(condition, Region):
                self.clauses.pop()  # "the left and right folds"
                self.picks[-1].order = last.order
                self.picks.append(Pick(order))
                return
            are_states = any(isinstance(one, State) for one in (last.condition, condition))
            if joint == "and" and self.is_past_noun and (are_states or self.picks[0].order):
                self.doubts.append(f'"{last.condition}" and "{condition}" is taken for either')
            condition, order = Either(self.clauses.pop().condition, condition), None
        elif last and joint == "and" and _are_places(last.condition, condition):
            self.doubts.append('"and" is taken for what lies in both places; "or" gives either')
        self.clauses.append(Clause(condition, order, self.is_past_noun))
        self._undo = undo if is_open else None

    def reopen(self) -> bool:
        """Take back the last condition if it is open; return whether it was."""
        if not self._undo or self.joint or self.denies:
            return False
        (self.clauses, self.denies, self.joint), self._undo = self._undo, None
        return True

    def rank_by(self, order: Order) -> bool:
        """Set the order; False if there is one, so that this one can only narrow the choice."""
        if self.denies:
            self.exceptions.append(Phrase(order=order))
        elif self.pick.order:
            self.add(Degree(order))
            return False
        else:
            self.picks[-1].order = order
        self.settle()
        return True

    def describe(self, words: list[str]) -> None:
        """Add describing words. Joined colours, and words joined by "or", become one entry."""
        before, joint = self.last_words, self.joint
        was_denied, is_denied = self.was_denied, self.settle()
        own = self.denied if is_denied else self.words
        are_colours = all(COLOURS & {*" ".join(some).split()} for some in (before, words))
        if before and was_denied == is_denied and (joint == "or" or (joint and are_colours)):
            del own[-len(before) :]
            words = [" ".join([*before, "and", *words])]
        own += words
        self.last_words = words

    def share(self, later: Draft) -> None:
        """Complete "the largest" by what follows in "and the smallest cell in the top row"."""
        self.kind, self.per, self.among = later.kind, later.per, later.among
        self.clauses += [one for one in later.clauses if one.follows_noun]
        self.exceptions += later.exceptions
        pick, other = self.picks[-1], later.picks[0]
        if pick.order or pick.ranks:
            pick.order = pick.order or other.order
            later.several = later.several and not other.order
            self.words = self.words or later.words
        elif any(one.order for one in self.clauses if isinstance(one.condition, Region)):
            later.several = False
        else:
            self.several = later.several

    def phrases(self, doubts: list[str]) -> list[Phrase]:
        """Return the finished phrases, and add to `doubts`."""
        doubts += self.doubts
        return [self._phrase(pick, doubts) for pick in self.picks]

    def _phrase(self, pick: Pick, doubts: list[str]) -> Phrase:
        order, ranks, count, clauses = pick.order, pick.ranks, pick.count, [*self.clauses]
        loose = [one for one in clauses if one.order]
        several = self.several
        if several is None:  # "the top row" and "all but the largest" have no noun
            several = not (order or ranks or loose) and bool(clauses or self.exceptions)
        several = several and not ranks and len(self.picks) == 1 and not (order and self.per)
        if not order and loose and (count or ranks or not several):
            places = [one for one in loose if not isinstance(one.condition, Degree | State)]
            order = (last := (places or loose)[-1]).order
            clauses.remove(last)
            ranks = tuple(map(abs, ranks))  # "the last on the right" is the rightmost
        conditions = [one.condition for one in clauses]
        lines = [one.name for one in conditions if isinstance(one, Line)] or [self.per]
        is_beside = any(isinstance(one, Comparison) for one in conditions)
        if ranks and not order and not is_beside:
            order = Order("y" if lines[0] == "column" else "x", -1)
            doubts += ["no order is named, so the count starts at the left"] * (not lines[0])
        if count and order and ranks in ((1,), (-1,)):  # "the last two"
            order, ranks = replace(order, sign=order.sign * ranks[0]), ()
        elif count and ranks:
            doubts += [f"the number {count} {IGNORED}"] * (count != len(ranks))
            count = 0
        if order and not ranks and not count and several:  # "the largest cells"
            is_place = order.measure in ("x", "y")
            name = "column" if order.measure == "x" else "row"
            conditions.append(Line(name, (-order.sign,)) if is_place else Degree(order))
            doubts += [f'no number is given, so "{order}" is a whole {name}'] * is_place
            order = None
        return Phrase(
            self.kind,
            tuple(dict.fromkeys(self.words)),
            tuple(dict.fromkeys(self.denied)),
            count > 1 or len(ranks) > 1 or (several and not count),
            count,
            order,
            ranks,
            tuple(dict.fromkeys(conditions)),
            tuple(self.exceptions),
            self.among,
            self.per,
            is_ranked=bool(pick.order or pick.ranks),
            text=self.text,
        )


def _are_places(*conditions: Condition) -> bool:
    return all(isinstance(one, Line | Region) for one in conditions)


def _denied(condition: Condition) -> Condition:
    return condition.condition if isinstance(condition, Not) else Not(condition)


def _exclude(first: Condition, second: Condition) -> bool:
    """Whether nothing can meet both, so that "and" means "or": "on the left and on the right"."""
    match first, second:
        case Either(), _:
            return _exclude(first.second, second)
        case Both(), Both():
            return _exclude(first.first, second.first)
        case Line(), Line():
            return first.name == second.name
        case Region(), Region():
            across = min(first.right, second.right) - max(first.left, second.left)
            return min(across, min(first.bottom, second.bottom) - max(first.top, second.top)) <= 0
        case State(), State():
            return {first.name, second.name} in _OPPOSITES
        case Degree(), Degree():
            return first != second and replace(first.order, sign=second.order.sign) == second.order
    return first == _denied(second)
