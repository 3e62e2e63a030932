"""Tests for blocking nodes, declaring them lost and overruling that, with scripted nodes."""

import pytest

from kvctl.cluster.membership.blocking import block_nodes, open_removals, stuck_nodes
from kvctl.cluster.membership.lost_nodes import declare_lost
from kvctl.cluster.membership.overruling import (
    among_members,
    find_overruling,
    give_up_unknown_joiners,
    overrule,
)
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import ContradictionError, WaitTimeoutError
from kvctl_node.config.forced_removals import ForcedRemoval
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.admin_messages import CHANGE, LOST, LostRequest, PlanAnswer
from kvctl_node.topology.transitions import FORCED_EPOCH_GAP as GAP
from tests.unit.cluster.membership.scripted_cluster import ScriptedCluster, answer, answers

FIVE = "n1 n2 n3 n4 n5"
VOTED, FORCED = ForcedRemoval(4), ForcedRemoval(GAP + 4, skips_vote=True)
PLAN = PlanAnswer(epoch=4, version="4-a", shares={}, moves=1, keys=0, bytes=0)


def force_removal(names, *, by_force=True):
    return MembershipChange(leaving=tuple(names.split()), gives_up=True, by_force=by_force)


def test_no_block_is_weakened():
    cluster, strong = ScriptedCluster({}), ForcedRemoval(9, skips_vote=True, is_overruled=True)
    cluster.removals = {"n1": strong, "n2": VOTED, "n3": VOTED}
    block_nodes(cluster, ["n1"], VOTED, released=["n3"])
    block_nodes(cluster, ["n2"], strong)
    assert cluster.removals == {"n1": strong, "n2": strong}


def test_a_block_keeps_the_informed_nodes_of_every_attempt():
    cluster = ScriptedCluster({})
    for informed in ("n2", "n1"):
        block_nodes(cluster, ["n3"], ForcedRemoval(4, informed=(informed,)))
    assert cluster.removals["n3"].informed == ("n1", "n2")


@pytest.mark.parametrize(
    ("removal", "responses", "is_open"),
    [
        (VOTED, {}, True),
        (VOTED, answers("n1 n2", FIVE), True),
        (VOTED, answers("n1 n2 n3", FIVE), False),
        (VOTED, answers("n1 n2 n3", FIVE, epoch=3), True),
        (VOTED, answers("n1 n2 n3 n4", FIVE, voting=True), True),
        (VOTED, answers("n1 n2 n3 n4", FIVE, lost=("n5",)), True),
        (VOTED, answers("n1", FIVE, epoch=6, joined_epochs={"n5": 5}), False),
        (VOTED, answers("n1", FIVE, epoch=6, joined_epochs={"n5": 4}), True),
        (ForcedRemoval(0), answers("n1", FIVE), True),
        (ForcedRemoval(4, skips_vote=True), answers("n1 n2 n3", FIVE), True),
        (FORCED, answers("n1 n2 n3 n4", FIVE), False),
        (ForcedRemoval(4, is_overruled=True), answers(FIVE, FIVE), True),
    ],
)
def test_a_block_lasts_until_the_node_rejoins_or_cannot_have_been_marked(
    removal, responses, is_open
):
    still_open = open_removals({"n5": removal, "gone": removal}, FIVE.split(), responses)
    assert still_open == ({"n5": removal} if is_open else {})


@pytest.mark.parametrize(
    ("informed", "response", "still_open"),
    [
        (("n1",), {}, set()),
        (("n1", "gone"), {}, set()),
        (("n1", "n2"), {}, {"n3"}),
        (("n1", "n2"), {"lost": ("n2",), "epoch": 5}, {"n2"}),
        (("n1", "n2"), {"lost": ("n2",), "epoch": 4}, {"n2", "n3"}),
    ],
)
def test_a_block_waits_for_a_blocked_member_that_may_know_its_result(
    informed, response, still_open
):
    removals = {"n2": ForcedRemoval(4, informed=("n1",)), "n3": ForcedRemoval(5, informed=informed)}
    responses = answers("n1", **response)
    assert open_removals(removals, ["n1", "n2", "n3"], responses).keys() == still_open


@pytest.mark.parametrize(
    ("responses", "is_stuck"),
    [
        ({}, False),
        (answers("n1"), False),
        (answers("n3", lost=("n3",)), True),
        (answers("n1 n3", lost=("n3",)), False),
        (answers("n1 n3", voting=True), False),
        (answers(lost=("n3",), uuid="new"), False),
        (answers(), True),
        (answers(members="n1 n2", voting=True), True),
    ],
)
def test_a_running_blocked_node_is_stuck_unless_a_vote_can_still_return_it(responses, is_stuck):
    assert stuck_nodes({"n3": VOTED}, ["n1", "n2", "n3"], responses) == ["n3"] * is_stuck


def obeying(cluster):
    """Have the running nodes apply each request to mark nodes as lost."""

    def mark(name, request):
        members = " ".join(cluster.responses[name].members)
        lost = tuple(sorted({*cluster.responses[name].lost, *request.names}))
        epoch = 5 if request.force_from is None else request.above + GAP
        cluster.responses = answers(
            " ".join(cluster.responses), members, epoch=epoch, lost=lost, hash="cc"
        )
        return cluster.responses[name]

    cluster.on(LOST, mark)
    return cluster


@pytest.mark.parametrize("by_force", [False, True])
def test_the_members_vote_if_they_can(by_force):
    cluster = obeying(ScriptedCluster({}))
    cluster.at(0.1, answers())
    declare_lost(cluster, ["n3", "gone"], by_force=by_force, timeout_s=1)
    assert cluster.sent(LOST) == [("n1", LostRequest(names=("n3",)))]
    assert (cluster.stopped, cluster.run.node("n3").given_up) == (["n3"], True)
    assert cluster.removals == {"n3": ForcedRemoval(5, informed=("n1", "n2"))}
    assert not cluster.run.was_split


@pytest.mark.parametrize("by_force", [False, True])
def test_the_members_take_turns_to_propose_starting_in_the_lost_nodes_data_center(by_force):
    cluster = ScriptedCluster(answers(), dcs="abb")
    cluster.on(LOST, lambda *_: UnavailableError("still alive"))
    with pytest.raises(WaitTimeoutError, match=r"n3 as lost within 4 s \(still alive\)$") as caught:
        declare_lost(cluster, ["n3"], by_force=by_force, timeout_s=4)
    assert [name for name, _ in cluster.sent(LOST)][::20] == ["n2", "n2", "n2", "n1", "n1"]
    assert ("--force" in caught.value.hint, "heal" in caught.value.hint) == (not by_force, by_force)
    assert cluster.removals == {"n3": ForcedRemoval(4, informed=("n1", "n2"))}


def test_a_timeout_does_not_repeat_a_rejection_that_has_passed():
    cluster, replies = ScriptedCluster(answers("n1")), [UnavailableError("still alive")]
    cluster.on(LOST, lambda *_: replies.pop() if replies else None)
    with pytest.raises(WaitTimeoutError, match=r"n2, n3 as lost within 1 s$"):
        declare_lost(cluster, ["n2", "n3"], timeout_s=1)
    assert {request.force_from for _, request in cluster.sent(LOST)} == {None}


@pytest.mark.parametrize(("stored", "recorded"), [(0, 0), (7, 0), (0, 9)])
def test_a_minority_blocks_the_rest_before_it_forces_a_topology(stored, recorded):
    cluster = ScriptedCluster(answers("n1", uuid="new"))
    cluster.run = ClusterRun(forced_epoch=recorded)
    cluster.disks = {"n2": answer(epoch=stored)} if stored else {}
    cluster.on(LOST, lambda *_: None)
    with pytest.raises(WaitTimeoutError):
        declare_lost(cluster, ["n2", "n3"], by_force=True, timeout_s=0)
    above = max(4, stored, recorded)
    request = LostRequest(names=("n2", "n3"), new_disks={"n1": "new"}, force_from=4, above=above)
    assert cluster.sent(LOST) == [("n1", request)]
    removal = ForcedRemoval(above + GAP, skips_vote=True, informed=("n1",))
    assert cluster.removals == {"n2": removal, "n3": removal}


@pytest.mark.parametrize("epoch", [GAP - 1, GAP])
def test_a_node_that_is_already_lost_is_only_blocked(epoch):
    cluster = ScriptedCluster(answers("n1", lost=("n2", "n3"), epoch=epoch))
    declare_lost(cluster, ["n2", "n3"], by_force=True, timeout_s=1)
    assert cluster.removals["n3"] == ForcedRemoval(epoch, epoch == GAP, informed=("n1",))
    assert cluster.sent(LOST) == []


def test_a_silent_node_that_would_remain_prevents_a_forced_topology():
    cluster = ScriptedCluster(answers("n1", FIVE), f"{FIVE} n6")
    cluster.removals = {"n6": VOTED}
    with pytest.raises(ContradictionError, match=r"n4, n5: .* n2, n3, which") as caught:
        declare_lost(cluster, ["n4", "n5"], by_force=True, timeout_s=1)
    assert (cluster.sent(LOST), bool(caught.value.hint)) == ([], True)


@pytest.mark.parametrize(("lost", "by_force"), [(("n3",), False), ((), True)])
def test_a_forced_topology_on_a_removed_disk_is_outranked(lost, by_force):
    cluster = obeying(ScriptedCluster(answers("n1 n2", hash="aa", lost=lost)))
    cluster.disks = {"n3": answer(epoch=GAP + 4, hash="bb")}
    declare_lost(cluster, ["n3"], by_force=by_force, timeout_s=1)
    assert (cluster.sent(LOST)[-1][1].above, cluster.run.was_split) == (GAP + 4, True)
    # A silent member may know a later step, so the others must first vote it out.
    assert cluster.sent(LOST)[0][1].force_from == (4 if lost else None)


def test_a_diverged_disk_is_recorded_as_a_split():
    cluster = obeying(ScriptedCluster(answers("n1 n2", hash="aa")))
    cluster.disks = {"n3": answer(hash="bb")}
    declare_lost(cluster, ["n3"], timeout_s=1)
    assert (cluster.sent(LOST)[0][1].force_from, cluster.run.was_split) == (None, True)


def blocked_majority(**fields):
    """Return a cluster in which n1 has force-removed n2 and n3, and is now gone itself."""
    cluster = obeying(ScriptedCluster(answers("n2 n3", hash="aa", **fields), "n1 n2 n3 n4"))
    cluster.removals = {"n2": FORCED, "n3": FORCED}
    cluster.on(CHANGE, lambda *_: PLAN)
    return cluster


def test_overruling_releases_the_blocked_nodes_and_saves_the_disks_of_the_other_side():
    cluster, wanted = blocked_majority(), force_removal("n1")
    assert overrule(cluster, wanted, wanted.plan_version("4-a"), timeout_s=1)
    assert cluster.stopped == cluster.saved_disks == ["n1", "n4"]
    removal = ForcedRemoval(5, is_overruled=True, informed=("n2", "n3"))
    assert cluster.removals == {"n1": removal, "n4": removal}


@pytest.mark.parametrize(("epoch", "is_split"), [(GAP - 1, True), (GAP, False)])
def test_giving_up_a_joiner_records_a_split_only_if_its_topology_was_missed(epoch, is_split):
    cluster = ScriptedCluster({})
    cluster.run = ClusterRun(nodes={"n4": NodeRun(proposed_epoch=GAP + 1)})
    give_up_unknown_joiners(cluster, ["n4"], answer("n1", epoch=epoch), by_force=True)
    assert cluster.run.was_split == is_split


def test_the_plan_of_an_overruling_comes_from_the_side_that_remains():
    cluster, wanted = blocked_majority(), force_removal("n1 n4")
    cluster.responses |= answers("n1 n4", "n1 n4", epoch=GAP + 6)
    assert cluster.members.plan(wanted).version == wanted.plan_version("4-a")
    assert cluster.sent(CHANGE) == [("n2", force_removal("n1").request())]
    warning = find_overruling(cluster, cluster.admin(), wanted).warning
    assert 0 < warning.index("n2, n3") < warning.index("n1, n4")


@pytest.mark.parametrize(
    ("fields", "wanted", "version", "problem"),
    [
        ({}, force_removal("n1", by_force=False), None, "n1 would overrule .* n2, n3"),
        ({}, force_removal("n1"), "3-b", "out of date"),
        ({"pending": True}, force_removal("n1"), "3-b", "out of date"),
        ({"standing": {"n2": "joining", "n3": "joining"}}, force_removal("n1"), None, "n2, n3"),
        ({"members": "n1 n2 n3 n4"}, force_removal("n1"), None, "no response from n4"),
    ],
)
def test_a_rejected_overruling_changes_nothing(fields, wanted, version, problem):
    cluster = blocked_majority(**fields)
    with pytest.raises(ContradictionError, match=problem) as caught:
        overrule(cluster, wanted, version, timeout_s=1)
    assert caught.value.hint
    assert (cluster.stopped, cluster.saved_disks, [*cluster.removals]) == ([], [], ["n2", "n3"])


@pytest.mark.parametrize(
    ("responses", "removals", "names", "released"),
    [
        (answers("n3"), {"n3": VOTED}, "n1 n2", ("n3",)),
        (answers("n3", lost=("n3",)), {"n3": VOTED}, "n1 n2", ("n3",)),
        (answers("n2 n3", lost=("n3",)), {"n3": VOTED}, "n1", None),
        (answers("n2 n3", voting=True), {"n3": VOTED}, "n1", None),
        (answers("n2 n3"), {"n3": FORCED}, "n1", ("n3",)),
        (answers("n3"), {"n2": FORCED, "n3": FORCED}, "n2", None),
        (answers("n3", "n1 n2"), {"n3": FORCED}, "n1", None),
        ({}, {"n3": FORCED}, "n1", None),
    ],
)
def test_a_removal_overrules_another_only_if_it_leaves_nodes_that_cannot_rejoin(
    responses, removals, names, released
):
    cluster = ScriptedCluster(responses)
    cluster.removals = removals
    found = find_overruling(cluster, cluster.admin(), force_removal(names))
    assert (found and found.released) == released


def test_a_removal_that_has_lapsed_needs_no_overruling():
    cluster = ScriptedCluster(answers())
    cluster.removals = {"n3": FORCED}
    assert not overrule(cluster, force_removal("n1"), None, timeout_s=1)
    assert cluster.removals == {}


def test_only_a_force_removal_takes_the_members_that_are_no_longer_configured():
    configured, names = ("n1", "n2", "n4"), ("n2", "n4")
    assert among_members(MembershipChange(leaving=names), answer(), configured).leaving == ("n2",)
    assert among_members(force_removal("n2 n4"), answer(), configured).leaving == ("n2", "n3")
