"""The search for a coordinator that reaches a quorum of a key's primary replicas.

A node that could serve a request only with the help of fallback nodes redirects it, and names the
quorums that it lacks (`kvctl_node.coordinator.primary_preference`). The client must not try the
other nodes with the request itself: a write that is sent to a paused node has an unknown outcome.
It asks each node which peers it reaches, and ranks those that respond:

1. The fewer primaries a node lacks, the better.
2. Among equals, the order of the preference list decides. Even without a quorum, the reads and
   writes of a key therefore meet on one node.

If the best node lacks no primary, the request keeps `needs_primaries`, so that the node checks
that again. Otherwise, the request drops the flag, and fallback nodes complete its quorum.

A slow client's search lasts for a round trip. If its timeout leaves no time for that, a read drops
the flag, and is marked as possibly stale. A write fails instead, because later reads might go to a
quorum of primaries that lacks it.

The reports describe nodes, so all keys share them. Silence is a report too. If no other node
reaches the silent one, it also becomes the last resort for other requests (`routing`). A busy
client renews the reports before they expire, so only its first requests wait for silence.

A redirected write waits while an earlier one of its key is in flight elsewhere (`write_order`), and
follows it if that takes too long.

The search also finds the node that retries an unfinished write (see `dispatch`). It then asks only
the replicas that stayed silent, and accepts only one that lacks no primary. If those replicas are
paused, or cut off from each other, the write is not sent again. The search waits for none of them
if too few of the primary replicas are running to form a quorum.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import NamedTuple

from kvctl.client.attempts import AttemptOutcome
from kvctl.client.outcome import Ending
from kvctl.client.reachability import ask_reachable, read_answer
from kvctl.client.request import Pending
from kvctl.client.request_states import Event
from kvctl.client.topology_refresh import RefreshLoop
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientPut, Failed, PutDone
from kvctl_node.protocol.primary_quorums import PrimaryQuorum, count_shortfall

WAIT_S = 0.5
"""How long to wait for a report, in addition to the node's last round trip."""
SILENT_WAIT_S = 0.05
"""How long to wait for a node that did not respond the last time."""
LIFETIME_S = 1.0
"""How long a report is used, which matches the default interval between the nodes' probes."""
WAIT_SHARE = 0.25
"""The fraction of its remaining time that a request spends on the search, unless it is slow."""
LEFT_MIN_S = 0.1
"""The time that a request has left after the search, however short its timeout is."""
SEARCH_ROUND_TRIPS = 1.5
"""The length of a slow client's search, if its timeout allows."""
ROUND_TRIP_MARGIN = 1.1
"""The factor by which a round trip may exceed that of the redirect."""


@dataclass
class _Report:
    """What the client knows about one node. Times are monotonic seconds."""

    reachable: frozenset[str] = frozenset()
    """The nodes that it can coordinate with, including itself. Empty if it cannot coordinate."""
    is_disk_full: bool = False
    is_silent: bool = False
    is_down: bool = False
    """Whether the latest check that ended got no connection. A silent node may serve its peers."""
    as_of: float = -inf
    """The start of the latest check that was answered or is overdue."""
    asked_at: float = -inf
    """The start of the latest check."""
    round_trip_s: float = 0.0


class _Search(NamedTuple):
    """The search on behalf of one redirected request or unfinished write."""

    quorums: Sequence[PrimaryQuorum]
    redirector: str
    began_at: float
    ends_at: float
    delay_s: float
    """How long the redirect took. A report may take as long."""
    silent: Sequence[str] = ()
    """For an unfinished write, the only nodes to ask."""

    @property
    def primaries(self) -> list[str]:
        return [replica for quorum in self.quorums for replica in quorum.replicas]


class PrimarySearch:
    """The reports that one client has collected, and the requests that are waiting for them."""

    def __init__(
        self,
        loop: RefreshLoop,
        assign: Callable[[Pending, float], None],
        fail: Callable[[Pending, Ending, float], None],
    ) -> None:
        """`assign` starts the next attempt of a request, and `fail` ends the request."""
        self._loop, self._assign, self._fail = loop, assign, fail
        self._reports: dict[str, _Report] = {}
        self._running_since = -inf
        self.waiting: dict[Pending, _Search] = {}

    def begin(self, pending: Pending, redirect: Failed, now: float) -> None:
        """Take over a request that its node has redirected. `advance` sends it on."""
        assert pending.node is not None
        delay_s = now - max(pending.started_at, pending.attempt_began)
        ends_at = now + _search_time_s(pending.deadline - now, delay_s)
        quorums = redirect.primary_quorums
        self.waiting[pending] = _Search(quorums, pending.node, now, ends_at, delay_s)
        pending.record_attempt(AttemptOutcome.LACKED_PRIMARIES, reply=redirect)
        pending.move(Event.LACKED_PRIMARIES)

    def begin_finishing(self, pending: Pending, reply: Failed | PutDone, now: float) -> None:
        """Take over an unfinished write. `advance` retries it, or ends it if no node can."""
        # The round trip is unknown, but `reply` would have come too late if it were much longer.
        self.waiting[pending] = _Search(
            reply.primary_quorums, reply.coordinator, now, pending.deadline, WAIT_S, reply.silent
        )

    def advance(self, now: float, running_since: float) -> None:
        """Send on each request whose coordinator is known, and ask the nodes as needed.

        `running_since` is the time since which the client has been running without a pause.
        """
        self._running_since = running_since
        for pending, search in list(self.waiting.items()):
            if pending.done or pending.reply is not None:
                del self.waiting[pending]
                continue
            reports = self._collect_reports(search, now)
            find = self._find_finishers if search.silent else self._find_route
            is_overdue = pending.writes and not search.silent and now >= search.ends_at
            if is_overdue and _is_cut_short(search, reports):
                del self.waiting[pending]
                self._fail(pending, _out_of_time(pending), now)
            elif find(pending, search, reports, now):
                del self.waiting[pending]
                self._assign(pending, now)

    def _collect_reports(self, search: _Search, now: float) -> dict[str, _Report]:
        """Return the reports that are recent enough for a search."""
        reports: dict[str, _Report] = {}
        for node in self._eligible_nodes(search):
            report = self._poll(node, now, search.delay_s)
            if report.as_of >= search.began_at - LIFETIME_S - report.round_trip_s:
                reports[node] = report
        return reports

    def _find_route(
        self, pending: Pending, search: _Search, reports: dict[str, _Report], now: float
    ) -> bool:
        """Give the request its route. Return False if it must keep waiting."""
        nodes = self._eligible_nodes(search)
        ranked = self._rank(pending, search, reports)
        shortfall, best = ranked[0]
        route = tuple(node for _, node in ranked)
        earlier = self._loop.router.write_order.rerouted_to(pending)
        if now < search.ends_at:
            is_complete = len(reports) == len(nodes)
            if not (is_complete or (not shortfall and _is_confirmed(best, search, reports))):
                return False
            if earlier not in (None, best) or self._loop.router.write_order.must_wait(pending):
                return False
        if shortfall or earlier not in (None, best):
            pending.accept_fallbacks()
        if earlier is not None:
            route = (earlier, *route)
        # A rejected delete must not go on to a silent node, where its outcome would be unknown.
        may_be_rejected = _is_plain_delete(pending) and (
            shortfall or {*route}.isdisjoint(search.primaries)
        )
        pending.attempts = pending.attempts.with_route(
            route,
            searched_s=now - search.began_at,
            rules_out=[node for node in nodes if may_be_rejected and node not in route],
        )
        return True

    def _find_finishers(
        self, pending: Pending, search: _Search, reports: dict[str, _Report], now: float
    ) -> bool:
        """Route an unfinished write to the silent replicas that reach a quorum, if there are any.

        Return False if it must keep waiting.
        """
        route = [node for shortfall, node in self._rank(pending, search, reports) if not shortfall]
        down = {node for node, report in reports.items() if report.is_down}
        is_futile = count_shortfall(
            search.quorums, {*search.primaries} - down - {search.redirector}
        )
        is_complete = is_futile or len(reports) == len(self._eligible_nodes(search))
        if not (is_complete or (route and _is_confirmed(route[0], search, reports))):
            return False
        earlier = self._loop.router.write_order.rerouted_to(pending)
        route.sort(key=lambda node: node != earlier)
        pending.attempts = pending.attempts.with_route(tuple(route), now - search.began_at, ())
        return True

    def _eligible_nodes(self, search: _Search) -> list[str]:
        """Return the nodes to ask: usually all, or those of the quorums' only data center."""
        router = self._loop.router
        if search.silent:
            return [node for node in search.silent if node in router.connections]
        dcs = {quorum.dc for quorum in search.quorums}
        if len(dcs) > 1 or dcs == {""}:
            return list(router.connections)
        return [node for node in router.connections if router.share_dc(node, search.redirector)]

    def _rank(
        self, pending: Pending, search: _Search, reports: dict[str, _Report]
    ) -> list[tuple[int, str]]:
        """Return the possible coordinators, best first, with the primaries that each one lacks."""
        router, primaries = self._loop.router, search.primaries
        unusable = {
            node for node, report in reports.items() if report.is_disk_full and pending.writes
        }
        excluded = {*unusable, *pending.attempts.avoided, *pending.attempts.redirected}
        shortfalls = {
            node: count_shortfall(search.quorums, report.reachable - unusable)
            for node, report in reports.items()
            if report.reachable and node not in excluded and router.connections[node].healthy
        }
        shortfalls.setdefault(search.redirector, count_shortfall(search.quorums, ()))
        for node in pending.attempts.nodes(AttemptOutcome.LACKED_PRIMARIES):
            if node in shortfalls:  # A redirect is newer than any report.
                shortfalls[node] = max(shortfalls[node], 1)

        def rank(node: str) -> tuple[int, bool, bool, int, str]:
            position = primaries.index(node) if node in primaries else len(primaries)
            is_slow = node in router.detours.slow_nodes
            return shortfalls[node], router.is_remote(node), is_slow, position, node

        return [(shortfalls[node], node) for node in sorted(shortfalls, key=rank)]

    def _poll(self, node: str, now: float, delay_s: float) -> _Report:
        """Return a node's report, and ask for a new one if half of its lifetime has passed."""
        report = self._reports.setdefault(node, _Report())
        if report.as_of < report.asked_at:
            connection = self._loop.router.connections[node]
            is_silent = report.is_silent or connection.silent
            wait_s = SILENT_WAIT_S if is_silent else WAIT_S + report.round_trip_s
            if now < report.asked_at + wait_s + delay_s:
                return report
            report.reachable, report.is_silent, report.as_of = frozenset(), True, report.asked_at
            if not any(node in other.reachable for other in self._reports.values()):
                connection.on_timeout(report.asked_at)
        if now >= report.asked_at + LIFETIME_S / 2:
            report.asked_at = now
            ask_reachable(self._loop, node, now, partial(self._on_report, report))
        return report

    def _on_report(self, report: _Report, check: Pending) -> None:
        report.is_down = isinstance(check.failure, ClusterUnreachableError)
        if (answer := read_answer(check)) is not None:
            report.reachable, report.is_silent = answer.reachable, False
            report.is_disk_full = answer.is_disk_full
            if check.started_at >= self._running_since:
                report.round_trip_s = check.finished_at - check.started_at
        elif check.started_at > report.as_of:
            report.reachable, report.is_silent = frozenset(), True
        report.as_of = max(report.as_of, check.started_at)


def _search_time_s(left_s: float, round_trip_s: float) -> float:
    """Return how long a search may take, if its request has `left_s` until its deadline."""
    usual_s = min(WAIT_SHARE * left_s, left_s - LEFT_MIN_S)
    affordable_s = left_s - ROUND_TRIP_MARGIN * round_trip_s
    return max(usual_s, min(SEARCH_ROUND_TRIPS * round_trip_s, affordable_s))


def _is_cut_short(search: _Search, reports: dict[str, _Report]) -> bool:
    """Return whether a search has ended too early to rule out a quorum of primaries.

    It has not if the redirector, which is known to be running, has had time to report.
    """
    had_round_trip = search.ends_at - search.began_at >= ROUND_TRIP_MARGIN * search.delay_s
    if had_round_trip or search.redirector in reports:
        return False
    unheard = {*search.primaries} - reports.keys() - {search.redirector}
    running = {node for node, report in reports.items() if report.reachable}
    return bool(unheard) and not count_shortfall(search.quorums, unheard | running)


def _out_of_time(pending: Pending) -> Failed:
    redirect = pending.attempts[-1].reply
    assert isinstance(redirect, Failed)
    message = f"{redirect.message}; no time is left to find a node that reaches more"
    hint = "retry with a longer timeout"
    return Failed(pending.request.id, FailureKind.UNAVAILABLE, message, hint)


def _is_plain_delete(pending: Pending) -> bool:
    request = pending.request
    return pending.overwrites and isinstance(request, ClientPut) and request.value is None


def _is_confirmed(node: str, search: _Search, reports: dict[str, _Report]) -> bool:
    """Return whether `node` is a primary, and enough of those that it reaches have reported too."""
    confirmed = {
        name for name, report in reports.items() if report.reachable and not report.is_disk_full
    }
    reached = reports[node].reachable & confirmed
    return node in search.primaries and not count_shortfall(search.quorums, reached)
