"""The serializability checker for transactions that append to and read lists.

    T1  append x 1, read y [1]      x is [1 2], so T1 precedes T2
    T2  append x 2, append y 1      T1 read T2's append, so T2 precedes T1

The longest read of a list reveals the order of its elements, which implies dependencies between
transactions. The writer of an element precedes the writer of the next. A reader follows the writer
of the last element that it saw, and precedes the writer of the next. If the dependencies form a
cycle, no serial order exists.

Each list is first checked in isolation: all its reads must agree on one order of elements, and the
steps of a transaction must be adjacent in that order.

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
"""A dependency graph that maps each transaction to the transactions that must follow it."""
_LATER = 1 << 60
"""The first graph vertex that is not a transaction but the moment after a key's longest read."""


def check_serializability(history: History, accounts: Sequence[KeyAccount]) -> Finding:
    """Find lists with inconsistent contents or, if there are none, a dependency cycle."""
    finding = Finding(Guarantee.SERIALIZABILITY)
    if not all(map(_shows_order, accounts)):
        finding.gave_up = "transaction order can be inferred only from lists of distinct elements"
        accounts = list(filter(_shows_order, accounts))  # These keys can still reveal a violation.
    if not accounts:
        return finding
    steps: defaultdict[int, list[Operation]] = defaultdict(list)
    for op in history.operations:
        steps[_transaction(op)].append(op)
    committed = {
        txn_id for txn_id, operations in steps.items() if operations[0].outcome is Outcome.OK
    }
    finding.looked_at = len(committed)
    lists = {subhistory: _appends_read(subhistory) for subhistory in accounts}
    for subhistory, appends in lists.items():
        if conflicting := _without_order(subhistory, appends) or _against_own_steps(
            subhistory, appends
        ):
            txn_ids = dict.fromkeys(map(_transaction, conflicting))
            description = " and ".join(_shown(steps[txn_id]) for txn_id in txn_ids)
            message = (
                f"no serial order explains the contents of key {subhistory.key} in {description}."
            )
            finding.add(subhistory.key, message, *conflicting)
    if finding.violations:
        return finding
    # An indeterminate transaction committed in full if any of its elements was read.
    committed.update(_transaction(op) for appends in lists.values() for op in appends)
    cycle = [op for op in shortest_circle(_order(lists, committed)) if op < _LATER]
    if cycle:
        description = " -> ".join(_shown(steps[txn_id]) for txn_id in cycle)
        involved = [op for txn_id in cycle for op in steps[txn_id]]
        finding.add(
            involved[0].key,
            f"these transactions form a dependency cycle: {description}.",
            *involved,
        )
    return finding


def _transaction(operation: Operation) -> int:
    """Return the ID of the operation's transaction. A standalone operation gets a negative ID."""
    return -1 - operation.invoked if operation.transaction is None else operation.transaction


def _shown(steps: Sequence[Operation]) -> str:
    return f"({', '.join(f'{step.f} {step.key} {step.shown}' for step in steps)})"


def _shows_order(account: KeyAccount) -> bool:
    """Return whether the key holds a list in which every appended element is unique."""
    return isinstance(account.model, AppendList) and len(account.by_name) == len(account.changes)


def _length(read: Operation) -> int:
    return len(read.value or ())


def _longest_read(account: KeyAccount) -> Operation:
    return max(account.reads, key=_length)


def _appends_read(account: KeyAccount) -> list[Operation]:
    """Return the appends that the longest read observed, in list order and without duplicates."""
    elements = dict.fromkeys(account.model.shown(_longest_read(account)) if account.reads else ())
    return [
        account.by_name[element].operation for element in elements if element in account.by_name
    ]


def _without_order(account: KeyAccount, appends: list[Operation]) -> list[Operation]:
    """Return two reads that disagree on the order, or one with a duplicate or unknown element."""
    elements = tuple(op.value for op in appends)
    if any(_length(read) > len(elements) for read in account.reads):
        return [_longest_read(account)]
    for read in account.reads:
        if account.model.shown(read) != elements[: _length(read)]:
            return [_longest_read(account), read]
    return []


def _against_own_steps(account: KeyAccount, appends: list[Operation]) -> list[Operation]:
    """Return the operations that show a step to be out of order within its own transaction.

    A step must directly follow its transaction's previous append, and must not follow a later one.
    """
    last_by_length = [None, *appends]  # The last append of the list, indexed by list length.
    predecessors = {op.invoked: last_by_length[length] for length, op in enumerate(appends)}
    predecessors |= {read.invoked: last_by_length[_length(read)] for read in account.reads}
    last_own: dict[int, Operation] = {}
    for step in account.operations:
        txn_id = _transaction(step)
        if step.invoked in predecessors:
            last = predecessors[step.invoked]
            is_own = last is not None and _transaction(last) == txn_id
            if last_own.get(txn_id) is not (last if is_own else None):
                return [step] if step.f == "read" else [step, _longest_read(account)]
        if step.f == "append":
            last_own[txn_id] = step
    return []


def _order(lists: Mapping[KeyAccount, list[Operation]], done: Set[int]) -> Graph:
    """Build the graph from the observed appends of each key and the committed transactions."""
    graph: defaultdict[int, set[int]] = defaultdict(set)
    for key_number, (subhistory, appends) in enumerate(lists.items()):
        order = [*map(_transaction, appends)]
        observed = {append.value for append in appends}
        unobserved = done & {
            _transaction(change.operation)
            for change in subhistory.changes
            if change.name not in observed
        }
        edges = [*pairwise(order)]
        last = {*order[-1:]}
        for read in subhistory.reads:
            reader, length = _transaction(read), _length(read)
            if length:
                edges.append((order[length - 1], reader))
            if length < len(order):
                edges.append((reader, order[length]))
            else:
                last.add(reader)
        # Unobserved appends follow the longest read, so a barrier vertex separates the two. One
        # transaction can be on both sides of the barrier, but two such transactions form a cycle.
        on_both_sides = sorted(unobserved & last)
        edges += [(txn, _LATER + key_number) for txn in last.difference(on_both_sides)]
        edges += [(_LATER + key_number, txn) for txn in unobserved]
        edges += [(txn, other) for txn in on_both_sides[:2] for other in unobserved]
        for earlier, later in edges:
            if earlier != later:
                graph[earlier].add(later)
    return graph


def shortest_circle(after: Graph) -> list[int]:
    """Return the shortest cycle through one vertex that lies on a cycle, or [] if acyclic."""
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        return _path(min(error.args[1]), after)
    return []


def _path(start: int, after: Graph) -> list[int]:
    """Return the shortest cycle through `start`, which must lie on a cycle."""
    came_from = {start: start}
    queue = deque([start])
    while True:
        vertex = queue.popleft()
        for successor in sorted(after.get(vertex, ())):
            if successor == start:
                path = [vertex]
                while path[-1] != start:
                    path.append(came_from[path[-1]])
                return path[::-1]
            if successor not in came_from:
                came_from[successor] = vertex
                queue.append(successor)
