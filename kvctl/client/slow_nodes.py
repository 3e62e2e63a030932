"""Detection of a node that keeps requests waiting while the other nodes respond promptly.

One long wait alone proves little. The whole machine may be slow, or the request may be waiting
for a replica that every coordinator would need. The detector therefore runs a *comparison*: it
sends the same health check to the suspect and to other replicas of the check's key. A health check
is a quorum read of an absent key, so only a node that can coordinate passes it.

    0 s     A request is sent to n2.
    0.1 s   It is unanswered, so n2 and two of its peers get a health check.
    0.2 s   A peer has passed promptly, n2 has not, and the request is still unanswered: n2 is slow.

The request is the oldest that the node owes. A node that is working through a long queue keeps
answering its oldest request, so it gets no checks and does not count as slow. A request that is
canceled, times out or is rejected is no such progress: it starts a comparison at the next sweep,
and counts as unanswered. Otherwise, an impatient caller would never give the detector time.

The suspect gets checks in several of its replica sets, and needs to pass only one. During a network
partition, every node can lose the quorum for some of its keys. A detour around such a node would
not help, and would move keys across the partition, which leaves siblings.

Comparisons continue while a node is slow, and the first check that it passes in time ends that
state. So does a lack of evidence for `VERDICT_LIFETIME_S`, as when the other nodes become slow too.

**Time for which the client was not running is no evidence, for or against a node.** It does not age
a verdict, and a response that arrived during it may have taken any time. A client that idles
between requests starts a comparison with each call, and a node that has recovered usually passes
before the call returns. A gap discards a running comparison, because the node may have been
suspended along with the client. The exception is a comparison whose request has failed, since a
blocking caller that gives up early is never running when the result is due.

All of this runs in the sweep, every 0.05 s, and costs nothing per request. `routing` compares slow
and outpaced nodes with the other states of a node.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import count, islice
from math import inf
from typing import Protocol

from msgspec.structs import replace

from kvctl.client.connection import ConnectionState
from kvctl.client.request import Pending, PendingRead
from kvctl.client.routing import Router
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.client_messages import HEALTH_CHECK_PREFIX, ClientGet, ClientPut, GetDone

AGE_MIN_S = 0.03
"""Younger requests are ignored, because a healthy node nearly always has some in flight."""
STALL_S = 0.045
"""A comparison starts when a node's oldest request has been the same for this long. This is just
under one sweep, so that two consecutive sweeps always suffice.
"""
PROMPT_S = 0.1
"""A peer must pass its check within this time, and the suspect gets at least as long. Two sweeps
are far longer than a healthy read, yet give a verdict by about the time that a hedge is due.
"""
SLOW_FACTOR = 3
"""The suspect also gets this multiple of the time that the fastest peer took, so that on a busy
machine a node gets no detour for being slightly slower than its peers.
"""
PEERS_MAX = 2
"""The peers in a comparison. One prompt peer suffices, and a second allows for a slow first one."""
REPLICA_SETS_MAX = 6
"""The number of checks for a suspect. With N=3, they cover all replica sets of up to five nodes."""
INTERVAL_S = 0.2
"""The pause after a comparison that had a prompt peer, if a request is still waiting. It limits the
checks that queue up at a slow node, but also delays the return to one that has recovered. A node
stays outpaced for twice as long, which covers the pause and the next comparison.
"""
BACKOFF_MIN_S, BACKOFF_MAX_S = 0.025, 2.0
"""The range of the pause after any other comparison. It starts below one sweep, because the peers
may have been slow only once, and doubles so that checks add little load to a slow cluster.
"""
VERDICT_LIFETIME_S = 2.0
"""How long a node stays slow without new evidence. This spans several comparisons, so that an
inconclusive one does not move keys back and forth. A gap of more than `PROMPT_S` between sweeps
does not count, since it can hide a prompt peer.
"""
SWEEP_GAP_MAX_S = 0.15
"""After a longer gap between two sweeps, the client starts measuring again. A busy client can miss
a sweep or two, but one that misses more was idle or suspended.
"""
CHECK_DEADLINE_MS = 1000
"""The time for which a node works on a health check. It allows for a client's clock being off."""
IN_FLIGHT_LIMIT_MIN = 64
"""Nodes with a lower limit on requests get no checks, which would displace real requests."""
_KEYS_PER_NODE_MAX = 20
"""Bounds the search for the checks' keys, since a node may be in few replica sets or in none."""


class DetectorLoop(Protocol):
    """The part of the request loop that `SlowNodeDetector` uses."""

    router: Router
    monotonic: Callable[[], float]

    def send_read(self, request: ClientGet, node: str, now: float) -> PendingRead: ...
    def discard(self, reads: Iterable[PendingRead]) -> None: ...


class _Suspect:
    """What the detector knows about one node. Times are monotonic seconds."""

    def __init__(self) -> None:
        self.reads: list[ClientGet] = []
        """The requests for its health checks. The peers get only the first one."""
        self.checks: list[PendingRead] = []
        """The node's own checks, if a comparison is running."""
        self.peer_checks: list[PendingRead] = []
        self.stalled: Pending | None = None
        """The request that started the running comparison, unless the node was already slow."""
        self.slow_until = -inf
        self.outpaced_until = -inf
        """The time until which the node's overdue reads may be hedged."""
        self.due_at = -inf
        """The earliest time for the next comparison."""
        self.backoff_s = BACKOFF_MIN_S

    def back_off(self, now: float, max_s: float = BACKOFF_MAX_S) -> None:
        """Postpone the next comparison, so that checks add little load to a slow cluster."""
        pause_s = min(self.backoff_s, max_s)
        self.due_at, self.backoff_s = now + pause_s, 2 * pause_s

    def clear_if_recovered(self) -> None:
        """End the verdict if the node has passed a check of the running comparison in time."""
        if any(_time_to_pass_s(check) <= PROMPT_S for check in self.checks):
            self.slow_until = -inf


class SlowNodeDetector:
    """The detector of one request loop. It needs the topology, and is inactive without it."""

    def __init__(self, loop: DetectorLoop, config: ClusterConfig) -> None:
        self._loop = loop
        self._is_multi_dc = bool(config.replicas)
        self._has_room = config.limits.requests_in_flight_max >= IN_FLIGHT_LIMIT_MIN
        self._suspects: dict[str, _Suspect] = {}
        self._oldest: dict[str, tuple[Pending, float]] = {}
        """Each node's oldest request, and the time since which it has been the oldest."""
        self._keys = (b"%s%d" % (HEALTH_CHECK_PREFIX, number) for number in count())
        self._swept_at = loop.monotonic()
        self.running_since = self._swept_at
        """The time since which the client has been running without a pause."""

    def on_sweep(self, in_flight: Mapping[int, Pending], now: float, wall_ms: int) -> None:
        """Start and finish comparisons, and tell the router which nodes are slow."""
        self._discount_gap(now)
        stalls = self._find_stalls(in_flight.values(), now)
        for node in stalls:
            self._suspects.setdefault(node, _Suspect())
        for node, suspect in list(self._suspects.items()):
            if suspect.checks:
                self._judge(suspect, now, is_stuck=_is_stuck(suspect.stalled, node, in_flight))
            elif now < suspect.due_at:
                continue
            elif now < suspect.slow_until:
                self._compare(node, now, wall_ms)
            elif node in stalls:
                suspect.reads = self._build_checks(node, stalls[node])
                self._compare(node, now, wall_ms, stalls[node])
            elif now >= suspect.due_at + BACKOFF_MAX_S:
                del self._suspects[node]
        slow = {node for node, suspect in self._suspects.items() if now < suspect.slow_until}
        self._loop.router.set_slow_nodes(slow, in_flight.values(), now)

    def on_withdrawn(self, pending: Pending, node: str) -> None:
        """Record that the caller has stopped waiting for a request that was sent to `node`."""
        if pending.is_movable:
            self._oldest[node] = pending, pending.started_at

    @property
    def is_measuring(self) -> bool:
        """Whether a comparison is running or about to start, so that the sweeps should continue."""
        return any(suspect.checks for suspect in self._suspects.values()) or any(
            _has_failed(pending, node) for node, (pending, _) in self._oldest.items()
        )

    def outpaced_nodes(self, now: float) -> set[str]:
        """Return the nodes that are keeping a request waiting while a peer responds promptly."""
        return {node for node, suspect in self._suspects.items() if now < suspect.outpaced_until}

    def _discount_gap(self, now: float) -> None:
        """Disregard the time since the last sweep, if the client was not running."""
        gap_s = now - self._swept_at
        if gap_s > PROMPT_S:
            for suspect in self._suspects.values():
                suspect.slow_until += gap_s
        if gap_s > SWEEP_GAP_MAX_S:
            self.running_since = now
            for node, suspect in self._suspects.items():
                suspect.clear_if_recovered()
                if suspect.stalled is None or not _has_failed(suspect.stalled, node):
                    self._end_comparison(suspect, now)
        self._swept_at = now

    def _find_stalls(self, requests: Iterable[Pending], now: float) -> dict[str, Pending]:
        """Return the oldest request of each node, if it has failed or is stuck for `STALL_S`."""
        previous = self._oldest
        self._oldest = oldest = {}
        if self._loop.router.topology is None:
            return {}
        stalls = {node: last for node, (last, _) in previous.items() if _has_failed(last, node)}
        cutoff = now - AGE_MIN_S
        if cutoff < self.running_since:
            return stalls
        for pending in requests:
            node = pending.node
            if node not in oldest and node and pending.started_at <= cutoff and pending.is_movable:
                last, since = previous.get(node, (pending, now))
                since = since if last.request.id == pending.request.id else now
                oldest[node] = pending, since
                if now - since >= STALL_S:
                    stalls[node] = pending
        return stalls

    def _build_checks(self, node: str, waiting: Pending) -> list[ClientGet]:
        """Return reads in different replica sets of `node`, with the quorum of `waiting`."""
        topology, request = self._loop.router.topology, waiting.request
        assert topology is not None and isinstance(request, ClientGet | ClientPut)
        if not self._has_room:
            return []
        quorum = request.r if isinstance(request, ClientGet) else request.w
        if waiting.writes and not self._is_multi_dc:  # Otherwise, R and W share a default level.
            read_quorum = topology.quorum.r if waiting.overwrites else 0
            quorum = max(quorum or topology.quorum.w, read_quorum)
        keys: dict[frozenset[str], bytes] = {}
        for key in islice(self._keys, _KEYS_PER_NODE_MAX * len(topology.clients)):
            if node in (replicas := topology.owners_of(key)):
                keys[frozenset(replicas)] = key
                if len(keys) == REPLICA_SETS_MAX:
                    break
        return [ClientGet(0, key, 0, quorum, request.mode, lists=True) for key in keys.values()]

    def _compare(self, node: str, now: float, wall_ms: int, stalled: Pending | None = None) -> None:
        """Start a comparison, unless the node is disconnected or has no peer."""
        suspect, connection = self._suspects[node], self._loop.router.connections.get(node)
        if connection is None or connection.state is not ConnectionState.READY:
            return
        if not suspect.reads or not (peers := self._peers(node, suspect.reads[0].key)):
            suspect.back_off(now)
            return
        reads = [replace(read, deadline_ms=wall_ms + CHECK_DEADLINE_MS) for read in suspect.reads]
        suspect.stalled = stalled
        suspect.checks = [self._loop.send_read(read, node, now) for read in reads]
        suspect.peer_checks = [self._loop.send_read(reads[0], peer, now) for peer in peers]

    def _peers(self, node: str, key: bytes) -> list[str]:
        """Return other replicas of the key in the node's data center that have not failed."""
        router = self._loop.router
        assert router.topology is not None
        return [
            name
            for name in router.topology.owners_of(key)
            if name != node
            and router.share_dc(name, node)
            and (peer := router.connections.get(name)) is not None
            and (peer.healthy or peer.state is ConnectionState.IDLE)
        ][:PEERS_MAX]

    def _judge(self, suspect: _Suspect, now: float, *, is_stuck: bool) -> None:
        """Finish the comparison if its result is known. `is_stuck` describes `suspect.stalled`."""
        fastest_s = min(map(_time_to_pass_s, suspect.peer_checks))
        elapsed_s = now - suspect.checks[0].started_at
        has_passed = min(map(_time_to_pass_s, suspect.checks)) < inf
        suspect.clear_if_recovered()
        if fastest_s > PROMPT_S:
            if elapsed_s >= PROMPT_S:
                self._end_comparison(suspect, now)
                suspect.back_off(now)
            return
        if not (is_stuck or now < suspect.slow_until):
            self._end_comparison(suspect, now)
            suspect.back_off(now, INTERVAL_S)
            return
        suspect.backoff_s = BACKOFF_MIN_S
        if not has_passed and elapsed_s < PROMPT_S:
            return  # A hedge could end a blocking call, and with it this comparison.
        suspect.outpaced_until = now + 2 * INTERVAL_S
        if has_passed:  # The request is waiting for another reason, such as a lost response.
            self._end_comparison(suspect, now + INTERVAL_S)
        elif elapsed_s >= SLOW_FACTOR * fastest_s:
            suspect.slow_until = now + VERDICT_LIFETIME_S
            self._end_comparison(suspect, now + INTERVAL_S)

    def _end_comparison(self, suspect: _Suspect, due_at: float) -> None:
        if suspect.checks:
            self._loop.discard([*suspect.checks, *suspect.peer_checks])
            suspect.checks, suspect.peer_checks, suspect.due_at = [], [], due_at
            suspect.stalled = None


def _has_failed(pending: Pending, node: str) -> bool:
    """Return whether a request that was waiting for `node` has failed or has given up on it."""
    return pending.failure is not None or node in pending.attempts.avoided


def _is_stuck(pending: Pending | None, node: str, in_flight: Mapping[int, Pending]) -> bool:
    """Return whether `node` has yet to serve a request, even one that a hedge has completed."""
    if pending is None:
        return False
    attempt = in_flight.get(pending.request.id)
    return _has_failed(pending, node) or (attempt is not None and attempt.node == node)


def _time_to_pass_s(check: PendingRead) -> float:
    """Return how long a health check took, or infinity if it has failed or is unanswered."""
    return check.finished_at - check.started_at if type(check.reply) is GetDone else inf
