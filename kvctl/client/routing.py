"""Which node to ask. Any node can answer, but an owner of the key answers faster.

Any node coordinates any request, so a wrong choice costs time and never a wrong answer. A one-shot
client knows no map and asks a random member. A client that lives longer knows the partition map.
Its puts go to the key's first healthy owner. Its gets are spread over all healthy owners.

A slow node (paused, or busy with a flush) collects requests until it holds nearly all of them. So a
request leaves a crowded owner for the least busy one: 1.3 times the gets per second while one of
three nodes is paused half of the time. Overwrites stay. Two overwrites of one key at one node leave
one value; at two nodes they might leave siblings.

In a cluster of several data centers a client prefers the nodes of its own. It asks those farther
away when nobody near can be asked. There is one exception: a `local` put that went unanswered is
repeated only where it went first. No other center can tell whether it was applied, and what has
superseded it since; there it would become a second write, beside its own successor.

`quick` is the path of a healthy cluster: one hash and one list index. `choose` ranks the others:
connected nodes, then nodes to connect to, then nodes that failed a while ago.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from operator import attrgetter
from random import Random
from typing import TYPE_CHECKING

from kvctl.client.connection import Connection, ConnectionState
from kvctl.client.request import Pending
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Level, no_such_center
from kvctl_node.protocol.client_messages import ClientPut

if TYPE_CHECKING:
    from kvctl.client.topology import ClusterMap

CONNECT_PATIENCE_S = 0.25
"""A connection not made after this long is worth less than another (RFC 8305 waits as long)."""
RECONNECT_AFTER_S = 0.25
"""A node that failed during a request is asked again by that request after this long."""
CROWDED_FROM = 32
"""A node with fewer requests than this is never crowded."""
CROWDED_FACTOR = 2
"""A crowded node has at least this many times the requests of the least busy one."""

_HEALTHY, _TO_CONNECT, FAILED_BEFORE, _STUCK, _SILENT = range(5)
_FAR = _TO_CONNECT + 0.5
"""A node of another data center comes after those near that may well answer, and before those that
did not."""


class Router:
    """Chooses connections; opens none."""

    def __init__(self, config: ClusterConfig, dc: str | None, rng: Random) -> None:
        """`dc`: the client's data center (default: the first). Raises `InvalidRequestError`."""
        centers = tuple(config.replicas)
        if dc is not None and dc not in centers:
            raise no_such_center(dc, centers)
        self._own = dc or next(iter(centers), "")
        self.connections: dict[str, Connection] = {}
        self.map: ClusterMap | None = None
        self._rng = rng
        self._partition_of: Callable[[bytes], int] | None = None
        self._healthy_owners: list[tuple[Connection, ...] | None] = []
        self.centers = {spec.name: spec.dc for spec in config.nodes}
        """Node → its data center; those that join later are added before their map is set."""
        usual = [0] if config.level == "local" else []
        self._local = frozenset([int(Level.LOCAL), *usual] if centers else ())
        """What a put has in the place of W that waits for its coordinator's data center only."""
        self.wanted: set[Connection] = set()
        """Owners that requests were routed around because they are not connected."""

    def set_map(self, known: ClusterMap) -> None:
        """Route by this map from now on."""
        self.map = known
        self._partition_of = known.ring.partition_of
        self.forget_health()

    def forget_health(self) -> None:
        """To be called whenever a connection's health changed."""
        if self.map is not None:
            self._healthy_owners = [None] * len(self.map.ring.owners)

    def is_far(self, name: str) -> bool:
        """Whether a node is known to be in another data center than the client."""
        return self.centers.get(name, self._own) != self._own

    def quick(self, pending: Pending, rotation: int) -> Connection | None:
        """A healthy owner of the key; None if there is none or no map. HOT PATH.

        `rotation`: any number that differs from request to request.
        """
        if self._partition_of is None:
            return None
        partition = self._partition_of(pending.key)
        owners = self._healthy_owners[partition]
        if owners is None:
            owners = self._find_healthy_owners(partition)
        if not owners:
            return None
        owner = owners[0] if pending.writes else owners[rotation % len(owners)]
        if owner.crowded and not pending.overwrites:
            return min(owners, key=attrgetter("outstanding"))
        return owner

    def choose(
        self,
        pending: Pending,
        now: float,
        *,
        besides: Connection | None = None,
        rank_max: int = _SILENT,
    ) -> Connection | None:
        """The best node that may still be asked, None if there is none at the moment."""
        best: Connection | None = None
        best_rank = _SILENT + 1.0
        for connection in self._candidates(pending):
            if connection.name in pending.avoided or connection is besides:
                continue
            rank = _rank(connection, pending, now)
            if rank is None or rank > rank_max:
                continue
            worth = _FAR + rank / 10 if self.is_far(connection.name) else rank
            if worth < best_rank:
                best, best_rank = connection, worth
        return best

    def asked(self, pending: Pending) -> Connection | None:
        """Where the request's current attempt is, None while no node can be asked."""
        return None if pending.node is None else self.connections.get(pending.node)

    def others_left(self, pending: Pending) -> bool:
        """Whether a node is left that this request did not try."""
        return any(
            connection.name != pending.node and connection.name not in pending.avoided
            for connection in self._candidates(pending)
        )

    def count_under_way(self, in_flight: Iterable[Pending]) -> None:
        """Set each connection's count of requests that were sent and not answered."""
        counts = Counter(pending.node for pending in in_flight)
        for connection in self.connections.values():
            connection.under_way = counts[connection.name] - len(connection.unsent)

    def note_crowds(self) -> None:
        """Mark the connections whose node is crowded."""
        counts = [(one.outstanding, one) for one in self.connections.values() if one.healthy]
        if counts:
            least = min([count for count, _ in counts])
            crowded_from = max(CROWDED_FROM, CROWDED_FACTOR * least)
            for count, one in counts:
                one.crowded = count >= crowded_from

    def circumstances(self, pending: Pending) -> str:
        """What each node that could have been asked did, for an error's sentence."""
        ordered = sorted(self._candidates(pending), key=attrgetter("name"))
        if ordered:
            return ", ".join(map(_describe, ordered))
        return f"{pending.via} is not a cluster member" if pending.via else "no node is eligible"

    def _candidates(self, pending: Pending) -> list[Connection]:
        """Who may be asked at all, owners first, everybody else in random order."""
        if pending.via is not None:
            only = self.connections.get(pending.via)
            return [] if only is None else [only]
        owners: list[Connection] = []
        if self.map is not None and pending.key:
            owners = [
                self.connections[name]
                for name in self.map.owners_of(pending.key)
                if name in self.connections
            ]
        others = [one for one in self.connections.values() if one not in owners]
        self._rng.shuffle(others)
        return [one for one in owners + others if self._may_know(one, pending)]

    def _may_know(self, connection: Connection, pending: Pending) -> bool:
        """Whether the node's data center can tell if an unanswered attempt was applied."""
        request, silent = pending.request, pending.unanswered_by
        if not (silent and isinstance(request, ClientPut) and request.w in self._local):
            return True
        return self.centers.get(connection.name) == self.centers.get(silent)

    def _find_healthy_owners(self, partition: int) -> tuple[Connection, ...]:
        assert self.map is not None
        healthy: list[Connection] = []
        for name in self.map.ring.owners_of(partition):
            connection = self.connections.get(name)
            if connection is None:
                continue
            if connection.healthy:
                healthy.append(connection)
            elif connection.state is ConnectionState.IDLE:
                self.wanted.add(connection)
        healthy = [one for one in healthy if not self.is_far(one.name)] or healthy
        self._healthy_owners[partition] = found = tuple(healthy)
        return found


def _rank(connection: Connection, pending: Pending, now: float) -> int | None:
    """How good an idea it is to ask this node; None: none at all, for this request, for now."""
    state = connection.state
    if state is ConnectionState.READY:
        return _SILENT if connection.silent else _HEALTHY
    if state is ConnectionState.IDLE:
        return _TO_CONNECT
    age_s = now - connection.changed_at
    if state is ConnectionState.CONNECTING:
        return _TO_CONNECT if age_s < CONNECT_PATIENCE_S else _STUCK
    failed_before = connection.changed_at < pending.started_at
    return FAILED_BEFORE if failed_before or age_s >= RECONNECT_AFTER_S else None


def _describe(connection: Connection) -> str:
    if connection.state is ConnectionState.BROKEN:
        return f"{connection.name} {connection.failure}"
    if connection.state is ConnectionState.CONNECTING:
        return f"{connection.name} did not complete the handshake"
    return f"{connection.name} {'did not respond' if connection.silent else 'is connected'}"
