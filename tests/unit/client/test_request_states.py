"""The table of a request's transitions, and the cases of a node's failure reply."""

import pytest

from kvctl.client.rejections import Rejection, classify
from kvctl.client.request_states import FINISHING_STATES, TRANSITIONS, State
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed
from kvctl_node.protocol.primary_quorums import PrimaryQuorum

QUORUMS = (PrimaryQuorum(("n1", "n2", "n3"), 2),)


def reachable_from(start: State) -> set[State]:
    found, unvisited = set(), [start]
    while unvisited:
        following = set(TRANSITIONS[unvisited.pop()].values()) - found
        found |= following
        unvisited += following
    return found


def test_a_new_request_can_reach_every_state_of_waiting() -> None:
    assert reachable_from(State.NEW) == set(State) - {State.NEW, State.DONE}


@pytest.mark.parametrize("state", FINISHING_STATES)
def test_a_write_is_finished_elsewhere_at_most_once(state: State) -> None:
    assert reachable_from(state) == {State.FINISH_ASSIGNED, State.FINISH_DELAYED}


@pytest.mark.parametrize(
    ("kind", "fields", "case"),
    [
        (FailureKind.UNAVAILABLE, {"redirect": True}, Rejection.SLOW),
        (
            FailureKind.UNAVAILABLE,
            {"redirect": True, "primary_quorums": QUORUMS},
            Rejection.LACKS_PRIMARIES,
        ),
        (
            FailureKind.INDETERMINATE,
            {"silent": ("n2",), "primary_quorums": QUORUMS},
            Rejection.UNFINISHED,
        ),
        (FailureKind.UNAVAILABLE, {"silent": ("n2",), "relay": b"page"}, Rejection.OTHER),
        (FailureKind.INDETERMINATE, {}, Rejection.OTHER),
    ],
)
def test_replies_that_share_a_field_are_told_apart(kind, fields, case) -> None:
    assert classify(Failed(1, kind, "", **fields)) is case
