"""An adapter that runs the `kvctl check` checkers on the lab's client history for one key.

The lab knows which write created each version. Every write therefore gets a unique name, even if
values repeat, and the set of writes that it superseded is known exactly.
"""

from __future__ import annotations

import msgspec

from kvctl.check.checkers.reads import (
    check_deletes,
    check_durability,
    check_recency,
    check_sessions,
)
from kvctl.check.checkers.supersession import KeyAccount
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.models import MODELS
from kvctl.check.verdict import Finding, Violation
from kvctl.lab.assertions.history import ClientLog, LoggedReply, LoggedRequest
from kvctl.lab.steps.message_labels import NOTHING, text_of
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import decode_context, decode_object
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    Failed,
    GetDone,
    PutDone,
    PutKind,
)


def judge(
    log: ClientLog, key: bytes, guarantee: Guarantee, finals: dict[str, bytes] | None = None
) -> Finding:
    """Check a guarantee for a key. `finals` maps each primary replica to its final record."""
    account = KeyAccount(MODELS["register"], text_of(key), _Operations(log, key).all(finals or {}))
    if guarantee is Guarantee.DURABILITY:
        return check_durability([account])
    if guarantee is Guarantee.DELETES:
        return check_deletes([account])
    if guarantee is Guarantee.RECENCY:
        return check_recency([account])
    return next(finding for finding in check_sessions([account]) if finding.guarantee is guarantee)


def describe(violation: Violation) -> str:
    """Describe a violation from `check_guarantee` as a clause."""
    *_, earlier, read = violation.operations
    if violation.guarantee is Guarantee.DELETES:
        written = violation.operations[0]
        value = "an old value" if written is earlier else _values(written)
        return f"{value} reappeared after {_change(earlier)} was acknowledged"
    if violation.guarantee is Guarantee.DURABILITY:
        return f"{_change(earlier)} was acknowledged, but the replicas hold {_values(read)}"
    if violation.guarantee is Guarantee.RECENCY:
        return f"{read.process} read {_values(read)} after {_change(earlier)} was acknowledged"
    return f"{read.process} read {_values(read)} after it had already read {_values(earlier)}"


def _change(operation: Operation) -> str:
    return "the delete" if operation.f == "delete" else f"the write of {operation.value}"


def _values(operation: Operation) -> str:
    if operation.siblings is not None:
        return " | ".join("deleted" if name is None else str(name) for name in operation.siblings)
    return NOTHING if operation.value is None else str(operation.value)


class _Operations:
    """A converter from the logged requests for one key to checker operations."""

    def __init__(self, log: ClientLog, key: bytes) -> None:
        self._log = log
        self._asked = [logged for logged in log.requests if logged.request.key == key]
        self._writers = log.writers(key).items()
        self._names: dict[int, str | None] = {}
        """The unique name of each write by request ID, or None for a delete."""
        for logged in self._asked:
            if isinstance(logged.request, ClientPut):
                self._names[logged.request.id] = self._new_name(logged.request)

    def _new_name(self, request: ClientPut) -> str | None:
        if request.value is None:
            return None
        name = text = text_of(request.value)
        occurrence = 1
        while name in self._names.values():
            occurrence += 1
            name = f"{text} ({occurrence})"
        return name

    def all(self, finals: dict[str, bytes]) -> list[Operation]:
        """Return the operations in invocation order, followed by a final read of each replica."""
        operations = [self._operation(logged) for logged in self._asked]
        last_tick = self._log.moments
        for index, (node, content) in enumerate(finals.items()):
            began = last_tick + 2 * index + 1
            read = Operation(node, "read", None, None, Outcome.OK, began, began + 1, final=True)
            operations.append(self._with_answer(read, content))
        return operations

    def _operation(self, asked: LoggedRequest) -> Operation:
        request, logged_reply = asked.request, self._log.replies.get(asked.request.id)
        outcome = _outcome(request, logged_reply)
        operation = Operation(
            process=asked.client,
            f="read",
            key=None,
            value=None,
            outcome=outcome,
            invoked=asked.at,
            completed=None if logged_reply is None or outcome is Outcome.INFO else logged_reply.at,
            node=asked.node,
        )
        reply = None if logged_reply is None else logged_reply.reply
        if isinstance(request, ClientGet):
            return self._with_answer(
                operation, reply.content if isinstance(reply, GetDone) else b""
            )
        return _changed(
            operation,
            f="delete" if request.value is None else "write",
            value=self._names[request.id],
            saw=self._superseded_by(request, reply if isinstance(reply, PutDone) else None),
        )

    def _with_answer(self, read: Operation, content: bytes) -> Operation:
        versions = decode_object(content).versions if content else ()
        names = tuple(
            self._names.get(version.sequence, text_of(version.value)) for version in versions
        )
        if len(names) > 1:
            return _changed(read, siblings=names)
        return _changed(read, value=names[0] if names else None)

    def _superseded_by(
        self, request: ClientPut, reply: PutDone | None
    ) -> tuple[str | None, ...] | None:
        """Return the names of the writes that a put superseded, or None if they are unknown."""
        if request.kind == PutKind.BLIND:
            return ()
        if reply is None:
            return None
        seen: CausalContext = decode_context(reply.context)
        covered = {put for dot, put in self._writers if put in self._names and seen.covers(*dot)}
        return tuple(self._names[put] for put in sorted(covered - {request.id}))


def _changed(operation: Operation, **fields: object) -> Operation:
    return msgspec.structs.replace(operation, **fields)


def _outcome(request: ClientPut | ClientGet, answer: LoggedReply | None) -> Outcome:
    if answer is None:
        return Outcome.INFO
    if not isinstance(answer.reply, Failed):
        return Outcome.OK
    is_retry = isinstance(request, ClientPut) and request.attempt > 0
    return Outcome.FAIL if answer.is_refusal and not is_retry else Outcome.INFO
