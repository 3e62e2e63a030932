"""Serializability: is there an order of whole transactions that a single copy could have followed?

    T1  append x 1, read y [1]      x shows [1 2]: T1 comes before T2
    T2  append x 2, append y 1      T1 has read what T2 appended: T2 comes before T1

The longest read of a list shows the order of its elements. That gives an order of transactions: who
appended an element comes before who appended the next one; a reader comes after who appended the
last element that it saw, and before who appended the next one. If these go round in a circle, there
is no order of all transactions.

Before that, each list has to fit by itself: all its reads agree on one order of appended elements,
and the steps of a transaction follow each other in it.

Source: Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations",
2020.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence, Set
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from kvctl.check.checkers.supersession import KeyAccount
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.history import History
from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.models.collection import AppendList
from kvctl.check.verdict import Finding

Graph = Mapping[int, set[int]]
"""Transaction → those that come after it."""
_LATER = 1 << 60
"""From here on numbers stand for a moment, one of each key: that after its longest read."""


def check_serializability(history: History, accounts: Sequence[KeyAccount]) -> Finding:
    """Transactions for which there is no order: on one list by itself, or else in a circle."""
    finding = Finding(Guarantee.SERIALIZABILITY)
    if not all(map(_shows_order, accounts)):
        finding.gave_up = "transaction order can be inferred only from lists of distinct elements"
        accounts = list(filter(_shows_order, accounts))  # these can still show that there is none
    if not accounts:
        return finding
    steps: defaultdict[int, list[Operation]] = defaultdict(list)
    for one in history.operations:
        steps[_transaction(one)].append(one)
    done = {number for number, some in steps.items() if some[0].outcome is Outcome.OK}
    finding.looked_at = len(done)
    lists = {account: _appends_read(account) for account in accounts}
    for account, appends in lists.items():
        if misfits := _without_order(account, appends) or _against_own_steps(account, appends):
            numbers = dict.fromkeys(map(_transaction, misfits))
            told = " and ".join(_shown(steps[number]) for number in numbers)
            what = f"no serial order explains the contents of key {account.key} in {told}."
            finding.add(account.key, what, *misfits)
    if finding.violations:
        return finding
    # A transaction without an answer was done as a whole if one of its elements was read.
    done.update(_transaction(one) for appends in lists.values() for one in appends)
    circle = [one for one in shortest_circle(_order(lists, done)) if one < _LATER]
    if circle:
        told = " -> ".join(_shown(steps[number]) for number in circle)
        shown = [one for number in circle for one in steps[number]]
        finding.add(shown[0].key, f"these transactions form a dependency cycle: {told}.", *shown)
    return finding


def _transaction(operation: Operation) -> int:
    """A number for the transaction. One with a single step has only its own operation."""
    return -1 - operation.invoked if operation.transaction is None else operation.transaction


def _shown(steps: Sequence[Operation]) -> str:
    return f"({', '.join(f'{one.f} {one.key} {one.shown}' for one in steps)})"


def _shows_order(account: KeyAccount) -> bool:
    """Whether it is a list, and each element names its append."""
    return isinstance(account.model, AppendList) and len(account.by_name) == len(account.changes)


def _length(read: Operation) -> int:
    return len(read.value or ())


def _longest_read(account: KeyAccount) -> Operation:
    return max(account.reads, key=_length)


def _appends_read(account: KeyAccount) -> list[Operation]:
    """In the order of the longest read, each once."""
    elements = dict.fromkeys(account.model.shown(_longest_read(account)) if account.reads else ())
    return [account.by_name[one].operation for one in elements if one in account.by_name]


def _without_order(account: KeyAccount, appends: list[Operation]) -> list[Operation]:
    """Reads that contradict each other, or one that has an element twice or from no append."""
    elements = tuple(one.value for one in appends)
    if any(_length(read) > len(elements) for read in account.reads):
        return [_longest_read(account)]
    for read in account.reads:
        if account.model.shown(read) != elements[: _length(read)]:
            return [_longest_read(account), read]
    return []


def _against_own_steps(account: KeyAccount, appends: list[Operation]) -> list[Operation]:
    """A step that does not follow its transaction's last append, or follows a later one."""
    ends = [None, *appends]  # the last append of the list, by its length
    found = {one.invoked: ends[length] for length, one in enumerate(appends)}
    found |= {read.invoked: ends[_length(read)] for read in account.reads}
    own: dict[int, Operation] = {}
    for step in account.operations:
        number = _transaction(step)
        if step.invoked in found:
            last = found[step.invoked]
            is_own = last is not None and _transaction(last) == number
            if own.get(number) is not (last if is_own else None):
                return [step] if step.f == "read" else [step, _longest_read(account)]
        if step.f == "append":
            own[number] = step
    return []


def _order(lists: Mapping[KeyAccount, list[Operation]], done: Set[int]) -> Graph:
    """`lists`: the appends that were read of each; `done`: the transactions that took effect."""
    after: defaultdict[int, set[int]] = defaultdict(set)
    for place, (account, appends) in enumerate(lists.items()):
        order = [*map(_transaction, appends)]
        shown = {one.value for one in appends}
        unread = done & {
            _transaction(one.operation) for one in account.changes if one.name not in shown
        }
        pairs = [*pairwise(order)]
        last = {*order[-1:]}
        for read in account.reads:
            reader, length = _transaction(read), _length(read)
            if length:
                pairs.append((order[length - 1], reader))
            if length < len(order):
                pairs.append((reader, order[length]))
            else:
                last.add(reader)
        # What nobody has read came after the longest read, and so after a moment that follows it. A
        # transaction can stand on both sides of that moment; two of those have no order.
        on_both = sorted(unread & last)
        pairs += [(one, _LATER + place) for one in last.difference(on_both)]
        pairs += [(_LATER + place, one) for one in unread]
        pairs += [(one, other) for one in on_both[:2] for other in unread]
        for one, other in pairs:
            if one != other:
                after[one].add(other)
    return after


def shortest_circle(after: Graph) -> list[int]:
    """A circle in the order, the shortest through one of its members; [] if there is none."""
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        return _path(min(error.args[1]), after)
    return []


def _path(start: int, after: Graph) -> list[int]:
    """The shortest way from a member of a circle back to itself."""
    came_from = {start: start}
    ahead = deque([start])
    while True:
        one = ahead.popleft()
        for other in sorted(after.get(one, ())):
            if other == start:
                path = [one]
                while path[-1] != start:
                    path.append(came_from[path[-1]])
                return path[::-1]
            if other not in came_from:
                came_from[other] = one
                ahead.append(other)
