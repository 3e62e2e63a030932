"""Tests that callers recognize the cause of a failure by its field, or by an old node's wording."""

import pytest

from kvctl.client.outcome import failure_error, has_cause
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientAdmin, Failed, FailureCause, cause_of
from tests.scenarios.frames import send_batch


@pytest.mark.parametrize("cause", FailureCause)
def test_the_cause_does_not_depend_on_the_wording(cause):
    error = failure_error(Failed(1, FailureKind.UNAVAILABLE, "reworded", cause=cause), "")
    assert [other for other in FailureCause if has_cause(error, other)] == [cause]


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        ("read quorum not met: fewer than R=2 replicas of range 7", "SCAN_WITHOUT_QUORUM"),
        ("cannot read every acknowledged write: n1 did not respond", "SCAN_INCOMPLETE"),
        ("unknown admin command 'inspect_key'", "UNKNOWN_COMMAND"),
        ("read quorum not met: 1 of 3 replicas reachable", "OTHER"),
    ],
)
def test_an_old_node_is_understood_by_its_wording(message, cause):
    assert cause_of(Failed(1, FailureKind.UNAVAILABLE, message)) == FailureCause[cause]


def test_a_node_sends_the_cause_of_an_unknown_command():
    [reply] = send_batch(SimulatedCluster(3), ClientAdmin(1, "later_command"))
    assert reply.cause == FailureCause.UNKNOWN_COMMAND
