"""What must hold of maps and of the copies under them, judged whenever a node learns one.

* One map for each epoch, each a legal step after the one before, and none goes back on a disk.
* **Readable**: whoever could still answer reads by some ring together has every acknowledged write:
  of the owners that act by it and are authoritative, fewer than R lack any of them.
* **Moved**: when reads go over to new rows, W disks of each have what was acknowledged before.

The last two look at every copy, so they are not judged with every message, but whenever a node acts
by another ring: nothing else changes who is asked.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvctl.sim.hosts import Host
from kvctl_node.core.node import Node
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.transitions import transition_error
from tests.simulation.world.history import KeyHistory, PutState, Write
from tests.simulation.world.oracle import Oracle, dots_of
from tests.simulation.world.violation import Violation


class MapWatch:
    """The witness of all maps of a run."""

    def __init__(self, oracle: Oracle) -> None:
        self._oracle, self._world = oracle, oracle.world
        quorum = oracle.quorums.config.quorum
        self._r, self._w = quorum.r, quorum.w
        self._decided: dict[int, ClusterMap] = {}
        self._newest: dict[str, ClusterMap] = {}
        """Disk → the newest map it was seen to have."""
        self._rings: dict[str, tuple[int, int]] = {}
        """Node → its life, and the ring it acted by."""

    def on_turn(self, host: Host, node: Node) -> None:
        """Judge what a turn has changed; nothing, as a rule."""
        chain, uuid = node.parts.consensus.topology_log, node.identity.storage_uuid
        newest = chain.newest
        if self._newest.get(uuid) is not newest and not chain.is_provisional:
            self._judge_map(host.name, uuid, newest)
        ring = (host.start_count, node.parts.ring.map.epoch)
        if self._rings.get(host.name) != ring:
            self._rings[host.name] = ring
            for key, history in self._oracle.keys.items():
                self._judge_readable(key, history)

    def _judge_map(self, name: str, uuid: str, newest: ClusterMap) -> None:
        before, self._newest[uuid] = self._newest.get(uuid), newest
        if before is not None and newest.epoch < before.epoch:
            raise Violation(
                23, b"", f"{name} went back from epoch {before.epoch} to {newest.epoch}."
            )
        known = self._decided.get(newest.epoch)
        if known is None:
            self._decided[newest.epoch] = newest
            self._judge_step(newest)
        elif known.hash != newest.hash:
            raise Violation(23, b"", f"{name} knows another map of epoch {newest.epoch}.")

    def _judge_step(self, newest: ClusterMap) -> None:
        before = self._decided.get(newest.epoch - 1)
        reason = "" if before is None else transition_error(before, newest)
        if reason:
            raise Violation(23, b"", f"epoch {newest.epoch} was decided: {reason}.")
        if newest.phase == Phase.SWITCHED and newest.ring_epoch == newest.epoch:
            for key, history in self._oracle.keys.items():
                self._judge_moved(newest, key, history)

    # ------------------------------------------------------------ copies

    def _judge_readable(self, key: bytes, history: KeyHistory) -> None:
        """Per ring in force: fewer than R owners that would be believed lack any write."""
        by_ring: dict[int, list[str]] = {}
        for name, host in self._world.hosts.items():
            node = host.node
            if node is None or not node.knows_ring or node.parts.authority.needs_scrub:
                continue
            ring = node.parts.ring
            partition = ring.map.partition_of(key)
            if ring.owns(partition) and node.parts.replica.read_for_quorum(partition, key)[1]:
                by_ring.setdefault(ring.map.epoch, []).append(name)
        for epoch, owners in by_ring.items():
            if len(owners) < self._r:
                continue
            for write, lacking in self._lacking(history, owners):
                if len(lacking) >= self._r:
                    raise Violation(
                        24,
                        key,
                        f"{write} is lacking at {lacking}, who answer reads by epoch {epoch}.",
                    )

    def _judge_moved(self, switched: ClusterMap, key: bytes, history: KeyHistory) -> None:
        assert switched.new is not None
        rows = switched.new.rows
        row = rows[self._world.partition_of(key)]
        for write, lacking in self._lacking(history, row):
            if len(row) - len(set(lacking) - self._oracle.destroyed) < switched.new.w:
                raise Violation(
                    25,
                    key,
                    f"{write} is lacking at {lacking} of {row}, who answer reads from "
                    f"epoch {switched.epoch} on.",
                )

    def _lacking(
        self, history: KeyHistory, names: Sequence[str]
    ) -> Iterator[tuple[Write, list[str]]]:
        """Each write that reads have to meet, and who of these has neither it nor what rightly
        came after it."""
        disks = self._oracle.disks
        known = {
            name: history.known_with(dots_of(disks[name].content_of(history.key))) for name in names
        }
        for write in history.writes.values():
            if self._is_due(write):
                yield write, [name for name in names if not known[name] & write.dots]

    def _is_due(self, write: Write) -> bool:
        is_strict = (
            write.strict and write.w >= self._w and self._r + self._w > self._oracle.quorums.n
        )
        return is_strict and write.outcome is PutState.ACKED
