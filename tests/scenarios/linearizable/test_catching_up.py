"""Directed schedules for lost disks and membership changes."""

import pytest
from msgspec.structs import replace

from kvctl_node.config import QuorumConfig, RepairConfig, TimingConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.admin_messages import CHANGES, LOST
from kvctl_node.protocol.client_messages import GetDone, PutDone
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.register_messages import KeyAccept, KeyAccepted, KeyPromise
from kvctl_node.protocol.repair_messages import HomeCopies, MerkleQuery, WitnessReply
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.linearizable.helpers import PATIENT, PaxosCluster
from tests.scenarios.repair.helpers import corrupt_keys, position_of, restart, store, watch, wipe
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

READ_ONE = QuorumConfig(3, 1, 3)
"""A setting under which plain keys catch up from a single replica."""


def test_wiped_replica_votes_only_after_an_exchange_with_all_others():
    cluster = PaxosCluster(quorum=READ_ONE)
    cluster.put("n1", "plain", "p")
    cluster.write_without("n1", "v", "n3")
    cluster.kill("n1")
    wipe(cluster, "n2")
    cluster.run_for(5)
    restart(cluster, "n2")
    cluster.run_for(5)
    assert values(cluster.get("n2", "plain")) == ["p"]
    assert not cluster.node("n2").parts.authority.rebuilding
    assert failure_kind(cluster.get("n3", "k")) == FailureKind.UNAVAILABLE
    cluster.start("n1")
    assert cluster.run_until(lambda: cluster.may_vote("n2"))
    assert cluster.read_without("n3", "n1") == b"v"


def test_corrupt_record_votes_only_after_an_exchange_with_all_others():
    cluster = PaxosCluster(quorum=READ_ONE)
    cluster.write("n1", "old")
    old = primary_records(cluster, "k")["n3"]
    cluster.write_without("n1", "new", "n3")
    cluster.kill("n1")
    corrupt_keys(cluster, "n2", "k")
    assert failure_kind(cluster.get("n3", "k")) == FailureKind.UNAVAILABLE
    store(cluster, "n2", "k", old)
    cluster.run_for(5)
    assert failure_kind(cluster.get("n3", "k")) == FailureKind.UNAVAILABLE
    cluster.start("n1")
    assert cluster.run_until(lambda: cluster.may_vote("n2"))
    assert cluster.read_without("n3", "n1") == b"new"


def test_exchange_does_not_count_for_a_range_that_the_source_cannot_list():
    cluster = PaxosCluster()
    partition = cluster.ring.partition_of(b"k")
    neighbor = next(key for key in map(str, range(99)) if position_of(cluster, key)[0] == partition)
    cluster.put("n1", neighbor, "x")
    cluster.write("n1", "old")
    cluster.write_without("n1", "new", "n3")
    storage = cluster.hosts["n1"].storage
    storage.discard_quarantined = lambda partitions: None  # Rewriting the SSTable takes a while.
    corrupt_keys(cluster, "n1", neighbor)
    cluster.node("n1").parts.replica.read_for_quorum(partition, neighbor.encode())
    cluster.run_for(1)
    wipe(cluster, "n2")
    cluster.run_for(10)
    cluster.hold(receiver="n1")
    assert failure_kind(cluster.get("n3", "k")) == FailureKind.UNAVAILABLE
    cluster.stop_holding()
    del storage.discard_quarantined
    restart(cluster, "n1")
    assert cluster.run_until(lambda: cluster.may_vote("n2"))
    assert cluster.read_without("n3", "n1") == b"new"


def test_restored_disk_drops_a_reaped_value_despite_a_higher_proposal():
    cluster = PaxosCluster(
        5,
        quorum=QuorumConfig(5, 3, 3),
        timing=TimingConfig(hint_ttl_ms=5_000, retry_window_ms=5_000),
        repair=RepairConfig(compare_interval_ms=0, reap_grace_ms=12_000, reap_interval_ms=2_000),
    )
    witness, *others, restored = primary_records(cluster, "k")
    cluster.write(witness, "deleted")
    image = cluster.snapshot_disk(restored)
    cluster.write(witness, None)
    assert cluster.run_until(lambda: not any(primary_records(cluster, "k").values()), 60)
    cluster.propose_locally(witness, "unchosen")
    cluster.hold(restored, witness, MerkleQuery)
    for name in others:
        cluster.hold(name, restored, WitnessReply)
    cluster.kill(restored)
    cluster.restore(restored, image)
    cluster.start(restored)
    cluster.run_for(40)
    assert cluster.read_without(others[0], witness) is None


def test_promise_survives_a_lost_disk():
    cluster = PaxosCluster(5, quorum=QuorumConfig(5, 3, 3), timing=PATIENT)
    cluster.node("n1").parts.requests.proposers.highest_seen = 5
    for sender, receiver in ("n1", "n4"), ("n1", "n5"), ("n5", "n1"), ("n5", "n3"):
        cluster.hold(sender, receiver)
    cluster.hold("n3", "n1", KeyPromise)
    first = cluster.begin("n1", "first", if_revision=0)
    wipe(cluster, "n2")
    assert cluster.run_until(lambda: cluster.may_vote("n2") and cluster.can_reach("n5", "n2"))
    second = cluster.write("n5", "second", if_revision=0)
    cluster.deliver(KeyPromise)
    cluster.deliver(KeyAccept)
    assert isinstance(second, PutDone)
    assert not isinstance(cluster.await_reply(first.id, 40), PutDone)


def test_cloned_disks_vote_only_after_an_exchange_with_all_others():
    """The disks of a running cluster are copied one after another."""
    cluster = PaxosCluster()
    cluster.write("n1", "old")
    early = {name: cluster.snapshot_disk(name) for name in ("n1", "n2")}
    for value in "abcdef":
        cluster.write("n1", value)
    for name in cluster.running():
        cluster.kill(name)
    for name, image in early.items():
        cluster.hosts[name].storage.restore(image)
    cluster.config = replace(cluster.config, cluster_id="copy", former_clusters=("virtual",))
    cluster.start("n1")
    cluster.start("n2")
    cluster.run_for(5)
    assert failure_kind(cluster.get("n1", "k")) == FailureKind.UNAVAILABLE
    cluster.start("n3")
    assert cluster.run_until(lambda: all(map(cluster.may_vote, cluster.hosts)))
    assert cluster.read_without("n1", "n3") == b"f"


def phase_at(cluster, name):
    return cluster.node(name).parts.consensus.topology_log.newest.phase


def replace_n3(cluster):
    """Start replacing n3 with n4, and wait until n1 and n4 use the pending topology."""
    cluster.change_members("n1", add=(cluster.add_host("n4"),), remove=("n3",))
    assert cluster.run_until(lambda: cluster.node("n1").parts.ring.moving)
    assert cluster.run_until(lambda: cluster.can_reach("n1", "n4"))


def test_moving_range_needs_a_majority_of_both_replica_sets():
    cluster = PaxosCluster()
    cluster.hold("n4", kind=MerkleQuery)
    replace_n3(cluster)
    cluster.hold(receiver="n2")
    cluster.hold(receiver="n4")
    assert failure_kind(cluster.write("n1", "v")) == FailureKind.UNAVAILABLE


def test_replica_does_not_vote_for_a_coordinator_in_an_earlier_epoch():
    cluster = PaxosCluster()
    cluster.hold(receiver="n3", kind=MapMessage)
    replace_n3(cluster)
    assert not cluster.node("n3").parts.ring.moving
    assert failure_kind(cluster.write("n3", "v")) == FailureKind.UNAVAILABLE


def test_ring_change_does_not_apply_a_proposed_write_again():
    cluster = PaxosCluster(timing=PATIENT)
    cluster.hold("n1", kind=KeyAccept)
    request = cluster.begin("n1", "a")
    cluster.stop_holding()
    cluster.write_without("n2", "b", "n3", if_value=b"a")
    replace_n3(cluster)
    assert not isinstance(cluster.await_reply(request.id, 40), PutDone)
    assert cluster.run_until(lambda: cluster.command("n3", CHANGES).may_stop, 60)
    assert cluster.read("n2") == b"b"


@pytest.mark.ci
def test_reads_do_not_switch_before_a_new_replica_knows_every_chosen_value():
    """Under R=1 and W=3, a plain key could catch up from n2 alone."""
    cluster = PaxosCluster(4, quorum=READ_ONE)
    old = cluster.ring.owners_of(cluster.ring.partition_of(b"k"))
    (joiner,) = cluster.hosts.keys() - old
    holder, behind, leaver = old
    cluster.write_without(holder, "v", behind)
    for name in (holder, leaver):
        cluster.hold(joiner, name, MerkleQuery)
    cluster.hold(kind=HomeCopies)
    cluster.change_members(holder, remove=(leaver,))
    cluster.run_for(30)
    assert cluster.ring.partition_of(b"k") in cluster.node(joiner).parts.streaming_tracker.streaming
    cluster.stop_holding()
    assert cluster.run_until(lambda: cluster.command(leaver, CHANGES).may_stop, 60)
    assert cluster.read_without(behind, holder) == b"v"


def _check_catch_up_after_force_removal(nodes):
    """A force-removed node is not a required source, so only the majority rule applies."""
    cluster = PaxosCluster(nodes, quorum=READ_ONE)
    partition = cluster.ring.partition_of(b"k")
    holder, behind, lost = old = cluster.ring.owners_of(partition)
    (learner,) = cluster.hosts.keys() - old or {behind}
    cluster.write_without(holder, "v", behind)
    cluster.hold(learner, holder, MerkleQuery)
    cluster.kill(lost)
    cluster.run_for(1)
    cluster.command(holder, LOST, names=(lost,))
    assert cluster.run_until(lambda: cluster.command(holder, CHANGES).lost)
    cluster.change_members(holder, remove=(lost,))
    cluster.run_for(10)
    assert partition in cluster.node(learner).parts.streaming_tracker.streaming
    cluster.stop_holding()
    assert cluster.run_until(lambda: lost not in cluster.command(holder, CHANGES).members, 60)
    assert cluster.hosts[learner].storage.committed(partition, b"k")


def test_replacement_of_a_lost_replica_catches_up_from_a_majority():
    _check_catch_up_after_force_removal(nodes=4)


def test_set_that_shrinks_after_a_loss_catches_up_from_a_majority():
    _check_catch_up_after_force_removal(nodes=3)


@pytest.mark.parametrize("new_w", [1, 2])  # A step of a change in two data centers can keep W=1.
def test_replica_of_a_shrinking_set_catches_up_from_a_majority(new_w, monkeypatch):
    monkeypatch.setattr("kvctl_node.topology.rebalance_planning.majority", lambda n: new_w)
    cluster = PaxosCluster(quorum=READ_ONE)
    cluster.write_without("n1", "v", "n2")
    cluster.hold("n2", kind=MerkleQuery)
    cluster.change_members("n1", remove=("n3",))
    cluster.run_for(10)
    assert phase_at(cluster, "n1") == Phase.PENDING
    assert cluster.node("n2").parts.streaming_tracker.streaming
    cluster.stop_holding()
    assert cluster.run_until(lambda: cluster.command("n3", CHANGES).may_stop, 60)
    assert primary_records(cluster, "k")["n2"]


def test_key_stays_linearizable_while_a_cluster_grows_from_one_node_and_shrinks_again():
    cluster = PaxosCluster(1)
    revision = cluster.write("n1", "v").revision
    changes = [{"add": name} for name in ("n2", "n3")] + [{"remove": name} for name in ("n1", "n2")]
    for change, n in zip(changes, (2, 3, 2, 1), strict=True):
        via = cluster.running()[-1]
        if "add" in change:
            cluster.change_members(via, add=(cluster.add_host(change["add"]),))
        else:
            cluster.change_members(via, remove=(change["remove"],))
        cluster.run_for(20)
        if "remove" in change:
            cluster.kill(change["remove"])
        via = cluster.running()[-1]
        assert (cluster.node(via).parts.quorum.n, phase_at(cluster, via)) == (n, Phase.STABLE)
        revision = cluster.write(via, "v", if_revision=revision).revision
        assert isinstance(cluster.get(via, "k"), GetDone)


def test_votes_from_an_earlier_epoch_do_not_allow_a_one_round_read():
    cluster = PaxosCluster()
    cluster.write("n1", "v")
    cluster.hold("n4", kind=MerkleQuery)
    replace_n3(cluster)
    proposals = watch(cluster, KeyAccept)
    assert cluster.read_without("n1", "n4") == b"v"
    assert proposals


def test_round_from_an_earlier_epoch_does_not_complete():
    cluster = PaxosCluster(timing=PATIENT)
    cluster.hold("n4", kind=MerkleQuery)
    cluster.hold(receiver="n2")
    cluster.hold(receiver="n4")
    cluster.hold("n3", kind=KeyAccepted)
    request = cluster.begin("n1", "v")
    replace_n3(cluster)
    cluster.deliver(KeyAccepted)
    assert failure_kind(cluster.await_reply(request.id, 40)) == FailureKind.INDETERMINATE
