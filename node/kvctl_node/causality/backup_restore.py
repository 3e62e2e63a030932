"""Restoring a key's versions from a backup, under actors that no node uses.

A dot must identify a single write forever. A backup may contain `n1:3`, but in this cluster or
another one, the third write of `n1#1` may be a different write. Restored versions therefore get
special actors of the form `n1#~TAG`. The tag is the ID of the restore request, so a retry produces
the same dots.

For example, suppose that a backup has the clock `n1:4 n2:1` and the siblings `n1:3` and `n2:1`. The
restored clock is `n1#~7.1:4 n2#~7.1:1`, which is again displayed as `n1:4 n2:1`. The next write
gets the dot `n1#1:1`, which is displayed as `n1:5`.

A backup stores clocks in their display form, so any gaps in the original context are filled. This
is safe because no other write can ever use these actors.
"""

from collections.abc import Callable, Iterator
from itertools import repeat
from operator import attrgetter
from typing import Annotated, Final

import msgspec

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.crdt import ELEMENTS_MAX, RESTORED, parse_integer
from kvctl_node.causality.dvvset import (
    TOMBSTONE,
    ExpiringBasis,
    Sibling,
    StoredObject,
    TypedTail,
    ValueType,
    make_tail,
    merge_objects,
)
from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.config import NODES_MAX, LimitsConfig
from kvctl_node.config.sections import PARTITION_SIDES_MAX
from kvctl_node.errors import InvalidRequestError

COUNT_MAX: Final = 1 << 48
"""Maximum counter value. Reaching it takes nine years at a million writes per second."""
CLOCK_MAX: Final = 4 * NODES_MAX
"""Maximum number of nodes in a clock. It exceeds `NODES_MAX` because members come and go."""
TYPED_SIBLINGS_MAX: Final = 8 * ELEMENTS_MAX
"""Maximum size of a restored set, which concurrent adds may have grown past its limit."""
NodeName = Annotated[str, msgspec.Meta(pattern=r"^[a-z][a-z0-9-]{0,31}\Z")]
Count = Annotated[int, msgspec.Meta(ge=1, le=COUNT_MAX)]
ExpiresMs = Annotated[int, msgspec.Meta(ge=1, le=EXPIRES_MS_MAX)]


class BackupObject(msgspec.Struct, array_like=True, frozen=True):
    """A key's versions from a backup, as sent by a client in a restore request."""

    version: dict[NodeName, Count]
    """The vector clock, as a counter per node name."""
    siblings: tuple[tuple[str, Count, bytes | None], ...]
    """The (node name, counter, value) of each sibling. The name must be one of the clock's."""
    expires_ms: tuple[ExpiresMs | None, ...] = ()
    """The expiry of each sibling, in the same order. May be empty if none of them expires."""
    types: tuple[ValueType, ...] = ()
    """The data type of each sibling, in the same order. May be empty if all are plain values.

    A counter's siblings are subtotals, and a set's siblings are its elements.
    """


encode_backup_object: Callable[[BackupObject], bytes] = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(BackupObject)
_BY_DOT = attrgetter("actor", "counter")


def restored_bytes_max(limits: LimitsConfig) -> int:
    """Return the maximum size of a restored record, which merges may have taken past its limit.

    The other half of a message is left for later merges.
    """
    return limits.message_bytes_max // 2


def restored_siblings_max(limits: LimitsConfig) -> int:
    """Return the maximum number of plain siblings in a restored record."""
    return limits.siblings_max * PARTITION_SIDES_MAX // 2


def count_plain_siblings(backup: BackupObject) -> int:
    """Return the number of siblings that belong to neither a counter nor a set."""
    if not backup.types:
        return len(backup.siblings)
    types = backup.types[: len(backup.siblings)]
    return len(backup.siblings) - len(types) + types.count(ValueType.VALUE)


def restore_tag(request: tuple[int, int]) -> str:
    """Return the suffix of the actors that a restore request with this ID creates."""
    client, sequence = request
    return f"{RESTORED}{client:x}.{sequence:x}"


def restore_object(
    content: bytes | None,
    seen: CausalContext,
    *,
    request: tuple[int, int],
    stamp_ms: int,
    limits: LimitsConfig,
    allow_expiry: bool = False,
) -> StoredObject:
    """Convert an encoded `BackupObject` to a stored object that supersedes what `seen` covers.

    Raises `InvalidRequestError` if the content is malformed, inconsistent or over a limit.
    """
    try:
        backup = _decoder.decode(content or b"")
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        reason = str(error).rstrip(".")
        raise InvalidRequestError(f"cannot restore the record: {reason}") from error
    for problem in _find_problems(backup, limits):
        raise InvalidRequestError(f"cannot restore the record: {problem}")
    if any(backup.expires_ms) and not allow_expiry:
        raise InvalidRequestError("cannot restore the record: its expiry requires an expiring put")
    tag = restore_tag(request)
    vector = sorted([(node + tag, count, stamp_ms) for node, count in backup.version.items()])
    siblings = [
        Sibling(node + tag, count, value, tail=tail)
        for (node, count, value), tail in zip(backup.siblings, _tails(backup), strict=False)
    ]
    siblings.sort(key=_BY_DOT)
    context = CausalContext(tuple(vector))
    if seen != EMPTY_CONTEXT:
        context = context.union(seen)
    return StoredObject(context, tuple(siblings))


def merge_restored(stored: StoredObject, restored: StoredObject) -> StoredObject:
    """Return `merge_objects(stored, restored)`. HOT PATH.

    Usually the restore has read all of `stored`, and none of its own versions is known there. It
    then supersedes everything, and is the result itself.
    """
    known = stored.context
    if known.detached or not {*restored.context.vector}.issuperset(known.vector):
        return merge_objects(stored, restored)
    for sibling in restored.siblings:
        if known.covers(sibling.actor, sibling.counter):
            return merge_objects(stored, restored)
    return restored


def _tails(backup: BackupObject) -> Iterator[int | ExpiringBasis | TypedTail]:
    """Yield the tail of each sibling, and possibly more."""
    if not (backup.expires_ms or backup.types):
        return repeat(0)
    return map(_tail, backup.expires_ms or repeat(None), backup.types or repeat(ValueType.VALUE))


def _tail(expires_ms: int | None, kind: ValueType) -> int | ExpiringBasis | TypedTail:
    tail = make_tail(0, expires_ms)
    return TypedTail(kind, tail) if kind else tail


def _with_expiry(
    backup: BackupObject,
) -> Iterator[tuple[tuple[str, int, bytes | None], int | None]]:
    """Pair each sibling with its expiry."""
    return zip(backup.siblings, backup.expires_ms or repeat(None), strict=False)


def _find_problems(backup: BackupObject, limits: LimitsConfig) -> Iterator[str]:
    """Yield a description of each inconsistency or exceeded limit in a backup object."""
    dots: set[tuple[str, int]] = set()
    is_covered, largest_bytes = True, -1
    for node, count, value in backup.siblings:
        dots.add((node, count))
        is_covered = is_covered and count <= backup.version.get(node, 0)
        if value is not TOMBSTONE:
            largest_bytes = max(largest_bytes, len(value))
    if len(dots) < len(backup.siblings):
        yield "two versions have the same dot (node and counter)"
    if not is_covered:
        yield "its vector clock does not cover all of its versions"
    if largest_bytes < 0:
        yield "it contains no live value"
    if backup.expires_ms:
        yield from _find_expiry_problems(backup)
    if len(backup.version) > CLOCK_MAX:
        yield f"its vector clock has {len(backup.version)} entries (the limit is {CLOCK_MAX})"
    if backup.types:
        yield from _find_type_problems(backup)
    plain = count_plain_siblings(backup)
    if plain > restored_siblings_max(limits):
        yield f"it has {plain} siblings (the limit is {restored_siblings_max(limits)})"
    if largest_bytes > limits.value_bytes_max:
        yield f"a value exceeds the limit of {limits.value_bytes_max} bytes"


def _find_expiry_problems(backup: BackupObject) -> Iterator[str]:
    if len(backup.expires_ms) != len(backup.siblings):
        yield f"it has {len(backup.expires_ms)} expiry times for {len(backup.siblings)} versions"
    if any(value is TOMBSTONE and expires_ms for (_, _, value), expires_ms in _with_expiry(backup)):
        yield "a tombstone has an expiry"


def _find_type_problems(backup: BackupObject) -> Iterator[str]:
    siblings = backup.siblings
    if len(backup.types) != len(siblings):
        yield f"it has {len(backup.types)} types for {len(siblings)} versions"
    typed = [
        (kind, value) for kind, (_, _, value) in zip(backup.types, siblings, strict=False) if kind
    ]
    if any(value is TOMBSTONE for _, value in typed):
        yield "a tombstone has a data type"
    if any(
        kind is ValueType.COUNTER and parse_integer(value or b"") is None for kind, value in typed
    ):
        yield "a counter's value is not an integer"
    if len(typed) > TYPED_SIBLINGS_MAX:
        yield f"it has {len(typed)} elements or subtotals (the limit is {TYPED_SIBLINGS_MAX})"
