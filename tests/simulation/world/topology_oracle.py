"""Invariants of topologies and data placement, checked whenever a node learns a topology.

* Each epoch has one topology, each is a legal transition from the previous one, and the epoch on a
  disk never decreases.
* **Readable**: every possible read quorum has every acknowledged write. Among the authoritative
  replicas that use the same ring, fewer than R lack any such write.
* **Streamed**: when reads switch to new replica sets, W disks in each set have every write that was
  acknowledged earlier.

The last two checks examine every record, so they do not run on each message. They run when a node
activates another ring or finishes rebuilding a range, which changes the replicas that reads use.
"""

from collections.abc import Iterator, Sequence

from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl_node.config import QuorumConfig
from kvctl_node.core.node import Node
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.transitions import transition_error
from tests.simulation.world.history import KeyHistory, PutState, Write
from tests.simulation.world.oracle import Oracle, sibling_dots_of
from tests.simulation.world.violation import Violation


class TopologyOracle:
    """A checker that observes every topology in a run."""

    def __init__(self, oracle: Oracle) -> None:
        self._oracle, self._world = oracle, oracle.world
        self.decided: dict[int, ClusterMap] = {}
        """Every topology that a node has adopted, by epoch."""
        self._newest: dict[str, ClusterMap] = {}
        """The newest topology seen on each disk, by UUID."""
        self._rings: dict[str, tuple[int, int, int]] = {}
        """Each node's start count, the epoch of its ring, and its number of rebuilding ranges."""

    @property
    def _quorum(self) -> QuorumConfig:
        return self._oracle.quorums.config.quorum

    def on_turn(self, host: Host, node: Node) -> None:
        """Check any topology or ring change that the turn made."""
        log, uuid = node.parts.consensus.topology_log, node.identity.storage_uuid
        newest = log.newest
        if self._newest.get(uuid) is not newest and not log.is_provisional:
            self._check_topology(host.name, uuid, newest)
        if counted := node.parts.ring.lost & node.parts.membership.liveness.reachable:
            raise Violation(40, b"", f"{host.name} sends requests to {sorted(counted)}")
        ring = (host.start_count, node.parts.ring.map.epoch, len(node.parts.authority.rebuilding))
        if self._rings.get(host.name) != ring:
            self._rings[host.name] = ring
            for key, history in self._oracle.keys.items():
                self._check_readable(key, history)

    def _check_topology(self, name: str, uuid: str, newest: ClusterMap) -> None:
        before, self._newest[uuid] = self._newest.get(uuid), newest
        if before is not None and newest.epoch < before.epoch:
            raise Violation(
                23, b"", f"{name} regressed from epoch {before.epoch} to {newest.epoch}"
            )
        known = self.decided.get(newest.epoch)
        if known is None:
            self.decided[newest.epoch] = newest
            self._check_transition(newest)
        elif known.hash != newest.hash:
            raise Violation(23, b"", f"{name} has a different topology for epoch {newest.epoch}")

    def _check_transition(self, newest: ClusterMap) -> None:
        before = self.decided.get(newest.epoch - 1)
        reason = "" if before is None else transition_error(before, newest)
        if reason:
            raise Violation(23, b"", f"illegal transition to epoch {newest.epoch}: {reason}")
        if newest.phase == Phase.SWITCHED and newest.ring_epoch == newest.epoch:
            for key, history in self._oracle.keys.items():
                self._check_streamed(newest, key, history)

    # ------------------------------------------------------------ Records

    def _check_readable(self, key: bytes, history: KeyHistory) -> None:
        """Check that each write is missing from fewer than R authoritative replicas of a ring."""
        by_ring: dict[int, list[str]] = {}
        for name, host in self._world.hosts.items():
            node = host.node
            if node is None or not node.knows_ring or node.parts.authority.needs_disk_check:
                continue
            ring = node.parts.ring
            partition = ring.map.partition_of(key)
            if ring.owns(partition) and node.parts.replica.read_for_quorum(partition, key)[1]:
                by_ring.setdefault(ring.map.epoch, []).append(name)
        for epoch, replicas in by_ring.items():
            if len(replicas) < self._quorum.r:
                continue
            for write, lacking in self._missing_writes(history, replicas):
                if len(lacking) >= self._quorum.r:
                    raise Violation(
                        24,
                        key,
                        f"{write} is missing on {lacking}, which serve reads in epoch {epoch}",
                    )

    def _check_streamed(self, switched: ClusterMap, key: bytes, history: KeyHistory) -> None:
        assert switched.new is not None
        rows = switched.new.rows
        row = rows[self._world.partition_of(key)]
        for write, lacking in self._missing_writes(history, row):
            if len(row) - len(set(lacking) - self._oracle.destroyed) < min(switched.new.w, write.w):
                raise Violation(
                    25,
                    key,
                    f"{write} is missing on {lacking} of {row}, which serve reads from "
                    f"epoch {switched.epoch} onward",
                )

    def _missing_writes(
        self, history: KeyHistory, names: Sequence[str]
    ) -> Iterator[tuple[Write, list[str]]]:
        """Yield each write that reads must see, together with the nodes that are missing it.

        A node is missing a write if it has neither that write nor one that superseded it.
        """
        disks = self._oracle.disks
        known = {
            name: history.accounted_for(sibling_dots_of(disks[name].content_of(history.key)))
            for name in names
        }
        for write in history.writes.values():
            if self._must_be_visible(write):
                yield write, [name for name in names if not known[name] & write.dots]

    def _must_be_visible(self, write: Write) -> bool:
        is_strict = (
            write.strict
            and write.w >= self._quorum.w
            and self._quorum.r + self._quorum.w > self._oracle.quorums.n
        )
        is_acked = write.outcome is PutState.ACKED
        return is_strict and is_acked and not self._oracle.has_lost_all_replicas
