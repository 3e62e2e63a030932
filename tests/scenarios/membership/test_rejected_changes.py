"""Membership commands that a node rejects, and probes from a disk that was removed."""

import pytest
from msgspec.structs import replace

from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CANCEL, CHANGE, CHANGES, LOST, NewMember
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.peer_messages import Ping, PingAck
from kvctl_node.protocol.repair_messages import MerkleQuery
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.membership.rebalance_schedules import RangeMove
from tests.scenarios.membership.test_lost_members import declare_lost
from tests.scenarios.membership.test_rebalance import is_stable, newest_topology
from tests.scenarios.repair.helpers import events, inject, restart, watch, wipe
from tests.support.simulated_disks import power_off_without_fsync


def assert_rejected(cluster, error, problem, command, *, via="n1", **arguments):
    """Assert that the command fails and that the node proposes nothing new."""
    consensus = cluster.node(via).parts.consensus
    before = consensus.requested, newest_topology(cluster, via)
    with pytest.raises(error, match=problem):
        cluster.command(via, command, **arguments)
    assert (consensus.requested, newest_topology(cluster, via)) == before


def complete_change(cluster, **change):
    plan = cluster.change_members("n1", **change)
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch))


@pytest.mark.parametrize(
    ("problem", "command", "arguments"),
    [
        ("out of date", CHANGE, {"remove": ["n3"], "commit": "stale"}),
        ("not a member", CHANGE, {"remove": ["n9"]}),
        ("already a member", CHANGE, {"add": [NewMember(name="n2")]}),
        ("disk ID is unknown", CHANGE, {"add": [NewMember(name="n4")], "commit": "any"}),
        ("no membership change", CANCEL, {}),
        ("running node", LOST, {"names": ["n2"]}),
    ],
)
def test_invalid_command(problem, command, arguments):
    assert_rejected(PaxosCluster(), InvalidRequestError, problem, command, **arguments)


def test_plan_without_effect_starts_no_change():
    cluster = PaxosCluster()
    plan = cluster.change_members("n1", capacities={"n1": 1.0})
    cluster.run_for(1)
    assert not plan.alters and cluster.command("n1", CHANGES).epoch == plan.epoch


def test_lost_member_must_be_removed_first():
    cluster = PaxosCluster(4)
    declare_lost(cluster, "n4")
    assert_rejected(cluster, UnavailableError, "marked as lost: n4", CHANGE, remove=["n3"])


def test_declaring_a_member_lost_is_idempotent():
    cluster = PaxosCluster()
    declare_lost(cluster, "n3")
    before = newest_topology(cluster, "n1")
    cluster.command("n1", LOST, names=["n3"], force_from=before.epoch)
    cluster.run_for(1)
    assert newest_topology(cluster, "n1") == before


def test_change_through_a_rebuilding_node():
    cluster = PaxosCluster()
    cluster.hold(kind=MerkleQuery)
    power_off_without_fsync(cluster, "n1")
    cluster.start("n1")
    cluster.run_for(1)
    assert_rejected(cluster, UnavailableError, "still rebuilding", CHANGE, remove=["n3"])


def test_change_through_a_node_without_an_active_topology():
    cluster = PaxosCluster()
    cluster.hold(kind=MapMessage)
    wipe(cluster, "n1")
    assert_rejected(cluster, UnavailableError, "newer topology", CHANGE, remove=["n3"])


def test_cancel_during_the_vote():
    cluster = PaxosCluster()
    cluster.hold(kind=MapMessage)
    cluster.change_members("n1", remove=["n3"])
    assert_rejected(cluster, InvalidRequestError, "have not agreed", CANCEL)


def test_cancel_after_reads_have_switched():
    move = RangeMove()
    move.activate(move.pending)
    move.activate(move.switched)
    assert_rejected(move.cluster, InvalidRequestError, "already switched", CANCEL)


def test_cancel_at_the_end_of_an_intermediate_step():
    cluster = PaxosCluster()
    cluster.change_members("n1", add=[cluster.add_host(name) for name in ("n4", "n5", "n6")])
    assert cluster.run_until(lambda: newest_topology(cluster, "n1").phase is Phase.SWITCHED)
    cluster.hold(kind=MapMessage)
    cluster.run_for(0.1)
    assert_rejected(cluster, UnavailableError, "step must finish", CANCEL)


def test_forced_recovery_from_another_epoch():
    cluster = PaxosCluster()
    cluster.kill("n3")
    cluster.run_for(0.1)
    assert_rejected(cluster, UnavailableError, "differs", LOST, names=["n3"], force_from=9)


def test_joining_node_cannot_declare_every_voter_lost():
    cluster = PaxosCluster(1)
    cluster.hold(kind=MerkleQuery)
    cluster.change_members("n1", add=[cluster.add_host("n2")])
    cluster.run_for(1)
    cluster.kill("n1")
    cluster.run_for(0.1)
    assert_rejected(cluster, InvalidRequestError, "every voting", LOST, via="n2", names=["n1"])


def cluster_and_removed_disk():
    cluster = PaxosCluster()
    uuid = cluster.node("n3").identity.storage_uuid
    declare_lost(cluster, "n3")
    complete_change(cluster, remove=["n3"])
    return cluster, uuid


def test_removed_disk_cannot_join_again():
    cluster, uuid = cluster_and_removed_disk()
    member = NewMember(name="n3", uuid=uuid)
    assert_rejected(cluster, InvalidRequestError, "was removed", CHANGE, add=[member])


def test_ping_from_a_removed_disk_gets_no_response():
    cluster, removed = cluster_and_removed_disk()
    acks = watch(cluster, PingAck)
    current = cluster.node("n2").identity.storage_uuid
    inject(cluster, "n2", "n1", Ping(9001, 1, 1, removed), Ping(9002, 1, 1, current))
    assert [ack.sequence for _, _, ack in acks if ack.sequence in (9001, 9002)] == [9002]
    assert [event["storage_uuid"] for event in events(cluster, "removed_member_refused")] == [
        removed
    ]


def test_response_from_a_removed_disk_does_not_make_a_member_reachable():
    cluster, removed = cluster_and_removed_disk()

    def substitute_disk(receiver, frame):
        [message] = frame.messages
        if receiver != "n1" or not isinstance(message, PingAck):
            return False
        cluster.arrive(receiver, replace(frame, messages=[replace(message, storage_uuid=removed)]))
        return True

    cluster.network.intercept = substitute_disk
    restart(cluster, "n2")
    cluster.run_for(3)
    assert not cluster.can_reach("n1", "n2")
    cluster.network.intercept = None
    assert cluster.run_until(lambda: cluster.can_reach("n1", "n2"), 3)


def test_invalid_transition_is_never_proposed_and_blocks_no_later_change():
    cluster = PaxosCluster(4)
    declare_lost(cluster, "n4")
    before = newest_topology(cluster, "n1")
    cluster.command("n1", LOST, names=["n4"], new_disks={"n3": "only valid when forced"})
    cluster.run_for(1)
    assert not cluster.command("n1", CHANGES).voting
    assert newest_topology(cluster, "n1") == before
    complete_change(cluster, remove=["n4"])
