"""Tests for canceling a change and cleaning up joining nodes during a topology vote."""

from itertools import chain, repeat
from typing import Any
from unittest.mock import Mock

import pytest

from kvctl.cluster.membership.cancel import roll_back
from kvctl.cluster.membership.finalize import removable_nodes
from kvctl.cluster.membership.propose import INDETERMINATE_ERRORS, plan_change
from kvctl.cluster.state.process_registry import ClusterRun, NodeRun
from kvctl.errors import WaitTimeoutError
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import ChangeRequest, ChangesAnswer
from kvctl_node.protocol.client_messages import FailureCause
from tests.unit.cluster.membership.mock_deployment import mock_deployment
from tests.unit.cluster.membership.scripted_cluster import rejection
from tests.unit.cluster.membership.test_progress import changes_response

Answers = dict[str, ChangesAnswer]

MEMBERS = ("n1", "n2", "n3")
NAMES = (*MEMBERS, "n4")
N4_PROPOSED = ClusterRun(nodes={"n4": NodeRun(proposed_epoch=5)})


def stable(epoch: int, responding: tuple[str, ...] = MEMBERS, **fields: Any) -> Answers:
    fields = {"capacities": dict.fromkeys(MEMBERS, 1.0)} | fields
    return {name: changes_response(name, epoch, **fields) for name in responding}


def adding_n4(epoch: int) -> Answers:
    capacities = dict.fromkeys(NAMES, 1.0)
    return stable(
        epoch, pending=True, voting=True, capacities=capacities, standing={"n4": "joining"}
    )


def scripted_nodes(*polls: Answers) -> Mock:
    """Return nodes that give these responses in order, then repeat the last one."""
    return Mock(
        names=NAMES,
        query_all=Mock(side_effect=chain(polls, repeat(polls[-1]))),
        unresponsive=lambda answers: [name for name in MEMBERS if name not in answers],
    )


def test_a_stale_disk_removes_no_node_that_joined_later() -> None:
    names, answers = (*MEMBERS, "n4", "n5"), stable(1, in_doubt=True)
    run = ClusterRun(nodes={"n5": NodeRun(given_up=True)})
    assert list(removable_nodes(names, answers, run)) == ["n5"]


def test_a_joiner_is_kept_while_an_unresponsive_member_may_hold_its_proposal() -> None:
    assert list(removable_nodes(NAMES, stable(4, ("n2", "n3")), N4_PROPOSED)) == []


@pytest.mark.parametrize(
    ("answers", "run"),
    [
        pytest.param(stable(4), N4_PROPOSED, id="every member responds"),
        pytest.param(stable(5, ("n2", "n3")), N4_PROPOSED, id="another topology was decided"),
        pytest.param(stable(4, ("n2", "n3"), lost=("n1",)), N4_PROPOSED, id="the member is lost"),
        pytest.param(stable(4, ("n2", "n3")), ClusterRun(), id="never proposed"),
    ],
)
def test_a_joiner_is_removed_once_no_vote_can_add_it(answers: Answers, run: ClusterRun) -> None:
    assert list(removable_nodes(NAMES, answers, run)) == ["n4"]


@pytest.mark.parametrize(
    ("commit", "raised"), [("4-a", INDETERMINATE_ERRORS), (None, UnavailableError)]
)
def test_a_rejection_is_inconclusive_after_an_unanswered_commit(
    commit: str | None, raised: Any
) -> None:
    ask = Mock(side_effect=[{}, UnavailableError("cannot reach n1")])
    nodes = Mock(
        names=MEMBERS, dcs=dict.fromkeys(MEMBERS, ""), query=ask, broadcast=lambda _: stable(4)
    )
    with pytest.raises(raised, match="cannot reach n1"):
        plan_change(mock_deployment(), nodes, ChangeRequest(commit=commit))


def test_cancel_waits_for_the_vote_and_then_rolls_back() -> None:
    voting = stable(4, voting=True)
    nodes, notify = scripted_nodes(voting, voting, adding_n4(5), adding_n4(5), stable(6)), Mock()
    roll_back(mock_deployment(run=N4_PROPOSED, notify=notify), nodes, timeout_s=30)
    assert nodes.query_one.call_count == 1
    notify.assert_called_once()


@pytest.mark.parametrize(
    ("answers", "reason"),
    [(stable(4, voting=True), "have not agreed"), (stable(4, ("n2", "n3")), "no response from n1")],
)
def test_cancel_reports_a_vote_that_stays_undecided(answers: Answers, reason: str) -> None:
    with pytest.raises(WaitTimeoutError, match=f"nothing was canceled.*{reason}"):
        roll_back(mock_deployment(run=N4_PROPOSED), scripted_nodes(answers), timeout_s=0)


def test_cancel_is_repeated_until_the_rollback_wins() -> None:
    nodes = scripted_nodes(adding_n4(5), adding_n4(5), adding_n4(6), stable(7))
    nodes.query_one.side_effect = [rejection(FailureCause.TOPOLOGY_CHANGING), None, None]
    roll_back(mock_deployment(run=N4_PROPOSED), nodes, timeout_s=30)
    assert nodes.query_one.call_count == 3


def test_cancel_fails_if_the_change_completes_first() -> None:
    nodes = scripted_nodes(adding_n4(5), stable(7, capacities=dict.fromkeys(NAMES, 1.0)))
    with pytest.raises(InvalidRequestError, match="completed before the rollback"):
        roll_back(mock_deployment(run=N4_PROPOSED), nodes, timeout_s=30)


def test_cancel_times_out_if_the_vote_on_the_rollback_stays_open() -> None:
    nodes = scripted_nodes(adding_n4(5))
    with pytest.raises(WaitTimeoutError) as caught:
        roll_back(mock_deployment(run=N4_PROPOSED), nodes, timeout_s=3)
    assert nodes.query_one.call_count == 1
    assert "nothing was canceled" not in caught.value.message, "the rollback may still win"
