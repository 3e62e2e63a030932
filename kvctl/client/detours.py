"""Detours of new requests around slow nodes, and the keys that must not change their node.

`slow_nodes` decides which nodes are slow. A detour only replaces one replica of a key with another
in the same data center, and never applies to scans or linearizable keys.

Two overwrites of a key that are in flight through different coordinators can leave siblings. A
write therefore follows any unanswered write of the same key. That holds in both directions: the key
stays with a slow node, and it stays with the substitute after the slow node has recovered. Of
several unanswered writes, the newest decides, because the older ones move one by one as they time
out, and the key would move with each.

A write that was redirected to reach more primaries (`primary_search`) pins its key in the same way.
"""

from collections.abc import Collection, Mapping, Sequence

from kvctl.client.connection import Connection
from kvctl.client.request import Pending
from kvctl_node.protocol.client_messages import ClientScan


class Detours:
    """One client's exceptions to the usual choice of a replica."""

    def __init__(self, node_dcs: Mapping[str, str]) -> None:
        self.is_active = False
        """Whether a node is slow or a key is pinned. If not, the router skips this object."""
        self._node_dcs = node_dcs
        self._slow_nodes: Collection[str] = ()
        self._pinned: dict[bytes, dict[Pending, None]] = {}
        """The writes of each key that were unanswered at the last update, or submitted since.

        They are in the order of submission, which a retry does not change.
        """

    def update(self, slow_nodes: Collection[str], in_flight: Collection[Pending]) -> None:
        """Avoid these nodes from now on, and unpin the keys that have no write in flight."""
        self._slow_nodes = slow_nodes
        if not (slow_nodes or self.is_active):
            return
        pinned: dict[bytes, dict[Pending, None]] = {}
        for pending in in_flight:
            if self._must_pin(pending):
                pinned.setdefault(pending.key, {})[pending] = None
        self._pinned = pinned
        self.is_active = bool(slow_nodes or pinned)

    def pin(self, pending: Pending) -> None:
        """If `pending` is a write, make later writes of its key follow it until it is done."""
        if self._must_pin(pending):
            self._pinned.setdefault(pending.key, {})[pending] = None
            self.is_active = True

    def _must_pin(self, pending: Pending) -> bool:
        return pending.writes and (
            bool(self._slow_nodes or pending.attempts.route) or pending.key in self._pinned
        )

    def is_slow(self, node: str) -> bool:
        """Return whether new requests avoid this node."""
        return node in self._slow_nodes

    def rerouted_to(self, pending: Pending) -> str | None:
        """Return the node that has another redirected write of the key, if `pending` is a write."""
        if pending.writes:
            for other in reversed(self._pinned.get(pending.key, {})):
                if other.attempts.route and other.node and not other.done:
                    return other.node
        return None

    def preferred(self, pending: Pending, replicas: Sequence[Connection]) -> tuple[Connection, ...]:
        """Return the `replicas` that the request should use, best first. At least one remains."""
        if pending.is_linearizable or type(pending.request) is ClientScan:
            return tuple(replicas)
        if pending.writes:
            for earlier in reversed(self._pinned.get(pending.key, {})):
                if earlier is not pending and not earlier.done:
                    for replica in replicas:
                        if replica.name == earlier.node:
                            return (replica,)
        return tuple(dict.fromkeys(self._detour(replica, replicas) for replica in replicas))

    def _detour(self, replica: Connection, replicas: Sequence[Connection]) -> Connection:
        """Return the substitute for a slow replica, or the replica itself if it needs none."""
        if replica.name in self._slow_nodes:
            dc = self._node_dcs.get(replica.name)
            for other in replicas:
                is_prompt = other.healthy and other.name not in self._slow_nodes
                if is_prompt and self._node_dcs.get(other.name) == dc:
                    return other
        return replica
