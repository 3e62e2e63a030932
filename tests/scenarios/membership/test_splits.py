"""Tests for force-removals that contradict each other."""

import pytest
from msgspec.structs import replace

from kvctl.cluster.membership.forcing import force_topology
from kvctl.cluster.membership.lost_nodes import declare_lost
from kvctl.cluster.membership.splits import describe_split, have_diverged, is_settled
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.change_request import decommission_request, replacement_request
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import LOST, LostRequest
from kvctl_node.topology.addresses import AddressBook
from kvctl_node.topology.transitions import FORCED_EPOCH_MAX
from tests.simulation.operator.interruptions import InterruptibleCluster

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster():
    cluster = InterruptibleCluster(3)
    with cluster.driver:
        yield cluster


def take_over(cluster, *survivors, as_0_12_0=False):
    """Have some nodes mark all the others as lost, and then accept writes.

    No node stays blocked, as in releases before 0.14.0 and after a home has been restored.
    """
    cluster.run_only(survivors)
    others = [name for name in cluster.config.names if name not in survivors]
    if as_0_12_0:
        cluster.command(survivors[0], LOST, names=others, force_from=1)
    else:
        declare_lost(cluster.deployment, others, by_force=True, timeout_s=5)
        cluster.record_removals({})
    cluster.run_for(0.1)
    cluster.write(survivors[0], f"on {survivors[0]} ")
    assert f"on {survivors[0]} 0" in cluster.acknowledged


def has_rebuilt(cluster, name):
    return any(event[:2] == (name, "rebuild_finished") for event in cluster.events)


@pytest.mark.parametrize(
    ("first", "second", "is_first_old"),
    [("n1", "n2", False), ("n2", "n1", False), ("n1", "n2", True), ("n1", "n2 n3", False)],
)
def test_later_removal_wins_and_the_writes_of_both_sides_survive(
    cluster, first, second, is_first_old
):
    take_over(cluster, first, as_0_12_0=is_first_old)
    take_over(cluster, *second.split())
    cluster.run_only(cluster.config.names)
    assert cluster.run_until(lambda: has_rebuilt(cluster, first))
    cluster.check_recovery()
    assert not cluster.missing_keys()
    assert not any(has_rebuilt(cluster, name) for name in second.split())


def test_epoch_is_not_reused_after_its_only_disk_is_wiped(cluster):
    take_over(cluster, "n1")
    epoch = cluster.topology("n1").epoch
    cluster.kill("n1")
    cluster.wipe("n1")
    take_over(cluster, "n2")
    assert cluster.topology("n2").epoch > epoch + 1


@pytest.mark.parametrize("fields", [{"names": ("n3",)}, {"names": (), "above": FORCED_EPOCH_MAX}])
def test_rejected_request_uses_up_no_epochs(cluster, fields):
    deployment, responses = cluster.deployment, cluster.responses()
    request = LostRequest(**fields)
    with pytest.raises(InvalidRequestError):
        force_topology(deployment, deployment.admin(), responses, responses["n1"], request)
    assert deployment.run == ClusterRun()


def test_disk_that_only_the_losing_side_admitted_is_rebuilt(cluster):
    take_over(cluster, "n1")
    cluster.run_only(["n1", "n3"])
    assert cluster.run_until(lambda: has_rebuilt(cluster, "n3"))
    take_over(cluster, "n2")
    cluster.events.clear()
    cluster.check_recovery()
    assert has_rebuilt(cluster, "n3")


def test_losing_disk_goes_to_lost_found_if_the_later_removal_completes(cluster):
    take_over(cluster, "n1")
    cluster.run_only(["n2"])
    cluster.force_remove(["n1", "n3"])
    assert "n1" in cluster.saved_nodes
    assert not cluster.deployment.run.was_split


def test_node_that_joined_the_losing_side_keeps_its_records(cluster):
    cluster.deployment.stored_topology = lambda _: None  # so that the earlier removal wins
    take_over(cluster, "n1", as_0_12_0=True)
    cluster.run_only(["n2", "n3"])
    cluster.members.begin(replacement_request(cluster.config, "n1", gives_up=True))
    cluster.record_removals({})
    assert cluster.run_until(lambda: not cluster.topology("n4").is_changing)
    cluster.run_for(1)
    cluster.run_only(["n4"])
    cluster.write("n4", "only on n4")
    assert "only on n40" in cluster.acknowledged
    cluster.run_only(())
    cluster.check_recovery()
    assert cluster.saved_nodes == ["n4"]
    assert not cluster.missing_keys()


@pytest.mark.parametrize("remedy", ["doctor", "start"])
@pytest.mark.parametrize("running", ["n1 n2", "n1 n2 n3"], ids=["equal", "adjacent"])
def test_tie_that_release_0_12_0_left_is_reported_and_broken(cluster, running, remedy):
    take_over(cluster, "n1", as_0_12_0=True)
    take_over(cluster, "n2", as_0_12_0=True)
    cluster.run_only(running.split())
    cluster.run_for(15)
    [diagnosis] = cluster.diagnose()
    assert diagnosis.kind == "split_cluster"
    assert describe_split(cluster.responses())
    if remedy == "doctor":
        diagnosis.apply_fix()
    else:
        cluster.start_all()
    assert not describe_split(cluster.responses())
    cluster.check_recovery()
    assert not cluster.missing_keys()


def test_no_two_topologies_of_one_history_count_as_a_split(cluster):
    seen = {}

    def observe():
        while True:
            seen.update({item.epoch: item for item in cluster.responses().values()})

    cluster.driver.spawn("observer", observe)
    take_over(cluster, "n3")
    cluster.start_all()
    cluster.change(replacement_request(cluster.config, "n1", gives_up=True, by_force=True))
    assert len(seen) >= 8
    views = seen.values()
    assert not any(have_diverged(first, second) for first in views for second in views)


def test_lost_node_that_returns_and_dies_does_not_block_the_others(cluster):
    take_over(cluster, "n3")
    consensus = cluster.node("n3").parts.consensus
    returned = replace(consensus.status(), uuid="a new disk of n1")
    consensus.on_map_status("n1", returned, cluster.now)
    cluster.pause("n3")
    cluster.run_for(15)
    cluster.resume("n3")
    cluster.run_only(["n2", "n3"])
    assert cluster.run_until(lambda: cluster.topology("n3").lost == {"n1"})


def remove_without_finalizing(cluster):
    """Let n1 finish removing the other nodes after the command was killed."""
    take_over(cluster, "n1")
    cluster.members.begin(decommission_request(cluster.config, ["n2", "n3"]))
    assert cluster.run_until(lambda: not cluster.topology("n1").is_changing)


def test_removed_majority_keeps_its_writes_even_if_the_registry_is_lost(cluster):
    remove_without_finalizing(cluster)
    cluster.run_only(["n2", "n3"])
    cluster.write("n2", "majority", w=2)
    cluster.deployment.record_cluster(ClusterRun())
    cluster.check_recovery()
    assert cluster.saved_nodes == ["n2", "n3"]


@pytest.mark.parametrize("is_repeated", [False, True])
def test_overruled_removal_is_finalized_only_if_the_user_repeats_it(cluster, is_repeated):
    remove_without_finalizing(cluster)
    take_over(cluster, "n2")
    cluster.run_only(["n1"])
    cluster.members.resume()
    assert [item.kind for item in cluster.diagnose()] == ["split_cluster"]
    if is_repeated:
        cluster.force_remove(["n2", "n3"])
    cluster.check_recovery()
    assert len(cluster.config.names) == (1 if is_repeated else 3)
    assert not cluster.missing_keys()


def test_topology_is_not_reissued_while_its_members_can_decide_a_later_step(cluster):
    responses = cluster.responses()
    base = responses["n1"]
    assert is_settled(base, responses)
    assert not is_settled(base, {"n1": base})
    assert not is_settled(replace(base, pending=True), responses)
    assert not is_settled(base, {**responses, "n2": replace(responses["n2"], voting=True)})


def test_founder_that_the_winner_brings_back_has_its_configured_address(cluster):
    specs = tuple(replace(spec, peer_port=7) for spec in cluster.config.nodes)
    addresses, winner = AddressBook(replace(cluster.config, nodes=specs)), cluster.topology("n1")
    addresses.update(replace(winner, members=winner.members[:1]))
    addresses.update(winner)
    assert tuple(addresses.specs.values()) == specs
