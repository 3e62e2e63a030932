"""The live feed's description of a cluster, merged from its configuration and its nodes' rings.

The configuration determines the ring only until the membership first changes. After that, the ring
computed from it is a placeholder, which is marked as such until a node has described the real one.
"""

from typing import Any

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ClusterObservation, DeclaredNode
from kvctl.dashboard.feeds.base import Clock, Sink
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.client_messages import Description
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.initial import initial_topology


class ClusterReporter:
    """The source of a feed's `ClusterObservation`s, which reports one whenever it has changed."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._cluster: ClusterObservation | None = None
        self._ring: PartitionMap | None = None
        """The newest ring that a node has described."""

    def on_config(self, sink: Sink, config: ClusterConfig, resets: int) -> None:
        """Report the configuration of a cluster that has been reset `resets` times.

        A ring that a node has described takes precedence over the configured one, unless one of its
        members is no longer in the configuration.
        """
        cluster = self._cluster_from_config(config, resets)
        known = self._cluster
        if known is None or (known.cluster_id, known.resets) != (config.cluster_id, resets):
            self._ring = None
        else:
            cluster = replace(cluster, problems=known.problems)
        if self._ring is not None and set(self._ring.members) <= set(config.names):
            cluster = replace(cluster, ring=self._ring.to_document(), is_ring_placeholder=False)
        self._report(sink, cluster)

    def on_description(self, sink: Sink, description: Description) -> None:
        """Report a node's ring if it is newer than the known one.

        A different ring with the same epoch is ignored. Until it has joined, a node of an earlier
        release describes a ring that it has computed for itself, with the first epoch.
        """
        ring = PartitionMap.from_document(description.ring)
        if self._ring is None or ring.epoch > self._ring.epoch or ring == self._ring:
            self._ring = ring
            n, r, w, mode = description.quorum
            self.update(
                sink, ring=description.ring, is_ring_placeholder=False, n=n, r=r, w=w, mode=mode
            )

    def update(self, sink: Sink, **changes: Any) -> None:
        """Report the cluster with some fields changed. Call `on_config` first."""
        assert self._cluster is not None
        self._report(sink, replace(self._cluster, at_ms=self._clock(), **changes))

    def _report(self, sink: Sink, cluster: ClusterObservation) -> None:
        if self._cluster is None or replace(cluster, at_ms=self._cluster.at_ms) != self._cluster:
            self._cluster = cluster
            sink.observe(cluster)

    def _cluster_from_config(self, config: ClusterConfig, resets: int) -> ClusterObservation:
        quorum = config.quorum
        return ClusterObservation(
            self._clock(),
            config.name,
            tuple(
                DeclaredNode(
                    spec.name,
                    endpoint=spec.client_endpoint,
                    zone=spec.zone,
                    capacity=spec.capacity,
                    dc=spec.dc,
                )
                for spec in config.nodes
            ),
            initial_topology(config).ring.to_document(),
            quorum.n,
            quorum.r,
            quorum.w,
            quorum.mode,
            config.cluster_id,
            config.level,
            config.timing.replica_timeout_ms,
            resets,
            config.linearizable,
            is_ring_placeholder=config.members_changed,
            allow_stale=config.allow_stale,
        )
