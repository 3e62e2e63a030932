"""Tests for planning, beginning and following a membership change, with scripted nodes."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kvctl.cluster.membership import manager
from kvctl.cluster.membership.propose import begin_change, plan_change
from kvctl.cluster.state.process_registry import ChangeRecord, ClusterRun
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import (
    ClusterUnreachableError,
    ContradictionError,
    NameTakenError,
    TakenBackError,
    WaitTimeoutError,
)
from kvctl_node.advice import Referral
from kvctl_node.config import NodeSpec
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import (
    CHANGE,
    CONFIGURED,
    LOST,
    ChangeRequest,
    NewMember,
    PlanAnswer,
    ShareChange,
)
from kvctl_node.protocol.client_messages import FailureCause
from tests.unit.cluster.membership.scripted_cluster import (
    ScriptedCluster,
    answers,
    rejection,
    suggested,
)
from tests.unit.cluster.membership.test_force_removal import force_removal, obeying

FOUR = "n1 n2 n3 n4"
SHARES = {"n1": ShareChange(1.0, 0.0), "n4": ShareChange(0.0, 1.0)}
PLAN = PlanAnswer(epoch=4, version="4-a", shares=SHARES, moves=1, keys=0, bytes=0)
ADD = MembershipChange(joining=(NodeSpec("n4"),))
REMOVE = MembershipChange(leaving=("n3",))
REWEIGHT = MembershipChange(capacities={"n1": 2.0})


def planning(outcome, responses=None, **options):
    """Return a cluster that accepts every plan, and responds with `outcome` after a commit."""
    cluster = ScriptedCluster(responses or answers(), **options)

    def plan(_, request):
        if request.commit:
            cluster.responses = outcome
        return PLAN

    cluster.on(CHANGE, plan)
    return cluster


def commits(cluster):
    return [request for _, request in cluster.sent(CHANGE) if request.commit]


@pytest.mark.parametrize(
    ("request_", "order"),
    [
        (ChangeRequest(remove=("n4",)), ["n3", "n2", "n1"]),
        (ChangeRequest(capacities={"n2": 2.0}), ["n2", "n3", "n4", "n1"]),
        (ChangeRequest(add=(NewMember(name="n6", center="b"),)), ["n3", "n4", "n2", "n1"]),
    ],
)
def test_intact_members_of_the_affected_data_center_plan_first(request_, order):
    responses = answers(f"{FOUR} n5", FOUR) | answers("n1", FOUR, uuid="new")
    cluster = ScriptedCluster(responses, f"{FOUR} n5", dcs="babbb")
    cluster.on(CHANGE, lambda *_: None)
    with pytest.raises(ClusterUnreachableError, match="remain") as caught:
        plan_change(cluster, cluster.admin(), request_)
    assert [name for name, _ in cluster.sent(CHANGE)] == order
    assert "kvctl up" in suggested(caught.value.hint)
    assert isinstance(caught.value.advice, Referral)


@pytest.mark.parametrize(
    ("running", "gives_up", "cause", "command"),
    [
        ("n1", False, FailureCause.SILENT_PEER, "kvctl resume n2 n3"),
        ("n1", True, FailureCause.SILENT_PEER, "kvctl resume n2"),
        ("n1 n2", True, FailureCause.SILENT_PEER, "kvctl heal"),
        ("n1", False, FailureCause.TOPOLOGY_CHANGING, "kvctl status"),
        ("n1", False, FailureCause.OTHER, "this"),
    ],
)
def test_a_rejected_plan_names_the_command_that_helps(running, gives_up, cause, command):
    cluster = ScriptedCluster(answers(running))
    cluster.on(CHANGE, lambda *_: rejection(cause, "run `this`"))
    with pytest.raises(UnavailableError, match="not now") as caught:
        plan_change(cluster, cluster.admin(), ChangeRequest(remove=("n3",), gives_up=gives_up))
    assert suggested(caught.value.hint) == [command]
    assert (cluster.elapsed_s > 0) == (cause == FailureCause.TOPOLOGY_CHANGING)


def test_a_rejection_after_unanswered_commits_names_the_nodes_that_may_have_proposed():
    cluster = ScriptedCluster(answers())
    cluster.on(CHANGE, lambda name, _: InvalidRequestError("outdated") if name == "n3" else None)
    with pytest.raises(ClusterUnreachableError, match=r": n1, n2 did .*outdated") as caught:
        plan_change(cluster, cluster.admin(), ChangeRequest(commit="4-a"))
    assert "kvctl node changes" in suggested(caught.value.hint)


def test_a_plan_changes_nothing_and_its_version_identifies_the_change():
    cluster = planning({})
    assert cluster.members.plan(ADD) == replace(PLAN, version=ADD.plan_version("4-a"))
    assert (cluster.sent(CHANGE), cluster.run) == ([("n1", ADD.request())], ClusterRun())
    cluster.responses = answers(uuid="new")
    with pytest.raises(UnavailableError, match="new disks"):
        cluster.members.plan(ADD)


def test_a_change_is_recorded_and_committed_with_the_disks_of_its_new_nodes():
    cluster = planning(answers(FOUR, FOUR, epoch=5, pending=True))
    cluster.update_nodes(["n2"], proposed_epoch=4)
    change = MembershipChange(ADD.joining, ("n3",), capacities={"n1": 2.0})
    assert cluster.members.begin(change, version=change.plan_version("4-a")) == PLAN
    request = change.request([NodeSpec("n4", client_port=1)], {"n4": "disk-of-n4"})
    assert cluster.sent(CHANGE)[1:] == [
        *((name, replace(request, connect_only=True)) for name in ("n1", "n2")),
        ("n1", replace(request, commit="4-a")),
    ]
    assert cluster.run.change == ChangeRecord(4, ("n4",), {"n1": 1.0}, {"n4": 1.0})
    assert cluster.run.node("n4").proposed_epoch == 5
    assert (cluster.config.members_changed, cluster.config.node("n1").capacity) == (True, 2.0)
    assert (cluster.elapsed_s, cluster.notes) == (0, [])


@pytest.mark.parametrize(
    ("links", "in_doubt", "waits"),
    [
        ({"n4": True}, False, False),
        ({"n4": True}, True, True),
        ({"n4": False}, False, True),
        ({}, False, True),
    ],
)
def test_the_commit_waits_a_while_for_the_members_to_connect_to_a_new_node(links, in_doubt, waits):
    responses = answers() | answers("n3", in_doubt=True) | answers("n4", in_doubt=in_doubt)
    cluster = planning(answers(FOUR, FOUR, epoch=6), responses)
    accept = cluster.handlers[CHANGE.name]
    cluster.on(
        CHANGE,
        lambda name, given: UnavailableError("cut off") if name == "n3" else accept(name, given),
    )
    links = {name: SimpleNamespace(connected=is_up) for name, is_up in links.items()}
    cluster.snapshots = {"n2": SimpleNamespace(transport=SimpleNamespace(links=links))}
    begin_change(cluster, ADD, None, timeout_s=1)
    assert cluster.elapsed_s == 5 * waits


@pytest.mark.parametrize(
    "outcome", [answers(epoch=5, pending=True), answers(members=FOUR, epoch=5)]
)
def test_a_change_that_loses_the_vote_is_undone(outcome):
    cluster = planning(outcome)
    before = cluster.config
    with pytest.raises(ContradictionError, match="another") as caught:
        cluster.members.begin(MembershipChange(ADD.joining, capacities={"n1": 2.0}))
    assert suggested(caught.value.hint) == ["kvctl node changes"]
    assert cluster.config == replace(before, members_changed=True)
    assert (cluster.discarded, cluster.finalizers) == ({"n4": True}, 0)
    assert [request.names for _, request in cluster.sent(CONFIGURED)] == [before.names] * 3
    assert cluster.history == ["change_requested", "failed"]


@pytest.mark.parametrize("outcome", [answers(), {}])
@pytest.mark.parametrize("change", [ADD, REMOVE, REWEIGHT])
def test_an_undecided_change_is_left_to_the_background(change, outcome):
    cluster = planning(outcome)
    with pytest.raises(WaitTimeoutError, match="within 1 s") as caught:
        cluster.members.begin(change, timeout_s=1)
    assert suggested(caught.value.hint) == ["kvctl node changes"]
    assert (cluster.discarded, cluster.finalizers) == ({}, 1)
    assert cluster.history == ["change_requested"]


def test_an_interrupt_before_the_commit_discards_the_new_node():
    def interrupt(_, request):
        if request.add[0].uuid:
            raise KeyboardInterrupt
        return PLAN

    (cluster := ScriptedCluster(answers())).on(CHANGE, interrupt)
    with pytest.raises(KeyboardInterrupt):
        begin_change(cluster, ADD, None, timeout_s=1)
    assert cluster.discarded == {"n4": True}


def test_an_outdated_plan_begins_nothing():
    cluster = planning({})
    with pytest.raises(ContradictionError, match="plan 3-b") as caught:
        cluster.members.begin(ADD, version="3-b")
    assert ("--plan" in caught.value.hint, commits(cluster), cluster.run.change) == (True, [], None)


@pytest.mark.parametrize(("joined", "shares"), [("n4", {"n9": 1.0}), ("n5", {"n4": 1.0})])
def test_only_the_last_step_of_an_undo_replaces_the_shares_to_restore(joined, shares):
    cluster = planning(answers(epoch=6))
    record = ChangeRecord(2, (joined,), {"n9": 1.0}, {"n8": 1.0})
    begin_change(cluster, REMOVE, None, timeout_s=1, undoes=record)
    assert cluster.run.change == replace(record, shares_before=shares)


@pytest.mark.parametrize(("admitted_s", "elapsed_s", "notes"), [(0.5, 0.5, 0), (9, 1, 1)])
def test_a_force_removal_is_planned_again_once_new_disks_are_admitted(admitted_s, elapsed_s, notes):
    lost = answers("n1 n2", lost=("n3",))
    cluster = planning(answers(epoch=6), lost | answers("n2", lost=("n3",), uuid="new"))
    cluster.at(admitted_s, lost)
    begin_change(cluster, force_removal("n3"), None, timeout_s=1)
    assert [request.gives_up for _, request in cluster.sent(CHANGE)] == [True, False, True]
    assert cluster.elapsed_s == elapsed_s
    assert ["n3" in note for note in cluster.notes] == [True] * notes


def test_a_change_behind_another_says_so_once_and_then_gives_up():
    cluster = planning({}, answers(pending=True))
    with pytest.raises(manager.NotStartedError, match="after 2 s") as caught:
        cluster.members.begin(ADD, timeout_s=2)
    assert suggested(caught.value.hint) == ["kvctl node changes", "kvctl node cancel"]
    assert (len(cluster.notes), cluster.sent(CHANGE)) == (1, [])


@pytest.mark.parametrize(
    ("running", "version", "is_marked"),
    [("n1 n2", None, True), ("n1 n2", "4-a", False), ("n1 n2 n3", None, False)],
)
def test_a_dead_node_is_marked_as_lost_behind_another_change(running, version, is_marked):
    cluster = ScriptedCluster(answers(running, pending=True))
    cluster.at(0.01, answers(running, pending=True, lost=("n3",)))
    with pytest.raises(manager.NotStartedError):
        cluster.members.begin(force_removal("n3 gone"), version=version, timeout_s=1)
    assert [request.names for _, request in cluster.sent(LOST)] == [("n3",)] * is_marked
    assert ("n3" in cluster.notes[0]) == is_marked


def test_nothing_is_marked_as_lost_without_a_responding_member_or_a_node_to_mark():
    with pytest.raises(ClusterUnreachableError):
        ScriptedCluster({}).members.begin(force_removal("n3"), timeout_s=0)
    cluster = ScriptedCluster(answers(pending=True))
    with pytest.raises(manager.NotStartedError):
        cluster.members.begin(force_removal("gone"), timeout_s=0)
    assert not any("lost" in note for note in cluster.notes)


def test_a_force_removal_proceeds_without_a_quorum_behind_another_change():
    cluster = obeying(planning(answers("n1", "n1", epoch=1 << 30), answers("n1", pending=True)))
    assert cluster.members.begin(force_removal("n2 n3"), timeout_s=1) == PLAN
    assert cluster.sent(LOST)[0][1].force_from == 4


def test_a_name_that_is_in_use_is_named():
    with pytest.raises(NameTakenError, match=r": n1, n2$"):
        planning({}).members.begin(MembershipChange((NodeSpec("n2"), NodeSpec("n1"))))


@pytest.mark.parametrize("confirmed_s", [0.5, 9])
def test_removing_nodes_that_have_already_left_waits_for_their_cleanup(confirmed_s):
    cluster = ScriptedCluster(answers("n1", "n1 n2"), FOUR)
    cluster.at(confirmed_s, answers("n1 n2", "n1 n2"))
    change = MembershipChange(leaving=("n3", "n4"))
    if confirmed_s < 1:
        assert cluster.members.begin(change, timeout_s=1) is manager.EMPTY_PLAN
        assert (list(cluster.discarded), cluster.notes) == (["n3", "n4"], ["removed n3, n4"])
    else:
        with pytest.raises(WaitTimeoutError, match="n3, n4 within 1 s") as caught:
            cluster.members.begin(change, timeout_s=1)
        assert suggested(caught.value.hint) == ["kvctl status"]


def follow(cluster, change=REWEIGHT, plan=PLAN, timeout_s=20):
    return [item.phase for item in cluster.members.follow(change, plan, timeout_s=timeout_s)]


def test_following_ends_when_the_change_is_complete_and_its_nodes_are_discarded():
    cluster = ScriptedCluster(answers())
    cluster.at(0.02, answers(epoch=5, pending=True))
    cluster.at(0.04, answers(members="n1 n2", epoch=6))
    assert follow(cluster, REMOVE) == ["stable", "pending", "stable"]
    assert (list(cluster.discarded), cluster.finalizers) == (["n3"], 0)


def test_a_plan_that_alters_nothing_is_not_waited_for():
    assert follow(ScriptedCluster(answers()), plan=replace(PLAN, alters=False)) == ["stable"]


@pytest.mark.parametrize(("dcs", "elapsed_s"), [("aab", 3), ("aba", 8)])
def test_only_a_straggler_in_an_affected_data_center_is_waited_for_and_reported(dcs, elapsed_s):
    cluster = ScriptedCluster(answers(epoch=6) | answers("n3"), dcs=dcs)
    cluster.at(8, answers(epoch=6))
    follow(cluster)
    assert elapsed_s <= cluster.elapsed_s < elapsed_s + 0.25
    assert [(note[:2], suggested(note)) for note in cluster.notes] == [("n3", ["kvctl heal"])] * (
        elapsed_s > manager.STRAGGLER_NOTE_S
    )


def test_a_rebalance_that_times_out_reports_its_silent_member_and_continues():
    cluster = ScriptedCluster(answers("n1", epoch=5, pending=True, lost=("n3",)))
    with pytest.raises(WaitTimeoutError, match=r"after 6 s$") as caught:
        follow(cluster, REMOVE, timeout_s=6)
    assert suggested(caught.value.hint) == ["kvctl node changes --watch"]
    assert ([note[:2] for note in cluster.notes], cluster.finalizers) == (["n2"], 1)


def test_following_gives_up_if_no_node_responds():
    with pytest.raises(ClusterUnreachableError, match="15 s") as caught:
        follow(ScriptedCluster({}))
    assert "kvctl up" in suggested(caught.value.hint)


def test_a_capacity_that_is_back_at_its_old_value_shows_a_rollback():
    cluster = ScriptedCluster(answers(epoch=5, pending=True, capacities={"n1": 1.0}))
    cluster.at(0.02, answers(epoch=6, pending=True, capacities={"n1": 2.0}))
    cluster.at(0.04, answers(epoch=7, capacities={"n1": 1.0}))
    with pytest.raises(TakenBackError, match="rolled back") as caught:
        follow(cluster)
    assert suggested(caught.value.hint) == ["kvctl events --kind change_taken_back"]


def test_a_change_that_stopped_partway_is_reported_only_to_its_own_command():
    cluster = ScriptedCluster(answers(epoch=7, shares={"n1": 0.5}))
    cluster.run = ClusterRun(change=ChangeRecord(4, (), {"n1": 0.3}, {"n1": 0.7}))
    follow(cluster, plan=replace(PLAN, epoch=2))
    with pytest.raises(TakenBackError, match="some of its steps") as caught:
        follow(cluster)
    assert "kvctl node cancel" in suggested(caught.value.hint)
