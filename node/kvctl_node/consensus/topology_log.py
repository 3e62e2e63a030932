"""The chain of maps as one node knows it: the newest map on its disk, and the one it acts by.

A map that was learned is committed with its turn and **takes force** at the start of a later one,
with nothing left to send. So a node never acts by a map that a crash could take back.

**A disk in doubt** (new, or restored to an older state) has no map in force until it has read the
chain to its end (`is_at_the_end`). Otherwise two restored disks could act by an old map, form a
quorum of it, and acknowledge writes that nobody else can read. Where members never changed, the
node knows the founding map from its configuration and serves by that (`Node.knows_ring`).
"""

from __future__ import annotations

from collections.abc import Mapping

from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import CLUSTER_MAP, MAP_IN_DOUBT
from kvctl_node.ports import StorageEngine
from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.topology.cluster_map import ClusterMap, is_quorum


class MapChain:
    """The newest map, durable with the turn that learns it."""

    def __init__(self, storage: StorageEngine, founding: ClusterMap, *, in_doubt: bool) -> None:
        """`founding` counts where the disk has no map yet. `in_doubt`: whether the disk may have
        forgotten a later one; it stays so until `trust`."""
        self._storage = storage
        self._configured = frozenset(founding.by_name)
        self.in_doubt = storage.metadata(MAP_IN_DOUBT) == b"1"
        """Whether there may be a later map that this disk once knew."""
        if in_doubt:
            self.doubt()
        stored = storage.metadata(CLUSTER_MAP)
        self.newest = ClusterMap.from_document(stored) if stored else founding
        self.is_guess = self.in_doubt and not stored
        """The newest map only says whom to ask: this disk has never known one."""
        self.in_force: ClusterMap | None = None
        """What the node acts by; None until the first turn, and while its disk is in doubt."""
        if not stored and not self.is_guess:
            self._keep(founding)

    @property
    def epoch(self) -> int:
        """Of the newest map; 0 while that is a guess."""
        return 0 if self.is_guess else self.newest.epoch

    @property
    def strangers(self) -> frozenset[str]:
        """Nodes of the configuration that the newest map lacks: they may have joined since."""
        return self._configured.difference(self.newest.by_name)

    def learn(self, cluster_map: ClusterMap) -> bool:
        """Keep a decided map if it is newer; whether it is.

        Raises `ProtocolError` if it follows another map than this one: one of the two was never
        agreed upon.
        """
        epoch, newest = cluster_map.epoch, self.newest
        if epoch <= self.epoch:
            return False
        is_next = epoch == newest.epoch + 1 and not self.is_guess
        if is_next and cluster_map.previous_hash != newest.hash:
            raise ProtocolError(
                f"the topology for epoch {epoch} does not extend the local topology history"
            )
        self._keep(cluster_map)
        return True

    def _keep(self, cluster_map: ClusterMap) -> None:
        self.newest, self.is_guess = cluster_map, False
        self._storage.set_metadata(CLUSTER_MAP, cluster_map.document)
        self._storage.sync()

    def doubt(self) -> None:
        """The disk may have forgotten a later map: no other takes force until `trust`."""
        self.in_doubt = True
        self._storage.set_metadata(MAP_IN_DOUBT, b"1")

    def trust(self) -> None:
        """The chain was read to its end. If no voter knows a map, none was ever decided."""
        if self.is_guess:
            self._keep(self.newest)
        self.in_doubt = False
        self._storage.set_metadata(MAP_IN_DOUBT, b"0")

    def take_force(self) -> bool:
        """At the start of a turn: act by the newest map from now on. Whether that is another."""
        if self.in_doubt or self.newest is self.in_force:
            return False
        self.in_force = self.newest
        return True

    def is_at_the_end(self, own_name: str, answers: Mapping[str, MapStatus]) -> bool:
        """Whether no map later than the newest can have been decided.

        `answers`: what others said when this node asked: do you know a later map, and have you
        accepted a document for the next epoch? Whoever knows a later map sends it, and the reading
        starts again from there. An accepted document may become a decision, so the reading waits
        for it. If a quorum answers no twice, there is no later map: any quorum that decided one
        would share a voter with this quorum.

        If the other voters are too few for a quorum, all of them have to answer. Voters that are in
        doubt themselves count in that case. Then only `strangers` can know more, so they have to
        answer as well.
        """
        newest, disks, answered = self.newest, set(), set()
        for name, status in answers.items():
            if status.undecided:
                continue
            if status.in_doubt and status.epoch <= self.epoch:
                answered.add(name)
            elif not status.in_doubt and status.hash == newest.hash:
                answered.add(name)
                disks.add(status.uuid)
        others = {*(voter.name for voter in newest.voters), *self.strangers} - {own_name}
        return is_quorum(newest, disks) or answered >= others
