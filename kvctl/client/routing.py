"""Coordinator selection. Any node can coordinate a request, but a replica of the key is faster.

Within a data center, a poor choice costs only latency, because a node that reaches too few of the
key's primary replicas redirects the request (`primary_search`). A short-lived client has no
topology and picks a random member, but may fetch the topology after a rejection. A long-lived
client routes a write to the key's first healthy replica, and a read to the least busy one.
Consecutive reads are batched into one frame where possible, because per-frame overhead dominates
the cost of a read.

The client judges each node in five ways, and several can apply at once:

    STATE      BEGINS WHEN                  EFFECT                       ENDS WHEN
    silent     a request times out, or is   It is the last resort for    it answers a data request
               reset (`connection`)         every request.               or check in time, without
                                                                         a redirect, or it may have
                                                                         restarted
    stopping   it says so in a rejection    It gets no requests. Its     its channel closes
               (`replies`)                  queued ones are rerouted.
    outpaced   it keeps a request waiting,  Its overdue gets also go to  no comparison confirms it
               and a peer passes a health   a second node (`hedging`).   for twice `INTERVAL_S`
               check (`slow_nodes`)
    slow       it is outpaced, and passes   New gets and writes prefer   it passes a check in time,
               none of its own checks       another replica in its data  or the verdict expires
               (`slow_nodes`)               center (`detours`).          (`VERDICT_LIFETIME_S`)
    congested  it owes far more responses   Writes whose order does not  it is below the threshold
               than the least busy node     matter go to the least busy  at the next count
               (`update_congestion`)        replica.

Only the first two make a connection unhealthy, and only they move a linearizable key.

A node can also *redirect* a request that a late disk or peer would delay (see its `redirects`).
That moves only the one request, whatever its key. The request returns to that node only if all
others have failed or are silent, and then forbids another redirect.

A node that is paused, or busy with a flush, accumulates requests until it holds nearly all of them.
Even so, congestion does not move overwrites: two overwrites of a key through one node leave one
value, but through two nodes they might leave siblings.

With several data centers, the client prefers its own, and uses a remote node only if no local one
can serve the request. The exception is a `local` put that got no response, which is retried only in
the data center of that attempt. Other data centers cannot tell whether the put was applied or has
since been superseded, so a retry there could become a sibling of its own successor. A local quorum
is that of the coordinator's data center, so a failover weakens it, and `record_failover` says so.

A request for a linearizable key goes to the key's first reachable primary replica, however busy or
remote that node is, and even if the client has to connect to it first. All clients then use the
same proposer, so their Paxos rounds do not compete.

`choose_fast` is the path for a healthy cluster: one hash and one list index. `choose` handles all
other cases, and prefers connected nodes, then unconnected nodes, then nodes that failed earlier.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import IntEnum, auto
from operator import attrgetter
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from kvctl.client.connection import Connection, ConnectionState
from kvctl.client.detours import Detours
from kvctl.client.outcome import NoResponse
from kvctl.client.request import Pending
from kvctl.client.write_order import WriteOrder
from kvctl.text.node_names import summarize_list
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel, unknown_dc_error
from kvctl_node.protocol.client_messages import ClientDescribe, ClientGet, ClientPut, ClientScan

if TYPE_CHECKING:
    from kvctl.client.topology import ClusterMap

CONNECT_TIMEOUT_S = 0.25
"""After this long, other nodes are preferred to one that is still connecting (as in RFC 8305)."""
RECONNECT_AFTER_S = 0.25
"""Delay before a request retries a node whose connection broke during that request."""
REJECTIONS_MAX = 5
"""Once this many nodes have rejected a request, only the key's other primary replicas get it."""
CONGESTION_MIN_REQUESTS = 32
"""A node with fewer outstanding requests than this is never considered congested."""
CONGESTION_FACTOR = 2
"""A congested node has at least this multiple of the least busy node's outstanding requests."""


class Readiness(IntEnum):
    """How likely a node is to serve a request promptly. Lower is better."""

    HEALTHY = auto()
    TO_CONNECT = auto()
    FAILED_BEFORE = auto()
    STUCK = auto()
    """It has been connecting for longer than `CONNECT_TIMEOUT_S`."""
    REDIRECTED = auto()
    SILENT = auto()


class _Rank(NamedTuple):
    """A node's place in the order in which a request tries nodes. Lower is better."""

    route_position: int
    """The index of a healthy node in the request's route, or else the length of that route."""
    has_failed: bool
    is_remote: bool
    readiness: Readiness


class Router:
    """Selector of the connection for each attempt. It never opens connections itself."""

    def __init__(self, config: ClusterConfig, dc: str | None, rng: Random) -> None:
        """`dc` is the client's data center (default: the first). Raises `InvalidRequestError`."""
        dcs = tuple(config.replicas)
        if dc is not None and dc not in dcs:
            raise unknown_dc_error(dc, dcs)
        self._local_dc = dc or next(iter(dcs), "")
        self.connections: dict[str, Connection] = {}
        self.topology: ClusterMap | None = None
        self._rng = rng
        self._read_replica: Connection | None = None
        """The replica that the last get was queued for."""
        self._partition_of: Callable[[bytes], int] | None = None
        self._healthy_replicas: list[tuple[Connection, ...] | None] = []
        self._node_dcs: dict[str, str] = {}
        self.detours = Detours(self._node_dcs)
        self.write_order = WriteOrder()
        self.remote_nodes: set[str] = set()
        """The nodes that are known to be outside the client's data center."""
        self.add_node_dcs({spec.name: spec.dc for spec in config.nodes})
        default_w = [0] if config.level == "local" else []
        self._local_w_values = frozenset([int(ConsistencyLevel.LOCAL), *default_w] if dcs else ())
        """Wire values of W that make a put wait only for its coordinator's data center."""
        default_r = [] if config.level == "quorum" else [0]
        self._local_r_values = frozenset(
            [int(ConsistencyLevel.LOCAL), int(ConsistencyLevel.EACH), *default_r]
        )
        """Wire values of R that make a read wait only for its coordinator's data center."""
        self.on_failover: Callable[[str, str], None] | None = None
        """Called with the client's data center and another one, on the first failover to it."""
        self._failover_dcs: set[str] = set()
        self.to_connect: dict[Connection, None] = {}
        """Unconnected replicas that requests had to skip, and that the loop should connect to.
        Unlike a set, a dictionary has a reproducible order.
        """

    def set_topology(self, topology: ClusterMap) -> None:
        """Route subsequent requests with this topology."""
        self.topology = topology
        self._partition_of = topology.ring.partition_of
        self.invalidate_health_cache()

    def invalidate_health_cache(self) -> None:
        """Discard the cached healthy replicas. Call this whenever a connection's health changes."""
        if self.topology is not None:
            self._healthy_replicas = [None] * len(self.topology.ring.owners)

    def add_node_dcs(self, node_dcs: Mapping[str, str]) -> None:
        """Record the data centers of nodes, before the topology that includes them is set."""
        self._node_dcs.update(node_dcs)
        self.remote_nodes = {name for name, dc in self._node_dcs.items() if dc != self._local_dc}

    def set_slow_nodes(
        self, nodes: Collection[str], in_flight: Iterable[Pending], now: float
    ) -> None:
        """Send new requests around these nodes, except for writes that must follow another."""
        self.detours.slow_nodes = nodes
        self.write_order.repin(in_flight, now, pins_all=bool(nodes))

    def is_remote(self, name: str) -> bool:
        """Return whether a node is known to be outside the client's data center."""
        return name in self.remote_nodes

    def share_dc(self, name: str, other: str) -> bool:
        """Return whether two nodes are in the same data center."""
        return self._node_dcs.get(name) == self._node_dcs.get(other)

    def record_failover(self, pending: Pending, coordinator: str) -> None:
        """Mark a request that a remote node coordinated, if it asked for a local quorum."""
        request = pending.request
        if isinstance(request, ClientGet | ClientScan):
            is_local = request.r in self._local_r_values
        else:
            is_local = isinstance(request, ClientPut) and request.w in self._local_w_values
        if not is_local or pending.via is not None or pending.is_linearizable:
            return
        pending.failover_dc = dc = self._node_dcs[coordinator]
        if self.on_failover is not None and dc not in self._failover_dcs:
            self._failover_dcs.add(dc)
            self.on_failover(self._local_dc, dc)

    def choose_fast(self, pending: Pending, rotation: int, queue_max: int = 0) -> Connection | None:
        """Return a healthy replica of the key, or None if none is known. HOT PATH.

        Reads go to the same replica as the previous read until its queue reaches `queue_max`.
        `rotation` breaks ties between equally busy replicas, and can be any number that varies
        between requests.
        """
        if self._partition_of is None:
            return None
        partition = self._partition_of(pending.key)
        if pending.is_linearizable:
            assert self.topology is not None
            proposer = self.connections.get(self.topology.ring.owners_of(partition)[0])
            return proposer if proposer is not None and proposer.healthy else None
        replicas = self._healthy_replicas[partition]
        if replicas is None:
            replicas = self._find_healthy_replicas(partition)
        if not replicas:
            return None
        if self.write_order.is_pinning:  # This includes any time at which a node is slow.
            replicas = self.preferred(pending, replicas)
            self.write_order.pin(pending)
        if pending.writes:
            first = replicas[0]
            return _least_busy(replicas, 0) if first.congested and not pending.is_ordered else first
        last = self._read_replica
        if last in replicas and 0 < len(last.unsent) < queue_max:
            return last
        self._read_replica = _least_busy(replicas, rotation)
        return self._read_replica

    def choose(
        self,
        pending: Pending,
        now: float,
        *,
        exclude: Connection | None = None,
        worst: Readiness = Readiness.SILENT,
    ) -> Connection | None:
        """Return the best eligible connection other than `exclude`, or None if there is none.

        Connections that are less ready than `worst` are left out.
        """
        avoided = pending.attempts.avoided
        if is_past_limit(pending):  # Waiting for a paused replica would only delay the error.
            worst = min(worst, Readiness.TO_CONNECT)
        ranks: dict[Connection, _Rank] = {}
        for connection in self._candidates(pending):
            if connection.name in avoided or connection is exclude:
                continue
            readiness = _readiness(connection, pending, now)
            if readiness is not None and readiness <= worst:
                ranks[connection] = self._rank(connection.name, readiness, pending)
        return min(ranks, key=ranks.__getitem__, default=None)

    def _rank(self, node: str, readiness: Readiness, pending: Pending) -> _Rank:
        """Rank a node. A remote one comes after the local nodes that have not failed."""
        route = pending.attempts.route
        is_on_route = readiness <= Readiness.TO_CONNECT and node in route
        position = route.index(node) if is_on_route else len(route)
        if pending.is_linearizable:  # Neither distance nor a missing connection moves the key.
            readiness = max(readiness, Readiness.TO_CONNECT)
        elif self.is_remote(node):
            if readiness is not Readiness.SILENT:
                return _Rank(position, has_failed=False, is_remote=True, readiness=readiness)
            readiness = Readiness.FAILED_BEFORE
        has_failed = readiness >= Readiness.FAILED_BEFORE
        return _Rank(position, has_failed, is_remote=False, readiness=readiness)

    def preferred(self, pending: Pending, replicas: Sequence[Connection]) -> tuple[Connection, ...]:
        """Return the `replicas` that the request should use, best first. At least one remains."""
        if pending.is_linearizable or type(pending.request) is ClientScan:
            return tuple(replicas)
        pinned = self.write_order.pinned_to(pending, replicas)
        return self.detours.apply(replicas) if pinned is None else (pinned,)

    def current_connection(self, pending: Pending) -> Connection | None:
        """Return the connection of the request's current attempt, or None if it has no node."""
        return None if pending.node is None else self.connections.get(pending.node)

    def has_untried_node(self, pending: Pending) -> bool:
        """Return whether there is an eligible node that the request has not tried."""
        tried = {pending.node, *pending.attempts.avoided}
        return any(connection.name not in tried for connection in self._candidates(pending))

    @property
    def needs_topology_to_retry(self) -> bool:
        """Whether a request could reach `REJECTIONS_MAX` without knowing its primary replicas."""
        return self.topology is None and len(self.connections) > REJECTIONS_MAX

    def has_stopping_node(self, pending: Pending) -> bool:
        """Return whether a node that is eligible for the request is stopping."""
        return any(connection.is_stopping for connection in self._candidates(pending))

    def recount_in_flight(self, in_flight: Iterable[Pending]) -> None:
        """Recompute each connection's number of sent requests that await a response."""
        counts = Counter(pending.node for pending in in_flight)
        for connection in self.connections.values():
            connection.in_flight = counts[connection.name] - len(connection.unsent)

    def update_congestion(self) -> None:
        """Update the `congested` flag of each healthy connection."""
        counts = [
            (connection.outstanding, connection)
            for connection in self.connections.values()
            if connection.healthy
        ]
        if counts:
            fewest = min([count for count, _ in counts])
            threshold = max(CONGESTION_MIN_REQUESTS, CONGESTION_FACTOR * fewest)
            for count, connection in counts:
                connection.congested = count >= threshold

    def describe_silence(self, pending: Pending, *, sent: bool) -> NoResponse:
        """Return the ending of a request without a response, with each eligible node's state."""
        ordered = sorted(self._candidates(pending), key=attrgetter("name"))
        open_error = next(filter(None, map(attrgetter("open_error"), ordered)), None)
        if ordered:
            details = summarize_list(map(_describe, ordered))
        elif pending.via:
            details = f"{pending.via} is not a cluster member"
        else:
            details = "no node is eligible"
        return NoResponse(sent, details, open_error)

    def _candidates(self, pending: Pending) -> list[Connection]:
        """Return the eligible connections: replicas first, then other nodes in random order."""
        if pending.via is not None:
            only = self.connections.get(pending.via)
            return [] if only is None else [only]
        if pending.is_finishing:
            route = pending.attempts.route
            return [self.connections[name] for name in route if name in self.connections]
        replicas: list[Connection] = []
        if self.topology is not None and pending.key:
            replicas = [
                self.connections[name]
                for name in self.topology.owners_of(pending.key)
                if name in self.connections
            ]
        if self.write_order.is_pinning:
            replicas = list(dict.fromkeys([*self.preferred(pending, replicas), *replicas]))
        others = [
            connection for connection in self.connections.values() if connection not in replicas
        ]
        if is_past_limit(pending):
            others.clear()
        self._rng.shuffle(others)
        return [
            connection
            for connection in replicas + others
            if self._can_deduplicate(connection, pending)
        ]

    def _can_deduplicate(self, connection: Connection, pending: Pending) -> bool:
        """Return whether the node's data center can tell if an earlier attempt was applied."""
        request, unanswered = pending.request, pending.attempts.unanswered
        if pending.is_linearizable or not (
            unanswered and isinstance(request, ClientPut) and request.w in self._local_w_values
        ):
            return True
        return self.share_dc(connection.name, unanswered[0])

    def _find_healthy_replicas(self, partition: int) -> tuple[Connection, ...]:
        assert self.topology is not None
        healthy: list[Connection] = []
        has_local_replica = False
        for name in self.topology.ring.owners_of(partition):
            connection = self.connections.get(name)
            if connection is None:
                continue
            if connection.healthy:
                healthy.append(connection)
            elif connection.state is ConnectionState.IDLE:
                self.to_connect[connection] = None
            has_failed = connection.silent or connection.state is ConnectionState.BROKEN
            has_local_replica |= not (has_failed or self.is_remote(name))
        if has_local_replica:  # Even one that is not connected yet is no reason to fail over.
            healthy = [replica for replica in healthy if not self.is_remote(replica.name)]
        self._healthy_replicas[partition] = replicas = tuple(healthy)
        return replicas


def is_past_limit(pending: Pending) -> bool:
    """Return whether a request has used up `REJECTIONS_MAX` nodes.

    A request for the topology has no limit, because any number of new nodes may not know it yet.
    """
    is_limited = not isinstance(pending.request, ClientDescribe)
    return is_limited and pending.attempts.nodes_used_up >= REJECTIONS_MAX


def _least_busy(replicas: Sequence[Connection], rotation: int) -> Connection:
    """Return the replica with the fewest outstanding requests. `rotation` breaks ties."""
    best = replicas[rotation % len(replicas)]
    fewest = best.outstanding
    if not fewest:
        return best
    for replica in replicas:
        if (count := replica.outstanding) < fewest:
            best, fewest = replica, count
    return best


def _readiness(connection: Connection, pending: Pending, now: float) -> Readiness | None:
    """Return a connection's readiness for this request, or None if it is unusable."""
    state = connection.state
    age_s = now - connection.changed_at
    has_just_changed = connection.changed_at >= pending.started_at and age_s < RECONNECT_AFTER_S
    if connection.is_stopping or (state is ConnectionState.BROKEN and has_just_changed):
        return None
    if connection.silent:
        return Readiness.SILENT
    if connection.name in pending.attempts.redirected:
        return Readiness.REDIRECTED
    if state is ConnectionState.READY:
        return Readiness.HEALTHY
    if state is ConnectionState.IDLE:
        return Readiness.TO_CONNECT
    if state is ConnectionState.CONNECTING:
        return Readiness.TO_CONNECT if age_s < CONNECT_TIMEOUT_S else Readiness.STUCK
    return Readiness.FAILED_BEFORE


def _describe(connection: Connection) -> str:
    if connection.state is ConnectionState.BROKEN:
        return f"{connection.name} {connection.failure}"
    if connection.is_stopping:
        return f"{connection.name} is stopping"
    if connection.state is ConnectionState.CONNECTING:
        return f"{connection.name} did not complete the handshake"
    return f"{connection.name} {'did not respond' if connection.silent else 'is connected'}"
