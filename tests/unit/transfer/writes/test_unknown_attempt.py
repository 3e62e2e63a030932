"""Tests for which nodes may hold a write whose outcome is unknown."""

from types import SimpleNamespace
from unittest.mock import Mock

from kvctl.client.attempts import Attempt, AttemptOutcome, Attempts
from kvctl.transfer.writes.unknown_attempt import UnknownAttempt
from kvctl_node.protocol.client_messages import ClientPut


def test_a_node_that_never_responded_has_not_rejected_the_write() -> None:
    attempts = Attempts(
        (
            Attempt("disconnected", AttemptOutcome.DISCONNECTED),
            Attempt("disconnected", AttemptOutcome.REJECTED, ("disconnected",)),
            Attempt("late", AttemptOutcome.TIMED_OUT, ("late",)),
            Attempt("overloaded", AttemptOutcome.REJECTED, ("overloaded",)),
        )
    )
    pending = SimpleNamespace(request=Mock(spec=ClientPut), node="last", attempts=attempts)
    attempt = UnknownAttempt(pending)
    assert attempt.receivers == {"last", "disconnected", "late", "overloaded"}
    assert attempt.rejected_by == {"overloaded"}
