"""One node's view of the topology log: the newest topology on disk and the active one.

A learned topology is committed with the current turn and **activated** at the start of a later
turn, when the outbox is empty. A node therefore never acts on a topology that a crash could roll
back.

A **possibly stale disk** (new, or restored from a backup) activates no topology until it has caught
up with the log (`is_caught_up`). Otherwise, two restored disks could form a quorum under an old
topology and acknowledge writes that no other node can read. If the membership has never changed,
the node serves requests using the initial topology from its configuration (`Node.knows_ring`).
"""

from collections.abc import Collection, Mapping
from typing import Final

from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import CLUSTER_MAP, TOPOLOGY_MAY_BE_STALE
from kvctl_node.ports import StorageEngine
from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum

_DISREGARDED: Final = "map_overruled"


class TopologyLog:
    """The newest known topology, persisted in the turn that learns it, and the active topology."""

    def __init__(self, storage: StorageEngine, initial: ClusterMap, *, may_be_stale: bool) -> None:
        """Load the stored topology, or use `initial` if the disk has none.

        With `may_be_stale`, the disk counts as possibly stale until `mark_current` is called.
        """
        self._storage = storage
        self._configured = frozenset(initial.by_name)
        self.may_be_stale = storage.metadata(TOPOLOGY_MAY_BE_STALE) == b"1"
        """Whether this disk may have lost a newer topology that it once knew."""
        if may_be_stale:
            self.mark_stale()
        stored = storage.metadata(CLUSTER_MAP)
        self.newest = ClusterMap.from_document(stored) if stored else initial
        self.is_provisional = self.may_be_stale and not stored
        """Whether the disk has never stored a topology, so `newest` only says whom to query."""
        self.active: ClusterMap | None = None
        """The topology in use. None until the first turn and while the disk catches up."""
        if not stored and not self.is_provisional:
            self._persist(initial)

    @property
    def epoch(self) -> int:
        """The epoch of the newest topology, or 0 while that topology is provisional."""
        return 0 if self.is_provisional else self.newest.epoch

    @property
    def unlisted_nodes(self) -> frozenset[str]:
        """The configured nodes that the newest topology lacks. They may have joined since."""
        return self._configured.difference(self.newest.by_name)

    def retain_configured(self, names: Collection[str]) -> None:
        """Forget the nodes that have left the configuration since startup, as a restart would."""
        self._configured = self._configured.intersection(names)

    def learn(self, cluster_map: ClusterMap) -> bool:
        """Store a decided topology if it is newer than the known one. Return True if it was stored.

        Raise `ProtocolError` if the topology does not extend the local log. In that case, either it
        or the local topology was never agreed on.
        """
        epoch, newest = cluster_map.epoch, self.newest
        if epoch <= self.epoch:
            return False
        is_next = epoch == newest.epoch + 1 and not self.is_provisional
        if is_next and cluster_map.previous_hash != newest.hash:
            raise ProtocolError(
                f"the topology for epoch {epoch} does not extend the local topology history"
            )
        self._persist(cluster_map)
        return True

    def _persist(self, cluster_map: ClusterMap) -> None:
        self.newest, self.is_provisional = cluster_map, False
        self._storage.set_metadata(CLUSTER_MAP, cluster_map.document)
        self._storage.sync()

    def mark_stale(self) -> None:
        """Mark the disk as possibly stale, which blocks activation until `mark_current`."""
        self.may_be_stale = True
        self._storage.set_metadata(TOPOLOGY_MAY_BE_STALE, b"1")

    def mark_current(self) -> None:
        """Mark the log as caught up.

        If the newest topology is still provisional, it is persisted. No voter knows another
        topology, so no other was ever decided.
        """
        if self.is_provisional:
            self._persist(self.newest)
        self.may_be_stale = False
        self._storage.set_metadata(TOPOLOGY_MAY_BE_STALE, b"0")

    @property
    def is_disregarded(self) -> bool:
        """Whether a topology disregards this disk, which has not begun to rebuild since."""
        return bool(self._storage.metadata(_DISREGARDED))

    def set_disregarded(self, *, disregarded: bool) -> None:
        """Set `is_disregarded`, durably with this turn."""
        self._storage.set_metadata(_DISREGARDED, b"1" if disregarded else b"")

    def activate_newest(self) -> bool:
        """Activate the newest topology at the start of a turn. Return True if it changed."""
        if self.may_be_stale or self.newest is self.active:
            return False
        self.active = self.newest
        return True

    def is_caught_up(self, own_name: str, responses: Mapping[str, MapStatus]) -> bool:
        """Return whether the responses prove that no newer topology has been decided.

        Each response says whether the peer knows a newer topology and whether it has accepted a
        document for the next epoch. A peer that knows a newer topology sends it, and catch-up
        restarts from there. An accepted document may become a decision, so catch-up waits for the
        outcome. If a quorum has neither, no newer topology exists, because any quorum that decided
        one would intersect this quorum.

        If the other voters are too few for a quorum, all of them must respond, and voters with
        possibly stale disks count too. Only `unlisted_nodes` could then know more, so they must
        respond as well. Catch-up does not wait for a vote that the remaining disks are too few to
        finish. The operator ends such a vote by admitting the new disks without consensus.
        """
        newest, responded = self.newest, set()
        intact: set[str] = set()
        undecided: set[str] = set()
        for name, status in responses.items():
            if status.in_doubt and status.epoch <= self.epoch:
                responded.add(name)
            elif not status.in_doubt and status.hash == newest.hash:
                responded.add(name)
                intact.add(status.uuid)
                if status.undecided:
                    undecided.add(status.uuid)
        if is_quorum(newest, intact):
            return is_quorum(newest, intact - undecided)
        others = {*(voter.name for voter in newest.voters), *self.unlisted_nodes} - {own_name}
        return responded >= others
