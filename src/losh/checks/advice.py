"""Turn a refusal of the stage check into `-S` options that are known to pass it."""

import io
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any

from losh.core.configuration import check_params, read_yaml
from losh.core.dotted import ABSENT, as_options, value_at, with_values
from losh.core.params import Params
from losh.core.params.risks import risks
from losh.core.runtime.layout import PARAMS
from losh.core.stage.recovery_hints import uncommitted_values
from losh.errors import Settings, UserError

_MOST_TRIES = 40
_MOST_TYPED = 12
"""More changed keys are another recipe, of which no single one should be taken back."""


@contextmanager
def advising(require: Callable[[Params], object]) -> Iterator[None]:
    """Add to a UserError of the block all the settings with which params.yaml would run.

    Args:
        require: raises a UserError for parameters that cannot run, and writes no output.
    """
    try:
        yield
    except UserError as error:
        values = read_yaml(PARAMS)
        search = _Search(values, uncommitted_values("HEAD"), require)
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            found = search.mend(error, {})
            # A full disk, say, is no fault of the parameters that its message names.
            if not (found and (error.fixes or search.fault({}))):
                raise
            found = search.without_risks(found)
        # DVC adds a key only after a plus sign.
        options = {f"++{k}" if value_at(values, k) is ABSENT else k: x for k, x in found.items()}
        advice = f"It runs if you add `{as_options(options)}`"
        if lost := sorted(found.keys() & search.typed):
            advice += f", which replaces your {' and '.join(lost)}"
        raise UserError(str(error), advice, found) from None


class _Search:
    """Follows the `fixes` of one error after another, depth first.

    Args:
        before: each key that the user has changed -> its committed value.
    """

    def __init__(
        self, values: dict[str, Any], before: Settings, require: Callable[[Params], object]
    ) -> None:
        self.values, self.require = values, require
        self.typed = before if len(before) <= _MOST_TYPED else {}
        self._faults: dict[str, UserError | None] = {}

    def mend(self, error: UserError, taken: Settings) -> Settings | None:
        """Return `taken` with all further settings that are needed; None if none were found.

        Of several ways, the one that replaces the fewest of the user's changes is taken.
        """
        now, ways = with_values(self.values, taken), []
        fixes = [*error.fixes, *self._ways_back(error)]
        fixes = [{k: x for k, x in fix.items() if value_at(now, k) != x} for fix in fixes]
        for fix in sorted(filter(None, fixes), key=self._replaced):
            is_undoing = any(_undoes(taken.get(key, ABSENT), value) for key, value in fix.items())
            if is_undoing or len(self._faults) > _MOST_TRIES:
                continue
            if (fault := self.fault(taken | fix)) is None:
                ways.append(taken | fix)
            elif fault.what != error.what and (found := self.mend(fault, taken | fix)):
                ways.append(found)
            if ways and self._replaced(ways[-1]) == self._replaced(taken):
                break
        return min(ways, key=lambda way: (self._replaced(way), len(way)), default=None)

    def _replaced(self, settings: Settings) -> int:
        return len(settings.keys() & self.typed)

    def _ways_back(self, error: UserError) -> Iterator[Settings]:
        """Yield the user's changes undone, if the error may be about them."""
        words = set(re.findall(r"[\w./-]*\w", error.what))
        for key, old in self.typed.items():
            is_named = words & {key, key.rpartition(".")[2], str(value_at(self.values, key))}
            if old is not ABSENT and not isinstance(old, dict) and (is_named or error.fixes):
                yield {key: old}

    def fault(self, settings: Settings) -> UserError | None:
        """Return the first error with these further settings; None if they run."""
        if (name := as_options(settings)) not in self._faults:
            try:
                self.require(check_params(with_values(self.values, settings)))
                self._faults[name] = None
            except UserError as error:
                self._faults[name] = error
        return self._faults[name]

    def without_risks(self, settings: Settings) -> Settings:
        """Add what avoids each of the `risks`, unless the user has set that key."""
        for _, fix in risks(check_params(with_values(self.values, settings))):
            if fix.keys().isdisjoint(self.typed) and not self.fault(settings | fix):
                settings = settings | fix
        return settings


def _undoes(advised: Any, value: Any) -> bool:
    """Whether a value takes back an advised one, which could go on for ever. A list may grow."""
    if isinstance(advised, list) and isinstance(value, list):
        return value[: len(advised)] != advised
    return advised is not ABSENT
