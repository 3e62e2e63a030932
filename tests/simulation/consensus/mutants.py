"""Plausible consensus bugs, each implemented as a patch to the real classes."""

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl_node.consensus import next_topology, paxos, topology_agreement
from kvctl_node.consensus.paxos import Acceptor, Proposal, Vote
from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from tests.simulation.consensus.nemesis import ConsensusNemesis
from tests.simulation.consensus.world import ConsensusWorld

Mutant = Callable[[pytest.MonkeyPatch], None]


def accepted_documents_ignored(patch: pytest.MonkeyPatch) -> None:
    """Make a proposer push its own document even if another was already accepted."""
    add_promise = Proposal.add_promise

    def add_empty_promise(self: Proposal, uuid: str, accepted: Any, document: bytes) -> bool:
        return add_promise(self, uuid, None, b"")

    patch.setattr(Proposal, "add_promise", add_empty_promise)


def promises_in_memory_only(patch: pytest.MonkeyPatch) -> None:
    """Keep promises in memory, so that a crash loses them."""

    def keep_in_memory(self: Acceptor, vote: Vote) -> None:
        self.vote = vote

    patch.setattr(Acceptor, "_persist", keep_in_memory)


def topology_activated_before_commit(patch: pytest.MonkeyPatch) -> None:
    """Activate a topology that is not yet on disk."""

    def learn(self: TopologyLog, cluster_map: ClusterMap) -> bool:
        if cluster_map.epoch <= self.newest.epoch:
            return False
        self.newest = self.active = cluster_map
        return True

    patch.setattr(TopologyLog, "learn", learn)


def quorum_counted_in_proposed_topology(patch: pytest.MonkeyPatch) -> None:
    """Count the quorum among the voters of the proposed topology instead of the current one."""
    add_promise, add_accepted = Proposal.add_promise, Proposal.add_accepted

    def is_quorum_of_proposed(self: Proposal, uuids: Any) -> bool:
        return is_quorum(ClusterMap.from_document(self.document or self.preferred), uuids)

    def on_promise(self: Proposal, *arguments: Any) -> bool:
        patch.setattr(paxos, "is_quorum", lambda _, uuids: is_quorum_of_proposed(self, uuids))
        return add_promise(self, *arguments)

    def on_accepted(self: Proposal, uuid: str) -> bool:
        patch.setattr(paxos, "is_quorum", lambda _, uuids: is_quorum_of_proposed(self, uuids))
        return add_accepted(self, uuid)

    patch.setattr(Proposal, "add_promise", on_promise)
    patch.setattr(Proposal, "add_accepted", on_accepted)


def single_dc_majority_decides(patch: pytest.MonkeyPatch) -> None:
    """Treat a majority of any one data center's voters as a quorum."""

    def is_quorum_in_any_dc(cluster_map: ClusterMap, uuids: Any) -> bool:
        voters = cluster_map.voters
        agreeing = Counter(voter.dc for voter in voters if voter.uuid in uuids)
        return any(
            2 * agreeing[dc] > count for dc, count in Counter(voter.dc for voter in voters).items()
        )

    for module in (paxos, next_topology):
        patch.setattr(module, "is_quorum", is_quorum_in_any_dc)


def wiped_disk_keeps_its_vote(patch: pytest.MonkeyPatch) -> None:
    """Tie the vote to the node name, so that a new disk votes without the old disk's promises."""
    new_uuid = ConsensusWorld.new_uuid

    def same_uuid(self: ConsensusWorld, name: str) -> str:
        listed = self.oracle.decided and self.oracle.latest.by_name.get(name)
        if not listed:
            return new_uuid(self, name)
        self.hosts[name].storage.set_metadata("storage_uuid", listed.uuid.encode())
        self.hosts[name].storage.commit()
        return listed.uuid

    patch.setattr(ConsensusWorld, "new_uuid", same_uuid)


def wiped_disk_trusts_initial_topology(patch: pytest.MonkeyPatch) -> None:
    """Let a wiped node serve immediately, using the topology in its configuration."""

    def replace_disk(self: ConsensusWorld, name: str, image: DiskImage, known: ClusterMap) -> None:
        self.crash(name)
        self.hosts[name].storage.restore(image)
        self.new_uuid(name)
        self.start(name, may_be_stale=False)

    patch.setattr(ConsensusWorld, "replace_disk", replace_disk)


def decided_epoch_is_voted_on_again(patch: pytest.MonkeyPatch) -> None:
    """Let an acceptor vote again on a decided epoch whose vote it has discarded."""
    patch.setattr(
        ConsensusCoordinator, "_may_vote", lambda self, sender, epoch, previous_hash: True
    )
    patch.setattr(topology_agreement, "transition_error", lambda current, proposed: "")


def no_fence(patch: pytest.MonkeyPatch) -> None:
    """Retire the old replica sets as soon as streaming finishes, without waiting for the fence."""
    patch.setattr(next_topology, "_fence_blockers", lambda current, reports, passed: iter(()))


def change_waits_for_force_removed_nodes(patch: pytest.MonkeyPatch) -> None:
    """Require force-removed nodes to pass the fence and hand off their data."""
    patch.setattr(ClusterMap, "lost", frozenset())


def new_disk_admitted_only_when_stable(patch: pytest.MonkeyPatch) -> None:
    """Admit a member's new disk only when no topology change is in progress."""
    admit_disk = next_topology.admit_disk

    def admit_if_stable(current: ClusterMap, name: str, uuid: str) -> ClusterMap | None:
        return admit_disk(current, name, uuid) if current.phase == Phase.STABLE else None

    patch.setattr(next_topology, "admit_disk", admit_if_stable)


def removed_node_stops_immediately(patch: pytest.MonkeyPatch) -> None:
    """Stop a removed node without checking that the remaining nodes know of the removal."""

    def retire(self: ConsensusNemesis) -> None:
        for host in self.world.hosts.values():
            if host.consensus is not None and host.consensus.is_removed:
                self.world.crash(host.name)
                host.gone = True

    patch.setattr(ConsensusNemesis, "retire", retire)
