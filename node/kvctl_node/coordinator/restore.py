"""The steps of a restore that single puts and batched puts share."""

from kvctl_node.causality.backup_restore import restore_object
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import StoredObject
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut


def decode_restore(here: CoordinatingNode, request: ClientPut, seen: CausalContext) -> StoredObject:
    """Return the object that a restore stores. Raise `InvalidRequestError` if it is invalid."""
    return restore_object(
        request.value,
        seen,
        request=(request.client, request.sequence),
        stamp_ms=request.started_ms,
        limits=here.limits,
        allow_expiry=request.expires_ms is not None,
    )


def may_follow_another_attempt(here: CoordinatingNode, request: ClientPut, now: Instant) -> bool:
    """Return whether a restore is a retry, or is late enough to arrive after its own retry."""
    is_late = now.wall_ms - request.started_ms > 2 * here.timing.replica_timeout_ms
    return bool(request.attempt) or is_late
