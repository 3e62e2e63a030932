"""The response for each possible outcome of a put, with its failure kind and message.

Before the put is stored locally, every failure is definite (`unavailable` or `overloaded`). After
that, a missed write quorum is `indeterminate`. A retry that cannot read enough replicas to look for
an earlier attempt has stored nothing itself, so it is `unavailable`. The client knows about the
earlier attempt and reports the request as `indeterminate`.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from kvctl_node.advice import Advice
from kvctl_node.causality.causal_context import fold_dot, fold_gaps, fold_version, highest_by_actor
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.config.node_order import sort_names
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.errors import (
    READS,
    REPORTS,
    WRITES,
    describe_reachable,
    describe_required,
    describe_shortfall,
    shortfall_cause,
    unavailable,
)
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import ERROR_BY_FAILURE, FailureKind, StoreError
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    ClientPut,
    ClientReply,
    ClientUpdate,
    Failed,
    FailureCause,
    PutDone,
    PutKind,
    UpdateOperation,
)
from kvctl_node.protocol.events import KeyWritten
from kvctl_node.protocol.peer_messages import FLUSH_BACKLOG
from kvctl_node.replication.replica.local_replica import MintedVersion


def put_done(
    request_id: int,
    minted: MintedVersion,
    coordinator: str,
    acked: list[str],
    plan: ReplicaPlan,
    *,
    was_absent: bool,
    backlogged: tuple[str, ...],
) -> PutDone:
    """Return the success response for a put that has reached its write quorum."""
    return PutDone(
        request_id,
        encode_context(minted.answer),
        minted.versions,
        coordinator,
        tuple(acked),
        _acked_fallbacks(plan, acked) if plan.degraded else {},
        plan.degraded,
        _hint_holders(plan, coordinator) if plan.degraded else {},
        was_absent=was_absent,
        backlogged=backlogged,
    )


def _acked_fallbacks(plan: ReplicaPlan, acked: Sequence[str]) -> dict[str, str]:
    """Map each fallback that acknowledged the put to the primary that it replaces."""
    return {node: plan.fallbacks[node] for node in acked if node in plan.fallbacks}


def _hint_holders(plan: ReplicaPlan, coordinator: str) -> dict[str, str]:
    """Map each unreachable primary to the node chosen to store its hint."""
    holders = {owner: node for node, owner in plan.fallbacks.items()}
    return holders | dict.fromkeys(plan.missing, coordinator)


def failure_kind_of(error: StoreError) -> FailureKind:
    """Return the failure kind from which a client raises an error of the same class."""
    return next(FailureKind(kind) for kind, cls in ERROR_BY_FAILURE.items() if cls is type(error))


def is_indeterminate(reply: ClientReply) -> bool:
    """Return whether `reply` reports that the write's outcome is unknown."""
    return type(reply) is Failed and reply.kind is FailureKind.INDETERMINATE


def update_name(request: object) -> str:
    """Return the name of an update's operation, or "" for any other request."""
    if not isinstance(request, ClientUpdate):
        return ""
    return UpdateOperation(request.operation).name.lower()


def record_write_event(
    outbox: Outbox,
    request: ClientPut,
    minted: MintedVersion,
    acked: Sequence[str],
    plan: ReplicaPlan,
    *,
    is_confirmed: bool = True,
) -> None:
    """Record a `key_written` event with the write's dot, context and acknowledging nodes.

    `is_confirmed` is false if the client received an indeterminate response.
    """
    seen = minted.answer
    # A retry that finds its overwrite stored does not know which versions that one superseded.
    is_retry = request.kind == PutKind.OVERWRITE and (*minted.dot, 0) in seen.vector + seen.detached
    may_have_other_dot = request.attempt or not is_confirmed
    outbox.record(
        KeyWritten(
            key=request.key.decode("utf-8", "replace"),
            op="del" if request.value is None else "put",
            how=PutKind(request.kind).name.lower(),
            update=update_name(request),
            dot=fold_dot(minted.dot, seen),
            version=fold_version(seen),
            unseen=fold_gaps(seen) if seen.detached else (),
            actors=highest_by_actor(seen),
            retry=is_retry,
            siblings=minted.versions,
            acked=tuple(acked),
            hinted=_acked_fallbacks(plan, acked),
            away=plan.unreachable if plan.degraded else (),
            sure=is_confirmed,
            request=f"{request.client:x}-{request.sequence}" if may_have_other_dot else "",
            expires_ms=None if request.kind == PutKind.RESTORE else request.expires_ms,
        )
    )


def too_few_reachable(request_id: int, plan: ReplicaPlan, w: int) -> Failed:
    """Return the failure for a put that cannot reach W nodes.

    While the key's range is moving, either the old or the new replica set may fall short.
    """
    read_plan = plan.read_plan
    if read_plan.quorum(w).is_missed:
        shortfall = f"{describe_reachable(read_plan)}, {describe_required(read_plan, 'W', w)}"
        return unavailable(request_id, f"write quorum not met: {shortfall}")
    short = next(group for group in plan.pending_groups if group.is_short)
    location = f" in data center {short.dc}" if short.dc else ""
    return unavailable(
        request_id,
        "write quorum not met: the key's range is moving, so the write needs a quorum of both the "
        f"old and the new replicas, and one set has only {len(short.nodes)} of {short.needed} "
        f"required replicas reachable{location}",
        hint=Advice("run {} to see the membership change in progress", ("node", "changes")),
    )


def no_primary_for_delete(request_id: int, plan: ReplicaPlan) -> Failed:
    """Return the failure for a plain delete that only fallback nodes would receive."""
    reachable = describe_reachable(plan.read_plan)
    return unavailable(request_id, f"cannot delete the key without a primary replica: {reachable}")


def key_not_found(request_id: int, reads: Quorum, plan: ReplicaPlan) -> Failed:
    """Return the failure for a plain delete whose read neither found the key nor ruled it out."""
    read_plan = plan.read_plan
    primaries = {*read_plan.by_node.values(), *read_plan.missing}
    silent = sort_names(primaries.difference(reads.acked, reads.inconclusive))
    noun = "replica" if len(silent) == 1 else "replicas"
    return unavailable(
        request_id,
        f"cannot find the key to delete it: primary {noun} {', '.join(silent)} did not respond, "
        "and may have it",
    )


def storage_backpressure(request_id: int, here: CoordinatingNode) -> Failed:
    """Return the `overloaded` failure for a coordinator whose storage is not accepting writes."""
    if here.storage.has_space():
        cause, reason = FailureCause.OTHER, FLUSH_BACKLOG
        hint = "retry at a lower write rate; if this persists, run `kvctl status`"
    else:
        cause, reason = FailureCause.DISK_FULL, "its disk is full"
        hint = "free some disk space; if the fault was injected, run `kvctl heal`"
    message = f"{here.name} is not accepting writes: {reason}"
    return Failed(request_id, FailureKind.OVERLOADED, message, hint, cause=cause)


def prior_read_failed(
    request_id: int, request: ClientPut, reads: Quorum, plan: ReplicaPlan, *, timed_out: bool
) -> Failed:
    """Return the failure for a read-before-write that got fewer than R responses."""
    if request.attempt:
        purpose = "to look for an earlier attempt"
    elif request.kind == PutKind.UPDATE:
        purpose = "before updating it"
    elif request.value is None:
        purpose = "before deleting it"
    else:
        purpose = "before overwriting it"
    shortfall = describe_shortfall(reads, plan.read_plan, READS, timed_out=timed_out)
    message = f"cannot read the key {purpose}: {shortfall}"
    return unavailable(request_id, message, shortfall_cause(timed_out=timed_out))


def note_sufficient_w(
    failure: Failed, request: ClientPut, reads: Quorum, writes: Quorum, *, timed_out: bool
) -> Failed:
    """Set `sufficient_w` if a plain put would have met its write quorum without reading.

    The client then suggests a kind of write that needs no read quorum.
    """
    is_plain_put = request.kind == PutKind.OVERWRITE and request.value is not None
    is_retry = request.attempt != 0
    is_per_dc = bool(writes.groups[0].dc)
    if not is_plain_put or is_retry or is_per_dc or reads.is_reached:
        return failure
    responsive = {*reads.acked, *reads.inconclusive, *writes.acked}
    if not timed_out and not writes.acked:
        # The read failed early, so the nodes that it did not wait for are presumed responsive.
        responsive.update(node for node in writes.nodes if node not in reads.failed)
    if any(group.count_members(responsive) < group.needed for group in writes.groups):
        return failure
    return replace(failure, sufficient_w=writes.groups[0].needed)


def expired_after_read(request_id: int) -> Failed:
    """Return the failure for a put whose read-before-write finished after the deadline."""
    return Failed(
        request_id,
        FailureKind.UNAVAILABLE,
        "the deadline passed while the key was read before the write",
        "retry the request",
        cause=FailureCause.DEADLINE_EXCEEDED,
    )


def idempotency_undecidable(request_id: int) -> Failed:
    """Return the failure for a retry whose idempotency record may have been evicted."""
    return Failed(
        request_id,
        FailureKind.INDETERMINATE,
        "cannot determine whether an earlier attempt was applied: the key has been written too "
        "many times since",
        "read the key to check its current value",
    )


def too_few_acknowledged(
    request_id: int, stored: Quorum, plan: ReplicaPlan, *, timed_out: bool
) -> Failed:
    """Return the failure for a put that was stored but missed its write quorum."""
    shortfall = describe_shortfall(stored, plan, WRITES, timed_out=timed_out)
    return _indeterminate(
        request_id,
        f"write quorum not met: {shortfall}; the write may still take effect",
        shortfall_cause(timed_out=timed_out),
    )


def too_few_reports(
    request_id: int, reads: Quorum, plan: ReplicaPlan, *, timed_out: bool
) -> Failed:
    """Return the failure for an overwrite with W acknowledgments but fewer than R reports.

    In strict mode, an overwrite must supersede everything that a read quorum held.
    """
    shortfall = describe_shortfall(reads, plan.read_plan, REPORTS, timed_out=timed_out)
    return _indeterminate(
        request_id,
        f"the write was stored, but older versions may remain as siblings: {shortfall}",
        shortfall_cause(timed_out=timed_out),
    )


def not_replaced(request_id: int) -> Failed:
    """Return the failure for an overwrite that was stored but left older versions alive.

    Either there was no time or disk space for a second round, or the write could not get a
    replacement dot (see `read_before_write`).
    """
    return _indeterminate(
        request_id,
        "the write was stored, but the existing versions could not be replaced and may remain as "
        "siblings",
    )


def local_copy_lost(request_id: int, node: str) -> Failed:
    """Return the failure for a put whose coordinator cannot replace a record that may be lost."""
    return _indeterminate(
        request_id,
        f"write quorum not met: {node} may have lost its record and is not accepting writes; the "
        "write may still take effect",
    )


def replication_failure(
    request_id: int, stored: Quorum, reads: Quorum | None, plan: ReplicaPlan, *, timed_out: bool
) -> Failed:
    """Return the appropriate `indeterminate` failure for a put that is stored locally.

    `reads` counts the version reports of an overwrite, and is None for other puts.
    """
    if not stored.is_reached:
        return too_few_acknowledged(request_id, stored, plan, timed_out=timed_out)
    if reads is None or reads.is_reached:
        return not_replaced(request_id)
    return too_few_reports(request_id, reads, plan, timed_out=timed_out)


def _indeterminate(
    request_id: int, message: str, cause: FailureCause = FailureCause.OTHER
) -> Failed:
    """Return an `indeterminate` failure. The client adds the hint on whether a retry is safe."""
    return Failed(request_id, FailureKind.INDETERMINATE, message, cause=cause)
