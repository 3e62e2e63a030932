"""Tests that callers recognize the cause of a failure by its field."""

import pytest

from kvctl.client.outcome import failure_error
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, FailureCause


@pytest.mark.parametrize("cause", FailureCause)
def test_the_cause_does_not_depend_on_the_wording(cause):
    error = failure_error(
        Failed(1, FailureKind.UNAVAILABLE, "reworded", cause=cause), "", writes=False
    )
    assert [other for other in FailureCause if error.cause == other] == [cause]
