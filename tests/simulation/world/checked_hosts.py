"""Simulated hosts whose disks, topologies and responses are checked by the oracle.

Both the simulation and its replay in the lab run on these hosts.
"""

from collections.abc import Collection
from typing import Any

from kvctl.extensions.simulated_cluster.hosts import Host, SimulatedHosts
from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl_node.config import ClusterConfig
from kvctl_node.core.node import Node
from kvctl_node.protocol.admin_messages import NewMember
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, ClientRequest
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum
from kvctl_node.topology.initial import initial_topology
from tests.simulation.world.disk_oracle import DiskOracle
from tests.simulation.world.keys import Kind, kind_of
from tests.simulation.world.oracle import Oracle, decode_cached
from tests.simulation.world.topology_oracle import TopologyOracle


class CheckedHosts(SimulatedHosts):
    """The hosts of a cluster. Any operation that violates an invariant raises `Violation`."""

    def __init__(self, config: ClusterConfig, *more: Any, **options: Any) -> None:
        """Pass the remaining arguments to the next class in the method resolution order."""
        self.oracle = Oracle(self, config)
        self._topology_oracle = TopologyOracle(self.oracle)
        self._replica_sets: dict[tuple[bytes, bytes], tuple[str, ...]] = {}
        """The replica set of each key, by topology hash and key."""
        self._topologies: dict[str, ClusterMap] = {}
        self._initial_topology = initial_topology(config)
        self._dc_by_node = {spec.name: spec.dc for spec in config.nodes}
        super().__init__(config, *more, **options)

    # ------------------------------------------------------------ Placement

    def dc_of(self, name: str) -> str:
        """Return the data center of a current or former node, or "" if there is only one."""
        return self._dc_by_node.get(name, "")

    def replicas_of(self, key: bytes) -> tuple[str, ...]:
        """Return the key's replica set as it will be when any change in progress completes."""
        newest = self._newest_topology()
        replicas = self._replica_sets.get((newest.hash, key))
        if replicas is None:
            rows = newest.write_placements[-1].rows  # The last placement is the final one.
            replicas = self._replica_sets[newest.hash, key] = rows[self.partition_of(key)]
        return replicas

    def replica_sets_of(self, key: bytes) -> set[tuple[str, ...]]:
        """Return the key's replica set, or both the old and the new one during a rebalance."""
        return {self._newest_topology().old.rows[self.partition_of(key)], self.replicas_of(key)}

    def all_time_replicas(self, key: bytes) -> set[str]:
        """Return every node that is or was a replica of the key."""
        partition = self.partition_of(key)
        return {
            name
            for topology in (self._initial_topology, *self._topology_oracle.decided.values())
            for placement in topology.write_placements
            for name in placement.rows[partition]
        }

    def partition_of(self, key: bytes) -> int:
        """Return the index of the key's token range."""
        return partition_of(key, self.config.partitions)

    def ring_at(self, name: str) -> ActiveRing:
        """Return the active ring of a running node."""
        return self.node(name).parts.ring

    def members(self) -> list[str]:
        """Return the members of the newest topology."""
        newest = self._newest_topology()
        return [name for name in self.hosts if name in newest.by_name]

    @property
    def topology_epoch(self) -> int:
        """The epoch of the newest topology."""
        return self._newest_topology().epoch

    def _newest_topology(self) -> ClusterMap:
        return max(
            (self._topology_at(name) for name in self.hosts), key=lambda topology: topology.epoch
        )

    def can_decide(self) -> bool:
        """Return True if enough voters have their disks to decide without manual recovery."""
        disks = {host.node.identity.storage_uuid for host in self.hosts.values() if host.node}
        return is_quorum(self._newest_topology(), disks)

    def _topology_at(self, name: str) -> ClusterMap:
        """Return the newest topology that a node knows, whether or not it is running."""
        node = self.hosts[name].node
        if node is not None and not node.parts.consensus.topology_log.is_provisional:
            self._topologies[name] = node.parts.consensus.topology_log.newest
        return self._topologies.get(name) or self._initial_topology

    def all_keys(self) -> list[bytes]:
        """Return the keys that clients may use."""
        return list(self.oracle.keys)

    # ------------------------------------------------------------ Convergence

    def find_divergence(self) -> tuple[bytes, str]:
        """Return `(key, reason)` if the cluster has not converged, or `(b"", "")` if it has."""
        members = self.members()
        for name, host in self.hosts.items():
            if host.retired and name not in members:
                continue
            if name not in members:
                return b"", f"{name} is running but is not a member"
            if host.node is None:
                return b"", f"{name} is down"
            unreachable = set(members) - {name} - host.node.parts.membership.liveness.reachable
            if unreachable:
                return b"", f"{name} cannot reach {sorted(unreachable)}"
            consensus = host.node.parts.consensus
            is_voting = consensus.acceptor.vote.document and self.can_decide()
            has_proposal = consensus.requested is not None or is_voting
            if (
                has_proposal
                or consensus.topology_log.newest.is_changing
                or host.node.parts.ring.moving
            ):
                return b"", f"{name} reports a topology change in progress"
            if host.node.parts.authority.rebuilding or host.node.parts.authority.voting.suspended:
                return b"", f"{name} is rebuilding"
            if host.node.parts.authority.unverified_keys:
                return b"", f"{name} has unverified records"
            if host.storage.stats().corrupt_sstables and self.config.quorum.n > 1:
                return b"", f"{name} has corrupt records"
            waiting = host.storage.hints.by_key()
            if waiting:
                key, targets = min(waiting.items())
                return key, f"{name} has a pending hint for {', '.join(sorted(targets))}"
        return self._find_divergent_key(members)

    def _find_divergent_key(self, members: Collection[str]) -> tuple[bytes, str]:
        """Return `(key, reason)` for a key that is misplaced or differs, or else `(b"", "")`."""
        for key in self.all_keys():
            replicas = self.replicas_of(key)
            strays = [
                name for name in members if name not in replicas and self.content_at(name, key)
            ]
            if strays:
                return key, f"{strays} store the key but are not its replicas"
            contents = {name: self.content_at(name, key) for name in replicas}
            if len(set(contents.values())) > 1:
                texts = [
                    f"{name} {content and decode_cached(content)}"
                    for name, content in contents.items()
                ]
                return key, f"the primary replicas differ: {'; '.join(texts)}"
        return b"", ""

    def content_at(self, name: str, key: bytes) -> bytes:
        """Return a node's stored content for the key, even if corrupt, or b"" if it has none."""
        return self.oracle.disks[name].content_of(key)

    def check_final_state(self) -> None:
        """Check the converged state of every key. Raise `Violation` if one is wrong."""
        for key in self.all_keys():
            content = self.content_at(self.replicas_of(key)[0], key)
            if kind_of(key) is Kind.PLAIN:
                self.oracle.check_final_state(key, content)
            elif content:
                stored = decode_cached(content)
                retired = {name for name, host in self.hosts.items() if host.retired}
                self.oracle.typed_dots.check_final_state(
                    key, stored, self.oracle.destroyed, retired
                )

    # ------------------------------------------------------------ Host callbacks

    def start(self, name: str) -> None:
        storage = self.hosts[name].storage
        disk = self.oracle.disks.get(name)
        if disk is None or disk.storage is not storage:
            disk = DiskOracle(self.oracle, name, storage)
        disk.on_start()
        super().start(name)

    def add_host(self, name: str, dc: str = "") -> NewMember:
        self._dc_by_node[name] = dc
        return super().add_host(name, dc)

    def wipe(self, name: str) -> None:
        super().wipe(name)
        self._on_replaced(name)

    def restore(self, name: str, image: DiskImage) -> None:
        super().restore(name, image)
        self._on_replaced(name)

    def _on_replaced(self, name: str) -> None:
        self.oracle.disks[name].on_replaced()
        self.on_disk_lost(name)

    def on_disk_lost(self, name: str) -> None:
        """Stop expecting a node to have the writes that it acknowledged."""
        self.oracle.destroyed.add(name)
        for key in self.all_keys():
            self.oracle.history(key).has_data_loss = True

    def corrupt_record(self, name: str, key: bytes) -> None:
        super().corrupt_record(name, key)
        self.oracle.destroyed.add(name)
        self.oracle.history(key).has_data_loss = True

    def send(self, via: str, *requests: ClientRequest) -> None:
        for request in requests:
            if isinstance(request, ClientGet | ClientPut):
                self.oracle.on_request(request)
        super().send(via, *requests)

    def on_reply(self, name: str, reply: ClientReply) -> None:
        self.oracle.on_reply(reply)
        super().on_reply(name, reply)

    def on_early_writes(self, name: str) -> None:
        self.oracle.disks[name].publish_versions()

    def flush(self, host: Host, node: Node, destinations_max: int | None = None) -> None:
        times, membership = self.oracle.times, node.parts.membership
        times.on_turn(host.name, membership.clock, self.time.time_s)
        times.check_turn(host.name, membership, self.wall_ms, self.config.timing.clock_skew_ms)
        super().flush(host, node, destinations_max)
        self._topology_oracle.on_turn(host, node)
