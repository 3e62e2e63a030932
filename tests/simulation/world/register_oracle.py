"""The checker for linearizable registers, which sees only what the clients see.

A condition on a revision is a compare-and-set on the value that has that revision. A failed
condition is a read of the value that it reports. An expiry is a compare-and-delete that may take
effect once any node's clock has passed it.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.extensions.check.checkers.linearizability import SearchBudget, is_linearizable
from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.models.register import Register
from kvctl_node.causality.backup_restore import BackupObject
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.register import decode_proposal, revision_of
from kvctl_node.errors import ConditionFailedError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, GetDone, PutKind
from tests.simulation.options import CLUSTER_ID
from tests.simulation.world.calls import Call
from tests.simulation.world.cluster_times import ClusterTimes
from tests.simulation.world.violation import Violation


class _Observation(NamedTuple):
    """The state of the key that a call reported."""

    call: Call
    value: bytes | None
    revision: int


def check_register(key: bytes, calls: Sequence[Call], times: ClusterTimes) -> None:
    """Raise `Violation` unless the key's history is linearizable and its revisions are ordered."""
    values = _check_revisions(key, list(filter(None, map(_observe, calls))))
    timed = [entry for call in calls for entry in _operations(call, values, times)]
    # A client can start a call at the instant at which its previous one ends.
    events = sorted(
        event
        for number, (call, _, _, _) in enumerate(timed)
        for event in ((call.started_s, 1, number), (call.ended_s, 0, number))
    )
    index = {event[1:]: position for position, event in enumerate(events)}
    operations = [
        Operation(n, f, None, value, result, index[1, n], index[0, n] if result == "ok" else None)
        for n, (_, f, value, result) in enumerate(timed)
    ]
    operations.sort(key=lambda operation: operation.invoked)
    if not is_linearizable(Register(), operations, SearchBudget()):
        steps = [f"{op.invoked}-{op.completed} {op.f} {op.value} {op.outcome}" for op in operations]
        raise Violation(29, key, "\n".join(["no valid order exists for", *steps]))


def check_unexpired(call: Call, times: ClusterTimes) -> None:
    """Raise `Violation` if a read returned a value that had expired on its coordinator."""
    if isinstance(reply := call.reply, GetDone):
        earliest_ms, _ = times.bounds_ms(reply.coordinator, call.started_s)
        if decode_proposal(reply.content).has_expired(earliest_ms):
            raise Violation(27, call.request.key, f"{reply.coordinator} returned an expired value")


def _written(request: ClientPut) -> bytes | None:
    if request.kind == PutKind.RESTORE:
        return msgspec.msgpack.decode(request.value, type=BackupObject).siblings[0][2]
    return request.value


def _required_revision(request: ClientPut) -> int | None:
    if request.kind in (PutKind.CONTEXT, PutKind.RESTORE):
        return revision_of(decode_token(request.context, cluster_id=CLUSTER_ID, key=request.key))
    return getattr(request, "if_revision", None)


def _observe(call: Call) -> _Observation | None:
    if isinstance(call.error, ConditionFailedError):
        return _Observation(call, call.error.value, call.error.revision)
    if call.error is not None:
        return None
    if isinstance(call.request, ClientPut):
        return _Observation(call, _written(call.request), call.reply.revision)
    seen = decode_proposal(call.reply.content)
    return _Observation(call, seen.value, 0 if seen.value is None else seen.revision)


def _check_revisions(key: bytes, observed: list[_Observation]) -> dict[int, bytes | None]:
    """Check the revisions that clients saw, and return the value of each."""
    values: dict[int, bytes | None] = {0: None}
    by_write: dict[tuple[int, int], int] = {}
    for call, value, revision in observed:
        if not revision:
            continue
        is_write = call.error is None and isinstance(call.request, ClientPut)
        earlier = [other.revision for other in observed if other.call.ended_s <= call.started_s]
        if revision < max(earlier, default=0) + is_write:
            raise Violation(30, key, f"{value} has revision {revision}, after {max(earlier)}")
        if values.setdefault(revision, value) != value:
            raise Violation(30, key, f"{value} and {values[revision]} share revision {revision}")
        if call.error is None:
            write = (
                (call.request.client, call.request.sequence)
                if is_write
                else decode_proposal(call.reply.content).request
            )
            if by_write.setdefault(write, revision) != revision:
                raise Violation(30, key, f"{value} has revisions {by_write[write]} and {revision}")
    return values


def _operations(
    call: Call, values: dict[int, bytes | None], times: ClusterTimes
) -> Iterator[tuple[Call, str, Any, Outcome]]:
    """Yield the register operations that a call amounts to."""
    request, seen = call.request, _observe(call)
    if isinstance(request, ClientGet):
        if seen is not None:
            yield call, "read", seen.value, Outcome.OK
        return
    revision, required = _required_revision(request), getattr(request, "if_value", None)
    if isinstance(call.error, ConditionFailedError):
        if revision in (None, seen.revision) and required in (None, seen.value):
            raise Violation(29, request.key, f"{request} failed although its condition held")
        yield call, "read", seen.value, Outcome.OK
    if call.outcome is Outcome.FAIL:
        return
    value = _written(request)
    if revision is not None or required is not None:
        yield call, "cas", (required or values[revision], value), call.outcome
    else:
        yield call, "delete" if value is None else "write", value, call.outcome
    if request.expires_ms and (at_s := times.first_reached_s(request.expires_ms, call.started_s)):
        yield call._replace(started_s=at_s), "cas", (value, None), Outcome.INFO
