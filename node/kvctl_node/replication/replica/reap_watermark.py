"""Durable watermarks for the history that this node has discarded.

* Deleted keys, removed by tombstone GC (`replication.tombstone_gc`).
* The oldest entries of long vector clocks (`causality.pruning`).

A record that only the discarded history superseded would reappear as a new version. The stale-disk
scrub (`bootstrap.stale_disk_scrub`) uses these watermarks to remove such records from a restored
disk.
"""

from __future__ import annotations

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.ports import StorageEngine

_REAPED_THROUGH = "reaped_through"
_PRUNED_THROUGH = "shortened_through"
_OBSOLETE_THROUGH = "obsolete_through"
_PRUNED_LENGTH = "pruned_length"


def reaped_through_ms(storage: StorageEngine) -> int:
    """Return the reap watermark. No key whose last write is later than this time has been reaped.

    The value is 0 if nothing has been reaped. A node advances the watermark when it reaps, and a
    new replica adopts it from its streaming sources.
    """
    return int(storage.metadata(_REAPED_THROUGH) or b"0")


def advance_reap_watermark(storage: StorageEngine, through_ms: int) -> None:
    """Record that keys last written up to `through_ms` may be reaped, durably with this turn."""
    if through_ms > reaped_through_ms(storage):
        storage.set_metadata(_REAPED_THROUGH, str(through_ms).encode())


def pruned_through_ms(storage: StorageEngine) -> int:
    """Return a time such that no later clock entry has been pruned, or 0 if none has.

    This includes the estimate of `advance_prune_watermark`.
    """
    return max(obsolete_through_ms(storage), int(storage.metadata(_PRUNED_THROUGH) or b"0"))


def obsolete_through_ms(storage: StorageEngine) -> int:
    """Return a time that bounds all writes in the records that clock GC has ruled out, or 0.

    A new replica adopts this watermark from its streaming sources.
    """
    return int(storage.metadata(_OBSOLETE_THROUGH) or b"0")


def pruned_length(storage: StorageEngine) -> int:
    """Return the fewest entries to which clock GC may have pruned a clock, or 0 if it never ran.

    Unlike `limits.clock_entries`, this still identifies such clocks after the limit is raised.
    """
    return int(storage.metadata(_PRUNED_LENGTH) or b"0")


def advance_obsolete_watermark(storage: StorageEngine, through_ms: int, length: int) -> None:
    """Record that clocks may be pruned to `length`, by dropping entries up to `through_ms`.

    The update is durable with this turn.
    """
    if length and not 0 < pruned_length(storage) <= length:
        storage.set_metadata(_PRUNED_LENGTH, str(length).encode())
    if through_ms > obsolete_through_ms(storage):
        storage.set_metadata(_OBSOLETE_THROUGH, str(through_ms).encode())


def advance_prune_watermark(storage: StorageEngine, context: CausalContext) -> None:
    """Record that a release before 0.6.0 may have pruned a vector clock at its size limit.

    Such entries are assumed to be older than the oldest one that remains. The update is durable
    with this turn.
    """
    through_ms = oldest_stamp_ms(context)
    if through_ms > pruned_through_ms(storage):
        storage.set_metadata(_PRUNED_THROUGH, str(through_ms).encode())


def newest_stamp_ms(context: CausalContext) -> int:
    """Return the timestamp of the latest write in a causal context, or 0 if it is empty."""
    return max((stamp for _, _, stamp in (*context.vector, *context.detached)), default=0)


def oldest_stamp_ms(context: CausalContext) -> int:
    """Return the oldest timestamp in a context's vector clock, or 0 if the clock is empty."""
    return min((stamp for _, _, stamp in context.vector), default=0)
