"""Tests for which nodes may hold a write whose outcome is unknown."""

from types import SimpleNamespace
from unittest.mock import Mock

from kvctl.transfer.writes.unknown_attempt import UnknownAttempt
from kvctl_node.protocol.client_messages import ClientPut


def test_a_node_that_never_responded_has_not_rejected_the_write() -> None:
    pending = SimpleNamespace(
        request=Mock(spec=ClientPut),
        node="last",
        unanswered_by="disconnected",
        abandoned_nodes=("late",),
        avoided=("disconnected", "late", "overloaded"),
    )
    attempt = UnknownAttempt(pending)
    assert attempt.receivers == {"last", "disconnected", "late", "overloaded"}
    assert attempt.rejected_by == {"overloaded"}
