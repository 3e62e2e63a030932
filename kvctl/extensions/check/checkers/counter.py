"""Checks for counters, expressed as bounds on the sum that a read returns.

A sum does not reveal individual increments, but it must lie between two bounds:

    increments acknowledged    ≤  sum  ≤  increments invoked before the read completed,
    before the read began                 excluding rejected ones

A sum below the lower bound is missing an increment; after convergence, that increment is lost. A
sum above the upper bound includes a rejected increment or counts an increment twice.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import accumulate

from kvctl.extensions.check.checkers.supersession import Subhistory
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.operation import Operation, describe_key_and_time
from kvctl.extensions.check.verdict import Finding


class RunningSum:
    """Prefix sums of increments, built from (history index, amount) pairs."""

    def __init__(self, additions: Iterable[tuple[int, int]]) -> None:
        ordered = sorted(additions)
        self._indices = [index for index, _ in ordered]
        self._sums = [0, *accumulate(amount for _, amount in ordered)]

    def before(self, index: int) -> int:
        """Return the sum of the increments that precede `index` in the history."""
        return self._sums[bisect_left(self._indices, index)]


def check_counters(subhistories: Iterable[Subhistory]) -> list[Finding]:
    """Check counters for durability, rejected writes, recency and monotonic reads."""
    lost, excess = Finding(Guarantee.DURABILITY), Finding(Guarantee.REFUSALS)
    stale, monotonic = Finding(Guarantee.RECENCY), Finding(Guarantee.MONOTONIC_READS)
    for subhistory in subhistories:
        increments = [change.operation for change in subhistory.changes]
        invoked = RunningSum((op.invoked, op.value) for op in increments)
        acknowledged = RunningSum(
            (op.completed, op.value) for op in increments if op.completed is not None
        )
        for read in subhistory.reads:
            assert read.completed is not None
            total = read.value or 0
            lower, upper = acknowledged.before(read.invoked), invoked.before(read.completed)
            for finding in (
                (stale, lost) if read.final and subhistory.has_acknowledged_change else (stale,)
            ):
                finding.looked_at += 1
                if total < lower:
                    message = (
                        f"process {read.process} read {total}{describe_key_and_time(read)} after "
                        f"increments totaling {lower} were acknowledged."
                    )
                    finding.add(subhistory.key, message, read)
            excess.looked_at += 1
            if total > upper:
                message = (
                    f"process {read.process} read {total}, but the increments total at most "
                    f"{upper}."
                )
                excess.add(subhistory.key, message, read)
        _check_monotonic(monotonic, subhistory.key, subhistory.reads)
    return [lost, excess, stale, monotonic]


def _check_monotonic(finding: Finding, key: str | None, reads: Sequence[Operation]) -> None:
    last: dict[int | str, Operation] = {}
    for read in reads:
        previous = last.get(read.process)
        if previous is not None:
            finding.looked_at += 1
            if (read.value or 0) < (previous.value or 0):
                message = (
                    f"process {read.process} read {read.value or 0} after it had already read "
                    f"{previous.value}."
                )
                finding.add(key, message, previous, read)
        last[read.process] = read
