"""The difference between siblings and concurrent versions that have not met.

Two writes are *concurrent* if neither had seen the other. They become *siblings* only when one node
stores both. During a partition, each side can hold one of them, so that no node has a conflict yet.
"""

from collections.abc import Hashable, Iterable

from kvctl_node.causality.dvvset import Sibling, StoredObject, ValueType
from kvctl_node.causality.expiry import without_expired


def visible_versions(stored: StoredObject, now_ms: int) -> tuple[Sibling, ...]:
    """Return the versions that a read of the object would show. More than one is a conflict."""
    return without_expired(stored, now_ms).versions


def write_identity(version: Sibling) -> Hashable:
    """Return a value that is equal for the siblings that a read shows as one version.

    Those are the attempts of one request, and the parts of one counter or set.
    """
    if version.type is not ValueType.VALUE:
        return version.type
    return version.request if any(version.request) else version.dot


def held_versions(
    stored: StoredObject, versions: Iterable[Sibling], now_ms: int
) -> tuple[Sibling, ...]:
    """Return those of a key's visible `versions` that one node's object has."""
    own = set(map(write_identity, without_expired(stored, now_ms).siblings))
    return tuple(version for version in versions if write_identity(version) in own)
