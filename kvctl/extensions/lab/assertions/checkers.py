"""An adapter that runs the `kvctl check` checkers on the lab's client history for one key.

The lab knows which write created each version. Every write therefore gets a unique name, even if
values repeat, and the set of writes that it superseded is known exactly.
"""

import msgspec

from kvctl.extensions.check.checkers.reads import (
    check_deletes,
    check_durability,
    check_recency,
    check_sessions,
)
from kvctl.extensions.check.checkers.supersession import Subhistory
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.models import MODELS
from kvctl.extensions.check.verdict import Finding, Violation
from kvctl.extensions.lab.assertions.client_request_log import ClientLog, LoggedReply, LoggedRequest
from kvctl.extensions.lab.steps.record_text import NO_VALUE, format_bytes
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_context, decode_object
from kvctl_node.causality.register import ACTOR
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    Failed,
    GetDone,
    PutDone,
    PutKind,
)


def check_guarantee(
    log: ClientLog, key: bytes, guarantee: Guarantee, finals: dict[str, bytes] | None = None
) -> Finding:
    """Check a guarantee for a key. `finals` maps each primary replica to its final record."""
    account = Subhistory(
        MODELS["register"], format_bytes(key), _OperationBuilder(log, key).build(finals or {})
    )
    if guarantee is Guarantee.DURABILITY:
        return check_durability([account])
    if guarantee is Guarantee.DELETES:
        return check_deletes([account])
    if guarantee is Guarantee.RECENCY:
        return check_recency([account])
    return next(finding for finding in check_sessions([account]) if finding.guarantee is guarantee)


def describe(violation: Violation) -> str:
    """Describe a violation found by `check_guarantee`, as a clause for use in a sentence."""
    *_, earlier, read = violation.operations
    if violation.guarantee is Guarantee.DELETES:
        written = violation.operations[0]
        value = "an old value" if written is earlier else _describe_values(written)
        return f"{value} reappeared after {_describe_write(earlier)} was acknowledged"
    if violation.guarantee is Guarantee.DURABILITY:
        return (
            f"{_describe_write(earlier)} was acknowledged, but the replicas hold "
            f"{_describe_values(read)}"
        )
    if violation.guarantee is Guarantee.RECENCY:
        return (
            f"{read.process} read {_describe_values(read)} after "
            f"{_describe_write(earlier)} was acknowledged"
        )
    return (
        f"{read.process} read {_describe_values(read)} after it had already read "
        f"{_describe_values(earlier)}"
    )


def _describe_write(operation: Operation) -> str:
    return "the delete" if operation.f == "delete" else f"the write of {operation.value}"


def _describe_values(operation: Operation) -> str:
    if operation.siblings is not None:
        return " | ".join("deleted" if name is None else str(name) for name in operation.siblings)
    return NO_VALUE if operation.value is None else str(operation.value)


class _OperationBuilder:
    """A converter from the logged requests for one key to checker operations."""

    def __init__(self, log: ClientLog, key: bytes) -> None:
        self._log = log
        self._requests = [logged for logged in log.requests if logged.request.key == key]
        self._writers = log.writes_by_dot(key).items()
        self._names: dict[int, str | None] = {}
        """The unique name of each write by request ID, or None for a delete."""
        for logged in self._requests:
            if isinstance(logged.request, ClientPut):
                self._names[logged.request.id] = self._new_name(logged.request)

    def _new_name(self, request: ClientPut) -> str | None:
        if request.value is None:
            return None
        name = text = format_bytes(request.value)
        occurrence = 1
        while name in self._names.values():
            occurrence += 1
            name = f"{text} ({occurrence})"
        return name

    def build(self, finals: dict[str, bytes]) -> list[Operation]:
        """Return the operations in invocation order, followed by a final read of each replica."""
        operations = [self._operation(logged) for logged in self._requests]
        last_tick = self._log.logical_time
        for index, (node, content) in enumerate(finals.items()):
            began = last_tick + 2 * index + 1
            read = Operation(node, "read", None, None, Outcome.OK, began, began + 1, final=True)
            operations.append(self._with_read_result(read, content))
        return operations

    def _operation(self, logged: LoggedRequest) -> Operation:
        request, logged_reply = logged.request, self._log.replies.get(logged.request.id)
        outcome = _outcome(request, logged_reply)
        operation = Operation(
            process=logged.client,
            f="read",
            key=None,
            value=None,
            outcome=outcome,
            invoked=logged.at,
            completed=None if logged_reply is None or outcome is Outcome.INFO else logged_reply.at,
            node=logged.node,
        )
        reply = None if logged_reply is None else logged_reply.reply
        if isinstance(request, ClientGet):
            return self._with_read_result(
                operation, reply.content if isinstance(reply, GetDone) else b""
            )
        return _replace(
            operation,
            f="delete" if request.value is None else "write",
            value=self._names[request.id],
            saw=self._superseded_by(request, reply if isinstance(reply, PutDone) else None),
        )

    def _with_read_result(self, read: Operation, content: bytes) -> Operation:
        versions = decode_object(content).versions if content else ()
        names = tuple(
            self._names.get(version.sequence, format_bytes(version.value)) for version in versions
        )
        if len(names) > 1:
            return _replace(read, siblings=names)
        return _replace(read, value=names[0] if names else None)

    def _superseded_by(
        self, request: ClientPut, reply: PutDone | None
    ) -> tuple[str | None, ...] | None:
        """Return the names of the writes that a put superseded, or None if they are unknown."""
        if request.kind == PutKind.BLIND:
            return ()
        if reply is None:
            return None
        seen: CausalContext = decode_context(reply.context)
        if reply.revision:  # The delete of a linearizable key returns an empty context.
            seen = CausalContext(((ACTOR, reply.revision, 0),))
        covered = {put for dot, put in self._writers if put in self._names and seen.covers(*dot)}
        return tuple(self._names[put] for put in sorted(covered - {request.id}))


def _replace(operation: Operation, **fields: object) -> Operation:
    return msgspec.structs.replace(operation, **fields)


def _outcome(request: ClientPut | ClientGet, logged_reply: LoggedReply | None) -> Outcome:
    if logged_reply is None:
        return Outcome.INFO
    if not isinstance(logged_reply.reply, Failed):
        return Outcome.OK
    is_retry = isinstance(request, ClientPut) and request.attempt > 0
    return Outcome.FAIL if logged_reply.is_rejection and not is_retry else Outcome.INFO
