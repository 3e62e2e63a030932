"""Detours of new requests around slow nodes.

`slow_nodes` decides which nodes are slow. A detour only replaces one replica of a key with another
in the same data center. It never applies to scans or linearizable keys, nor to a write that must
follow an earlier one (`write_order`).
"""

from collections.abc import Collection, Mapping, Sequence

from kvctl.client.connection import Connection


class Detours:
    """One client's slow nodes, and their substitutes."""

    def __init__(self, node_dcs: Mapping[str, str]) -> None:
        self.slow_nodes: Collection[str] = ()
        """The nodes that new requests avoid."""
        self._node_dcs = node_dcs

    def apply(self, replicas: Sequence[Connection]) -> tuple[Connection, ...]:
        """Return `replicas`, without the slow ones that have a substitute among them."""
        return tuple(dict.fromkeys(self._detour(replica, replicas) for replica in replicas))

    def _detour(self, replica: Connection, replicas: Sequence[Connection]) -> Connection:
        """Return the substitute for a slow replica, or the replica itself if it needs none."""
        if replica.name in self.slow_nodes:
            dc = self._node_dcs.get(replica.name)
            for other in replicas:
                is_prompt = other.healthy and other.name not in self.slow_nodes
                if is_prompt and self._node_dcs.get(other.name) == dc:
                    return other
        return replica
