"""The rules that derive a request's outcome from its attempts, and the errors that report it.

The outcome depends on all attempts together:

* If any attempt succeeded, the request succeeded, even if the client went on to finish the write on
  other replicas and that failed (`standing_reply`).
* If no attempt of a put succeeded and *any* attempt got no response (closed connection or timeout),
  the outcome is `IndeterminateError`, regardless of later attempts. That attempt may still be
  applied.
* The same holds once a coordinator has stored an attempt, whatever becomes of the retry.
* If nothing was ever sent, nothing was stored, and the outcome is `ClusterUnreachableError`.
* Otherwise, the outcome is the node's error, or `UnavailableError` for a read that timed out.

The rest of the client only says how a request ended. `request_error` chooses its error.
"""

from typing import NamedTuple

from msgspec.structs import replace

from kvctl.client.request import Pending, PendingIncrement
from kvctl.client.request_states import DONE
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
    OpenFilesError,
    StoreError,
    UnavailableError,
)
from kvctl_node.protocol.client_messages import ClientConditionalPut, Failed, FailureCause, PutDone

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


class NoResponse(NamedTuple):
    """The end of a request that has timed out, or has no node left to try."""

    was_sent: bool
    """Whether the current attempt was sent."""
    details: str
    """The state of each eligible node."""
    open_error: OpenFilesError | None = None
    """The error of a connection that could not be opened."""
    is_cluster_recreated: bool = False


class Abandoned(NamedTuple):
    """The end of a request whose response this client will never read."""

    reason: str


Ending = Failed | NoResponse | Abandoned | StoreError
"""How a request ended without success. A `StoreError` is the reason why it was never sent."""


def standing_reply(pending: Pending) -> PutDone | None:
    """Return the acknowledgment that stands if the write's retry fails, if there is one.

    It does not stand for an abandoned request, whose retry may still replace a later write.
    """
    first = pending.attempts.unfinished
    return first if isinstance(first, PutDone) else None


def request_error(pending: Pending, ending: Ending) -> StoreError:
    """Return the error of a request, which says whether a write may have been applied."""
    match ending:
        case Failed():
            is_last_open = ending.kind == FailureKind.INDETERMINATE
        case NoResponse():
            is_last_open = ending.was_sent
        case _:
            is_last_open = isinstance(ending, Abandoned)
    if pending.writes and (is_last_open or pending.attempts.may_be_applied):
        return _unknown_outcome_error(pending, ending)
    return _definite_error(pending, ending)


def _unknown_outcome_error(pending: Pending, ending: Ending) -> StoreError:
    """Return the `IndeterminateError` for a write that may have been applied."""
    hint = _indeterminate_hint(pending)
    if isinstance(ending, Abandoned):
        return IndeterminateError(ending.reason, hint)
    if isinstance(unfinished := pending.attempts.unfinished, Failed):
        was_retried = pending.node is not None or pending.attempts[-1].reply is not unfinished
        retry = "; a retry on another replica also failed" if was_retried else ""
        return _rejection_error(pending, replace(unfinished, message=unfinished.message + retry))
    if isinstance(ending, NoResponse):
        message = (
            f"no response before the timeout; the write may have been applied ({ending.details})"
        )
        return _note_recreation(IndeterminateError(message, hint), ending)
    if isinstance(ending, Failed) and ending.kind == FailureKind.INDETERMINATE:
        return _rejection_error(pending, ending)
    return IndeterminateError(
        "an earlier attempt got no response and may have been applied; "
        f"the retry failed: {ending.message}",
        hint,
    )


def _definite_error(pending: Pending, ending: Ending) -> StoreError:
    """Return the error for a read, or for a write that was not applied."""
    match ending:
        case Failed():
            return _rejection_error(pending, ending)
        case Abandoned():
            return UnavailableError(ending.reason, hint="retry the request")
        case NoResponse() if pending.refusal is not None:
            return _rejection_error(pending, pending.refusal)
        case NoResponse():
            return _note_recreation(_no_response_error(pending, ending), ending)
    return ending


def _no_response_error(pending: Pending, ending: NoResponse) -> StoreError:
    if ending.was_sent or pending.attempts.unanswered:
        message = f"no response before the timeout ({ending.details})"
        return UnavailableError(message, hint=NO_RESPONSE_HINT)
    if ending.open_error is not None:
        return OpenFilesError(ending.open_error.message, hint=ending.open_error.advice)
    return ClusterUnreachableError(
        f"cannot reach any node: {ending.details}"
        if pending.via is None
        else f"cannot send the request: {ending.details}",
        hint=NO_RESPONSE_HINT,
        nodes=() if pending.via is None else (pending.via,),
    )


def _note_recreation(error: StoreError, ending: NoResponse) -> StoreError:
    if not ending.is_cluster_recreated:
        return error
    return type(error)(
        f"the cluster was recreated after this client connected; {error.message}",
        hint="connect again with a new client, or restart the application",
    )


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


def _rejection_error(pending: Pending, failed: Failed) -> StoreError:
    """Return the error that a node has reported, with the client's own advice."""
    hint = failed.advice
    if failed.cause == FailureCause.TOO_MANY_SIBLINGS and b"\0" not in pending.key:
        resolve = command_arguments("resolve", [pending.key.decode()])
        hint = Advice("run {} to review and resolve the siblings, then retry", resolve)
    if failed.kind == FailureKind.INDETERMINATE and (pending.is_update or not hint):
        hint = _indeterminate_hint(pending)
    if failed.sufficient_w:
        hint = Advice.join(hint, fast_write_advice(failed.sufficient_w))
    return failure_error(failed, hint, writes=pending.writes)


def abandon_request(first: Pending, reason: str) -> None:
    """Fail `first` and any requests that are queued behind it, without running callbacks."""
    pending: Pending | None = first
    while pending is not None:
        pending.on_settled = pending.on_done = None
        if not pending.done:
            pending.failure = request_error(pending, Abandoned(reason))
            pending.state, pending.finished_at = DONE, first.driver.monotonic()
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
