"""Tests for finalizing, resuming and canceling a membership change, with scripted nodes."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kvctl.cluster.membership.cancel import opposite_change, roll_back
from kvctl.cluster.membership.finalize import finalize_change, removable_nodes
from kvctl.cluster.membership.manager import _PARTWAY_HINT
from kvctl.cluster.state.process_registry import ChangeRecord, ClusterRun
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import ContradictionError, WaitTimeoutError
from kvctl_node.advice import Advice
from kvctl_node.config import NodeSpec, QuorumConfig
from kvctl_node.config.forced_removals import ForcedRemoval
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CANCEL, CHANGE, CONFIGURED, LOST, ShareChange
from kvctl_node.protocol.client_messages import FailureCause
from kvctl_node.topology.transitions import FORCED_EPOCH_GAP as GAP
from tests.unit.cluster.membership.scripted_cluster import (
    ScriptedCluster,
    answer,
    answers,
    rejection,
    suggested,
)
from tests.unit.cluster.membership.test_proposals import FOUR, PLAN
from tests.unit.cluster.membership.test_split_detection import TIED

BEFORE, PARTWAY, AFTER = {"n1": 0.3}, {"n1": 0.5}, {"n1": 0.7}
RECORD = ChangeRecord(4, (), BEFORE, AFTER)


def snapshot(keys=0, n=2, ring_epoch=4):
    return SimpleNamespace(
        keys=keys, ring_epoch=ring_epoch, quorum=QuorumConfig(n, 1, 1), replicas={}
    )


@pytest.mark.parametrize(
    ("fields", "keys", "history", "is_empty"),
    [
        ({"removed": True}, 5, "", True),
        ({"removed": True, "disregarded": True}, 5, "", False),
        ({"removed": True}, 5, "split", False),
        ({"removed": True}, 0, "given up", False),
        ({}, 0, "", True),
        ({}, 5, "", False),
        ({}, None, "", False),
        (None, 0, "", False),
    ],
)
def test_a_disk_is_deleted_only_if_it_is_known_to_hold_nothing_that_the_members_lack(
    fields, keys, history, is_empty
):
    leaver = {} if fields is None else answers("n3", "n1 n2", **fields)
    cluster = ScriptedCluster(answers("n1 n2", "n1 n2") | leaver)
    cluster.snapshots = {} if keys is None else {"n3": snapshot(keys)}
    cluster.run = ClusterRun(was_split=history == "split")
    cluster.update_nodes(["n3"], given_up=history == "given up")
    cluster.removals = {"n3": ForcedRemoval(4)}
    finalize_change(cluster)
    assert (cluster.discarded, cluster.removals) == ({"n3": is_empty}, {})
    assert cluster.run.was_split is False


@pytest.mark.parametrize(
    ("epoch", "fields", "given_up", "was_split"),
    [
        (GAP, {"disregarded": True}, False, True),
        (GAP, {}, True, True),
        (GAP, {}, False, False),
        (GAP, {"removed": True}, True, False),
        (GAP, {"blocked": True}, True, False),
        (GAP - 1, {"disregarded": True}, True, False),
    ],
)
def test_a_node_that_serves_after_a_forced_removal_shows_a_split(
    epoch, fields, given_up, was_split
):
    cluster = ScriptedCluster(answers("n1", "n1 n2", epoch=epoch) | answers("n3", **fields))
    cluster.update_nodes(["n1", "n3"], given_up=given_up)
    finalize_change(cluster)
    assert cluster.run.was_split is was_split


@pytest.mark.parametrize(
    ("responses", "is_healed"),
    [
        (answers(), True),
        (answers("n1 n2"), False),
        (answers(lost=("n3",)), False),
        (answers(members=FOUR), False),
    ],
)
def test_a_split_is_forgotten_once_every_node_is_a_member_again(responses, is_healed):
    cluster = ScriptedCluster(responses)
    cluster.run = ClusterRun(was_split=True, forced_epoch=9)
    finalize_change(cluster)
    assert cluster.run == ClusterRun(was_split=not is_healed, forced_epoch=9)


def test_nothing_is_discarded_during_a_tie_or_while_a_winner_is_stopped_and_not_abandoned():
    finalize_change(tied := ScriptedCluster(TIED))
    cluster = ScriptedCluster(answers("n1 n2", "n1 n2", lost=("n1",)))
    cluster.disks = {"n3": answer(epoch=GAP + 4)}
    finalize_change(cluster)
    assert [(each.discarded, each.run.was_split) for each in (tied, cluster)] == [({}, True)] * 2
    cluster.members.begin(MembershipChange(leaving=("n3",)))
    assert cluster.discarded == {"n3": False}


@pytest.mark.parametrize(
    ("fields", "is_synced"), [({}, True), ({"in_doubt": True}, False), ({"members": FOUR}, False)]
)
def test_the_configuration_follows_only_a_topology_that_is_certain_and_current(fields, is_synced):
    responses = answers("n1 n2", epoch=6, capacities={"n1": 2.0}, **fields)
    cluster = ScriptedCluster(responses | answers("n3", lost=("n1",)))
    cluster.snapshots = {
        "n1": snapshot(),
        "n2": snapshot(n=3, ring_epoch=6),
        "n3": snapshot(n=1, ring_epoch=9),
    }
    finalize_change(cluster)
    config = cluster.config
    assert (config.quorum.n, config.node("n1").capacity) == ((3, 2.0) if is_synced else (2, 1.0))
    assert (cluster.recorded_snapshots, config.replicas) == (cluster.snapshots, {})
    assert [name for name, _ in cluster.sent(CONFIGURED)] == ["n1", "n2"] * ("in_doubt" in fields)


@pytest.mark.parametrize(
    ("responses", "is_kept"),
    [
        (answers(epoch=5, shares=AFTER), False),
        (answers(epoch=5, shares=BEFORE), False),
        (answers(epoch=5), False),
        (answers(epoch=5, shares=PARTWAY), True),
        (answers(epoch=5, pending=True), True),
        (answers(), True),
        ({}, True),
    ],
)
def test_the_record_of_a_change_is_kept_until_it_has_completed_or_been_undone(responses, is_kept):
    cluster = ScriptedCluster(responses)
    cluster.run = ClusterRun(change=RECORD)
    finalize_change(cluster)
    assert cluster.run.change == (RECORD if is_kept else None)


@pytest.mark.parametrize(
    ("responses", "given_up", "is_removable"),
    [
        (answers(members="n1 n2", epoch=0), False, False),
        (answers(members="n1 n2", in_doubt=True), False, False),
        (answers(members="n1 n2", in_doubt=True), True, True),
        (answers("n1", "n1 n2") | answers("n2", epoch=3), False, False),
        (answers("n1", "n1 n2") | answers("n3", "n1 n2", may_stop=True), False, True),
    ],
)
def test_a_non_member_is_removed_only_on_certain_evidence(responses, given_up, is_removable):
    cluster = ScriptedCluster(responses)
    cluster.update_nodes(["n3"], given_up=given_up)
    assert [*removable_nodes(cluster.config.names, responses, cluster.run)] == ["n3"] * is_removable


@pytest.mark.parametrize(
    ("responses", "finalizers", "is_forced"),
    [
        ({}, 0, False),
        (answers(), 0, False),
        (answers(pending=True), 1, False),
        (answers(voting=True), 1, False),
        (answers("n1", "n1 n2"), 1, False),
        (TIED, 1, True),
        (answers(uuid="new"), 0, False),
        (answers(uuid="new", pending=True), 1, True),
        (answers(uuid="new", lost=("n3",)), 0, True),
    ],
)
def test_resuming_takes_over_only_what_is_unfinished(responses, finalizers, is_forced):
    cluster = ScriptedCluster(responses)
    cluster.on(LOST, lambda *_: answer(epoch=GAP + 4))
    cluster.members.resume()
    assert (cluster.finalizers, len(cluster.notes)) == (finalizers, is_forced)


@pytest.mark.parametrize(
    "responses", [{}, answers(pending=True), answers(voting=True), answers("n1 n2")]
)
def test_the_finalizer_waits_while_a_joining_node_may_still_become_a_member(responses):
    cluster = ScriptedCluster(responses, FOUR)
    cluster.update_nodes(["n4"], proposed_epoch=5)
    locks = []
    cluster.lock = lambda: locks.append(1) or ScriptedCluster.lock(cluster)
    with pytest.raises(WaitTimeoutError, match="after 1 s"):
        cluster.members.wait_and_finalize(timeout_s=1)
    assert (cluster.discarded, len(locks)) == ({}, responses == answers("n1 n2"))


@pytest.mark.parametrize(
    ("fields", "ending"),
    [
        ({"capacities": {"n1": 2.0, "n4": 1.0}}, ["completed"]),
        ({"capacities": {"n1": 1.0, "n4": 1.0}}, ["rolled back"]),
        ({"capacities": {"n1": 2.0}}, ["rolled back"]),
        ({"capacities": {"n1": 2.0, "n2": 1.0, "n4": 1.0}, "shares": PARTWAY}, ["stopped"]),
        ({"pending": True}, []),
        ({"epoch": 4}, []),
    ],
)
def test_the_history_gets_the_outcome_of_a_change_once(fields, ending):
    cluster = ScriptedCluster(answers(**{"epoch": 6} | fields))
    cluster.run = replace(cluster.run, change=RECORD)
    cluster.ledger.request_change(
        MembershipChange((NodeSpec("n4"),), ("n2",), capacities={"n1": 2.0}), "test"
    )
    finalize_change(cluster)
    finalize_change(cluster)
    assert cluster.history == ending


def test_a_change_that_was_never_decided_has_failed_by_the_next_request():
    cluster = ScriptedCluster(answers())
    for _ in range(2):
        cluster.record_history(lambda ledger: ledger.request_change(MembershipChange(), "test"))
    assert cluster.history == ["change_requested", "failed", "change_requested"]


def cancel_step(cluster, timeout_s=1):
    roll_back(cluster, cluster.admin(), timeout_s=timeout_s)


def test_a_rollback_goes_to_an_intact_member_with_the_newest_topology_and_is_retried():
    step = {"epoch": 5, "pending": True}
    cluster = ScriptedCluster(
        answers("n1") | answers("n2", uuid="new", **step) | answers("n3", **step)
    )
    cluster.on(CANCEL, lambda *_: rejection(FailureCause.TOPOLOGY_CHANGING))
    with pytest.raises(
        WaitTimeoutError, match=r"nothing was canceled within 1 s: .*step"
    ) as caught:
        cancel_step(cluster)
    assert "kvctl node cancel" in suggested(caught.value.hint)
    assert [name for name, _ in cluster.sent(CANCEL)] == ["n3"] * 21
    cluster.on(CANCEL, lambda *_: UnavailableError("down"))
    with pytest.raises(UnavailableError, match="down"):
        cancel_step(cluster)


@pytest.mark.parametrize(
    ("later", "requests"),
    [
        (answers(epoch=5, pending=True, voting=True), 1),
        (answers(pending=True), 1),
        (answers(epoch=5, pending=True), 21),
        (answers(epoch=6, pending=True, voting=True), 2),
    ],
)
def test_a_rollback_is_requested_again_only_if_the_request_has_been_lost(later, requests):
    cluster = ScriptedCluster(answers(epoch=5, pending=True))
    cluster.at(0.01, later)
    with pytest.raises(WaitTimeoutError, match="rollback within 1 s") as caught:
        cancel_step(cluster)
    assert cluster.history == ["change_canceled"]
    assert suggested(caught.value.hint) == ["kvctl node changes"]
    assert len(cluster.sent(CANCEL)) == requests


def test_an_open_vote_on_new_nodes_is_reported_once():
    cluster = ScriptedCluster(answers("n1"), f"{FOUR} n5")
    cluster.responses |= answers("n4 n5")
    cluster.update_nodes(["n4", "n5"], proposed_epoch=5)
    with pytest.raises(WaitTimeoutError, match=r"n4, n5 .* from n2, n3\)"):
        cancel_step(cluster)
    assert (["n4, n5" in note for note in cluster.notes], cluster.sent(CANCEL)) == ([True], [])


@pytest.mark.parametrize(
    ("record", "after", "is_too_late"),
    [
        (None, {"capacities": {"n1": 1.0}, "shares": AFTER}, False),
        (None, {"capacities": {"n1": 1.0, "n3": 1.0}}, True),
        (RECORD, {"capacities": {"n1": 1.0}, "shares": AFTER}, True),
        (RECORD, {"capacities": {"n1": 1.0, "n3": 1.0}, "shares": PARTWAY}, False),
        (RECORD, {"capacities": {"n1": 2.0}}, True),
        (replace(RECORD, shares_before=AFTER), {"capacities": {"n1": 1.0}, "shares": AFTER}, False),
    ],
)
def test_a_change_that_completes_before_its_rollback_is_reported(record, after, is_too_late):
    step = {"capacities": {"n1": 1.0, "n3": 1.0}, "standing": {"n3": "joining"}}
    cluster = ScriptedCluster(answers(voting=True))
    cluster.at(0.01, answers(epoch=5, pending=True, **step))
    cluster.at(0.1, answers(epoch=6, **after))
    cluster.notify = lambda _: cluster.record_cluster(ClusterRun(change=record))
    if is_too_late:
        with pytest.raises(InvalidRequestError, match="completed") as caught:
            cancel_step(cluster)
        assert suggested(caught.value.hint) == ["kvctl status"]
    else:
        cancel_step(cluster)


@pytest.mark.parametrize(("n", "leaving"), [(2, ("n3", "n4")), (3, ("n3",)), (4, ("n3", "n4"))])
def test_an_undo_passes_through_a_cluster_of_n_nodes(n, leaving):
    record = replace(RECORD, joining=("n5", "n3", "n4"))
    assert opposite_change(record, answer(FOUR), n).leaving == leaving


def stopped_partway(record, **fields):
    cluster = ScriptedCluster(answers(epoch=6, shares=PARTWAY, **fields))
    cluster.run = ClusterRun(change=record)
    return cluster


def undoing(cluster, **fields):
    """Have the cluster restore the shares `BEFORE` as soon as it is asked to."""

    def plan(_, request):
        if request.commit:
            cluster.responses = answers(epoch=8, shares=BEFORE, **fields)
        return replace(PLAN, epoch=6, shares={"n1": ShareChange(0.5, 0.3)})

    cluster.on(CHANGE, plan)
    return cluster


def test_cancel_streams_completed_steps_back_and_names_the_members_that_stay_lost():
    cluster = undoing(stopped_partway(RECORD, lost=("n2", "n3")), lost=("n2", "n3"))
    cluster.members.cancel()
    assert (cluster.run.change, cluster.sent(CANCEL)) == (None, [])
    assert [suggested(note) for note in cluster.notes] == [
        [],
        *(["kvctl node rm n2 n3 --lost", f"kvctl start {name}"] for name in ("n2", "n3")),
    ]


def test_cancel_cannot_bring_back_the_nodes_that_have_left():
    cluster = undoing(stopped_partway(replace(RECORD, shares_before={"n1": 0, "n5": 0, "n4": 0})))
    with pytest.raises(ContradictionError, match="n4, n5 had") as caught:
        cluster.members.cancel()
    assert suggested(caught.value.hint) == ["kvctl node add n4 n5"]


@pytest.mark.parametrize(
    ("hint", "parts"),
    [("", 1), ("run `x`", 2), (Advice.join("run `x`", _PARTWAY_HINT), 2)],
)
def test_a_failed_undo_says_how_to_finish_the_rollback(hint, parts):
    cluster = stopped_partway(RECORD)
    cluster.on(CHANGE, lambda *_: UnavailableError("n3 is down", hint))
    with pytest.raises(UnavailableError, match="n3 is down") as caught:
        cluster.members.cancel()
    assert suggested(caught.value.hint) == ["x", "kvctl node cancel"][-parts:]
    assert (cluster.run.change, "partly" in cluster.notes[-1]) == (RECORD, True)
