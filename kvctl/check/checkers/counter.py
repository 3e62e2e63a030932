"""The guarantees of a counter, as bounds on the sums that it returns.

A sum does not show single additions, but it must lie between two bounds:

    additions acknowledged before the read began  ≤  sum  ≤  additions begun before it ended,
                                                             without refused ones

A sum below the lower bound misses an addition; after convergence, that addition is lost. A sum
above the upper bound counts an addition twice, or one that was refused.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import accumulate

from kvctl.check.checkers.supersession import KeyAccount
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.operation import Operation
from kvctl.check.verdict import Finding


class RunningSum:
    """Sums of additions up to an index."""

    def __init__(self, additions: Iterable[tuple[int, int]]) -> None:
        ordered = sorted(additions)
        self._indices = [index for index, _ in ordered]
        self._sums = [0, *accumulate(amount for _, amount in ordered)]

    def before(self, index: int) -> int:
        """The sum of additions with a lower index."""
        return self._sums[bisect_left(self._indices, index)]


def check_totals(accounts: Iterable[KeyAccount]) -> list[Finding]:
    """Durability, refusals, recency and monotonic reads of counters."""
    lost, excess = Finding(Guarantee.DURABILITY), Finding(Guarantee.REFUSALS)
    stale, back = Finding(Guarantee.RECENCY), Finding(Guarantee.MONOTONIC_READS)
    for account in accounts:
        additions = [change.operation for change in account.changes]
        begun = RunningSum((one.invoked, one.value) for one in additions)
        acknowledged = RunningSum(
            (one.completed, one.value) for one in additions if one.completed is not None
        )
        for read in account.reads:
            assert read.completed is not None
            total = read.value or 0
            least, most = acknowledged.before(read.invoked), begun.before(read.completed)
            for finding in (stale, lost) if read.final and account.was_changed else (stale,):
                finding.looked_at += 1
                if total < least:
                    what = (
                        f"process {read.process} read {total} after increments totaling {least} "
                        "were acknowledged."
                    )
                    finding.add(account.key, what, read)
            excess.looked_at += 1
            if total > most:
                what = (
                    f"process {read.process} read {total}, but the increments total at most {most}."
                )
                excess.add(account.key, what, read)
        _check_order(back, account.key, account.reads)
    return [lost, excess, stale, back]


def _check_order(finding: Finding, key: str | None, reads: Sequence[Operation]) -> None:
    last: dict[int | str, Operation] = {}
    for read in reads:
        before = last.get(read.process)
        if before is not None:
            finding.looked_at += 1
            if (read.value or 0) < (before.value or 0):
                what = (
                    f"process {read.process} read {read.value or 0} after it had already read "
                    f"{before.value}."
                )
                finding.add(key, what, before, read)
        last[read.process] = read
