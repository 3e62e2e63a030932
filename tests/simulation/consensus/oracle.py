"""What must hold of maps and votes, whatever happens to the machines.

1. One map for each epoch, decided by a quorum of disks that really accepted it, each a legal step
   after the one before.
2. Promises of a disk never fall, and one ballot stands for one document.
3. The maps on a disk never go back.
4. The fence: once a change is through, fewer than R of the old owners of any row can still answer
   reads for the rows of before.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from kvctl.sim.memory_storage import MemoryStorageEngine
from kvctl_node.consensus.coordinator import ConsensusCoordinator
from kvctl_node.membership.identity import CLUSTER_MAP, TOPOLOGY_MAY_BE_STALE
from kvctl_node.protocol.consensus_messages import Ballot
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from kvctl_node.topology.transitions import transition_error


class MapViolation(AssertionError):
    """Something that must hold did not."""


class Fence(NamedTuple):
    """Rows that nobody may read by any more."""

    rows: frozenset[ReplicaSet]
    r: int
    switched_epoch: int
    """Whoever acts by an older map still reads them."""


class MapOracle:
    """Sees every commit."""

    def __init__(self) -> None:
        self.decided: dict[int, ClusterMap] = {}
        self.refused = 0
        self._accepted: dict[tuple[int, Ballot], set[str]] = {}
        self._documents: dict[tuple[int, Ballot], bytes] = {}
        self._promised: dict[tuple[str, int], Ballot] = {}
        self._epochs: dict[str, int] = {}
        self._fences: list[Fence] = []
        self._acting: Mapping[str, int] = {}

    @property
    def latest(self) -> ClusterMap:
        """The newest decided map."""
        return self.decided[max(self.decided)]

    def begin(self, founding: ClusterMap) -> None:
        """The first map is not decided but given."""
        assert not list(founding.validation_errors())
        self.decided[founding.epoch] = founding

    def durable_epoch(self, storage: MemoryStorageEngine) -> int:
        """By which epoch a machine will act when it starts again; a disk in doubt by none."""
        document = storage.metadata(CLUSTER_MAP)
        if document is None or storage.metadata(TOPOLOGY_MAY_BE_STALE) == b"1":
            return max(self.decided)
        return ClusterMap.from_document(document).epoch

    def on_commit(self, name: str, uuid: str, part: ConsensusCoordinator) -> None:
        """A node has made durable what it promised, accepted or learned."""
        self._check_vote(uuid, part)
        newest = part.topology_log.newest
        if part.topology_log.is_provisional:
            return
        if newest.epoch < self._epochs.get(uuid, 0):
            raise MapViolation(f"{name} went back to epoch {newest.epoch}")
        self._epochs[uuid] = newest.epoch
        known = self.decided.get(newest.epoch)
        if known is None:
            self._check_decision(uuid, newest)
        elif known.hash != newest.hash:
            raise MapViolation(f"two maps of epoch {newest.epoch}")

    def _check_vote(self, uuid: str, part: ConsensusCoordinator) -> None:
        vote = part.acceptor.vote
        if vote.promised < self._promised.get((uuid, vote.epoch), vote.promised):
            raise MapViolation(f"{uuid} took back a promise for epoch {vote.epoch}")
        self._promised[uuid, vote.epoch] = vote.promised
        if vote.accepted is not None:
            ballot = (vote.epoch, vote.accepted)
            if self._documents.setdefault(ballot, vote.document) != vote.document:
                raise MapViolation(f"two documents under one ballot of epoch {vote.epoch}")
            self._accepted.setdefault(ballot, set()).add(uuid)

    def _check_decision(self, uuid: str, newest: ClusterMap) -> None:
        """The first to learn a map is who counted the votes; its own counts with this commit."""
        before = self.decided.get(newest.epoch - 1)
        if before is None:
            raise MapViolation(f"epoch {newest.epoch} was decided before the one before")
        reason = transition_error(before, newest)
        if reason:
            raise MapViolation(f"the map of epoch {newest.epoch} is no legal step: {reason}")
        if not any(
            is_quorum(before, uuids | {uuid})
            for ballot, uuids in self._accepted.items()
            if self._documents[ballot] == newest.document
        ) and not is_quorum(before, {uuid}):
            raise MapViolation(f"no quorum of disks accepted the map of epoch {newest.epoch}")
        self.decided[newest.epoch] = newest
        if before.phase == Phase.SWITCHED and newest.phase == Phase.STABLE:
            assert before.new is not None
            moved = before.old.changes_to(before.new)
            rows = frozenset(before.old.rows[change.partition] for change in moved)
            switched = next(
                epoch
                for epoch in range(before.epoch, 0, -1)
                if self.decided[epoch - 1].phase == Phase.PENDING
            )
            self._fences.append(Fence(rows, before.old.r, switched))

    def check_fences(self, acting: Mapping[str, int]) -> None:
        """`acting`: by which epoch each machine answers reads."""
        if acting == self._acting:
            return
        self._acting = acting
        for rows, r, switched_epoch in self._fences:
            for row in rows:
                behind = [name for name in row if acting.get(name, switched_epoch) < switched_epoch]
                if len(behind) >= r:
                    raise MapViolation(f"{behind} still read rows of before epoch {switched_epoch}")
