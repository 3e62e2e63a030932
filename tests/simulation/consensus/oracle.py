"""Invariants of topologies and votes that must hold under any fault.

1. Each epoch has one topology. A quorum of disks accepted it, and it is a legal transition from the
   previous topology.
2. A disk's promised ballot never decreases, and each ballot identifies one document.
3. The epoch on a disk never decreases.
4. The fence holds: after a change completes, fewer than R nodes of any old replica set can still
   serve reads with the old placement.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.membership.identity import CLUSTER_MAP, TOPOLOGY_MAY_BE_STALE
from kvctl_node.protocol.consensus_messages import Ballot
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from kvctl_node.topology.transitions import transition_error


class ConsensusViolation(AssertionError):
    """A violation of a consensus invariant."""


class Fence(NamedTuple):
    """Old replica sets that must not serve read quorums after a change completes."""

    rows: frozenset[ReplicaSet]
    r: int
    switched_epoch: int
    """Nodes with an older epoch than this still read from the old replica sets."""


class ConsensusOracle:
    """A checker that observes every commit."""

    def __init__(self) -> None:
        self.decided: dict[int, ClusterMap] = {}
        self.rejected = 0
        self._accepted: dict[tuple[int, Ballot], set[str]] = {}
        self._documents: dict[tuple[int, Ballot], bytes] = {}
        self._promised: dict[tuple[str, int], Ballot] = {}
        self._epochs: dict[str, int] = {}
        self._fences: list[Fence] = []
        self._active_epochs: Mapping[str, int] = {}

    @property
    def latest(self) -> ClusterMap:
        """The newest decided topology."""
        return self.decided[max(self.decided)]

    def begin(self, initial: ClusterMap) -> None:
        """Record the initial topology, which is configured instead of decided."""
        assert not list(initial.validation_errors())
        self.decided[initial.epoch] = initial

    def durable_epoch(self, storage: MemoryStorageEngine) -> int:
        """Return the epoch that a node will use when it restarts from this disk.

        A disk without a trusted topology serves no reads, so it counts as up to date.
        """
        document = storage.metadata(CLUSTER_MAP)
        if document is None or storage.metadata(TOPOLOGY_MAY_BE_STALE) == b"1":
            return max(self.decided)
        return ClusterMap.from_document(document).epoch

    def on_commit(self, name: str, uuid: str, consensus: ConsensusCoordinator) -> None:
        """Check the promise, acceptance or topology that a node has just committed."""
        self._check_vote(uuid, consensus)
        newest = consensus.topology_log.newest
        if consensus.topology_log.is_provisional:
            return
        if newest.epoch < self._epochs.get(uuid, 0):
            raise ConsensusViolation(f"{name} regressed to epoch {newest.epoch}")
        self._epochs[uuid] = newest.epoch
        known = self.decided.get(newest.epoch)
        if known is None:
            self._check_decision(uuid, newest)
        elif known.hash != newest.hash:
            raise ConsensusViolation(f"two topologies were decided for epoch {newest.epoch}")

    def _check_vote(self, uuid: str, consensus: ConsensusCoordinator) -> None:
        vote = consensus.acceptor.vote
        if vote.promised < self._promised.get((uuid, vote.epoch), vote.promised):
            raise ConsensusViolation(f"{uuid} lowered its promised ballot for epoch {vote.epoch}")
        self._promised[uuid, vote.epoch] = vote.promised
        if vote.accepted is not None:
            ballot = (vote.epoch, vote.accepted)
            if self._documents.setdefault(ballot, vote.document) != vote.document:
                raise ConsensusViolation(f"two documents share a ballot in epoch {vote.epoch}")
            self._accepted.setdefault(ballot, set()).add(uuid)

    def _check_decision(self, uuid: str, newest: ClusterMap) -> None:
        """Check a new decision. The first node to learn it is the proposer, whose vote counts."""
        before = self.decided.get(newest.epoch - 1)
        if before is None:
            raise ConsensusViolation(f"epoch {newest.epoch} was decided before its predecessor")
        reason = transition_error(before, newest)
        if reason:
            raise ConsensusViolation(f"illegal transition to epoch {newest.epoch}: {reason}")
        if not any(
            is_quorum(before, uuids | {uuid})
            for ballot, uuids in self._accepted.items()
            if self._documents[ballot] == newest.document
        ) and not is_quorum(before, {uuid}):
            raise ConsensusViolation(
                f"no quorum of disks accepted the topology of epoch {newest.epoch}"
            )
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

    def check_fences(self, active_epochs: Mapping[str, int]) -> None:
        """Check the fences, given the epoch with which each host serves reads."""
        if active_epochs == self._active_epochs:
            return
        self._active_epochs = active_epochs
        for rows, r, switched_epoch in self._fences:
            for row in rows:
                behind = [
                    name for name in row if active_epochs.get(name, switched_epoch) < switched_epoch
                ]
                if len(behind) >= r:
                    raise ConsensusViolation(
                        f"{behind} still serve reads from before epoch {switched_epoch}"
                    )
