"""The meaning of a put on a linearizable key: its value, its expiry and its condition."""

import msgspec

from kvctl_node.causality.backup_restore import restore_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.crdt import INTEGER_MAX, INTEGER_MIN, add_checked, parse_integer, total_of
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.causality.register import Proposal, revision_of
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import ConditionFailedError, InvalidRequestError, WrongTypeError
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientPut,
    ClientUpdate,
    PutKind,
    UpdateOperation,
)

_OVERWRITE = int(PutKind.OVERWRITE)


class Write(msgspec.Struct, frozen=True, gc=False):
    """A value to store, provided that the conditions hold. A condition of None always holds."""

    value: bytes | None
    expires_ms: int | None
    if_revision: int | None = None
    """The required revision, which is 0 for a key that does not exist."""
    if_value: bytes | None = None
    by: int | None = None
    """For an increment, the amount to add to the current value instead of storing `value`."""

    def resolve(self, current: Proposal) -> tuple[bytes | None, int | None]:
        """Return the value and the expiry that replace `current`.

        Raise `ConditionFailedError` or `InvalidRequestError` if the write does not apply to it.
        """
        if reason := self._unmet_condition(current):
            raise ConditionFailedError(f"condition failed: {reason}")
        if self.by is None:
            return self.value, self.expires_ms
        if current.value is None:
            return b"%d" % self.by, self.expires_ms
        total = parse_integer(current.value)
        if total is None or not INTEGER_MIN <= total <= INTEGER_MAX:
            raise WrongTypeError(
                "the key's value is not a 64-bit decimal integer",
                hint="use another key, or store an integer in this one first",
            )
        return b"%d" % add_checked(total, self.by), current.expires_ms

    def _unmet_condition(self, current: Proposal) -> str:
        if current.value is None:
            is_met = not self.if_revision and self.if_value is None
            return "" if is_met else "the key does not exist"
        if self.if_revision == 0:
            return f"the key already exists (revision {current.revision})"
        if self.if_revision not in (None, current.revision):
            return f"the key has revision {current.revision}, not {self.if_revision}"
        if self.if_value not in (None, current.value):
            return f"the key has a different value (revision {current.revision})"
        return ""


def parse_write(request: ClientPut, cluster_id: str, limits: LimitsConfig) -> Write:
    """Return the write that a request asks for. A causal context requires its revision.

    Raise `InvalidRequestError` if the request is malformed or makes no sense on such a key.
    """
    if isinstance(request, ClientUpdate):
        if request.operation != UpdateOperation.INCREMENT:
            raise _no_sets()
        return Write(None, request.expires_ms, by=request.by)
    if isinstance(request, ClientConditionalPut):
        if request.kind != _OVERWRITE:
            raise InvalidRequestError("a conditional write cannot be blind or have a context")
        return Write(request.value, request.expires_ms, request.if_revision, request.if_value)
    if request.kind == _OVERWRITE:
        return Write(request.value, request.expires_ms)
    if request.kind == PutKind.BLIND:
        raise InvalidRequestError(
            "a linearizable key cannot have siblings, so it does not accept blind writes",
            hint="omit --blind to replace the value, or use --if-absent to keep an existing one",
        )
    revision = revision_of(decode_token(request.context, cluster_id=cluster_id, key=request.key))
    if request.kind == PutKind.CONTEXT:
        return Write(request.value, request.expires_ms, revision)
    versions = restore_object(
        request.value,
        EMPTY_CONTEXT,
        request=(request.client, request.sequence),
        stamp_ms=request.started_ms,
        limits=limits,
        allow_expiry=request.expires_ms is not None,
    ).siblings
    if any(version.type is ValueType.SET for version in versions):
        raise _no_sets()
    if all(version.type is ValueType.COUNTER for version in versions):
        return Write(b"%d" % total_of(versions), versions[0].expires_ms, revision)
    if len(versions) > 1:
        raise InvalidRequestError(
            f"cannot restore {len(versions)} conflicting versions to a linearizable key",
            hint="resolve the conflict in the source cluster, and take a new backup",
        )
    return Write(versions[0].value, versions[0].expires_ms, revision)


def _no_sets() -> WrongTypeError:
    return WrongTypeError(
        "a linearizable key cannot hold a set", hint="use a key outside the linearizable prefixes"
    )
