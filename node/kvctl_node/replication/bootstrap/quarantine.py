"""Quarantine: what becomes of a damaged table, from its discovery until it is healed.

    damage found ──▶ the engine tells   ──▶ are the co-owners there? ──no──▶ stays, and says so
                     which partitions        │ yes, for each of them
                     have holes              ▼
                                         GIVE UP, in one turn: a new actor epoch, the partitions are
                                         unproven, and the engine may let go of what it cannot read
                                             ▼
                     healed ◀── rebuilt from the co-owners ◀── the engine has done so
                                (`filling`), authoritative again

While a table is in quarantine, reads of the keys that it may hold fail, so no wrong answer is
given. After the table is given up, these keys are *missing*. So from that turn on nothing in their
partitions is authoritative, until it was compared with the co-owners. The counters of the copies
are gone, too, so the node mints under a new actor. Sound records of the table stay.

If too few co-owners can be reached, the partitions cannot be rebuilt. Then the table stays in
quarantine, and its keys are repaired one by one where possible.

Every step may be cut short by a crash: before the turn's commit nothing has changed; after it the
partitions are durably unproven, the table is in quarantine still, and all begins again.
"""

from __future__ import annotations

from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports.outbox import Outbox
from kvctl_node.replication.bootstrap.rebuild import Filling
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active import RingInForce


class Quarantine:
    """Watches the engine's damaged tables, and gives them up when that is safe."""

    def __init__(
        self,
        ring: RingInForce,
        replica: Replica,
        liveness: PeerLiveness,
        outbox: Outbox,
        filling: Filling,
    ) -> None:
        self.tables: frozenset[str] = frozenset()
        """What is in quarantine now."""
        self.kept_because = ""
        """Why nothing is given up, "" if nothing is in quarantine or is being given up."""
        self._ring = ring
        self._replica = replica
        self._liveness = liveness
        self._outbox = outbox
        self._identity, self._storage = replica.identity, replica.storage
        self._filling = filling
        self._holes = frozenset[int]()
        """Partitions in which something cannot be read, as far as the tree knows."""
        self._given_up: frozenset[int] | None = None
        """Those that the engine was allowed to let go of; None if nothing is being given up."""

    def on_look(self) -> None:
        """Look what is damaged, and do what can be done."""
        tables = frozenset(self._storage.stats().corrupt_sstables)
        new, gone = tables - self.tables, self.tables - tables
        self.tables = tables
        if new or not tables:
            self._given_up = None
        if new:
            self._outbox.record("table_quarantined", tables=sorted(new))
        if gone:
            self._on_gone(gone)
        holes = self._storage.holes() if tables else frozenset[int]()
        if holes is None:
            return
        self._read_again(holes - self._holes)
        self._holes = holes
        if tables and (self._given_up is None or not holes <= self._given_up):
            self._consider(holes)

    def _read_again(self, partitions: frozenset[int]) -> None:
        """The tree does not know any more what can be read there."""
        for partition in partitions:
            self._replica.merkle.on_lost(partition)

    def _on_gone(self, gone: frozenset[str]) -> None:
        """The engine answers for these again, with what was salvaged and without the rest."""
        self.kept_because = ""
        self._outbox.record("table_replaced", tables=sorted(gone))
        self._read_again(self._holes | self._replica.merkle.damaged)
        self._filling.start_over()

    def _consider(self, holes: frozenset[int]) -> None:
        owned = holes.intersection(self._ring.map.partitions_of(self._ring.name))
        if owned and self._ring.map.n == 1:
            self._keep("the affected keys have no other replicas")
            return
        to_fill = owned | (holes & self._ring.gained)
        missing = self._missing_co_owners(to_fill)
        if missing:
            self._keep(
                "too few replicas of the affected keys are reachable (unreachable: "
                f"{', '.join(missing)})"
            )
            return
        self.kept_because = ""
        self._given_up = holes
        self._identity.raise_actor_epoch(self._storage)
        if to_fill:
            self._filling.rebuild("a damaged table was given up", to_fill)
        self._storage.forget_quarantined(holes)
        self._outbox.record(
            "table_given_up",
            tables=sorted(self.tables),
            partitions=len(to_fill),
            actor_epoch=self._identity.actor_epoch,
        )

    def _missing_co_owners(self, partitions: frozenset[int]) -> list[str]:
        """Who cannot be reached, if some partition could not be rebuilt without them."""
        reachable = set(self._liveness.reachable)
        missing: set[str] = set()
        for partition in partitions:
            if not self._filling.is_enough(partition, whole=reachable, met=reachable):
                missing.update(self._ring.map.owners[partition])
        return sorted(missing - reachable - {self._ring.name})

    def _keep(self, reason: str) -> None:
        if reason != self.kept_because:
            self.kept_because = reason
            self._outbox.record("quarantine_kept", tables=sorted(self.tables), reason=reason)
