"""Tests that callers recognize the cause of a failure by its field."""

import pytest

from kvctl.client.outcome import failure_error
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientAdmin, Failed, FailureCause
from tests.scenarios.frames import send_batch


@pytest.mark.parametrize("cause", FailureCause)
def test_the_cause_does_not_depend_on_the_wording(cause):
    error = failure_error(
        Failed(1, FailureKind.UNAVAILABLE, "reworded", cause=cause), "", writes=False
    )
    assert [other for other in FailureCause if error.cause == other] == [cause]


def test_a_node_sends_the_cause_of_an_unknown_command():
    [reply] = send_batch(SimulatedCluster(3), ClientAdmin(1, "later_command"))
    assert reply.cause == FailureCause.UNKNOWN_COMMAND
