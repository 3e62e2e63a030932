"""Linearizability: is there an order of all operations on a key that one copy could have given?

If one operation was over before another began, it must come first in that order. Every answer must
be the one that a single copy would have given (Herlihy and Wing, 1990). The search is that of Wing
and Gong (1993) as Lowe improved it ("Testing for linearizability", 2017):

    a ├────────────┤            a and b can come first: nothing was over before they began
    b     ├────┤                after b, c can come next; after a and b, c and d
    c             ├─────┤
    d               ├───────┤

* A pair (operations taken, state) that was reached before is not searched again. The operations
  taken are all up to some number, and a few more, so a pair stays small in a long history.
* A read that fits is taken at once, and no alternative is tried, because it changes nothing.
* An operation whose end is unknown may take effect at any time, or never. If nobody ever read its
  change, it is left out.

Some histories need no search: see `zones_fit` in `models.register`.

Keys are independent of each other (locality), so each is searched by itself. In the worst case the
time grows with two to the number of operations under way at once; with few of those it grows with
the length. `states_max` bounds it.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from kvctl.check.checkers.supersession import KeyAccount
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.models.base import IMPOSSIBLE, Model
from kvctl.check.shrink import fewest
from kvctl.check.verdict import Finding

STATES_MAX = 1_000_000
"""Pairs of operations taken and state, over all keys: some 200 MB and half a minute."""
STATES_PER_PART = 20_000
"""The same for each try to make a counterexample smaller."""


class BudgetSpentError(Exception):
    """The search reached its limit of states without an answer."""


class Budget:
    """The number of states that may still be searched."""

    def __init__(self, states: int = STATES_MAX) -> None:
        self.left = states

    def spend(self) -> None:
        """Count one state. Raises `BudgetSpentError` if none is left."""
        self.left -= 1
        if self.left < 0:
            raise BudgetSpentError


class _Reached(NamedTuple):
    """The operations taken so far, and where that led."""

    first: int
    """All operations before this number are taken, and it is not."""
    others: int
    """Bit i: `first + i` is taken."""
    state: object

    def left(self, count: int) -> Iterator[int]:
        """The numbers of the operations that are not taken, of so many."""
        taken = self.others
        while True:
            lowest = ~taken & (taken + 1)
            number = self.first + lowest.bit_length() - 1
            if number >= count:
                return
            yield number
            taken |= lowest

    def after(self, number: int, state: object) -> _Reached:
        """With one more operation."""
        taken = self.others | 1 << (number - self.first)
        done = (~taken & (taken + 1)).bit_length() - 1
        return _Reached(self.first + done, taken >> done, state)


def is_linearizable(model: Model, operations: Sequence[Operation], budget: Budget) -> bool:
    """Whether one copy could have given all answers. Raises `BudgetSpentError`.

    `operations`: in the order in which they began.
    """
    operations = _relevant(model, operations)
    known = model.has_order(operations)
    if known is not None:
        return known
    model = model.informed_by(operations)
    waiting = [_Reached(0, 0, model.initial)]
    searched: set[_Reached] = set()
    while waiting:
        here = waiting.pop()
        if here in searched:
            continue
        budget.spend()
        searched.add(here)
        following: list[_Reached] = []
        first_end = float("inf")
        for number in here.left(len(operations)):
            one = operations[number]
            if one.invoked > first_end:
                break
            if one.completed is not None:
                first_end = min(first_end, one.completed)
            state = model.step(here.state, one)
            if state is IMPOSSIBLE:
                continue
            following.append(here.after(number, state))
            if model.is_read(one):
                following = following[-1:]
                break
        if first_end == float("inf"):
            return True  # the others may never have taken effect
        waiting += reversed(following)
    return False


def _relevant(model: Model, operations: Iterable[Operation]) -> list[Operation]:
    """Leave out refused operations, unanswered reads, and unknown changes that nobody read."""
    read: set[object] = {None}  # any read may show that of a change without a name
    for one in operations:
        if one.f == "cas":
            read.add(one.value[0])
        elif model.is_read(one) and one.outcome is Outcome.OK:
            read.update(model.shown(one))
    return [
        one
        for one in operations
        if one.outcome is Outcome.OK
        or (
            one.outcome is Outcome.INFO
            and not model.is_read(one)
            and model.change(one).name in read
        )
    ]


def check_linearizability(accounts: Iterable[KeyAccount], budget: Budget) -> Finding:
    """Keys for which there is no order, each with the few operations that show it."""
    finding = Finding(Guarantee.LINEARIZABILITY)
    for account in accounts:
        operations = tuple(account.operations)
        try:
            fits = is_linearizable(account.model, operations, budget)
        except BudgetSpentError:
            finding.gave_up = "the search for a valid order of operations reached its state limit"
            break
        finding.looked_at += sum(map(account.model.is_answered, operations))
        if not fits:
            shown = smallest(account.model, operations)
            steps = "; ".join(str(one) for one in shown)
            what = f"these operations cannot be linearized: {steps}."
            finding.add(account.key, what, *shown)
    return finding


# ------------------------------------------------------------------ counterexample


Operations = tuple[Operation, ...]


def smallest(model: Model, operations: Operations) -> Operations:
    """A few of the operations, which have no order either.

    Reads are left out first, then elements: the operations that added them, and their places in the
    reads that showed them. No single part of the result can be left out, though a smaller
    counterexample may exist.
    """

    def with_reads(kept: Sequence[Operation]) -> Operations:
        return tuple(one for one in operations if not model.is_read(one) or one in kept)

    reads = [one for one in operations if model.is_read(one)]
    shown = with_reads(fewest(reads, lambda kept: _is_refuted(model, with_reads(kept))))
    names = sorted(model.removable(shown), key=repr)
    if not names:
        return shown  # a counter, for example, has sums and no elements

    def with_elements(kept: Sequence[Hashable]) -> Operations:
        gone = frozenset(names).difference(kept)
        left = (model.without(one, gone) for one in shown)
        return tuple(one for one in left if one is not None)

    return with_elements(fewest(names, lambda kept: _is_refuted(model, with_elements(kept))))


def _is_refuted(model: Model, operations: Operations) -> bool:
    """Whether there is certainly no order; False if the budget is spent."""
    try:
        return not is_linearizable(model, operations, Budget(STATES_PER_PART))
    except BudgetSpentError:
        return False
