"""Tests for nodes whose force-removal has begun, and for overruling such a removal."""

from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from itertools import count

import pytest
from msgspec import structs

from kvctl.cluster.membership.blocking import block_nodes
from kvctl.cluster.membership.finalize import finalize_change
from kvctl.cluster.membership.lost_nodes import declare_lost
from kvctl.engine.change_request import bootstrap_request, decommission_request, replacement_request
from kvctl.errors import ContradictionError, WaitTimeoutError
from kvctl_node.config.forced_removals import ForcedRemoval
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.client_messages import Failed
from kvctl_node.protocol.consensus_messages import MapAccepted
from kvctl_node.protocol.repair_messages import MerkleQuery
from tests.scenarios.responses import failure_kind
from tests.simulation.operator.interruptions import InterruptibleCluster

pytestmark = pytest.mark.slow


@pytest.fixture
def up():
    """A function that starts a cluster with this many nodes."""

    def start(nodes):
        cluster = InterruptibleCluster(nodes)
        stack.enter_context(cluster.driver)
        return cluster

    with ExitStack() as stack:
        yield start


def removal(cluster, names, *, by_force=True):
    return decommission_request(cluster.config, names.split(), gives_up=True, by_force=by_force)


def mark_lost(cluster, names, *, by_force=True):
    """Kill nodes, and run their removal until it has marked them as lost."""
    cluster.run_only(set(cluster.config.names) - set(names.split()))
    declare_lost(cluster.deployment, names.split(), by_force=by_force, timeout_s=5)


def remove_without_finalizing(cluster, names):
    cluster.run_only(set(cluster.config.names) - set(names.split()))
    cluster.members.begin(removal(cluster, names))
    assert cluster.run_until(lambda: not cluster.topology(cluster.running()[0]).is_changing)


def discard_only_one(cluster):
    """Kill the cleanup of a three-node cluster between discarding two nodes."""
    for step in count(1):
        cluster.interrupt(lambda: finalize_change(cluster.deployment), step, is_fatal=True)
        if len(cluster.config.names) == 2:
            break


def serves(cluster, name):
    before = len(cluster.acknowledged)
    cluster.write(name, f"probe {before} ", count=1)
    return len(cluster.acknowledged) > before


@pytest.mark.parametrize(("nodes", "names"), [(5, "n4 n5"), (3, "n1 n2")])
def test_removed_nodes_serve_nothing_on_their_own(up, nodes, names):
    cluster = up(nodes)
    remove_without_finalizing(cluster, names)
    cluster.start_only(names.split())
    for name in names.split():
        for reply in (cluster.put(name, "k", "v", w=1), cluster.get(name, "before0", r=1)):
            assert failure_kind(reply) == FailureKind.UNAVAILABLE
        assert not cluster.take_lock(name, "a")
    found = [(item.kind, item.subject, item.apply_fix) for item in cluster.diagnose()]
    assert found == [("blocked_node", name, None) for name in names.split()]


def test_blocked_node_is_no_replica_for_a_member_that_missed_the_removal(up):
    cluster = up(5)
    cluster.isolate(["n4"])
    mark_lost(cluster, "n5")
    cluster.run_only(["n4"])
    cluster.heal()
    cluster.start_only(["n4", "n5"])
    cluster.run_for(5)
    assert failure_kind(cluster.put("n4", "k", "v", w=2)) == FailureKind.UNAVAILABLE


@pytest.mark.parametrize("names", ["n3", "n1 n2"])
def test_readmitted_node_serves_without_any_command(up, names):
    cluster, name = up(3), names.split()[0]
    mark_lost(cluster, names)
    cluster.run_only(cluster.config.names)
    cluster.run_for(20)
    assert serves(cluster, name)
    cluster.run_only(())
    cluster.run_only([name])
    assert serves(cluster, name)
    finalize_change(cluster.deployment)
    assert not cluster.removals


def test_admission_among_blocked_nodes_releases_none_of_them(up):
    cluster = up(4)
    mark_lost(cluster, "n1 n2 n3")
    cluster.wipe("n3")
    cluster.start_only(["n1", "n2", "n3"])
    assert cluster.run_until(lambda: cluster.node("n3").parts.consensus.is_member)
    finalize_change(cluster.deployment)
    assert not serves(cluster, "n3")


def test_outdated_view_of_a_blocked_node_releases_no_node(up):
    cluster = up(3)
    mark_lost(cluster, "n3")
    cluster.run_for(2)
    cluster.run_only(["n1", "n3"])
    cluster.run_for(20)
    finalize_change(cluster.deployment)
    mark_lost(cluster, "n1 n2")
    cluster.start_only(["n2"])
    assert cluster.topology("n2").lost == {"n3"}
    assert set(cluster.removals) == {"n1", "n2"}


def test_failed_removal_of_the_voters_does_not_release_the_node_that_they_marked(up):
    cluster = up(5)
    cluster.run_only(["n2", "n3", "n4"])
    declare_lost(cluster.deployment, ["n5"], timeout_s=5)
    cluster.run_only(["n1"])
    with pytest.raises(WaitTimeoutError):
        declare_lost(cluster.deployment, ["n2", "n3", "n4"], timeout_s=5)
    cluster.run_only(())
    cluster.start_only(["n1", "n5"])
    assert set(cluster.removals) == {"n5"}
    assert not serves(cluster, "n5")
    cluster.check_recovery()
    assert not cluster.missing_keys()


@pytest.fixture(params=["stopped", "paused", "blocked"])
def informed_joiner(request, up, monkeypatch):
    """A cluster in which only n0, which does not respond, knows that n1 and n2 were removed."""
    cluster = up(3)
    cluster.run_only(["n3"])
    change = replacement_request(cluster.config, "n1", gives_up=True, by_force=True)
    joiner = structs.replace(change.joining[0], name="n0")  # n3 then has no quorum without it.
    cluster.members.begin(replace(change, leaving=("n1", "n2"), joining=(joiner,)))
    assert cluster.run_until(lambda: not cluster.topology("n3").is_changing)
    cluster.run_for(2)
    assert cluster.take_lock("n0", "a")
    if request.param == "blocked":
        with pytest.raises(WaitTimeoutError):
            declare_lost(cluster.deployment, ["n0"], timeout_s=5)
    cluster.run_only(())
    cluster.wipe("n3")
    cluster.start_only(["n1", "n2", "n3"])
    cluster.run_for(10)
    with monkeypatch.context() as patch:
        if request.param == "paused":  # kvctl does not read the disk of a live process.
            patch.setattr(cluster.deployment, "stored_topology", lambda _: None)
        finalize_change(cluster.deployment)
    return cluster


def test_joiner_that_alone_knows_of_a_removal_keeps_the_block(informed_joiner):
    cluster = informed_joiner
    assert not cluster.take_lock("n1", "a")
    hint = cluster.put("n1", "k", "v").hint
    assert "n0" in hint and "n2" not in hint
    cluster.check_recovery()
    assert not cluster.missing_keys()


def test_removing_the_joiner_that_alone_knows_of_a_removal_needs_force(informed_joiner):
    cluster = informed_joiner
    for is_lost in (False, True):
        with pytest.raises(ContradictionError, match="would overrule"):
            cluster.change(decommission_request(cluster.config, ["n0"], gives_up=is_lost))
    cluster.force_remove(["n0"])
    cluster.check_recovery()
    assert set(cluster.saved_nodes) == {"n0"} and not cluster.missing_keys()


def test_hint_names_the_nodes_that_a_block_is_waiting_for(up):
    cluster = up(5)
    for names in ("n3 n4 n5", "n2 n3 n4 n5"):
        with pytest.raises(WaitTimeoutError):
            mark_lost(cluster, names, by_force=False)
    cluster.start_only(["n1", "n3"])
    finalize_change(cluster.deployment)
    (diagnosis,) = cluster.diagnose()
    cluster.run_for(5)
    for hint in (str(diagnosis.fix), cluster.put("n3", "k", "v").hint):
        assert "n2, n4, n5" in hint and "n1" not in hint
        assert "node rm NODE... --lost`" in hint, "some of those nodes may only be paused"
    cluster.force_remove(["n2", "n4", "n5"])
    assert serves(cluster, "n3")


def test_timeout_keeps_the_block_until_a_quorum_has_no_vote_open(up):
    cluster = up(3)
    with pytest.raises(WaitTimeoutError):
        mark_lost(cluster, "n2 n3", by_force=False)
    cluster.start_only(["n2"])
    assert not serves(cluster, "n2")
    cluster.run_only(["n2", "n3"])
    for diagnosis in cluster.diagnose():
        diagnosis.apply_fix()
    assert serves(cluster, "n2") and not cluster.removals


def test_open_vote_keeps_the_block(up):
    cluster = up(3)
    cluster.tap = lambda _, __, message: not isinstance(message, MapAccepted)
    with pytest.raises(WaitTimeoutError):
        mark_lost(cluster, "n3", by_force=False)
    cluster.start_only(cluster.config.names)
    assert not serves(cluster, "n3")
    cluster.tap = None
    cluster.check_recovery()


@pytest.mark.parametrize("command", ["follow", "wait_and_finalize", "begin"])
def test_lapsed_block_does_not_stall_a_rebalance(up, command):
    cluster = up(4)
    members, change = cluster.members, decommission_request(cluster.config, ["n4"])
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery)
    plan = members.begin(change)
    cluster.kill("n1")
    block_nodes(cluster.deployment, ["n1"], ForcedRemoval(cluster.topology("n2").epoch))
    cluster.start("n1")
    cluster.tap = None
    if command == "follow":
        list(members.follow(change, plan, timeout_s=20))
    elif command == "begin":
        members.begin(bootstrap_request(cluster.config, ["n5"]), timeout_s=20)
    else:
        members.wait_and_finalize(timeout_s=20)
    assert not cluster.removals and "n4" not in cluster.config.names


def test_rollback_keeps_the_block(up):
    cluster = up(4)
    cluster.kill("n4")
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery)
    cluster.members.begin(removal(cluster, "n4"))
    cluster.members.cancel()
    cluster.start_only(["n4"])
    assert not serves(cluster, "n4")


def test_removal_that_fails_before_its_proposal_blocks_nothing(up):
    cluster = up(3)
    cluster.run_only(["n3"])
    with pytest.raises(ContradictionError):
        declare_lost(cluster.deployment, ["n1"], by_force=True, timeout_s=5)
    cluster.start_only(["n1"])
    assert serves(cluster, "n1")


def test_stale_node_does_not_restore_its_replication_factor(up):
    cluster = up(3)
    remove_without_finalizing(cluster, "n2 n3")
    discard_only_one(cluster)
    cluster.start_only(["n3"])
    finalize_change(cluster.deployment)
    assert cluster.config.quorum.n == 1


def split(cluster):
    """Have n3 remove the others and take a lock, and then start only the blocked side."""
    remove_without_finalizing(cluster, "n1 n2")
    cluster.write("n3", "on n3 ")
    assert cluster.take_lock("n3", "a")
    cluster.start_only(["n1", "n2"])


@pytest.mark.parametrize(
    ("running", "by_force", "error"),
    [("n1 n2", False, ContradictionError), ("n1", True, UnavailableError)],
)
def test_rejected_overruling_has_no_effect(up, running, by_force, error):
    cluster = up(3)
    split(cluster)
    cluster.start_only(running.split())
    before = cluster.removals
    with pytest.raises(error):
        cluster.members.begin(removal(cluster, "n3", by_force=by_force))
    assert cluster.removals == before and not cluster.saved_nodes


def test_joining_node_cannot_overrule(up):
    cluster = up(3)
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery)
    cluster.members.begin(bootstrap_request(cluster.config))
    cluster.run_for(1)
    mark_lost(cluster, "n4")
    cluster.start_only(["n4"])
    with pytest.raises(ContradictionError):
        cluster.force_remove(["n1", "n2", "n3"])
    assert set(cluster.removals) == {"n4"} and not cluster.saved_nodes


@pytest.mark.parametrize("is_running", [False, True])
def test_overruling_serves_again_and_saves_the_other_side(up, is_running):
    cluster = up(3)
    split(cluster)
    if is_running:
        cluster.isolate(["n3"])
        cluster.run_only(cluster.config.names)
    change = removal(cluster, "n3")
    assert any("lost+found" in warning for warning in cluster.members.cost(change).warnings())
    plan = cluster.members.begin(change, version=cluster.members.plan(change).version)
    list(cluster.members.follow(change, plan, timeout_s=30))
    assert cluster.config.names == ("n1", "n2") and not cluster.removals
    assert cluster.take_lock("n1", "a")
    assert not cluster.missing_keys()


@pytest.mark.ci
def test_interrupted_overruling_leaves_one_side_serving_and_loses_nothing():
    for step in count(1):
        cluster = InterruptibleCluster(3, seed=step)
        with cluster.driver:
            split(cluster)
            change = replacement_request(cluster.config, "n3", gives_up=True, by_force=True)
            was_interrupted = cluster.interrupt(
                partial(cluster.change, change), step, is_fatal=True
            )
            serving = []
            for side in (["n1", "n2"], ["n3"]):
                cluster.run_only(side)
                if side[0] in cluster.running():
                    cluster.run_for(2)
                    for _ in range(3):  # Each attempt gives the key a higher ballot.
                        cluster.take_lock(side[0], "a")
                    serving += [side] * serves(cluster, side[0])
            assert len(serving) == 1 or "n4" in cluster.config.names, (step, serving)
            cluster.check_recovery()
            assert not cluster.missing_keys(), step
        if not was_interrupted:
            return


def test_nodes_that_know_that_they_are_lost_can_overrule(up):
    cluster = up(3)
    mark_lost(cluster, "n1 n2")
    cluster.write("n3", "on n3 ")
    cluster.tap = lambda sender, _, __: sender == "n3"
    cluster.run_only(cluster.config.names)
    assert cluster.run_until(lambda: cluster.topology("n1").lost and cluster.topology("n2").lost)
    cluster.run_only(["n1", "n2"])
    cluster.tap = None
    cluster.run_for(2)
    cluster.force_remove(["n3"])
    assert serves(cluster, "n1") and not cluster.missing_keys()


@pytest.mark.parametrize("names", ["n3", "n3 n4"])
def test_overruling_includes_a_node_that_joined_the_other_side(up, names):
    cluster = up(3)
    mark_lost(cluster, "n1 n2")
    change = replacement_request(cluster.config, "n1", gives_up=True)
    cluster.members.begin(replace(change, leaving=("n1", "n2")))
    assert cluster.run_until(lambda: not cluster.topology("n3").is_changing)
    cluster.write("n4", "on n4 ")
    cluster.start_only(["n1", "n2"])
    cluster.force_remove(names.split())
    assert cluster.config.names == ("n1", "n2")
    assert serves(cluster, "n1") and not cluster.missing_keys()


def test_last_blocked_node_can_overrule_after_the_other_was_discarded(up):
    cluster = up(3)
    remove_without_finalizing(cluster, "n1 n2")
    discard_only_one(cluster)
    cluster.start_only(["n2"])
    cluster.force_remove(["n3"])
    assert cluster.config.names == ("n2",)
    assert serves(cluster, "n2") and not cluster.missing_keys()


def test_overruling_that_the_first_query_missed_is_no_ordinary_removal(up, monkeypatch):
    cluster = up(3)
    split(cluster)
    monkeypatch.setattr("kvctl.cluster.membership.manager.overrule", lambda *_, **__: False)
    before = cluster.removals
    with pytest.raises(ContradictionError):
        cluster.members.begin(removal(cluster, "n3", by_force=False))
    assert cluster.removals == before and not cluster.topology("n1").lost


def test_joining_node_does_not_hide_an_overruling(up):
    cluster = up(2)
    mark_lost(cluster, "n1")
    cluster.write("n2", "on n2 ")
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery)
    cluster.members.begin(replacement_request(cluster.config, "n1", gives_up=True, by_force=True))
    cluster.run_for(1)
    cluster.run_only(["n1", "n3"])
    cluster.tap = None
    assert cluster.run_until(lambda: cluster.topology("n1").lost)
    cluster.run_for(2)
    cluster.force_remove(["n2"])
    assert cluster.saved_nodes == ["n2"]
    assert not cluster.missing_keys()


@pytest.mark.ci
@pytest.mark.parametrize(("nodes", "joiners"), [(3, 1), (5, 0)])
def test_older_value_of_a_removed_majority_erases_no_later_write(nodes, joiners):
    keys = [f"lock/{number}" for number in range(8)]
    for step in count(1):
        cluster = InterruptibleCluster(nodes, seed=step)
        with cluster.driver:
            for key in keys:
                cluster.put("n1", key, "free", w=3)
            for _ in range(3):  # After a restart, a write gets a much higher ballot.
                cluster.run_only(())
                cluster.run_only(["n1", "n2"])
                cluster.run_for(2)
                for key in keys:
                    cluster.put("n1", key, "free")
            cluster.run_only(set(cluster.config.names) - {"n1", "n2"})
            change = removal(cluster, "n1 n2")
            if joiners:
                one = replacement_request(cluster.config, "n1", gives_up=True, by_force=True)
                change = replace(one, leaving=("n1", "n2"))
            was_interrupted = cluster.interrupt(
                partial(cluster.change, change), step, is_fatal=True
            )
            for key in keys:
                if not isinstance(cluster.put("n3", key, "alice"), Failed):
                    cluster.locks[key] = ["alice"]
            cluster.check_recovery()
            assert not cluster.missing_keys(), step
        if not was_interrupted:
            assert len(cluster.locks) == len(keys)
            return
