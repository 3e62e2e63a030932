"""The serializability checker for transactions that append to and read lists.

For example, these two transactions have no serial order:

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

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence, Set
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from kvctl.extensions.check.checkers.supersession import Subhistory
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.models.collection import AppendList
from kvctl.extensions.check.verdict import Finding

Graph = Mapping[int, set[int]]
"""A dependency graph that maps each transaction to the transactions that must follow it."""
_FIRST_BARRIER = 1 << 60
"""The first graph vertex that is not a transaction but the moment after a key's longest read."""


def check_serializability(history: History, subhistories: Sequence[Subhistory]) -> Finding:
    """Find lists with inconsistent contents. If there are none, look for a dependency cycle."""
    finding = Finding(Guarantee.SERIALIZABILITY)
    if not all(map(_reveals_order, subhistories)):
        finding.gave_up = "transaction order can be inferred only from lists of distinct elements"
        subhistories = list(
            filter(_reveals_order, subhistories)
        )  # These keys can still reveal a violation.
    if not subhistories:
        return finding
    steps: defaultdict[int, list[Operation]] = defaultdict(list)
    for op in history.operations:
        steps[_transaction_id(op)].append(op)
    committed = {
        txn_id for txn_id, operations in steps.items() if operations[0].outcome is Outcome.OK
    }
    finding.looked_at = len(committed)
    lists = {subhistory: _observed_appends(subhistory) for subhistory in subhistories}
    for subhistory, appends in lists.items():
        if conflicting := _find_inconsistent_reads(subhistory, appends) or _find_internal_anomaly(
            subhistory, appends
        ):
            txn_ids = dict.fromkeys(map(_transaction_id, conflicting))
            description = " and ".join(_format_transaction(steps[txn_id]) for txn_id in txn_ids)
            message = (
                f"no serial order explains the contents of key {subhistory.key} in {description}."
            )
            finding.add(subhistory.key, message, *conflicting)
    if finding.violations:
        return finding
    # An indeterminate transaction committed in full if any of its elements was read.
    committed.update(_transaction_id(op) for appends in lists.values() for op in appends)
    cycle = [op for op in find_cycle(_dependency_graph(lists, committed)) if op < _FIRST_BARRIER]
    if cycle:
        description = " -> ".join(_format_transaction(steps[txn_id]) for txn_id in cycle)
        involved = [op for txn_id in cycle for op in steps[txn_id]]
        finding.add(
            involved[0].key,
            f"these transactions form a dependency cycle: {description}.",
            *involved,
        )
    return finding


def _transaction_id(operation: Operation) -> int:
    """Return the ID of the operation's transaction. A standalone operation gets a negative ID."""
    return -1 - operation.invoked if operation.transaction is None else operation.transaction


def _format_transaction(steps: Sequence[Operation]) -> str:
    return f"({', '.join(f'{step.f} {step.key} {step.shown}' for step in steps)})"


def _reveals_order(subhistory: Subhistory) -> bool:
    """Return whether the key holds a list in which every appended element is unique."""
    return isinstance(subhistory.model, AppendList) and len(subhistory.by_element) == len(
        subhistory.changes
    )


def _length(read: Operation) -> int:
    return len(read.value or ())


def _longest_read(subhistory: Subhistory) -> Operation:
    return max(subhistory.reads, key=_length)


def _observed_appends(subhistory: Subhistory) -> list[Operation]:
    """Return the appends that the longest read observed, in list order and without duplicates."""
    elements = dict.fromkeys(
        subhistory.model.elements(_longest_read(subhistory)) if subhistory.reads else ()
    )
    return [
        subhistory.by_element[element].operation
        for element in elements
        if element in subhistory.by_element
    ]


def _find_inconsistent_reads(subhistory: Subhistory, appends: list[Operation]) -> list[Operation]:
    """Return the reads that show a list to be inconsistent.

    These are either two reads that disagree on the order, or one read that contains a duplicate or
    unknown element.
    """
    elements = tuple(op.value for op in appends)
    if any(_length(read) > len(elements) for read in subhistory.reads):
        return [_longest_read(subhistory)]
    for read in subhistory.reads:
        if subhistory.model.elements(read) != elements[: _length(read)]:
            return [_longest_read(subhistory), read]
    return []


def _find_internal_anomaly(subhistory: Subhistory, appends: list[Operation]) -> list[Operation]:
    """Return the operations that show a step to be out of order within its own transaction.

    In the list's order, a step must come directly after the transaction's previous append. It must
    not come after an append that the transaction made later.
    """
    last_by_length = [None, *appends]  # The last append of the list, indexed by list length.
    predecessors = {op.invoked: last_by_length[length] for length, op in enumerate(appends)}
    predecessors |= {read.invoked: last_by_length[_length(read)] for read in subhistory.reads}
    last_own: dict[int, Operation] = {}
    for step in subhistory.operations:
        txn_id = _transaction_id(step)
        if step.invoked in predecessors:
            last = predecessors[step.invoked]
            is_own = last is not None and _transaction_id(last) == txn_id
            if last_own.get(txn_id) is not (last if is_own else None):
                return [step] if step.f == "read" else [step, _longest_read(subhistory)]
        if step.f == "append":
            last_own[txn_id] = step
    return []


def _dependency_graph(lists: Mapping[Subhistory, list[Operation]], committed: Set[int]) -> Graph:
    """Build the graph from the observed appends of each key and the committed transactions."""
    graph: defaultdict[int, set[int]] = defaultdict(set)
    for key_number, (subhistory, appends) in enumerate(lists.items()):
        order = [*map(_transaction_id, appends)]
        observed = {append.value for append in appends}
        unobserved = committed & {
            _transaction_id(change.operation)
            for change in subhistory.changes
            if change.element not in observed
        }
        edges = [*pairwise(order)]
        last = {*order[-1:]}
        for read in subhistory.reads:
            reader, length = _transaction_id(read), _length(read)
            if length:
                edges.append((order[length - 1], reader))
            if length < len(order):
                edges.append((reader, order[length]))
            else:
                last.add(reader)
        # Unobserved appends follow the longest read, so a barrier vertex separates the two. One
        # transaction can be on both sides of the barrier, but two such transactions form a cycle.
        on_both_sides = sorted(unobserved & last)
        edges += [(txn, _FIRST_BARRIER + key_number) for txn in last.difference(on_both_sides)]
        edges += [(_FIRST_BARRIER + key_number, txn) for txn in unobserved]
        edges += [(txn, other) for txn in on_both_sides[:2] for other in unobserved]
        for earlier, later in edges:
            if earlier != later:
                graph[earlier].add(later)
    return graph


def find_cycle(graph: Graph) -> list[int]:
    """Return a short cycle in the graph, or [] if the graph is acyclic.

    The search picks one vertex that lies on a cycle, and returns the shortest cycle through it.
    """
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return _shortest_cycle(min(error.args[1]), graph)
    return []


def _shortest_cycle(start: int, graph: Graph) -> list[int]:
    """Return the shortest cycle through `start`, which must lie on a cycle."""
    came_from = {start: start}
    queue = deque([start])
    while True:
        vertex = queue.popleft()
        for successor in sorted(graph.get(vertex, ())):
            if successor == start:
                path = [vertex]
                while path[-1] != start:
                    path.append(came_from[path[-1]])
                return path[::-1]
            if successor not in came_from:
                came_from[successor] = vertex
                queue.append(successor)
