"""Tests that run the code behind `kvctl node` and `kvctl wait` against a simulated cluster."""

from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from kvctl.cluster.membership.lost_nodes import declare_lost
from kvctl.cluster.membership.restore_votes import unblock_startup
from kvctl.cluster.monitoring import wait
from kvctl.engine.change_request import bootstrap_request, decommission_request, replacement_request
from kvctl.errors import TakenBackError, WaitTimeoutError
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.consensus_messages import MapAccepted
from kvctl_node.protocol.repair_messages import MerkleQuery
from kvctl_node.topology import next_change
from kvctl_node.topology.transitions import FORCED_EPOCH_GAP
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.responses import values
from tests.simulation.operator.deployment import SimulatedDeployment, SimulatedMembers

pytestmark = pytest.mark.slow


@pytest.fixture
def up():
    """A function that starts a cluster with one key, and returns it with its commands."""

    def start(nodes):
        cluster = PaxosCluster(nodes)
        cluster.rules.clear()
        cluster.write("n1", "v")
        driver = stack.enter_context(Driver(cluster, 0))
        return cluster, SimulatedMembers(SimulatedDeployment(driver))

    with ExitStack() as stack:
        yield start


def topology(cluster):
    return cluster.node("n1").parts.consensus.topology_log.newest


def force_remove(members, name, *, by_force=True):
    change = decommission_request(members.config, [name], gives_up=True, by_force=by_force)
    members.execute(change, timeout_s=30)


def begin_and_stall_second_step(cluster, members, change):
    cluster.tap = lambda _, __, message: (
        not (isinstance(message, MerkleQuery) and topology(cluster).epoch == 5)
    )
    plan = members.begin(change)
    assert cluster.run_until(lambda: topology(cluster).epoch == 5)
    return plan


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize("has_changed", [False, True])
@pytest.mark.parametrize("nodes", [3, 5])
def test_force_removal_frees_a_wiped_node_that_waits_for_the_lost_one(up, nodes, has_changed):
    cluster, members = up(nodes - has_changed)
    if has_changed:
        members.execute(bootstrap_request(members.config), timeout_s=30)
    cluster.kill("n2")
    cluster.kill("n1")
    cluster.wipe("n1")
    cluster.start("n1")
    cluster.run_for(5)
    force_remove(members, "n2")
    assert "n2" not in members.config.names
    assert cluster.read("n1") == b"v"
    assert (topology(cluster).epoch > FORCED_EPOCH_GAP) == (nodes == 3)


def test_force_removal_recovers_a_cluster_in_which_no_remaining_node_knows_the_ring(up):
    cluster, members = up(3)
    members.execute(bootstrap_request(members.config), timeout_s=30)
    for name in members.config.names:
        cluster.kill(name)
    for name in ("n1", "n2"):
        cluster.restore(name, cluster.snapshot_disk(name))
        cluster.start(name)
    cluster.run_for(5)
    assert not cluster.node("n1").knows_ring and not cluster.node("n2").knows_ring
    change = decommission_request(members.config, ["n3", "n4"], gives_up=True, by_force=True)
    assert any("estimate" in warning for warning in members.cost(change).warnings())
    members.begin(change, timeout_s=30)
    members.wait_and_finalize(timeout_s=60)
    assert list(members.config.names) == ["n1", "n2"]
    assert cluster.read("n1") == b"v"


def test_force_removal_begins_while_the_first_data_center_is_partitioned():
    cluster = SimulatedCluster(dc="abbbb")
    with Driver(cluster, 0) as driver:
        members = SimulatedMembers(SimulatedDeployment(driver))
        cluster.isolate(["n1"])
        cluster.kill("n5")
        cluster.run_for(5)
        members.begin(decommission_request(members.config, ["n5"], gives_up=True, by_force=True))
        cluster.heal()
        members.wait_and_finalize(timeout_s=60)
    assert "n5" not in members.config.names


def test_vote_on_a_lost_node_does_not_depend_on_an_isolated_proposer(up):
    cluster, members = up(5)
    cluster.isolate(["n1"])
    declare_lost(members._cluster, ["n5"], timeout_s=30)
    assert cluster.node("n2").parts.consensus.topology_log.newest.lost == {"n5"}


def unblock(members):
    """Do what `kvctl start` does while it waits for a node with a stale disk."""
    deployment = members._cluster
    unblock_startup(deployment, deployment.admin(), members.config.names, deployment.notify)


@pytest.mark.parametrize("remedy", [unblock, SimulatedMembers.resume])
def test_lost_node_that_no_quorum_can_readmit_rejoins_by_force(up, remedy):
    cluster, members = up(3)
    declare_lost(members._cluster, ["n3"], timeout_s=30)
    cluster.hosts["n3"].retired = False
    cluster.kill("n1")
    cluster.wipe("n1")
    cluster.start("n1")
    cluster.start("n3")
    assert not cluster.run_until(lambda: cluster.can_reach("n2", "n3"), 10)
    remedy(members)
    assert cluster.run_until(lambda: cluster.may_vote("n3"))
    assert cluster.read("n3") == b"v"


def test_lost_node_is_not_readmitted_by_force_while_a_quorum_is_only_partitioned(up):
    cluster, members = up(3)
    declare_lost(members._cluster, ["n3"], timeout_s=30)
    cluster.hosts["n3"].retired = False
    cluster.isolate(["n1"])
    cluster.start("n3")
    cluster.run_for(5)
    unblock(members)
    cluster.heal()
    assert cluster.run_until(lambda: cluster.may_vote("n3"))
    assert topology(cluster).epoch < FORCED_EPOCH_GAP


def block_readmission_of_n1(cluster, members):
    """Mark n1 as lost, and leave too few voters to readmit it while n3 is dead."""
    declare_lost(members._cluster, ["n1"], timeout_s=30)  # as an interrupted `replace --lost`
    cluster.hosts["n1"].retired = False
    cluster.kill("n3")
    cluster.kill("n2")
    cluster.restore("n2", cluster.snapshot_disk("n2"))  # Only n4 and n5 can still vote.
    cluster.start("n2")
    cluster.run_for(5)


@pytest.mark.parametrize("layout", [{"dc": "aabbb"}, {"nodes": 5, "n": 5, "r": 3, "w": 3}], ids=str)
def test_dead_node_is_replaced_while_a_lost_one_waits_for_its_vote(layout):
    cluster = SimulatedCluster(partitions=8, **layout)
    cluster.put("n1", "k", "v", w=5)
    with Driver(cluster, 0) as driver:
        members = SimulatedMembers(SimulatedDeployment(driver))
        block_readmission_of_n1(cluster, members)
        change = replacement_request(members.config, "n3", gives_up=True, by_force=True)

        with pytest.raises(UnavailableError, match=r"marked as lost: n1$") as rejection:
            members.begin(change)
        assert "`kvctl start n1`" in rejection.value.hint

        cluster.start("n1")
        cluster.run_for(30)
        assert topology(cluster).lost == {"n1"}
        members.execute(change, timeout_s=30)
    assert sorted(members.config.names) == ["n1", "n2", "n4", "n5", "n6"]
    assert not topology(cluster).lost
    assert values(cluster.get("n6", "k", r=5)) == ["v"]


@pytest.mark.parametrize("remedy", ["resume n1", "heal"])
def test_force_removal_has_no_effect_while_a_lost_node_is_unresponsive(remedy):
    cluster = SimulatedCluster(5, partitions=8, n=5, r=3, w=3)
    with Driver(cluster, 0) as driver:
        members = SimulatedMembers(SimulatedDeployment(driver))
        block_readmission_of_n1(cluster, members)
        cluster.start("n1")
        cluster.run_for(5)
        if remedy == "heal":
            cluster.tap = lambda sender, receiver, _: "n1" not in (sender, receiver)
        else:
            cluster.pause("n1")
        cluster.run_for(10)
        change = replacement_request(members.config, "n3", gives_up=True, by_force=True)

        with pytest.raises(UnavailableError) as rejection:
            members.begin(change)

    assert cluster.hosts["n4"].node.parts.consensus.topology_log.newest.lost == {"n1"}
    assert f"`kvctl {remedy}`" in rejection.value.hint


def test_step_that_was_accepted_before_an_upgrade_can_still_be_decided(monkeypatch):
    cluster, step = SimulatedCluster(5, partitions=8), next_change._step_replica_set
    with Driver(cluster, 0) as driver:
        members = SimulatedMembers(SimulatedDeployment(driver))
        declare_lost(members._cluster, ["n5"], timeout_s=30)
        cluster.tap = lambda _, __, message: not isinstance(message, MapAccepted)
        with monkeypatch.context() as old_release, pytest.raises(WaitTimeoutError):
            old_release.setattr(
                next_change,
                "_step_replica_set",
                lambda old, goal, _, **limits: step(old, goal, frozenset(), **limits),
            )
            members.begin(decommission_request(members.config, ["n4", "n5"]), timeout_s=1)
        cluster.tap = lambda *_: True
        members.wait_and_finalize(timeout_s=60)
    assert members.config.names == ("n1", "n2", "n3")


def test_change_names_the_isolated_node_that_it_waits_for(up):
    cluster, members = up(5)
    change, notes = bootstrap_request(members.config), []
    plan = members.begin(change)
    members._cluster.on_message = notes.append
    cluster.isolate(["n3"])
    with pytest.raises(WaitTimeoutError):
        list(members.follow(change, plan, timeout_s=20))
    [note] = notes
    assert "n3" in note and "`kvctl heal`" in note
    cluster.heal()
    list(members.follow(change, plan, timeout_s=20))
    assert notes == [note]


def test_joining_node_can_be_force_removed(up):
    cluster, members = up(3)
    cluster.hold(kind=MerkleQuery)
    members.begin(bootstrap_request(members.config))
    cluster.kill("n4")
    assert not members.begin(decommission_request(members.config, ["n4"], gives_up=True)).alters
    assert members.config.names == ("n1", "n2", "n3")


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize(
    ("nodes", "added", "removed"), [(3, 3, ""), (1, 2, ""), (6, 0, "n4,n5,n6")]
)
def test_cancel_undoes_the_completed_steps(up, nodes, added, removed):
    cluster, members = up(nodes)
    config, shares = members.config, topology(cluster).shares
    change = (
        decommission_request(config, [removed])
        if removed
        else bootstrap_request(config, count=added)
    )
    begin_and_stall_second_step(cluster, members, change)
    members.cancel()
    assert topology(cluster).shares == shares
    assert (members.config.nodes, members.config.quorum) == (config.nodes, config.quorum)
    assert cluster.read("n1") == b"v"


@pytest.mark.ci
def test_change_that_the_nodes_abandon_partway_can_be_canceled_later(up):
    cluster, members = up(3)
    change = bootstrap_request(members.config, count=3)
    plan = begin_and_stall_second_step(cluster, members, change)
    cluster.kill(stopped := min(topology(cluster).incoming_nodes))
    with pytest.raises(TakenBackError):
        list(members.follow(change, plan, timeout_s=90))
    with pytest.raises(UnavailableError):
        members.cancel()
    cluster.start(stopped)
    cluster.run_for(2)
    members.cancel()
    assert members.config.names == ("n1", "n2", "n3")


@pytest.mark.parametrize(
    ("fault", "target", "command"),
    [("kill", "n2", "start n2"), ("pause", "n2", "resume n2"), ("isolate", ["n2"], "heal")],
)
def test_hint_names_the_command_that_brings_a_node_back(up, fault, target, command):
    cluster, members = up(3)
    getattr(cluster, fault)(target)
    cluster.run_for(5)
    with pytest.raises(UnavailableError) as caught:
        members.begin(bootstrap_request(members.config))
    assert f"`kvctl {command}`" in caught.value.hint


@pytest.mark.parametrize("is_killed", [False, True])
def test_stale_disks_stop_waiting_for_a_joining_node_once_it_is_discarded(up, is_killed):
    cluster, members = up(3)
    cluster.add_host("n4")
    cluster.kill("n4")
    for name in ("n1", "n3"):
        cluster.kill(name)
        cluster.restore(name, cluster.snapshot_disk(name))
        cluster.start(name)
    assert not cluster.run_until(lambda: cluster.may_vote("n1"), 3)
    if is_killed:  # before the command could announce it
        members._cluster.discard_node("n4", is_empty=True)
        unblock(members)
    else:
        members.wait_and_finalize(timeout_s=30)
    assert cluster.run_until(lambda: all(map(cluster.may_vote, members.config.names)))
    assert cluster.read("n1") == b"v"


@pytest.mark.parametrize("condition", ["ready", "converged"])
def test_no_timeout_of_a_healed_partition_fires_after_a_wait(up, monkeypatch, condition):
    cluster, members = up(2)
    cluster.run_for(3)
    deployment, liveness = members._cluster, cluster.node("n1").parts.membership.liveness
    monkeypatch.setattr(wait, "time", deployment)
    monkeypatch.setattr(wait, "AdminClient", lambda *_, **__: deployment.admin())
    cluster.isolate(["n1"])
    assert cluster.run_until(lambda: liveness.awaiting_since_s)
    cluster.run_for(cluster.config.timing.link_dead_after_ms / 1000 - 0.2)
    cluster.heal()
    assert cluster.can_reach("n1", "n2")
    directory = Mock(load=lambda: cluster.config)
    wait.wait_for(directory, cluster.config, "ready", timeout_s=0.001)  # A probe alone is no error.
    assert liveness.awaiting_since_s
    wait.wait_for(directory, cluster.config, condition, timeout_s=10)
    assert not cluster.run_until(lambda: not cluster.can_reach("n1", "n2"), 3)
