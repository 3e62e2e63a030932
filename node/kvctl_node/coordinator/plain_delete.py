"""The rule that a plain delete must find what it deletes.

A plain delete supersedes only the versions that it reads. If it reads none, its tombstone removes
nothing, and the key returns once the other replicas do. Such a delete therefore succeeds only if it
found the key, even as a tombstone, or if R primary replicas responded. Like a get, it does not take
a fallback node without the key as proof that the key is absent.

    THE PLAN HAS    A COORDINATOR WITHOUT THE KEY    IF IT FINDS NOTHING, AND LACKS R PRIMARIES
    no primary      rejects the delete
    fewer than R    reads first                      It stores nothing: `unavailable`.
    R or more       stores a tombstone               It lost a primary in flight: `indeterminate`.

A primary that is rebuilding, has a corrupt record or refuses the write has responded too.
Otherwise, a key could not be deleted while its only record is corrupt.

With several data centers, the quorum is that of a get: at level `local` or `each`, a majority of
the primaries in the coordinator's data center.
"""

from collections.abc import Iterable

from kvctl_node.causality.dvvset import StoredObject
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.protocol.client_messages import ClientPut, PutKind


def is_plain_delete(request: ClientPut) -> bool:
    """Return whether the request deletes whichever versions its coordinator finds."""
    return request.value is None and request.kind == PutKind.OVERWRITE


def shows_key(stored: StoredObject) -> bool:
    """Return whether an object has a value, or a tombstone that replaced something.

    Any other tombstone may be from an earlier delete, or attempt, that also missed the key.
    """
    return any(sibling.value is not None or sibling.basis for sibling in stored.siblings)


def has_no_primary(plan: ReplicaPlan) -> bool:
    """Return whether only fallback nodes count toward the plan's read quorum."""
    return not any(group.count_primaries(group.nodes) for group in plan.read_plan.quorum(1).groups)


def lacks_primaries(plan: ReplicaPlan, r: int) -> bool:
    """Return whether the plan has too few primaries for a read quorum."""
    group = plan.read_plan.quorum(r).groups[0]
    return group.count_primaries(group.nodes) < group.needed


def have_primaries_responded(reads: Quorum, refused: Iterable[str] = ()) -> bool:
    """Return whether a read quorum of primaries has responded, even if only with a refusal."""
    group = reads.groups[0]
    return group.count_primaries({*reads.acked, *reads.inconclusive, *refused}) >= group.needed
