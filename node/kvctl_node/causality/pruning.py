"""Version vector pruning.

A vector gains one entry for every actor that coordinates a write to the key, and at least one for
every restore. Above a threshold, the oldest entries are pruned by timestamp (Dynamo §4.4). An entry
serves two purposes, and pruning must preserve both:

* It marks its actor's old versions as superseded. An entry is therefore pruned only when it is
  *obsolete*: no record, hint or message anywhere still holds a version that it covers.
  `kvctl_node.replication.clock_gc` proves this. Until it can, the vector keeps growing.
* It holds its actor's counter. A node whose entry is pruned must never create another dot for the
  key under that actor (see `NodeIdentity.retain_actor`).

Pruning propagates through normal replication. A put carries the digest of the record that it was
based on, and a replica with the same digest adopts the result without merging (see
`kvctl_node.replication.replica.local_replica`). A merge or a client's old context can bring a
pruned entry back, which is harmless.
"""

from kvctl_node.causality.causal_context import CausalContext, Entry
from kvctl_node.causality.dvvset import StoredObject


def unused_entries(stored: StoredObject) -> CausalContext:
    """Return the context entries of the actors that have no sibling and no overtaken dot."""
    in_use = {sibling.actor for sibling in stored.siblings}
    in_use.update(actor for actor, _ in stored.overtaken)
    return stored.context.without(in_use)


def prune_context(
    stored: StoredObject, *, own_actor: str, entries_max: int, obsolete: CausalContext
) -> tuple[StoredObject, tuple[Entry, ...]]:
    """Prune the version vector toward `entries_max` entries, dropping only `obsolete` ones.

    An actor is dropped entirely or not at all. Return the resulting object and the pruned entries.
    """
    excess = len(stored.context.vector) - entries_max
    if excess <= 0:
        return stored, ()
    unused = unused_entries(stored)
    droppable = unused.without({own_actor, *(actor for actor, _, _ in obsolete.missing(unused))})
    by_age = sorted(droppable.vector, key=lambda entry: (entry[2], entry[0]))
    spared = {actor for actor, _, _ in by_age[excess:]}
    dropped = (*by_age[:excess], *droppable.without(spared).detached)
    if not dropped:
        return stored, ()
    context = stored.context.without({actor for actor, _, _ in dropped})
    return StoredObject(context, stored.siblings, stored.overtaken), dropped
