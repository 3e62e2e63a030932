"""Tests for recognizing a split in the nodes' responses, and for forcing a topology to end it."""

import pytest
from msgspec.structs import replace

from kvctl.cluster.membership import splits
from kvctl.cluster.membership.forcing import break_tie, force_topology
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import LOST, LostRequest
from kvctl_node.topology.transitions import FORCED_EPOCH_GAP as GAP
from tests.unit.cluster.membership.scripted_cluster import ScriptedCluster, answer, answers

TIED = answers("n1", "n1", hash="aa") | answers("n2 n3", "n2 n3", hash="bb")


@pytest.mark.parametrize(
    ("older", "newer", "expected"),
    [
        (answer(epoch=1, hash="aa"), answer(epoch=1, hash="bb"), False),
        (answer(epoch=2, hash="aa"), answer(epoch=2, hash="bb"), True),
        (answer(hash="aa"), answer(hash="aa"), False),
        (answer(hash="aa"), answer(epoch=5, hash="bb", previous_hash="aa"), False),
        (answer(hash="aa"), answer(epoch=5, hash="bb", previous_hash="cc"), True),
        (answer(hash="aa"), answer(epoch=6, hash="bb", previous_hash="cc"), False),
        (answer(hash="aa", removed_disks=("x",)), answer(epoch=6, hash="bb"), True),
        (answer(hash="aa"), answer(epoch=6, hash="bb", removed_disks=("x",)), False),
        (answer(lost=("n3",)), answer(epoch=6), True),
        (answer(lost=("n3",)), answer(epoch=6, lost=("n3",)), False),
        (answer(lost=("n3",)), answer("n1 n2", epoch=6), False),
    ],
)
def test_only_a_contradiction_is_a_split(older, newer, expected):
    assert splits.have_diverged(older, newer) is splits.have_diverged(newer, older) is expected


@pytest.mark.parametrize(
    ("responses", "is_tied", "winner"),
    [
        ({}, False, ""),
        (answers(hash="aa"), False, ""),
        (TIED, True, "n2"),
        (answers("n1", "n1 n4", hash="aa") | answers("n2", "n2 n4", hash="bb"), True, ""),
        (TIED | answers("n1", "n1", epoch=5, hash="aa", previous_hash="cc"), True, "n2"),
        (TIED | answers("n1", "n1", epoch=6, hash="aa"), False, ""),
        (TIED | answers("n2 n3", "n2 n3 n4", hash="bb"), True, "n1"),
        (TIED | answers("n2 n3", "n2 n3 n4", hash="bb", lost=("n4",)), True, "n2"),
        (TIED | answers("n2 n3", "n2 n3", hash="bb", pending=True), True, "n1"),
        (TIED | answers("n3", "n2 n3", hash="bb", voting=True), True, "n1"),
        (TIED | answers("n1", "n1", hash="aa", voting=True), True, "n2"),
        (TIED | answers("n2 n3", "n2 n3", hash="bb", pending=True, uuid="new"), True, "n2"),
        (
            answers("n1", "n1 n2 n3", epoch=3, hash="cc")
            | answers("n2", "n2", hash="aa", previous_hash="cc")
            | answers("n3", "n3", hash="bb", previous_hash="dd"),
            True,
            "n2",
        ),
    ],
)
def test_the_largest_side_that_is_at_rest_wins_a_tie(responses, is_tied, winner):
    assert (splits.is_tied(responses), splits.tie_winner(responses)) == (is_tied, winner)


def test_a_split_is_described_by_its_sides():
    assert splits.describe_split(answers()) == ""
    losers, _, winners = splits.describe_split(TIED).partition("conflicts")
    assert ("n2" in losers, "n3" in losers, winners.endswith("n1")) == (True, True, True)


def test_a_stopped_node_wins_only_with_a_later_forced_topology_that_contradicts_the_rest():
    cluster = ScriptedCluster(answers("n1", "n1 n2 n3", lost=("n3",)), "n1 n2 n3 n4 n5")
    fields = {"hash": "aa", "previous_hash": "bb", "removed_disks": ("x",), "pending": True}
    forced = answer(epoch=GAP + 4, lost=("n1",), uuid="", **fields)
    cluster.disks = dict.fromkeys(["n1", "n2", "n3"], forced)
    cluster.disks |= {"n4": replace(forced, epoch=9), "n5": replace(forced, lost=("n3",))}
    assert splits.stopped_winners(cluster, cluster.responses) == {"n3": forced}
    assert splits.stopped_winners(cluster, {}) == {}


def force(cluster, base="n1", **request):
    responses = cluster.responses
    wanted = LostRequest(names=("n9",), **request)
    return force_topology(cluster, cluster.admin(), responses, responses[base], wanted)


@pytest.mark.parametrize(
    ("responses", "recorded", "requested", "recipients", "above"),
    [
        (answers(), 0, 0, "n1 n2 n3", 4),
        (answers(), 9, 0, "n1 n2 n3", 9),
        (answers(epoch=0), 0, 0, "n1", 1),
        (answers(), 0, 7, "n1 n2 n3", 7),
        (answers() | answers("n2", epoch=8) | answers("n3", "n3", hash="bb"), 0, 0, "n1", 8),
    ],
)
def test_a_forced_topology_outranks_every_known_epoch_on_the_nodes_that_can_derive_it(
    responses, recorded, requested, recipients, above
):
    def apply(name, _):
        assert cluster.run.forced_epoch == above + GAP, "the epoch is recorded first"
        return answer(epoch=above + GAP) if name == recipients[:2] else UnavailableError("late")

    cluster = ScriptedCluster(responses)
    cluster.run = ClusterRun(forced_epoch=recorded)
    cluster.on(LOST, apply)
    assert force(cluster, above=requested)
    request = LostRequest(names=("n9",), force_from=responses["n1"].epoch, above=above)
    assert cluster.sent(LOST) == [(name, request) for name in recipients.split()]


def test_a_forced_epoch_stays_recorded_if_the_node_does_not_respond():
    cluster = ScriptedCluster(answers())
    cluster.on(LOST, lambda *_: None)
    assert (force(cluster), cluster.run.forced_epoch) == (False, GAP + 4)


def test_a_rejected_topology_uses_up_no_epoch():
    cluster = ScriptedCluster(answers())
    cluster.on(LOST, lambda *_: InvalidRequestError("no"))
    with pytest.raises(InvalidRequestError):
        force(cluster)
    assert cluster.run == ClusterRun()


@pytest.mark.parametrize("reply", [answer(epoch=GAP + 4), UnavailableError("changed"), None])
def test_a_tie_is_recorded_and_its_end_is_announced_only_if_confirmed(reply):
    cluster = ScriptedCluster(TIED)
    cluster.on(LOST, lambda *_: reply)
    break_tie(cluster, cluster.admin(), TIED, cluster.notify)
    assert cluster.run.was_split is True
    assert cluster.sent(LOST)[0] == ("n2", LostRequest(names=(), force_from=4, above=4))
    notes = [note.startswith(splits.describe_split(TIED)) for note in cluster.notes]
    assert notes == ([True] if reply == answer(epoch=GAP + 4) else [])
