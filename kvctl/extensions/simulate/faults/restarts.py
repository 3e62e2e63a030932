"""Restarts and failovers of the Redis server, and the writes that a failover loses.

Both faults strike between two commands. The server has by then sent the reply to every command that
it has executed, so a request either gets its reply or is not executed.

Replication is asynchronous and in order, so a failover loses the most recent writes. A write is a
command, a transaction or a script that changed data. The replica catches up whenever no function is
running, and at each WAIT, so only later writes can be lost.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from kvctl.extensions.simulate.faults.kinds import Fault, Kind
from kvctl.extensions.simulate.faults.script_reloads import ScriptReloads
from kvctl.extensions.simulate.timeline.events import FAULT, Event
from kvctl.text.node_names import join_with_and
from kvctl.text.plural import pluralize

CITED_ROWS_MAX = 6

Undo = Callable[[], None]
"""Reverts one write, provided that all later writes have been reverted."""


class RestartableServer(Protocol):
    """What these faults need from a server."""

    def restart(self, loading_s: float) -> None:
        """Close all connections, drop the scripts, and reply with LOADING for a while."""

    def fail_over(self, read_only_s: float) -> None:
        """Drop the scripts, and make the open connections read-only until they close."""

    def recover(self) -> None:
        """Finish loading, and close the read-only connections."""


class _Write(NamedTuple):
    undo: Undo
    event: Event
    is_acknowledged: bool


class Restarts:
    """The restarts and failovers of one run."""

    def __init__(self, events: Sequence[Event], record: Callable[[str, str], Event]) -> None:
        """`events` is the run's timeline, to which `record` adds."""
        self.server: RestartableServer | None = None
        self.count = 0
        """The number of restarts and failovers so far."""
        self.can_lose_writes = False
        """Whether the server must provide an `Undo` for each write."""
        self.reloads = ScriptReloads()
        self._events, self._record = events, record
        self._writes: list[_Write] = []
        self._is_active = False

    @property
    def unreplicated(self) -> int:
        """The number of writes that a failover could lose now."""
        return len(self._writes)

    def begin(self, *, may_fail_over: bool) -> None:
        """Allow faults, at the start of `sim.run`."""
        self._is_active, self.can_lose_writes = True, may_fail_over

    def end(self) -> None:
        """Let the server recover and the replica catch up, at the end of `sim.run`."""
        self._is_active = self.can_lose_writes = False
        self.replicate()
        if self.server:
            self.server.recover()

    def replicate(self) -> None:
        """Let the replica catch up, so that the writes so far survive any failover."""
        self._writes.clear()

    def add_write(self, undo: Undo, event: Event, *, is_acknowledged: bool) -> None:
        """Note a write that the server has just executed."""
        self._writes.append(_Write(undo, event, is_acknowledged))

    def strike(self, fault: Fault) -> None:
        """Restart the server or fail over, unless the functions have ended."""
        if not (self._is_active and self.server):
            return
        self.count += 1
        if fault.kind is Kind.REDIS_RESTART:
            loading = f", and loads its data for {fault.seconds:g}s" if fault.seconds else ""
            self._record(FAULT, f"restart: Redis drops its connections and scripts{loading}")
            self.server.restart(fault.seconds)
        else:
            self._lose_writes(min(fault.writes, len(self._writes)))
            self.server.fail_over(fault.seconds)

    def _lose_writes(self, count: int) -> None:
        lost = [self._writes.pop() for _ in range(count)]
        for write in lost:
            write.undo()
            write.event.is_lost = True
        lost_events = {id(write.event) for write in lost}
        rows = [row for row, event in enumerate(self._events, 1) if id(event) in lost_events]
        for row in rows[:CITED_ROWS_MAX]:
            self._events[row - 1].is_essential = True
        self._record(FAULT, f"failover: {_describe_loss(lost, rows)}")


def _describe_loss(lost: Sequence[_Write], rows: Sequence[int]) -> str:
    if not rows:
        return "no writes lost"
    acknowledged = sum(write.is_acknowledged for write in lost)
    counts = {"acknowledged write": acknowledged, "unacknowledged write": len(lost) - acknowledged}
    amounts = [pluralize(count, noun) for noun, count in counts.items() if count]
    cited = list(map(str, rows[:CITED_ROWS_MAX]))
    if len(rows) > len(cited):
        cited.append(f"{len(rows) - len(cited):,} more")
    noun = "row" if len(rows) == 1 else "rows"
    return f"{join_with_and(amounts)} lost ({noun} {join_with_and(cited)})"
