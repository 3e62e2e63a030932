"""The response for each possible outcome of a put, with its failure kind and message.

Before the put is stored locally, every failure is definite (`unavailable` or `overloaded`). After
that, a missed write quorum is `indeterminate`. A retry that cannot read enough replicas to look for
an earlier attempt has stored nothing itself, so it is `unavailable`. The client knows about the
earlier attempt and reports the request as `indeterminate`.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl_node.causality.causal_context import fold_dot, fold_gaps, fold_version
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import (
    WHO_IS_AWAY,
    Slots,
    what_is_needed,
    who_is_silent,
    who_is_there,
)
from kvctl_node.errors import FailureKind
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, Failed, PutDone, PutKind
from kvctl_node.replication.replica.local_replica import Minted


def put_done(
    request_id: int,
    minted: Minted,
    coordinator: str,
    acked: list[str],
    slots: Slots,
) -> PutDone:
    """Return the success response for a put that has reached its write quorum."""
    return PutDone(
        request_id,
        encode_context(minted.answer),
        minted.versions,
        coordinator,
        tuple(acked),
        _stand_ins(slots, acked) if slots.degraded else {},
        slots.degraded,
        _keepers(slots, coordinator) if slots.degraded else {},
    )


def _stand_ins(slots: Slots, acked: Sequence[str]) -> dict[str, str]:
    """Map each fallback that acknowledged the put to the primary that it replaces."""
    return {node: slots.stand_ins[node] for node in acked if node in slots.stand_ins}


def _keepers(slots: Slots, coordinator: str) -> dict[str, str]:
    """Map each unreachable primary to the node chosen to store its hint."""
    holders = {owner: node for node, owner in slots.stand_ins.items()}
    return holders | dict.fromkeys(slots.missing, coordinator)


def is_unsure(reply: ClientReply) -> bool:
    """Return whether `reply` reports that the write's outcome is unknown."""
    return type(reply) is Failed and reply.kind is FailureKind.INDETERMINATE


def tell_written(
    outbox: Outbox,
    request: ClientPut,
    minted: Minted,
    acked: Sequence[str],
    slots: Slots,
    *,
    is_sure: bool = True,
) -> None:
    """Record a `key_written` event with the write's dot, context and acknowledging nodes.

    `is_confirmed` is false if the client received an indeterminate response.
    """
    seen = minted.answer
    outbox.record(
        "key_written",
        key=request.key.decode("utf-8", "replace"),
        op="del" if request.value is None else "put",
        how=PutKind(request.kind).name.lower(),
        dot=fold_dot(minted.dot, seen),
        version=fold_version(seen),
        **({"unseen": fold_gaps(seen)} if seen.detached else {}),
        siblings=minted.versions,
        acked=tuple(acked),
        hinted=_stand_ins(slots, acked),
        **({"away": slots.away} if slots.degraded else {}),
        **({} if is_sure else {"sure": False}),
    )


def too_few_reachable(request_id: int, slots: Slots, w: int) -> Failed:
    """Return the failure for a put with fewer than W reachable nodes in either replica set."""
    read_plan = slots.read_row
    if read_plan.quorum(w).is_missed:
        return Failed(
            request_id,
            FailureKind.UNAVAILABLE,
            f"write quorum not met: {who_is_there(read_plan)}, "
            f"{what_is_needed(read_plan, 'W', w)}; nothing was stored",
            WHO_IS_AWAY,
        )
    short = next(group for group in slots.other_row if group.is_short)
    location = f" in data center {short.center}" if short.center else ""
    return Failed(
        request_id,
        FailureKind.UNAVAILABLE,
        "write quorum not met: the key's range is moving, so the write needs a quorum of both the "
        f"old and the new replicas, and one set has only {len(short.nodes)} of {short.needed} "
        f"required replicas reachable{location}; nothing was stored",
        "run `kvctl node changes` to see the membership change in progress",
    )


def takes_no_writes(request_id: int, node: str) -> Failed:
    """Return the `overloaded` failure for a coordinator whose storage is not accepting writes."""
    return Failed(
        request_id,
        FailureKind.OVERLOADED,
        f"{node} is not accepting writes: its disk is full or its memtables are at their limit",
        "free some disk space, or retry shortly",
    )


def read_in_vain(request_id: int, reads: Quorum) -> Failed:
    """Return the failure for a read-before-write that got fewer than R responses."""
    return Failed(
        request_id,
        FailureKind.UNAVAILABLE,
        f"cannot read the key before overwriting it: {len(reads.acked)} of R={reads.needed} "
        f"required replicas responded{who_is_silent(reads)}; nothing was stored",
        f"{WHO_IS_AWAY}; use --blind to write without reading first, which may create siblings",
    )


def earlier_attempt_hidden(request_id: int) -> Failed:
    """Return the failure for a retry whose idempotency record may have been evicted."""
    return Failed(
        request_id,
        FailureKind.INDETERMINATE,
        "cannot determine whether an earlier attempt was applied: the key has been written too "
        "many times since",
        "read the key to check its current value",
    )


def too_few_acknowledged(request_id: int, stored: Quorum, w: int) -> Failed:
    """Return the failure for a put that was stored but missed its write quorum."""
    summary = f"{stored.filled} of W={w} required replicas acknowledged"
    if short := stored.short_centers():
        summary = ", ".join(
            f"{acked} of {size} replicas in data center {name} acknowledged"
            for name, (acked, size) in short.items()
        )
        summary += ", majority required"
    return _indeterminate(
        request_id, f"write quorum not met: {summary}; the write may still take effect"
    )


def too_few_witnesses(request_id: int, reads: Quorum) -> Failed:
    """Return the failure for an overwrite with W acknowledgments but fewer than R reports.

    In strict mode, an overwrite must supersede everything that a read quorum held.
    """
    return _indeterminate(
        request_id,
        "the value was stored, but older versions may remain as siblings: only "
        f"{len(reads.acked)} of R={reads.needed} required replicas reported their versions",
    )


def not_replaced(request_id: int) -> Failed:
    """Return the failure for an overwrite that was stored but left older versions alive.

    Either there was no time or disk space for a second round, or the write could not get a
    replacement dot (see `read_before_write`).
    """
    return _indeterminate(
        request_id,
        "the value was stored, but the existing versions could not be replaced and may remain as "
        "siblings",
    )


def too_few_stored_or_told(request_id: int, stored: Quorum, w: int, reads: Quorum | None) -> Failed:
    """Return the appropriate `indeterminate` failure for a put that is stored locally.

    `reads` counts the version reports of an overwrite, and is None for other puts.
    """
    if reads is None or not stored.is_reached:
        return too_few_acknowledged(request_id, stored, w)
    if reads.is_reached:
        return not_replaced(request_id)
    return too_few_witnesses(request_id, reads)


def _indeterminate(request_id: int, message: str) -> Failed:
    """Return an `indeterminate` failure. The client adds the hint on whether a retry is safe."""
    return Failed(request_id, FailureKind.INDETERMINATE, message)
