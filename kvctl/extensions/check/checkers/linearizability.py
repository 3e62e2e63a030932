"""The linearizability checker.

The operations on a key are linearizable if they have a total order that respects real time and in
which every response is the one that an unreplicated store would have returned (Herlihy and Wing,
1990). The search is that of Wing and Gong (1993), with Lowe's improvements ("Testing for
linearizability", 2017):

    a ├────────────┤            a or b can come first: nothing completed before they began
    b     ├────┤                after b, c can come next; after a and b, c or d
    c             ├─────┤
    d               ├───────┤

* A configuration (linearized operations, model state) is visited only once. It stores the
  operations as a prefix plus a small bit set, so it stays small in a long history.
* A read that matches the state is linearized immediately, without trying alternatives, because it
  does not change the state.
* An indeterminate operation may take effect at any time after its invocation, or never. It is
  dropped if no read observed it. The search first tries it as early as possible, which is usually
  right. After that, it is only placed before an operation whose result it changes: otherwise,
  leaving it out reaches the same state and keeps it available for later.

Some histories need no search; see `check_zones` in `models.register`.

Linearizability is a local property, so each key is searched separately. The time is exponential in
the number of concurrent operations in the worst case, and grows only with the length of the history
when concurrency is low. `states_max` bounds the search.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from kvctl.extensions.check.checkers.supersession import Subhistory
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.models.base import IMPOSSIBLE, Model
from kvctl.extensions.check.shrink import minimize
from kvctl.extensions.check.verdict import Finding

STATES_MAX = 1_000_000
"""The default limit on configurations across all keys, which bounds memory and time."""
FREE_STATES_PER_OPERATION = 10
"""A key that is decided returns up to this many states per operation to the budget, so that only
difficult keys exhaust it, and the length of a run does not."""
GREEDY_STATES_PER_OPERATION = 2
"""The states per operation that the search visits before it prunes indeterminate operations."""
SHRINK_STATES_MAX = 20_000
"""The limit on configurations for each attempt to shrink a counterexample."""


class BudgetSpentError(Exception):
    """The search reached its state limit without a result."""


class SearchBudget:
    """The number of states that the search may still visit."""

    def __init__(self, states: int = STATES_MAX) -> None:
        self.remaining = states

    def spend(self) -> None:
        """Count one state. Raise `BudgetSpentError` if the budget is exhausted."""
        self.remaining -= 1
        if self.remaining < 0:
            raise BudgetSpentError


class _Configuration(NamedTuple):
    """A point in the search: the operations linearized so far and the resulting model state."""

    first: int
    """The position of the first operation that has not been linearized."""
    bits: int
    """A bit set in which bit i means that operation `first + i` has been linearized."""
    state: object

    def remaining(self, count: int) -> Iterator[int]:
        """Yield the positions below `count` of the operations that have not been linearized."""
        taken = self.bits
        while True:
            lowest = ~taken & (taken + 1)
            position = self.first + lowest.bit_length() - 1
            if position >= count:
                return
            yield position
            taken |= lowest

    def advance(self, position: int, state: object) -> _Configuration:
        """Return the configuration after linearizing the operation at `position`."""
        taken = self.bits | 1 << (position - self.first)
        prefix_length = (~taken & (taken + 1)).bit_length() - 1
        return _Configuration(self.first + prefix_length, taken >> prefix_length, state)


def is_linearizable(model: Model, operations: Sequence[Operation], budget: SearchBudget) -> bool:
    """Return whether `operations`, given in invocation order, are linearizable.

    Raise `BudgetSpentError` if the search exhausts `budget`.
    """
    operations = _drop_irrelevant(model, operations)
    decision = model.decide_without_search(operations)
    if decision is not None:
        return decision
    model = model.specialize(operations)
    # An entry that was reached by an indeterminate operation also has the configuration before it.
    stack: list[tuple[_Configuration, _Configuration | None]] = [
        (_Configuration(0, 0, model.initial), None)
    ]
    visited: set[_Configuration] = set()
    while stack:
        current, previous = stack.pop()
        if current in visited:
            continue
        budget.spend()
        visited.add(current)
        if len(visited) <= GREEDY_STATES_PER_OPERATION * len(operations):
            previous = None
        successors = []
        first_end = float("inf")
        for position in current.remaining(len(operations)):
            op = operations[position]
            if op.invoked > first_end:
                break
            if op.completed is not None:
                first_end = min(first_end, op.completed)
            state = model.step(current.state, op)
            if state is IMPOSSIBLE or (previous and model.step(previous.state, op) == state):
                continue
            successor = current.advance(position, state)
            successors.append((successor, current if op.completed is None else None))
            if model.is_read(op):
                successors = successors[-1:]
                break
        if first_end == float("inf"):
            return True  # The rest are indeterminate and may never have taken effect.
        stack += reversed(successors)
    return False


def _drop_irrelevant(model: Model, operations: Iterable[Operation]) -> list[Operation]:
    """Drop rejected operations, unsuccessful reads and unobserved indeterminate changes."""
    observed: set[object] = {None}  # Any read may reflect a change that adds no element.
    for op in operations:
        if op.f == "cas":
            observed.add(op.value[0])
        elif model.is_read(op) and op.outcome is Outcome.OK:
            observed.update(model.elements(op))
    return [
        op
        for op in operations
        if op.outcome is Outcome.OK
        or (
            op.outcome is Outcome.INFO
            and not model.is_read(op)
            and model.change(op).element in observed
        )
    ]


def check_linearizability(subhistories: Iterable[Subhistory], budget: SearchBudget) -> Finding:
    """Check each key for linearizability, and report a minimal counterexample if it fails."""
    finding = Finding(Guarantee.LINEARIZABILITY)
    for subhistory in subhistories:
        operations, available = tuple(subhistory.operations), budget.remaining
        for cas in subhistory.wrongly_failed:
            finding.add(subhistory.key, f"{cas} although it found the expected value.", cas)
        try:
            linearizable = is_linearizable(subhistory.model, operations, budget)
        except BudgetSpentError:
            finding.gave_up = "the search for a valid order of operations reached its state limit"
            break
        refund = FREE_STATES_PER_OPERATION * len(operations)
        budget.remaining = min(available, budget.remaining + refund)
        finding.looked_at += sum(map(subhistory.model.observes_state, operations))
        if not linearizable:
            counterexample = shrink_counterexample(subhistory.model, operations)
            steps = "; ".join(str(op) for op in counterexample)
            message = f"these operations cannot be linearized: {steps}."
            finding.add(subhistory.key, message, *counterexample)
    return finding


# ------------------------------------------------------------------ counterexamples


Operations = tuple[Operation, ...]


def shrink_counterexample(model: Model, operations: Operations) -> Operations:
    """Return a small subset of non-linearizable `operations` that is still not linearizable.

    Reads are removed first, then elements. Removing an element drops the operation that added it
    and deletes it from the results of reads. No single read or element can be removed from the
    result, although a smaller counterexample may exist.
    """

    def with_reads(kept: Sequence[Operation]) -> Operations:
        return tuple(op for op in operations if not model.is_read(op) or op in kept)

    reads = [op for op in operations if model.is_read(op)]
    reduced = with_reads(minimize(reads, lambda kept: _is_refuted(model, with_reads(kept))))
    elements = sorted(model.removable_elements(reduced), key=repr)
    if not elements:
        return reduced  # A counter, for example, has sums instead of elements.

    def with_elements(kept: Sequence[Hashable]) -> Operations:
        removed = model.with_dependents(reduced, frozenset(elements).difference(kept))
        remaining = (model.without_elements(op, removed) for op in reduced)
        return tuple(op for op in remaining if op is not None)

    return with_elements(minimize(elements, lambda kept: _is_refuted(model, with_elements(kept))))


def _is_refuted(model: Model, operations: Operations) -> bool:
    """Return True if the search proves `operations` non-linearizable within its budget."""
    try:
        return not is_linearizable(model, operations, SearchBudget(SHRINK_STATES_MAX))
    except BudgetSpentError:
        return False
