"""The difference between siblings and concurrent versions that have not met.

Two writes are *concurrent* if neither had seen the other. They become *siblings* only when one node
stores both. During a partition, each side can hold one of them, so that no node has a conflict yet.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping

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


def versions_held(
    objects: Mapping[str, StoredObject], merged: StoredObject, now_ms: int
) -> dict[str, tuple[Sibling, ...]]:
    """Return the visible versions of `merged` that each node's object has."""
    versions = visible_versions(merged, now_ms)
    held = {}
    for node, stored in objects.items():
        own = set(map(write_identity, without_expired(stored, now_ms).siblings))
        held[node] = tuple(version for version in versions if write_identity(version) in own)
    return held
