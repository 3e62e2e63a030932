"""Tests for admitting new disks, and for what `kvctl doctor` reports and does about membership."""

import pytest
from msgspec.structs import replace

from kvctl.cluster.membership import restore_votes
from kvctl.cluster.membership.diagnoses import membership_diagnoses
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import WaitTimeoutError
from kvctl.text.command_hints import format_hint
from kvctl_node.config.forced_removals import ForcedRemoval
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import (
    CANCEL,
    CHANGE,
    CONFIGURED,
    LOST,
    ConfiguredRequest,
    LostRequest,
)
from kvctl_node.topology.transitions import FORCED_EPOCH_GAP as GAP
from tests.unit.cluster.membership.scripted_cluster import (
    ScriptedCluster,
    answer,
    answers,
    suggested,
)
from tests.unit.cluster.membership.test_split_detection import TIED

N3_LOST = {"lost": ("n3",)}
BOTH_LOST = {"lost": ("n2", "n3")}
WITHOUT_WINNER = answers("n1", "n1 n4", hash="aa") | answers("n2 n3", "n2 n3 n4", hash="bb")


def wiped(names, running="n1 n2 n3", **fields):
    return answers(running, **fields) | answers(names, uuid="new", **fields)


def forcing(responses, **options):
    """Return a cluster that is whole again a second after a topology has been forced."""
    cluster = ScriptedCluster(responses, **options)

    def apply(name, request):
        old = cluster.responses[name]
        admitted = replace(old, epoch=GAP + 4, members=old.members | request.new_disks)
        if len(cluster.sent(LOST)) == 1:  # The other nodes lag.
            cluster.responses = cluster.responses | {name: admitted}
        cluster.at(1, answers(epoch=GAP + 4))
        return admitted

    cluster.on(LOST, apply)
    return cluster


@pytest.mark.parametrize(
    ("responses", "is_forced", "elapsed_s"),
    [
        (answers(), False, 0),
        (wiped("n1"), False, 2),
        (wiped("n1 n2"), True, 1),
        (wiped("n1 n2", in_doubt=True), False, 2),
        (wiped("n1 n2", "n1 n2"), False, 0),
        (wiped("n1 n2", removed=True), False, 0),
    ],
)
def test_new_disks_are_admitted_by_force_only_if_all_respond_and_too_few_can_vote(
    responses, is_forced, elapsed_s
):
    cluster = forcing(responses)
    cluster.at(2, answers())
    restore_votes.admit_new_disks(cluster)
    request = LostRequest(names=(), force_from=4, new_disks={"n1": "new", "n2": "new"}, above=4)
    assert cluster.sent(LOST)[:1] == [("n1", request)] * is_forced
    assert len(cluster.notes) == is_forced
    assert cluster.elapsed_s == elapsed_s


@pytest.mark.parametrize("command", ["begin", "cancel"])
def test_a_command_restores_the_votes_before_it_asks_for_one(command):
    cluster = forcing(wiped("n1 n2"))
    for request in (CHANGE, CANCEL):
        cluster.on(request, lambda *_: InvalidRequestError(f"asked at {cluster.run.forced_epoch}"))
    arguments = [MembershipChange(leaving=("n3",))] if command == "begin" else []
    with pytest.raises(InvalidRequestError, match=f"asked at {GAP + 4}"):
        getattr(cluster.members, command)(*arguments)


def test_planning_forces_no_admission():
    cluster = forcing(wiped("n1 n2"))
    with pytest.raises(UnavailableError, match="new disks") as caught:
        restore_votes.await_new_disks(cluster, cluster.admin())
    assert suggested(caught.value.hint) == ["kvctl node set NODE --capacity C"]
    assert cluster.sent(LOST) == []


def test_a_forced_admission_needs_every_node_and_a_single_history():
    for responses in (wiped("n1 n2", "n1 n2"), wiped("n1 n2") | answers("n3", "n3", hash="bb")):
        restore_votes.force_admission(cluster := forcing(responses))
        assert cluster.sent(LOST) == []
    request = LostRequest(names=(), force_from=4, new_disks={"n1": "new", "n2": "new"})
    assert restore_votes.forced_admission_request(forcing(wiped("n1 n2")).admin()) == (
        "n1",
        request,
    )


@pytest.mark.parametrize(
    ("responses", "running", "is_forced"),
    [
        (TIED, "n1 n2 n3", True),
        (wiped("n1 n3", **N3_LOST), "n1 n2 n3", True),
        (wiped("n1 n3", **N3_LOST), "n1 n3", False),
        (wiped("n1 n2", **N3_LOST), "n1 n2 n3", False),
        (wiped("n3", **N3_LOST), "n1 n2 n3", False),
    ],
)
def test_startup_forces_a_topology_only_for_a_tie_or_a_stalled_readmission(
    responses, running, is_forced
):
    cluster = forcing(responses)
    restore_votes.unblock_startup(cluster, cluster.admin(), running.split(), cluster.notify)
    assert (bool(cluster.sent(LOST)), len(cluster.notes)) == (is_forced, is_forced)


def test_startup_tells_a_node_in_doubt_which_nodes_exist_and_tolerates_rejections():
    cluster = ScriptedCluster(wiped("n1 n3", **N3_LOST) | answers("n2", in_doubt=True, **N3_LOST))
    cluster.on(CONFIGURED, lambda *_: InvalidRequestError("unknown command"))
    cluster.on(LOST, lambda *_: UnavailableError("changed"))
    restore_votes.unblock_startup(cluster, cluster.admin(), cluster.config.names, cluster.notify)
    assert cluster.sent(CONFIGURED) == [("n2", ConfiguredRequest(("n1", "n2", "n3")))]


@pytest.mark.parametrize(
    ("responses", "stranded"),
    [
        (answers("n2") | answers("n1", uuid="new", in_doubt=True), ["n1"]),
        (answers("n2") | answers("n1", in_doubt=True), []),
        (answers("n2") | answers("n1 n3", uuid="new", in_doubt=True), []),
    ],
)
def test_a_node_in_doubt_is_stranded_without_an_intact_quorum_or_all_voters(responses, stranded):
    assert restore_votes.stranded_nodes(responses) == stranded


def diagnose(cluster):
    found = list(membership_diagnoses(cluster, cluster.responses))
    for item in found:
        assert item.subject == "shop" or item.subject in item.message
        assert item.message
        assert item.fix
    return [item._replace(fix=format_hint(item.fix, "shop")) for item in found]


@pytest.mark.parametrize(
    ("responses", "kind", "subjects", "commands"),
    [
        (WITHOUT_WINNER, "split_cluster", "shop", ["heal", "restart --all"]),
        (
            answers("n1", "n1 n3") | answers("n2", "n2 n3", hash="bb"),
            "split_cluster",
            "shop",
            ["up"],
        ),
        (wiped("n1 n2", "n1 n2", pending=True), "stalled_change", "shop", ["up"]),
        (wiped("n3", **N3_LOST), "lost_member", "n3", ["heal"]),
        (wiped("n3", "n3", **N3_LOST), "lost_member", "n3", []),
        (
            answers("n1", **BOTH_LOST),
            "lost_member",
            "n2 n3",
            ["node rm n2 n3 --lost", "start n2"],
        ),
        (
            wiped("n3", "n1", **BOTH_LOST),
            "lost_member",
            "n2 n3",
            ["node rm n2 --lost", "start n2"],
        ),
    ],
)
def test_a_problem_that_only_the_user_can_fix_names_the_commands(
    responses, kind, subjects, commands
):
    found = diagnose(ScriptedCluster(responses))
    expected = [(kind, subject, None) for subject in subjects.split()]
    assert [(item.kind, item.subject, item.apply_fix) for item in found] == expected
    assert suggested(found[0].fix) == [f"kvctl -c shop {command}" for command in commands]


@pytest.mark.parametrize(
    ("responses", "kind"),
    [
        (TIED, "split_cluster"),
        (wiped("n1 n2", pending=True), "stalled_change"),
        (wiped("n1 n2", voting=True), "stalled_change"),
        (wiped("n1 n3", **N3_LOST), "lost_member"),
    ],
)
def test_a_topology_is_forced_only_by_the_fix(responses, kind):
    [found] = diagnose(cluster := forcing(responses))
    assert (found.kind, suggested(found.fix), cluster.sent(LOST)) == (kind, [], [])
    found.apply_fix()
    assert cluster.sent(LOST)
    assert cluster.notes


@pytest.mark.parametrize(
    "responses",
    [answers(), {}, wiped("n1", pending=True), answers("n1 n2", pending=True, **N3_LOST)],
)
def test_a_change_that_can_continue_is_no_problem(responses):
    assert diagnose(ScriptedCluster(responses)) == []


@pytest.mark.parametrize(
    "later", [TIED, {}, answers("n1", lost=("n1",)) | answers("n2 n3", epoch=GAP + 4)]
)
def test_a_split_that_outlasts_its_fix_is_reported(later):
    [found] = diagnose(cluster := ScriptedCluster(TIED))
    cluster.responses = later
    cluster.sleep = lambda _: ScriptedCluster.sleep(cluster, 10)
    with pytest.raises(WaitTimeoutError, match="kvctl -c shop heal"):
        found.apply_fix()


def test_a_stopped_winner_shows_a_split():
    cluster = ScriptedCluster(answers("n1 n2", **N3_LOST))
    cluster.disks = {"n3": answer(epoch=GAP + 4)}
    assert [item.kind for item in diagnose(cluster)] == ["split_cluster"]


def test_a_leftover_node_is_discarded_even_if_it_is_blocked():
    cluster = ScriptedCluster(answers("n1 n2", "n1 n2") | answers("n3", "n1 n2", blocked=True))
    cluster.removals = {"n3": ForcedRemoval(4)}
    [found] = diagnose(cluster)
    found.apply_fix()
    assert (found.kind, found.subject, list(cluster.discarded)) == ("no_member", "n3", ["n3"])


def test_a_topology_in_doubt_makes_a_leftover_only_of_a_node_that_was_given_up():
    responses = answers("n1 n2", "n1 n2", in_doubt=True) | answers("n3", epoch=3, blocked=True)
    cluster = ScriptedCluster(responses, "n1 n2 n3 n4")
    cluster.removals = {"n3": ForcedRemoval(4)}
    cluster.update_nodes(["n3"], given_up=True)
    assert [(item.kind, item.subject) for item in diagnose(cluster)] == [("no_member", "n3")]


def test_a_node_is_released_if_its_removal_never_took_effect():
    cluster = ScriptedCluster(answers() | answers("n3", blocked=True))
    cluster.removals = {"n3": ForcedRemoval(4)}
    [found] = diagnose(cluster)
    found.apply_fix()
    assert (found.kind, found.subject, cluster.removals) == ("blocked_node", "n3", {})


@pytest.mark.parametrize(("others", "kind"), [("", "blocked_node"), ("n1 n2", "lost_member")])
def test_a_blocked_node_is_reported_as_such_only_if_no_vote_can_readmit_it(others, kind):
    cluster = ScriptedCluster(answers(others, **N3_LOST) | answers("n3", blocked=True, **N3_LOST))
    cluster.removals = {"n3": ForcedRemoval(4)}
    [found] = diagnose(cluster)
    assert (found.kind, found.apply_fix) == (kind, None)
    assert ("kvctl -c shop node rm n1 n2 --lost" in suggested(found.fix)) == (not others)


def test_an_overruled_disk_is_saved():
    cluster = ScriptedCluster({})
    cluster.removals = {"n2": ForcedRemoval(4), "n3": ForcedRemoval(4, is_overruled=True)}
    [found] = diagnose(cluster)
    found.apply_fix()
    assert (found.kind, found.subject, cluster.saved_disks) == ("overruled_disk", "n3", ["n3"])
