"""Tests for requesting membership changes, and deciding which nodes can be removed afterward."""

from collections.abc import Iterator
from itertools import repeat
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, call

import pytest

from kvctl.cluster.membership import manager as members_module
from kvctl.cluster.membership import propose
from kvctl.cluster.membership.finalize import removable_nodes
from kvctl.cluster.membership.lost_nodes import declare_lost
from kvctl.cluster.membership.manager import EMPTY_PLAN, Members, NotStartedError
from kvctl.cluster.membership.propose import begin_change, plan_change
from kvctl.cluster.membership.restore_votes import admission_coordinator
from kvctl.engine.caller import Caller
from kvctl.engine.change_request import (
    MembershipChange,
    bootstrap_request,
    decommission_request,
    replacement_request,
    reweight_request,
)
from kvctl.errors import (
    ClusterUnreachableError,
    ContradictionError,
    NameTakenError,
    PortTakenError,
    WaitTimeoutError,
)
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import ConfigError, InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import ChangeRequest, PlanAnswer
from kvctl_node.protocol.client_messages import FailureCause
from tests.unit.cluster.membership.mock_deployment import mock_deployment
from tests.unit.cluster.membership.scripted_cluster import rejection
from tests.unit.cluster.membership.test_progress import changes_response

CONFIG = ClusterConfig(
    nodes=(NodeSpec("n1"), NodeSpec("n2", capacity=2.0, zone="b"), NodeSpec("n4"))
)
NAMES = ("n1", "n2", "n3", "n4")
PLAN = PlanAnswer(epoch=3, version="3-a", shares={}, moves=1, keys=0, bytes=0)


def test_new_nodes_get_the_next_free_names() -> None:
    change = bootstrap_request(CONFIG, ["east"], count=3, capacity=0.5, zone="c")
    assert [node.name for node in change.joining] == ["east", "n3", "n5"]
    assert {(node.capacity, node.zone) for node in change.joining} == {(0.5, "c")}


def test_invalid_names_and_capacities_are_rejected() -> None:
    with pytest.raises(ContradictionError, match="'n2' already exists"):
        bootstrap_request(CONFIG, ["n2"])
    with pytest.raises(ConfigError, match="invalid node name"):
        bootstrap_request(CONFIG, ["No Name"])
    with pytest.raises(ConfigError, match="n9"):
        decommission_request(CONFIG, ["n9"])
    with pytest.raises(ConfigError, match="capacity"):
        reweight_request(CONFIG, {"n1": -1.0})


def test_replacement_inherits_capacity_and_zone() -> None:
    change = replacement_request(CONFIG, "n2")
    [new] = change.joining
    assert (new.name, new.capacity, new.zone) == ("n3", 2.0, "b")
    assert change.request().remove == ("n2",)


def test_plan_version_identifies_the_topology_and_the_change() -> None:
    changes = [
        bootstrap_request(CONFIG),
        bootstrap_request(CONFIG, capacity=2.0),
        decommission_request(CONFIG, ["n1"]),
        decommission_request(CONFIG, ["n1"], gives_up=True),
        replacement_request(CONFIG, "n1"),
        reweight_request(CONFIG, {"n1": 2.0}),
    ]
    versions = [change.plan_version("3-a") for change in changes]
    assert len(set(versions)) == len(changes) and all(
        version.startswith("3-a-") for version in versions
    )
    assert bootstrap_request(CONFIG).plan_version("3-a") == versions[0]


@pytest.mark.parametrize(
    ("version", "why"),
    [
        (decommission_request(CONFIG, ["n1"]).plan_version("3-a"), "is for a different change"),
        (bootstrap_request(CONFIG).plan_version("2-b"), "the topology has changed"),
    ],
)
def test_plan_for_another_change_or_topology_is_rejected(
    version: str, why: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(propose, "plan_change", lambda *_: PLAN)
    state = mock_deployment(config=CONFIG)
    with pytest.raises(ContradictionError, match=why):
        begin_change(state, bootstrap_request(CONFIG), version, timeout_s=1)


def test_port_allocation_failure_for_a_new_node_is_reported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(propose, "plan_change", lambda *_: PLAN)
    state = mock_deployment(Mock(names=CONFIG.names), config=CONFIG)
    state.start_new_nodes.side_effect = PortTakenError("no port.")
    with pytest.raises(PortTakenError):
        begin_change(state, bootstrap_request(CONFIG), None, timeout_s=1)


@pytest.mark.parametrize(
    ("wiped", "in_doubt", "asked"),
    [(("n3",), False, ""), (("n1", "n2"), False, "n1"), (("n1", "n2"), True, "n3")],
)
def test_forced_disk_admission_needs_a_lost_majority_and_a_certain_coordinator(
    wiped: tuple[str, ...], in_doubt: bool, asked: str
) -> None:
    standing = dict.fromkeys(NAMES[:3], "voter")
    responses = {name: changes_response(name, standing=standing) for name in standing}
    for name in wiped:
        responses[name] = changes_response(
            name, standing=standing, uuid=f"new {name}", in_doubt=in_doubt
        )
    assert admission_coordinator(responses) == asked


def test_decommissioned_node_is_kept_until_a_majority_knows() -> None:
    gone = changes_response("n3", epoch=5, removed=True)
    outdated = {name: changes_response(name, epoch=4) for name in ("n1", "n2", "n3")}
    assert not list(removable_nodes(NAMES[:3], outdated)), "all are members"
    only_n4_knows = {**outdated, "n4": changes_response("n3", epoch=5, removed=True)}
    assert list(removable_nodes(NAMES, only_n4_knows)) == []
    majority_knows = {name: changes_response(name, epoch=5) for name in ("n1", "n2")}
    assert list(removable_nodes(NAMES, majority_knows)) == ["n4"], "it is dead, too"
    assert list(removable_nodes(NAMES, majority_knows | {"n4": gone})) == ["n4"]
    n4_may_stop = {
        **only_n4_knows,
        "n4": changes_response("n3", epoch=5, removed=True, may_stop=True),
    }
    assert list(removable_nodes(NAMES, n4_may_stop)) == ["n4"]


def test_non_member_is_kept_during_a_topology_vote() -> None:
    """A non-member is kept during a topology vote, because the next topology may include it.

    A vote that only a lagging node reports does not count, because it is already decided.
    """
    majority = {name: changes_response(name, epoch=5) for name in ("n1", "n2")}
    voting = majority | {"n3": changes_response("n3", epoch=5, voting=True)}
    assert list(removable_nodes(NAMES, voting)) == []
    assert list(
        removable_nodes(NAMES, majority | {"n3": changes_response("n3", epoch=4, voting=True)})
    ) == ["n4"]
    left = changes_response("n3", epoch=5, removed=True, may_stop=True)
    assert list(removable_nodes(NAMES, voting | {"n4": left})) == ["n4"]


def test_change_is_not_finalized_during_a_vote(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A membership change must not be finalized during a topology vote.

    If it were finalized early, nothing would stop the decommissioned node after the vote.
    """
    nodes = Mock(names=NAMES, broadcast=lambda _: {"n1": changes_response("n1", voting=True)})
    cluster = mock_deployment(nodes)
    cluster.lock = lambda: pytest.fail("it is too early to finalize")
    monkeypatch.setattr(members_module, "LocalDeployment", lambda *_: cluster)
    with pytest.raises(WaitTimeoutError):
        Members(Mock(), Caller()).wait_and_finalize(timeout_s=0.0)


def test_force_removed_members_do_not_count_toward_the_majority() -> None:
    assert list(removable_nodes(NAMES, {"n1": changes_response("n1", lost=("n2", "n3"))})) == ["n4"]


class BusyNodes:
    """A fake admin client with scripted responses that also records spawned finalizers."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, answers: Iterator[dict[str, Any]]) -> None:
        self.names = ("n1", "n2", "n3")
        self.dcs = dict.fromkeys(self.names, "")
        self._answers = answers
        self.cluster = cluster = mock_deployment(self, config=CONFIG)
        monkeypatch.setattr(members_module, "LocalDeployment", lambda *_: cluster)
        monkeypatch.setattr(
            Members, "_newest", lambda _: Mock(members=cluster.config.names, epoch=1)
        )
        self.force_removed: list[str] = []
        self.members = Members(Mock(), Caller())
        monkeypatch.setattr(members_module, "admit_new_disks", lambda *_: None)
        monkeypatch.setattr(members_module, "finalize_change", lambda _: None)
        monkeypatch.setattr(members_module, "begin_change", lambda *_, **__: PLAN)
        monkeypatch.setattr(members_module, "declare_lost", self._declare_lost)

    def broadcast(self, *_: object) -> dict[str, Any]:
        return next(self._answers)

    query_all = broadcast

    def _declare_lost(self, state: Any, names: list[str], **__: object) -> None:
        self.force_removed += names
        state.config = ClusterConfig(
            nodes=tuple(node for node in CONFIG.nodes if node.name != "n4")
        )


def test_following_a_change_tolerates_brief_unresponsiveness(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    moving = {"n1": changes_response("n1", phase="pending", pending=True)}
    members = {name: f"disk-of-{name}" for name in CONFIG.names}
    done = {name: changes_response(name, epoch=6, members=members) for name in ("n1", "n2")}
    nodes = BusyNodes(monkeypatch, iter([moving, {}, {}, done, {}, done]))
    change = reweight_request(CONFIG, {"n1": 2.0})
    phases = [progress.phase for progress in nodes.members.follow(change, PLAN, timeout_s=9)]
    assert phases == ["pending", "stable"]


def test_finalizer_is_spawned_if_following_a_change_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members_module, "UNRESPONSIVE_TIMEOUT_S", 0.0)
    nodes = BusyNodes(monkeypatch, iter([{}]))
    with pytest.raises(ClusterUnreachableError, match="no node has responded"):
        list(nodes.members.follow(decommission_request(CONFIG, ["n4"]), PLAN, timeout_s=9))
    assert nodes.cluster.spawn_finalizer.called, "nobody would end n4"


@pytest.mark.parametrize("phase", ["asks", "starts servers"])
def test_joining_node_is_kept_once_the_change_is_proposed(
    monkeypatch: pytest.MonkeyPatch, phase: str
) -> None:
    discarded: list[str] = []
    nodes = Mock(names=CONFIG.names)
    state = mock_deployment(nodes, config=CONFIG)
    monkeypatch.setattr(propose, "plan_change", lambda *_: PLAN)
    monkeypatch.setattr(propose, "_connect_new_nodes", lambda *_: None)
    state.start_new_nodes.side_effect = [{} if phase == "asks" else KeyboardInterrupt]
    monkeypatch.setattr(propose, "_wait_for_decision", Mock(side_effect=KeyboardInterrupt))
    state.discard_node = lambda name, **_: discarded.append(name)
    with pytest.raises(KeyboardInterrupt):
        begin_change(state, MembershipChange(joining=(NodeSpec("n4"),)), None, timeout_s=1)
    assert discarded == ([] if phase == "asks" else ["n4"])
    assert [query.args[1].name for query in nodes.query.mock_calls] == ["configured"] * len(
        discarded
    )
    proposals = [call(["n4"], proposed_epoch=PLAN.epoch + 1)] if phase == "asks" else []
    assert state.update_nodes.call_args_list == proposals


def test_finalizer_is_spawned_if_consensus_times_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    time_out = Mock(side_effect=WaitTimeoutError("the nodes did not agree."))
    nodes = BusyNodes(monkeypatch, iter([{"n1": changes_response("n1")}] * 2))
    monkeypatch.setattr(members_module, "begin_change", time_out)
    with pytest.raises(WaitTimeoutError):
        nodes.members.begin(decommission_request(CONFIG, ["n4"]))
    assert nodes.cluster.spawn_finalizer.called, "nobody would end n4"


def test_force_remove_timeout_says_that_the_nodes_keep_retrying() -> None:
    nodes = Mock(names=NAMES[:3], broadcast=lambda *_: {"n1": changes_response("n1")})
    with pytest.raises(WaitTimeoutError) as caught:
        declare_lost(mock_deployment(nodes), ["n2", "n3"], timeout_s=0)
    assert "keep retrying" in caught.value.hint


def test_planning_is_retried_while_a_node_switches_topology() -> None:
    changing = rejection(FailureCause.TOPOLOGY_CHANGING)
    errors = iter([changing, changing, None, rejection(FailureCause.OTHER, "kvctl up")])

    def ask(asked: dict[str, ChangeRequest], _: object) -> dict[str, PlanAnswer]:
        if error := next(errors):
            raise error
        return dict.fromkeys(asked, PLAN)

    nodes: Any = SimpleNamespace(names=("n1", "n2"), dcs={"n1": "", "n2": ""}, query=ask)
    nodes.broadcast = lambda _: {"n1": changes_response("n1")}
    assert plan_change(mock_deployment(), nodes, ChangeRequest()) is PLAN
    with pytest.raises(UnavailableError):
        plan_change(mock_deployment(), nodes, ChangeRequest())


def test_change_waits_for_the_previous_change(monkeypatch: pytest.MonkeyPatch) -> None:
    quiet = {"n1": changes_response("n1")}
    moving = {"n1": changes_response("n1", phase="pending", pending=True)}
    polls = iter([moving, moving, quiet])
    nodes = BusyNodes(monkeypatch, polls)
    assert nodes.members.begin(reweight_request(CONFIG, {"n1": 2.0})) is PLAN
    assert next(polls, None) is None, "it began amid another change"


def test_change_that_times_out_behind_another_is_known_not_to_have_started(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    moving = {"n1": changes_response("n1", phase="pending", pending=True)}
    nodes = BusyNodes(monkeypatch, repeat(moving))
    with pytest.raises(NotStartedError) as raised:
        nodes.members.begin(reweight_request(CONFIG, {"n1": 2.0}), timeout_s=0)
    assert (raised.value.kind, raised.value.exit_code) == ("timeout", 124)


def test_name_taken_by_a_concurrent_change_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = BusyNodes(monkeypatch, iter([{"n1": changes_response("n1")}]))
    before = ClusterConfig(nodes=(NodeSpec("n1"), NodeSpec("n3"), NodeSpec("n4")))
    change = bootstrap_request(before, ["n2"])
    with pytest.raises(NameTakenError, match="already in use: n2"):
        nodes.members.begin(change)


def stuck_change(*responding: str) -> Iterator[dict[str, Any]]:
    """Yield one poll during a change with no known blocker, then one after it completes."""
    members = {name: f"disk-of-{name}" for name in CONFIG.names}
    yield dict.fromkeys(
        responding, changes_response("n1", phase="switched", pending=True, members=members)
    )
    yield {"n1": changes_response("n1")}


@pytest.mark.parametrize(
    ("answering", "by_force", "is_given_up"),
    [("n1", False, True), ("n1", True, True), ("n4", False, False)],
)
def test_dead_node_is_force_removed_during_a_stuck_change(
    monkeypatch: pytest.MonkeyPatch, answering: str, by_force: bool, is_given_up: bool
) -> None:
    nodes = BusyNodes(monkeypatch, stuck_change(answering))
    plan = nodes.members.begin(
        decommission_request(CONFIG, ["n4"], gives_up=True, by_force=by_force)
    )
    assert nodes.force_removed == ["n4"] * is_given_up
    assert plan is (EMPTY_PLAN if is_given_up else PLAN)


def test_stale_plan_does_not_force_remove_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    nodes = BusyNodes(monkeypatch, stuck_change("n1"))
    nodes.members.begin(
        decommission_request(CONFIG, ["n4"], gives_up=True, by_force=True), version="2-b"
    )
    assert not nodes.force_removed


def test_node_removed_during_the_previous_change_is_not_removed_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    nodes = BusyNodes(monkeypatch, stuck_change("n1"))
    monkeypatch.setattr(members_module, "begin_change", begin := Mock())
    nodes.members.begin(decommission_request(CONFIG, ["n2", "n4"], gives_up=True))
    assert nodes.force_removed == ["n2", "n4"]
    assert begin.call_args.args[1].leaving == ("n2",)


def test_every_node_cannot_be_removed() -> None:
    nodes = Mock(names=CONFIG.names)
    with pytest.raises(InvalidRequestError):
        plan_change(mock_deployment(), nodes, ChangeRequest(remove=CONFIG.names))
    assert nodes.method_calls == []


def test_consensus_is_not_bypassed_while_a_remaining_node_is_unresponsive() -> None:
    members = {name: f"disk-of-{name}" for name in CONFIG.names}
    responses = {"n1": changes_response("n1", members=members)}
    nodes = Mock(names=CONFIG.names, broadcast=lambda *_: responses)
    with pytest.raises(ContradictionError, match="n2"):
        declare_lost(mock_deployment(nodes, config=CONFIG), ["n4"], by_force=True, timeout_s=0)
    nodes.query.assert_not_called()


def test_change_is_not_begun_if_the_previous_change_outlasts_the_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    moving = {"n1": changes_response("n1", phase="pending", pending=True)}
    nodes = BusyNodes(monkeypatch, repeat(moving))
    monkeypatch.setattr(members_module, "begin_change", begin := Mock())
    with pytest.raises(WaitTimeoutError):
        nodes.members.begin(reweight_request(CONFIG, {"n1": 2.0}), timeout_s=0)
    begin.assert_not_called()
