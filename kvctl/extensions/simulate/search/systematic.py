"""The systematic search, which repeats a run without faults with one fault at each write in turn.

Random faults can miss a window of one request in a long function. SQLite's crash tests avoid that
in the same way, by failing each step in turn.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from typing import NamedTuple

from kvctl.extensions.simulate.faults.kinds import CRASH_AFTER_REQUEST_S, Action, Fault, Kind
from kvctl.extensions.simulate.faults.schedule import Schedule
from kvctl.extensions.simulate.faults.step_log import LoggedStep, StepLog
from kvctl.text.plural import pluralize

RANDOM_RUNS_PER_SYSTEMATIC_RUN = 2


class _Variant(NamedTuple):
    """What a run does to its write."""

    kind: Kind
    seconds: float = 0
    writes: int = 0

    def at(self, write: LoggedStep) -> Fault:
        return Fault(write.position, self.kind, self.seconds, writes=self.writes)


_CRASH = _Variant(Kind.APP_CRASH)
_DESCRIPTIONS = {
    _CRASH: "crashed at",
    _Variant(Kind.LOST_REPLY): "lost the reply to",
    _Variant(Kind.REDIS_RESTART): "restarted Redis after",
    _Variant(Kind.REDIS_FAILOVER, writes=1): "failed over after",
}
"""The variants that every write gets, and their words in the coverage line."""
_CRASH_AFTER = _Variant(Kind.APP_CRASH, CRASH_AFTER_REQUEST_S)
"""This leaves the same data as a crash at the next write, so it only gets the runs that are left.

It differs in what the function has done outside the store in between.
"""


class SystematicSearch:
    """The single faults to try, and a count of those that have struck."""

    def __init__(
        self, schedule: Schedule, log: StepLog, kinds: Collection[Kind], random_runs: int
    ) -> None:
        """`schedule` and `log` are those of a run without faults."""
        writes = _most_distinct_first(log.writes())
        self._write_count, self._random_runs = len(writes), random_runs
        self._variants = [variant for variant in _DESCRIPTIONS if variant.kind in kinds]
        self._struck: Counter[_Variant] = Counter()
        faults = [variant.at(write) for write in writes for variant in self._variants]
        self._runs_needed = len(faults) * RANDOM_RUNS_PER_SYSTEMATIC_RUN
        if Kind.APP_CRASH in kinds:
            faults += [_CRASH_AFTER.at(write) for write in writes]
        budget = random_runs // RANDOM_RUNS_PER_SYSTEMATIC_RUN
        self.schedules = [schedule.with_faults([fault]) for fault in faults[:budget]]

    def record(self, schedule: Schedule, log: StepLog) -> None:
        """Count the fault of one of `schedules`, unless its run made no write at that step."""
        (fault,) = schedule.faults
        step = log.steps.get(fault.position)
        if step and step.action is Action.WRITE:
            self._struck[_Variant(fault.kind, fault.seconds, fault.writes)] += 1

    def describe_coverage(self) -> str:
        """Return one line that says what the whole search has covered."""
        line = pluralize(self._random_runs, "random run")
        if not self._variants:
            return line
        if not self._write_count:
            return f"{line}; no function writes in the run without faults"
        line += "; " + ", ".join(map(self._describe, self._variants))
        if self._random_runs < self._runs_needed:
            line += f"; runs={self._runs_needed} would cover every write"
        return line

    def _describe(self, variant: _Variant) -> str:
        share = f"{self._struck[variant]} of {pluralize(self._write_count, 'write')}"
        after = self._struck[_CRASH_AFTER] if variant is _CRASH else 0
        return f"{_DESCRIPTIONS[variant]} {share}" + (f" (and just after {after})" if after else "")


def _most_distinct_first(writes: Sequence[LoggedStep]) -> list[LoggedStep]:
    """Sort writes so that a small budget is not spent on the iterations of one loop.

    The first write of each line and command comes first. Next are the writes that follow another
    line or command for the first time, because a crash there interrupts a new pair of writes. The
    rest follow, with the keys that have been written least often first.
    """
    seen: Counter[object] = Counter()
    previous: dict[int, object] = {}
    ranks = {}
    for write in writes:
        site = write.request.site
        call = site.location, site.command
        pair, keyed = (previous.get(site.thread), call), (*call, site.key)
        ranks[write.position] = seen[call] > 0, seen[pair] > 0, seen[keyed], seen[call]
        seen.update((call, pair, keyed))
        previous[site.thread] = call
    return sorted(writes, key=lambda write: ranks[write.position])
