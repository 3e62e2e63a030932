"""Plausible mistakes in the agreement on maps, each as a patch of the real classes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from kvctl.sim.memory_storage import DiskImage
from kvctl_node.consensus import coordinator, next_topology, paxos
from kvctl_node.consensus.coordinator import ConsensusCoordinator
from kvctl_node.consensus.paxos import Acceptor, Proposal, Vote
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from tests.simulation.consensus.nemesis import MapNemesis
from tests.simulation.consensus.world import MapWorld

Mistake = Callable[[pytest.MonkeyPatch], None]


def accepted_documents_ignored(patch: pytest.MonkeyPatch) -> None:
    """A proposer puts its own document through, whatever was accepted before."""
    add_promise = Proposal.add_promise

    def forgetful(self: Proposal, uuid: str, accepted: Any, document: bytes) -> bool:
        return add_promise(self, uuid, None, b"")

    patch.setattr(Proposal, "add_promise", forgetful)


def promises_in_memory_only(patch: pytest.MonkeyPatch) -> None:
    """A crash takes back what was promised."""

    def remember(self: Acceptor, vote: Vote) -> None:
        self.vote = vote

    patch.setattr(Acceptor, "_persist", remember)


def map_in_force_before_its_commit(patch: pytest.MonkeyPatch) -> None:
    """A node acts by a map that its disk does not have."""

    def learn(self: TopologyLog, cluster_map: ClusterMap) -> bool:
        if cluster_map.epoch <= self.newest.epoch:
            return False
        self.newest = self.active = cluster_map
        return True

    patch.setattr(TopologyLog, "learn", learn)


def half_decides_once_the_others_are_declared_lost(patch: pytest.MonkeyPatch) -> None:
    """The voters of the new map decide on it, instead of those of the one before."""
    add_promise, add_accepted = Proposal.add_promise, Proposal.add_accepted

    def by_its_own_voters(self: Proposal, uuids: Any) -> bool:
        return is_quorum(ClusterMap.from_document(self.document or self.preferred), uuids)

    def promised(self: Proposal, *arguments: Any) -> bool:
        patch.setattr(paxos, "is_quorum", lambda _, uuids: by_its_own_voters(self, uuids))
        return add_promise(self, *arguments)

    def accepted(self: Proposal, uuid: str) -> bool:
        patch.setattr(paxos, "is_quorum", lambda _, uuids: by_its_own_voters(self, uuids))
        return add_accepted(self, uuid)

    patch.setattr(Proposal, "add_promise", promised)
    patch.setattr(Proposal, "add_accepted", accepted)


def each_data_center_decides_by_itself(patch: pytest.MonkeyPatch) -> None:
    """A majority of one center's voters is a majority."""

    def is_quorum_somewhere(cluster_map: ClusterMap, uuids: Any) -> bool:
        voters = cluster_map.voters
        agreeing = Counter(one.dc for one in voters if one.uuid in uuids)
        return any(
            2 * agreeing[center] > count
            for center, count in Counter(one.dc for one in voters).items()
        )

    for module in (paxos, next_topology):
        patch.setattr(module, "is_quorum", is_quorum_somewhere)


def a_wiped_disk_keeps_its_vote(patch: pytest.MonkeyPatch) -> None:
    """The vote belongs to the name: a new disk has it, without the promises."""
    new_uuid = MapWorld.new_uuid

    def same_uuid(self: MapWorld, name: str) -> str:
        listed = self.oracle.decided and self.oracle.latest.by_name.get(name)
        if not listed:
            return new_uuid(self, name)
        self.hosts[name].storage.set_metadata("storage_uuid", listed.uuid.encode())
        self.hosts[name].storage.commit()
        return listed.uuid

    patch.setattr(MapWorld, "new_uuid", same_uuid)


def a_wiped_disk_begins_with_the_founding_map(patch: pytest.MonkeyPatch) -> None:
    """It serves at once, by the map in the configuration."""

    def replace_disk(self: MapWorld, name: str, image: DiskImage, known: ClusterMap) -> None:
        self.crash(name)
        self.hosts[name].storage.restore(image)
        self.new_uuid(name)
        self.start(name, in_doubt=False)

    patch.setattr(MapWorld, "replace_disk", replace_disk)


def any_epoch_is_voted_on(patch: pytest.MonkeyPatch) -> None:
    """An acceptor votes again on an epoch that is decided, and forgot."""
    patch.setattr(
        ConsensusCoordinator, "_may_vote", lambda self, sender, epoch, previous_hash: True
    )
    patch.setattr(coordinator, "transition_error", lambda current, proposed: "")


def no_fence(patch: pytest.MonkeyPatch) -> None:
    """The old rows are given up as soon as everything is moved."""
    patch.setattr(next_topology, "_fence_blockers", lambda current, reports, passed: iter(()))


def lost_members_are_waited_for(patch: pytest.MonkeyPatch) -> None:
    """Whoever is declared lost still has to pass the fence and hand everything over."""
    patch.setattr(ClusterMap, "lost", frozenset())


def new_disks_wait_for_the_end_of_the_change(patch: pytest.MonkeyPatch) -> None:
    """A member with a new disk is admitted in a map at rest only."""
    admit_disk = next_topology.admit_disk

    def admit_at_rest(current: ClusterMap, name: str, uuid: str) -> ClusterMap | None:
        return admit_disk(current, name, uuid) if current.phase == Phase.STABLE else None

    patch.setattr(next_topology, "admit_disk", admit_at_rest)


def removed_nodes_stop_at_once(patch: pytest.MonkeyPatch) -> None:
    """Nobody asks whether those who remain know that they do."""

    def retire(self: MapNemesis) -> None:
        for host in self.world.hosts.values():
            if host.part is not None and host.part.is_removed:
                self.world.crash(host.name)
                host.gone = True

    patch.setattr(MapNemesis, "retire", retire)
