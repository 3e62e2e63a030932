"""Expiry: everything about a stored object that depends on the current time.

A version's expiry is an absolute instant and never changes (`dvvset.ExpiringBasis`). Merges and
digests do not consult a clock, so replicas with different clocks still converge, and an expired
version is stored, hinted and repaired like any other. It only stops being *shown*:

* A coordinator hides expired versions after it has merged the replicas' records. The context still
  covers them, so the next put supersedes them, and whatever they superseded stays superseded.
* Conflicts are counted among the versions that have not expired.
* Tombstone GC reaps a key that has only tombstones and expired versions.

A version has expired at time `t` if `expires_ms <= t`.
"""

import math
from typing import Final

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import (
    EXPIRY_TAG,
    TOMBSTONE,
    ExpiringBasis,
    Sibling,
    StoredObject,
    decode_object,
    encode_object,
)

EXPIRES_MS_MAX: Final = 253_402_300_799_999
"""The latest valid expiry, which is the end of the year 9999."""

_PREFIX: Final = msgspec.msgpack.encode(ExpiringBasis(0, 0))[:3]
"""The array header and tag with which every encoded `ExpiringBasis` starts."""


def may_expire(content: bytes) -> bool:
    """Return whether an encoded object may have an expiring version, without decoding it."""
    return EXPIRY_TAG in content and _PREFIX in content


def has_expired(sibling: Sibling, now_ms: int) -> bool:
    """Return whether a version has expired at `now_ms`."""
    expires_ms = sibling.expires_ms
    return expires_ms is not None and expires_ms <= now_ms


def without_expired(stored: StoredObject, now_ms: int) -> StoredObject:
    """Return the object as clients see it at `now_ms`.

    The result may have no siblings. Never store or merge it: it would supersede the hidden
    versions, even on replicas for which they have not expired.
    """
    kept = tuple([sibling for sibling in stored.siblings if not has_expired(sibling, now_ms)])
    if len(kept) == len(stored.siblings):
        return stored
    return StoredObject(stored.context, kept, stored.overtaken)


def hide_expired(content: bytes, now_ms: int) -> bytes:
    """Apply `without_expired` to an encoded object. HOT PATH.

    `content` is b"" for a missing key.
    """
    if EXPIRY_TAG not in content or _PREFIX not in content:
        return content
    stored = decode_object(content)
    visible = without_expired(stored, now_ms)
    return content if visible is stored else encode_object(visible)


def has_live_value(content: bytes, now_ms: int) -> bool:
    """Return whether an encoded object has a version that is neither a tombstone nor expired."""
    siblings = without_expired(decode_object(content), now_ms).siblings if content else ()
    return any(sibling.value is not None for sibling in siblings)


def count_versions(stored: StoredObject, now_ms: int) -> int:
    """Return the number of versions to report to a writer, which is always at least 1."""
    if len(stored.siblings) == 1:
        return 1
    return max(1, len(without_expired(stored, now_ms).versions))


def conflict_ends_ms(stored: StoredObject) -> float:
    """Return the time at which enough versions will have expired to end the object's conflict.

    A conflict lasts while at least two versions remain, and at least one of them is a value. The
    result is infinity if expiry never ends the conflict.
    """
    versions = stored.versions
    ends_ms = [version.expires_ms or math.inf for version in versions]
    last_value_ms = max(
        end_ms
        for end_ms, version in zip(ends_ms, versions, strict=True)
        if version.value is not TOMBSTONE
    )
    return min(sorted(ends_ms)[-2], last_value_ms)


def last_expiry_ms(stored: StoredObject) -> float:
    """Return the time at which the object's last value expires.

    The result is infinity if some value never expires, and 0 if the object has no values.
    """
    return max(
        (
            sibling.expires_ms or math.inf
            for sibling in stored.siblings
            if sibling.value is not TOMBSTONE
        ),
        default=0,
    )


def cover_expired(seen: CausalContext, stored: StoredObject, now_ms: int) -> CausalContext:
    """Return `seen` extended by the dots of the versions that have expired at `now_ms`."""
    for sibling in stored.siblings:
        if has_expired(sibling, now_ms):
            seen = seen.with_dot(sibling.actor, sibling.counter, 0)
    return seen
