"""Machines under the oracle's eyes: every disk, every map and every event of a run is judged.

The simulation runs on them, and so does a failure that was brought to the lab.
"""

from __future__ import annotations

from typing import Any

from kvctl.sim.hosts import Host, SimulatedHosts
from kvctl.sim.memory_storage import DiskImage
from kvctl_node.config import ClusterConfig
from kvctl_node.core.node import Node
from kvctl_node.protocol.admin_messages import NewMember
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, ClientRequest
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.active import ActiveRing
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum
from kvctl_node.topology.initial import initial_topology
from tests.simulation.world.disk_oracle import DiskOracle
from tests.simulation.world.oracle import Oracle, decoded
from tests.simulation.world.topology_oracle import MapWatch


class JudgedHosts(SimulatedHosts):
    """All machines of a cluster. Whatever breaks a promise raises `Violation`."""

    def __init__(self, config: ClusterConfig, *more: Any, **options: Any) -> None:
        """What comes after the configuration is for the next class."""
        self.oracle = Oracle(self, config)
        self._watch = MapWatch(self.oracle)
        self._owners: dict[tuple[bytes, bytes], tuple[str, ...]] = {}
        """(hash of a map, key) → who owned it then."""
        self._maps: dict[str, ClusterMap] = {}
        self._founding = initial_topology(config)
        self._centers = {spec.name: spec.dc for spec in config.nodes}
        super().__init__(config, *more, **options)

    # ------------------------------------------------------------ who owns what

    def center_of(self, name: str) -> str:
        """The data center of a node, also of one that has left; "" where there is one."""
        return self._centers.get(name, "")

    def owners_of(self, key: bytes) -> tuple[str, ...]:
        """Those who will own the key when what moves now has moved."""
        newest = self._newest_map()
        owners = self._owners.get((newest.hash, key))
        if owners is None:
            rows = newest.write_placements[-1].rows  # those that remain when a change is through
            owners = self._owners[newest.hash, key] = rows[self.partition_of(key)]
        return owners

    def rows_of(self, key: bytes) -> set[tuple[str, ...]]:
        """Its owners; while it moves, the old ones and the new ones."""
        return {self._newest_map().old.rows[self.partition_of(key)], self.owners_of(key)}

    def ever_owned(self, key: bytes) -> set[str]:
        """Everybody who owns the key or did."""
        rows = [self.owners_of(key), *(row for (_, one), row in self._owners.items() if one == key)]
        return set().union(*rows)

    def partition_of(self, key: bytes) -> int:
        """Where the key lies on the ring."""
        return partition_of(key, self.config.partitions)

    def ring_at(self, name: str) -> ActiveRing:
        """The ring by which a running node acts."""
        return self.node(name).parts.ring

    def members(self) -> list[str]:
        """Those whom the newest map lists."""
        newest = self._newest_map()
        return [name for name in self.hosts if name in newest.by_name]

    def _newest_map(self) -> ClusterMap:
        return max((self._map_at(name) for name in self.hosts), key=lambda one: one.epoch)

    def _can_decide(self) -> bool:
        """Whether enough voters have their disks. If not, a vote is open until a person acts."""
        disks = {host.node.identity.storage_uuid for host in self.hosts.values() if host.node}
        return is_quorum(self._newest_map(), disks)

    def _map_at(self, name: str) -> ClusterMap:
        """The newest map that a node knows, running or not."""
        node = self.hosts[name].node
        if node is not None and not node.parts.consensus.topology_log.is_provisional:
            self._maps[name] = node.parts.consensus.topology_log.newest
        return self._maps.get(name) or self._founding

    def all_keys(self) -> list[bytes]:
        """The keys that clients may ask for."""
        return list(self.oracle.keys)

    # ------------------------------------------------------------ what is left in the end

    def unsettled(self) -> tuple[bytes, str]:
        """(key, what is not settled), ("", "") if everything is."""
        members = self.members()
        for name, host in self.hosts.items():
            if host.retired:
                continue
            if name not in members:
                return b"", f"{name} is no member, and runs"
            if host.node is None:
                return b"", f"{name} is down"
            missed = set(members) - {name} - host.node.parts.membership.liveness.reachable
            if missed:
                return b"", f"{name} cannot reach {sorted(missed)}"
            agreement = host.node.parts.consensus
            is_voting = agreement.acceptor.vote.document and self._can_decide()
            is_asked = agreement.requested is not None or is_voting
            if is_asked or agreement.topology_log.newest.is_changing or host.node.parts.ring.moving:
                return b"", f"partitions move, says {name}"
            if host.node.parts.authority.rebuilding:
                return b"", f"{name} is rebuilding"
            if host.node.parts.authority.unverified_keys:
                return b"", f"{name} doubts some of its copies"
            if host.storage.stats().corrupt_sstables and self.config.quorum.n > 1:
                return b"", f"{name} keeps damaged records"
            waiting = host.storage.hints.by_key()
            if waiting:
                key, targets = min(waiting.items())
                return key, f"{name} keeps a hint for {', '.join(sorted(targets))}"
        for key in self.all_keys():
            owners = self.owners_of(key)
            strays = [name for name in members if name not in owners and self.copy_of(name, key)]
            if strays:
                return key, f"{strays} do not own it and hold a copy"
            copies = {name: self.copy_of(name, key) for name in owners}
            if len(set(copies.values())) > 1:
                texts = [f"{name} {copy and decoded(copy)}" for name, copy in copies.items()]
                return key, f"the primaries differ: {'; '.join(texts)}"
        return b"", ""

    def copy_of(self, name: str, key: bytes) -> bytes:
        """The content of a copy, readable or not; b"" if there is none."""
        return self.oracle.disks[name].content_of(key)

    def judge_settled(self) -> None:
        """Whether what is left of every key is what should be. Raises `Violation`."""
        for key in self.oracle.keys:
            self.oracle.judge_settled(key, self.copy_of(self.owners_of(key)[0], key))

    # ------------------------------------------------------------ what the world tells

    def start(self, name: str) -> None:
        storage = self.hosts[name].storage
        disk = self.oracle.disks.get(name)
        if disk is None or disk.storage is not storage:
            disk = DiskOracle(self.oracle, name, storage)
        disk.on_start()
        super().start(name)

    def add_host(self, name: str, dc: str = "") -> NewMember:
        self._centers[name] = dc
        return super().add_host(name, dc)

    def wipe(self, name: str) -> None:
        super().wipe(name)
        self._on_replaced(name)

    def restore(self, name: str, image: DiskImage) -> None:
        super().restore(name, image)
        self._on_replaced(name)

    def _on_replaced(self, name: str) -> None:
        self.oracle.disks[name].on_replaced()
        self.oracle.destroyed.add(name)
        for key in self.all_keys():
            self.oracle.history(key).damaged = True

    def corrupt_record(self, name: str, key: bytes) -> None:
        super().corrupt_record(name, key)
        self.oracle.destroyed.add(name)
        self.oracle.history(key).damaged = True

    def send(self, via: str, *requests: ClientRequest) -> None:
        for request in requests:
            if isinstance(request, ClientGet | ClientPut):
                self.oracle.on_request(request)
        super().send(via, *requests)

    def on_reply(self, name: str, reply: ClientReply) -> None:
        self.oracle.on_reply(reply)
        super().on_reply(name, reply)

    def flush(self, host: Host, node: Node, destinations_max: int | None = None) -> None:
        super().flush(host, node, destinations_max)
        self._watch.on_turn(host, node)
