"""The nodes that can store a bulk operation's writes, and the quorum that those writes need."""

import time
from collections import Counter

from kvctl.client.client import Client, default_level
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel, Quorum, majority, quorum_size
from kvctl_node.errors import StoreError
from kvctl_node.protocol.status import NodeSnapshot, QuorumSnapshot, has_flush_backlog

STATUS_TIMEOUT_S = 2.0
SILENT_NODE_SKIP_S = 10.0
"""How long a node that did not report its status is left out, so that failures stay prompt."""


class UsableNodes:
    """The nodes that can store writes, at least after they have flushed, as of the last `poll`."""

    def __init__(self, client: Client, config: ClusterConfig, w: Quorum | None) -> None:
        self.status: dict[str, NodeSnapshot] = {}
        self.level = default_level(client) if w is None else ConsistencyLevel.QUORUM
        """The consistency level of the writes. An explicit W counts replicas in any data center."""
        self._client = client
        self._config = config
        self._w = w
        self._dcs = {node.name: node.dc for node in config.nodes}
        self._silent_until_s: dict[str, float] = {}

    def poll(self) -> None:
        """Fetch the nodes' status, and keep that of the nodes whose disks accept data."""
        self.status = {}
        for name in self._config.names:
            if time.monotonic() < self._silent_until_s.get(name, 0):
                continue
            try:
                node = self._client.status(name, timeout_s=STATUS_TIMEOUT_S)
            except StoreError:
                self._silent_until_s[name] = time.monotonic() + SILENT_NODE_SKIP_S
                continue
            is_flushing = not node.storage.background_error
            if node.accepts_writes or (
                is_flushing and has_flush_backlog(node, self._config.storage)
            ):
                self.status[name] = node

    @property
    def defaults(self) -> QuorumSnapshot:
        """The cluster's N, R, W and quorum mode."""
        return next(iter(self.status.values())).quorum

    @property
    def dc_replicas(self) -> dict[str, int]:
        """The replication factor of each data center."""
        return next(iter(self.status.values())).replicas

    @property
    def sufficient_replicas(self) -> int:
        """The number of replicas that include a write quorum, whichever replicas they are."""
        n = self.defaults.n
        if self.level is ConsistencyLevel.QUORUM:
            return quorum_size(self._w or self.defaults.w, n)
        return n - min(count - majority(count) for count in self.dc_replicas.values())

    def reaches_write_quorum(self, name: str) -> bool:
        """Return whether a usable node can reach enough others to acknowledge a write."""
        reachable = self._reachable_from(name)
        if self.level is ConsistencyLevel.QUORUM:
            return len(reachable) >= self.sufficient_replicas
        per_dc = Counter(self._dcs[node] for node in reachable)
        majorities = [per_dc[dc] >= majority(count) for dc, count in self.dc_replicas.items()]
        # At level `local`, the client fails over to any data center that has a quorum.
        return any(majorities) if self.level is ConsistencyLevel.LOCAL else all(majorities)

    def are_all_usable(self) -> bool:
        """Return whether every node is usable, and can reach all the others."""
        names = self._config.names
        return all(
            name in self.status and len(self._reachable_from(name)) == len(names) for name in names
        )

    def count_unreadable(self) -> int:
        """Return the most nodes that any possible coordinator of a write cannot read from."""
        return len(self._config.names) - min(
            sum(not self.status[node].rebuilding for node in self._reachable_from(coordinator))
            for coordinator in self.status
            if self.reaches_write_quorum(coordinator)
        )

    def _reachable_from(self, name: str) -> list[str]:
        """Return the usable nodes that a node can reach, including itself."""
        peers = self.status[name].peers
        return [
            other
            for other in self.status
            if other == name or (other in peers and peers[other].reachable)
        ]
