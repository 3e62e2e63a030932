"""What a put is answered, in each of its ends: one place for the words and the kind of failure.

Before the put is stored locally, every failure is definite (`unavailable`, `overloaded`). After
that, too few acknowledgements are `indeterminate`. A retry that cannot find out whether an earlier
attempt was applied stored nothing itself, so it is `unavailable`; the client, which knows of the
earlier attempt, calls the request `indeterminate`.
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
    """W replicas have it."""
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
    """Stand-in that has acknowledged → the owner for whom."""
    return {node: slots.stand_ins[node] for node in acked if node in slots.stand_ins}


def _keepers(slots: Slots, coordinator: str) -> dict[str, str]:
    """Owner that is away → who was to keep a hint for it."""
    keepers = {owner: node for node, owner in slots.stand_ins.items()}
    return keepers | dict.fromkeys(slots.missing, coordinator)


def is_unsure(reply: ClientReply) -> bool:
    """Whether the client is told that the write may or may not be read later."""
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
    """An event for the story of the key: which write it was, what it had seen, and who has it.

    `is_sure`: whether the client was told that it is stored.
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
    """Not even W replicas can be asked, in one of both rows if the partition is moving."""
    reads = slots.read_row
    if reads.quorum(w).is_missed:
        return Failed(
            request_id,
            FailureKind.UNAVAILABLE,
            f"write quorum not met: {who_is_there(reads)}, {what_is_needed(reads, 'W', w)}; "
            "nothing was stored",
            WHO_IS_AWAY,
        )
    short = next(one for one in slots.other_row if one.is_short)
    there = f" in data center {short.center}" if short.center else ""
    return Failed(
        request_id,
        FailureKind.UNAVAILABLE,
        "write quorum not met: the key's range is moving, so the write needs a quorum of both the "
        f"old and the new replicas, and one set has only {len(short.nodes)} of {short.needed} "
        f"required replicas reachable{there}; nothing was stored",
        "run `kvctl node changes` to see the membership change in progress",
    )


def takes_no_writes(request_id: int, node: str) -> Failed:
    """The coordinator itself cannot store anything now."""
    return Failed(
        request_id,
        FailureKind.OVERLOADED,
        f"{node} is not accepting writes: its disk is full or its memtables are at their limit",
        "free some disk space, or retry shortly",
    )


def read_in_vain(request_id: int, reads: Quorum) -> Failed:
    """Fewer than R replicas answered the read that had to come first."""
    return Failed(
        request_id,
        FailureKind.UNAVAILABLE,
        f"cannot read the key before overwriting it: {len(reads.acked)} of R={reads.needed} "
        f"required replicas responded{who_is_silent(reads)}; nothing was stored",
        f"{WHO_IS_AWAY}; use --blind to write without reading first, which may create siblings",
    )


def earlier_attempt_hidden(request_id: int) -> Failed:
    """The retry came so late that replicas may have forgotten the earlier attempt."""
    return Failed(
        request_id,
        FailureKind.INDETERMINATE,
        "cannot determine whether an earlier attempt was applied: the key has been written too "
        "many times since",
        "read the key to check its current value",
    )


def too_few_acknowledged(request_id: int, stored: Quorum, w: int) -> Failed:
    """The value is stored somewhere and will spread."""
    said = f"{stored.filled} of W={w} required replicas acknowledged"
    if short := stored.short_centers():
        said = ", ".join(
            f"{acked} of {size} replicas in data center {name} acknowledged"
            for name, (acked, size) in short.items()
        )
        said += ", majority required"
    return _indeterminate(
        request_id, f"write quorum not met: {said}; the write may still take effect"
    )


def too_few_witnesses(request_id: int, reads: Quorum) -> Failed:
    """W replicas stored it. But a strict overwrite must supersede what a read quorum held, and too
    few said what they held."""
    return _indeterminate(
        request_id,
        "the value was stored, but older versions may remain as siblings: only "
        f"{len(reads.acked)} of R={reads.needed} required replicas reported their versions",
    )


def not_replaced(request_id: int) -> Failed:
    """W replicas stored it. But the versions that they reported are still there: there was no time
    or no disk for the second round, or it could have none (`older_versions`)."""
    return _indeterminate(
        request_id,
        "the value was stored, but the existing versions could not be replaced and may remain as "
        "siblings",
    )


def too_few_stored_or_told(request_id: int, stored: Quorum, w: int, reads: Quorum | None) -> Failed:
    """Why a put that is stored here stays in doubt. `reads`: of an overwrite, who said what it
    replaces."""
    if reads is None or not stored.is_reached:
        return too_few_acknowledged(request_id, stored, w)
    if reads.is_reached:
        return not_replaced(request_id)
    return too_few_witnesses(request_id, reads)


def _indeterminate(request_id: int, message: str) -> Failed:
    """Without a hint: whether the write can be repeated is known to the client, which words it."""
    return Failed(request_id, FailureKind.INDETERMINATE, message)
