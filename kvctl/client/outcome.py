"""The rules that derive a request's outcome from its attempts, and the errors that report it.

The outcome depends on all attempts together:

* If any attempt succeeded, the request succeeded.
* If no attempt of a put succeeded and *any* attempt got no response (closed connection or timeout),
  the outcome is `IndeterminateError`, regardless of later attempts. That attempt may still be
  applied.
* The same holds once a coordinator has stored an attempt, whatever becomes of the retry.
* If nothing was ever sent, nothing was stored, and the outcome is `ClusterUnreachableError`.
* Otherwise, the outcome is the node's error, or `UnavailableError` for a read that timed out.
"""

from msgspec.structs import replace

from kvctl.client.request import Pending, PendingIncrement
from kvctl.client.results import GetResult
from kvctl.errors import ClusterUnreachableError
from kvctl.text.command_hints import NO_RESPONSE_HINT
from kvctl.text.write_waits import fast_write_advice
from kvctl_node.advice import Advice, Hint, command_arguments
from kvctl_node.errors import (
    ERROR_BY_FAILURE,
    ConditionFailedError,
    FailureKind,
    IndeterminateError,
    StoreError,
    UnavailableError,
)
from kvctl_node.protocol.client_messages import ClientConditionalPut, Failed, FailureCause

_HINT_INDETERMINATE = (
    "you can repeat the write, but the first one may still reappear, even after a delete; read "
    "the key again once all replicas are reachable"
)
_HINT_MAY_DUPLICATE = (
    "read the key before you retry: if the write was applied, repeating it with --blind or an "
    "old --context creates a sibling"
)
_HINT_MAY_COUNT_TWICE = (
    "read the key before you retry: if the increment was applied, repeating it counts it twice"
)
_HINT_CHECK_SET = "read the set to check whether the update was applied"
_HINT_CHECK_CONDITIONAL = (
    "read the key to check whether the write was applied: if it was, repeating it can fail its "
    "own condition"
)


def is_retryable(failed: Failed) -> bool:
    """Return whether a rejected request may succeed on another node.

    It may if the rejection is definite and specific to the node that sent it.
    """
    return failed.kind in (FailureKind.UNAVAILABLE, FailureKind.OVERLOADED)


def failure_message(failed: Failed, *, writes: bool) -> str:
    """Return a node's reason for a failure, and the outcome of a write that was unavailable."""
    if writes and failed.kind in (FailureKind.UNAVAILABLE, FailureKind.NOT_OWNER):
        return f"{failed.message}; nothing was stored"
    return failed.message


def failure_error(failed: Failed, hint: Hint, *, writes: bool) -> StoreError:
    """Return the exception for a node's failure reply."""
    message = failure_message(failed, writes=writes)
    error = ERROR_BY_FAILURE.get(failed.kind, StoreError)(message, hint, cause=failed.cause)
    if isinstance(error, ConditionFailedError):
        current = GetResult(b"", failed.current, cluster_id="", is_linearizable=True)
        error.value, error.revision = current.value, current.revision
    return error


def rejection_error(pending: Pending, failed: Failed) -> StoreError:
    """Return the error for a request whose last attempt was rejected with `failed`."""
    hint = failed.advice
    if failed.cause == FailureCause.TOO_MANY_SIBLINGS and b"\0" not in pending.key:
        resolve = command_arguments("resolve", [pending.key.decode()])
        hint = Advice("run {} to review and resolve the siblings, then retry", resolve)
    if failed.kind == FailureKind.INDETERMINATE and (pending.is_update or not hint):
        hint = _indeterminate_hint(pending)
    if failed.sufficient_w:
        hint = Advice.join(hint, fast_write_advice(failed.sufficient_w))
    error = failure_error(failed, hint, writes=pending.writes)
    if pending.writes and pending.attempts.unanswered and not isinstance(error, IndeterminateError):
        return IndeterminateError(
            "an earlier attempt got no response and may have been applied; "
            f"the retry failed: {failed.message}",
            hint=_indeterminate_hint(pending),
        )
    return error


def unfinished_write_error(pending: Pending, unfinished: Failed) -> StoreError:
    """Return the error for a write that a coordinator stored, and that no retry has finished."""
    was_retried = pending.node is not None or pending.attempts[-1].reply is not unfinished
    retry = "; a retry on another replica also failed" if was_retried else ""
    return rejection_error(pending, replace(unfinished, message=unfinished.message + retry))


def lost_response_error(pending: Pending, reason: str) -> StoreError:
    """Return the error for a request whose response this client will never read."""
    if pending.writes:
        return IndeterminateError(reason, hint=_indeterminate_hint(pending))
    return UnavailableError(reason, hint="retry the request")


def abandon_request(first: Pending, reason: str) -> None:
    """Fail `first` and any requests that are queued behind it, without running callbacks."""
    pending: Pending | None = first
    while pending is not None:
        pending.on_settled = pending.on_done = None
        if not pending.done:
            pending.failure = lost_response_error(pending, reason)
            pending.done, pending.finished_at = True, first.driver.monotonic()
        pending = pending.next


def _indeterminate_hint(pending: Pending) -> str:
    """Return the hint for an indeterminate write. Only a plain overwrite is worth repeating."""
    if pending.is_update:
        return _HINT_MAY_COUNT_TWICE if isinstance(pending, PendingIncrement) else _HINT_CHECK_SET
    if isinstance(pending.request, ClientConditionalPut) or (
        pending.is_linearizable and not pending.overwrites
    ):
        return _HINT_CHECK_CONDITIONAL
    repeatable = pending.overwrites or not pending.writes
    return _HINT_INDETERMINATE if repeatable else _HINT_MAY_DUPLICATE


def no_response_error(pending: Pending, sent: bool, details: str) -> StoreError:
    """Return the error for an unanswered request that has timed out or has no nodes left to try.

    `sent` is whether the current attempt was sent. `details` describes the state of each node.
    """
    sent = sent or bool(pending.attempts.unanswered)
    if pending.writes and sent:
        return IndeterminateError(
            f"no response before the timeout; the write may have been applied ({details})",
            hint=_indeterminate_hint(pending),
        )
    if pending.refusal is not None:
        return rejection_error(pending, pending.refusal)
    if sent:
        return UnavailableError(
            f"no response before the timeout ({details})", hint=NO_RESPONSE_HINT
        )
    return ClusterUnreachableError(
        f"cannot reach any node: {details}"
        if pending.via is None
        else f"cannot send the request: {details}",
        hint=NO_RESPONSE_HINT,
        nodes=() if pending.via is None else (pending.via,),
    )
