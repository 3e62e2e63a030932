"""What this node has forgotten, by its own durable account.

* Deleted keys, with their history (`tombstone_reaping`).
* The oldest entries of long clocks (`causality.truncation`).

A copy that only these had covered would come back as if it were new. So an old disk that is put
back is screened by this (`kvctl_node.replication.bootstrap.stale_disk_scrub`).
"""

from __future__ import annotations

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.ports import StorageEngine

_REAPED_THROUGH = "reaped_through"
_SHORTENED_THROUGH = "shortened_through"


def reaped_through_ms(storage: StorageEngine) -> int:
    """No key that this node owns was ever reaped if its last write was younger; 0: none at all.

    Whoever reaps notes it. Whoever becomes an owner later takes it over from those who were.
    """
    return int(storage.metadata(_REAPED_THROUGH) or b"0")


def note_reaped(storage: StorageEngine, through_ms: int) -> None:
    """Keys whose last write was that old may have been reaped. Durable with this turn."""
    if through_ms > reaped_through_ms(storage):
        storage.set_metadata(_REAPED_THROUGH, str(through_ms).encode())


def shortened_through_ms(storage: StorageEngine) -> int:
    """No younger entry ever left a clock that this node stored; 0: none at all."""
    return int(storage.metadata(_SHORTENED_THROUGH) or b"0")


def note_full_clock(storage: StorageEngine, context: CausalContext) -> None:
    """A clock at its limit may have been shortened: by what is older than its oldest entry.

    Durable with this turn.
    """
    through_ms = oldest_ms(context)
    if through_ms > shortened_through_ms(storage):
        storage.set_metadata(_SHORTENED_THROUGH, str(through_ms).encode())


def youngest_ms(context: CausalContext) -> int:
    """The stamp of the last write that a context has seen, 0 for the empty one."""
    return max((stamp for _, _, stamp in (*context.vector, *context.detached)), default=0)


def oldest_ms(context: CausalContext) -> int:
    """The stamp of the oldest entry of a context's vector, 0 for the empty one."""
    return min((stamp for _, _, stamp in context.vector), default=0)
