"""Hedged reads (Dean and Barroso, "The Tail at Scale", CACM 2013).

A get that has waited `HEDGE_AFTER_S` is also sent to a second node in the same data center, once,
and the first success completes it. Both reads have the same options and run during the same call,
so either result is valid. Writes are never hedged, and neither is a traced read: its trace follows
one request ID, and is usually meant to explain the delay.

A failed hedge never fails the read, but uses up its only hedge. If the second node reports that the
value is too large for the read's share of the window, the read also gives up its first attempt, and
waits for room (`read_window`). It does the same to follow a redirect (`primary_search`).

Hedging must not add load to a cluster that is slow everywhere. A client that knows the topology
hedges only while another node is known to respond promptly (`slow_nodes`), and every client has a
budget.

If the hedge wins, the loop keeps waiting for the first node in the background. A node that never
responds therefore still becomes silent, which is what scans and linearizable keys rely on.
"""

from functools import partial

from msgspec.structs import replace

from kvctl.client.rejections import Rejection, classify
from kvctl.client.replies import ReplyHandler
from kvctl.client.request import OutrunAttempt, Pending, PendingGet, PendingRead
from kvctl.client.request_states import Event, State
from kvctl.client.routing import Readiness
from kvctl_node.protocol.client_messages import TRACED, ClientGet, Failed, GetDone

HEDGE_AFTER_S = 0.2
BUDGET_MAX = 256
"""The hedges that a client can save up, which is enough for all reads of a default batch."""
BUDGET_SHARE = 0.05
"""The hedges that a client earns with each request."""


class ReadHedger(ReplyHandler):
    """The part of `RequestLoop` that hedges reads."""

    _hedges: dict[Pending, PendingRead]
    """The hedge of each read that has one."""
    _budget = float(BUDGET_MAX)
    _budgeted_id = 0
    """The ID of the last request that `_budget` accounts for."""

    def _hedge_reads(self, now: float) -> None:
        """Hedge the overdue reads, and stop waiting for the hedges that are no longer needed."""
        for read in [read for read in self._hedges if read.done]:
            self.discard([self._hedges.pop(read)])
        earned = (self._last_id - self._budgeted_id) * BUDGET_SHARE
        self._budget = min(self._budget + earned, BUDGET_MAX)
        for read in self._overdue_reads(now):
            if self._budget >= 1 and read not in self._hedges:
                self._hedge(read, now)
        self._budgeted_id = self._last_id

    def _overdue_reads(self, now: float) -> list[PendingGet]:
        """Return the gets that have waited long enough, for a node that another may outpace."""
        router, cutoff = self.router, now - HEDGE_AFTER_S
        nodes = (
            router.connections if router.topology is None else self._detector.outpaced_nodes(now)
        )
        if not nodes or cutoff < self._detector.running_since:
            return []
        return [
            read
            for read in self._in_flight.values()
            if type(read) is PendingGet
            and read.node in nodes
            and read.started_at <= cutoff
            and read.is_movable
            and read.request.id < TRACED
        ]

    def _hedge(self, read: PendingGet, now: float) -> None:
        """Send a read to a second node, if there is a suitable one."""
        router, first = self.router, self.router.current_connection(read)
        if first is None or read in first.unsent:
            return
        second = router.choose(read, now, exclude=first, worst=Readiness.TO_CONNECT)
        if second is None or not router.share_dc(first.name, second.name):
            return
        assert isinstance(read.request, ClientGet)
        hedge = self._hedges[read] = self.send_read(read.request, second.name, now)
        hedge.on_done = partial(self._on_hedge_done, read)
        self._budget -= 1

    def _on_hedge_done(self, read: Pending, hedge: Pending) -> None:
        reply, second = hedge.reply, self.router.current_connection(hedge)
        if read.done or second is None:
            return
        if isinstance(reply, GetDone):
            first = None if self._dequeue(read) else read.node
            self._on_reply(
                second, read.request.id, replace(reply, id=read.request.id), hedge.finished_at
            )
            if first not in (None, second.name):
                self._in_flight[read.request.id] = _outrun_attempt(read)
        elif isinstance(reply, Failed) and read.state is State.ASSIGNED:
            match classify(reply):
                case Rejection.RECORD_TOO_LARGE:  # The first node would also reject the read.
                    self._dequeue(read)
                    self._reads.hold(read, reply.size_bytes)
                case Rejection.LACKS_PRIMARIES:  # The first node is probably one of them.
                    self._dequeue(read)
                    read.move(Event.NODE_CHOSEN, second.name)
                    self._primary_search().begin(read, reply, hedge.finished_at)


def _outrun_attempt(read: Pending) -> OutrunAttempt:
    """Return a request that takes over the wait for the current attempt of a completed read."""
    ends = read.attempt_ends
    attempt = OutrunAttempt(
        read.driver, read.request, read.key, read.started_at, ends, ends, via=read.node
    )
    attempt.move(Event.NODE_CHOSEN, read.node)
    return attempt
