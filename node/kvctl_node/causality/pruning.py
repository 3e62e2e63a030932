"""Version vector pruning.

A vector gains one entry for every actor that coordinates a write to the key. Above a threshold, the
oldest entries are pruned by timestamp (Dynamo §4.4). A pruned entry can make an old version look
concurrent, which creates a false sibling. Pruning must never lose a value or resurrect a deleted
one, so an entry is pruned only if all of these conditions hold:

* The node is coordinating a put. A replica never prunes when it applies a write from a peer.
* The entry's actor is not the coordinator's own, and has no live sibling, detached dot or overtaken
  dot.
* None of the object's siblings is a tombstone.
* All N primaries are known to hold the entry, and no member is unreachable or has hints (see
  `kvctl_node.replication.replica.fully_replicated_records`). Otherwise, some node might still hold
  a deleted value that only this entry covers, and the value would return as a sibling.

Pruning propagates through normal replication. A put carries the digest of the record that it was
based on, and a replica with the same digest adopts the result without merging (see
`kvctl_node.replication.replica.local_replica`).

At a hard cap of four times the threshold, the last condition is waived and an event is logged.
"""

from __future__ import annotations

from kvctl_node.causality.causal_context import CausalContext, Entry
from kvctl_node.causality.dvvset import TOMBSTONE, StoredObject

HARD_CAP_FACTOR = 4


def prune_context(
    stored: StoredObject, *, own_actor: str, entries_max: int, shared_by_all: bool
) -> tuple[StoredObject, tuple[Entry, ...]]:
    """Prune the version vector to `entries_max` entries, as far as that is safe.

    Return the resulting object and the entries that were pruned.
    """
    vector = stored.context.vector
    limit = entries_max if shared_by_all else HARD_CAP_FACTOR * entries_max
    if len(vector) <= limit:
        return stored, ()
    if any(sibling.value is TOMBSTONE for sibling in stored.siblings):
        return stored, ()
    needed = {own_actor}
    needed.update(sibling.actor for sibling in stored.siblings)
    needed.update(actor for actor, _, _ in stored.context.detached)
    needed.update(actor for actor, _ in stored.overtaken)
    droppable = sorted(
        (entry for entry in vector if entry[0] not in needed),
        key=lambda entry: (entry[2], entry[0]),
    )
    dropped = tuple(droppable[: len(vector) - entries_max])
    kept = tuple(entry for entry in vector if entry not in dropped)
    return (
        StoredObject(
            CausalContext(kept, stored.context.detached), stored.siblings, stored.overtaken
        ),
        dropped,
    )
