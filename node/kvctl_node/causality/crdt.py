"""Counters and sets: convergent data types that are stored as ordinary siblings.

Each sibling is marked with its `ValueType`. Merging needs no special case, because the siblings of
concurrent updates survive like any others. A read *combines* the siblings of one type instead of
reporting a conflict.

**Counter.** Each actor has one sibling that holds its subtotal, and the value is their sum. An
increment supersedes only the sibling of its own actor. It never folds in another actor's subtotal,
not even a retired one's, because a newer copy of that subtotal may still arrive.

    n1:4 = 7, n2:1 = -2       ── n2 adds 5 ──▶       n1:4 = 7, n2:2 = 3          value 10

**Set** (observed-remove, add wins). Each added element is a sibling. An add always creates a new
dot, and supersedes the element's older dots. A remove supersedes exactly the dots that it saw, so
the dot of a concurrent add survives. A remove also leaves a tombstone, so that the object keeps a
sibling when concurrent removes empty the set.

Every update supersedes tombstones and expired siblings, and inherits the expiry of the live ones.
Its siblings have no request ID, because siblings that share one count as attempts of one write.

Source: Shapiro, Preguiça, Baquero and Zawirski, "A comprehensive study of Convergent and
Commutative Replicated Data Types", 2011.
"""

import math
import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from kvctl_node.causality.dvvset import (
    TOMBSTONE,
    Sibling,
    StoredObject,
    TypedTail,
    ValueType,
    make_tail,
)
from kvctl_node.causality.expiry import has_expired
from kvctl_node.errors import IntegerOverflowError, TooLargeError, WrongTypeError

INTEGER_MIN: Final = -(1 << 63)
INTEGER_MAX: Final = (1 << 63) - 1
ELEMENTS_MAX: Final = 4096
"""Maximum number of elements in a set. Every update replicates the whole set."""

RESTORED: Final = "#~"
"""The separator between the node and the request ID in the actor of a restored version."""

_INTEGER: Final = re.compile(rb"0|-?[1-9][0-9]{0,38}")


class Updated(NamedTuple):
    """The outcome of an update. The caller must commit `stored` before revealing it."""

    stored: StoredObject
    write: Sibling
    """The last sibling that the update created."""
    result: int
    """A counter's new total, or the number of elements that were added to or removed from a set."""


def parse_integer(value: bytes) -> int | None:
    """Return the integer that `value` spells in canonical decimal form, or None."""
    return int(value) if _INTEGER.fullmatch(value) else None


def total_of(siblings: Iterable[Sibling]) -> int:
    """Return the sum of the counter subtotals among `siblings`.

    A restore that was repeated without seeing its first attempt counts only once. Each attempt has
    its own actors (see `backup_restore`), so it is recognized by its total.
    """
    by_restore: dict[str, int] = {"": 0}
    for item in siblings:
        if item.type is ValueType.COUNTER:
            tag = item.actor.partition(RESTORED)[2]
            by_restore[tag] = by_restore.get(tag, 0) + int(item.value or 0)
    return by_restore.pop("") + sum(set(by_restore.values()))


def elements_of(siblings: Iterable[Sibling]) -> set[bytes]:
    """Return the set elements among `siblings`."""
    return {item.value or b"" for item in siblings if item.type is ValueType.SET}


def split_by_expiry(siblings: Sequence[Sibling]) -> list[tuple[int | None, int, set[bytes]]]:
    """Return what a counter or a set loses at each of its expiry times, earliest first.

    Each item is (time, amount, elements). A time of None holds what never expires.
    """
    groups = []
    for time_ms in sorted({item.expires_ms for item in siblings}, key=lambda ms: ms or math.inf):
        later = [item for item in siblings if item.expires_ms != time_ms]
        amount = total_of(siblings) - total_of(later)
        elements = elements_of(siblings) - elements_of(later)
        if elements or siblings[0].type is ValueType.COUNTER:
            groups.append((time_ms, amount, elements))
        siblings = later
    return groups


def add_checked(total: int, by: int) -> int:
    """Return `total + by`. Raise `IntegerOverflowError` if that overflows 64 bits.

    Concurrent increments can merge to a total beyond the limits, which may then move back.
    """
    result = total + by
    if (by > 0 and result > INTEGER_MAX) or (by < 0 and result < INTEGER_MIN):
        raise IntegerOverflowError(f"adding {by} to {total} would overflow a signed 64-bit integer")
    return result


class Updater:
    """One update of an object, by one actor at one instant."""

    def __init__(
        self, stored: StoredObject, actor: str, now_ms: int, expires_ms: int | None
    ) -> None:
        """Prepare the update. `expires_ms` applies only if the update creates the key."""
        self._stored, self._actor, self._now_ms = stored, actor, now_ms
        self._live = [
            sibling
            for sibling in stored.siblings
            if sibling.value is not TOMBSTONE and not has_expired(sibling, now_ms)
        ]
        if self._live:
            times_ms = [sibling.expires_ms or 0 for sibling in self._live]
            expires_ms = max(times_ms) if all(times_ms) else None
        self._expires_ms = expires_ms

    def increment(self, by: int) -> Updated:
        """Add `by` to a counter. Raise `InvalidRequestError` for another type or an overflow."""
        self._require(ValueType.COUNTER)
        total = add_checked(total_of(self._live), by)
        others = [sibling for sibling in self._live if sibling.actor != self._actor]
        subtotal = total - total_of(others)
        return self._finish(others, ValueType.COUNTER, [b"%d" % subtotal], total)

    def add(self, elements: Sequence[bytes], *, bytes_max: int) -> Updated:
        """Add elements to a set. Raise `InvalidRequestError` for another type or a full set."""
        self._require(ValueType.SET)
        added, before = dict.fromkeys(elements), elements_of(self._live)
        after = before.union(added)
        if len(after) > len(before):
            check_set_size(after, bytes_max)
        kept = [sibling for sibling in self._live if sibling.value not in added]
        return self._finish(kept, ValueType.SET, list(added), len(after) - len(before))

    def remove(self, elements: Sequence[bytes]) -> Updated:
        """Remove elements from a set. Raise `WrongTypeError` for another type."""
        self._require(ValueType.SET)
        removed = elements_of(self._live).intersection(elements)
        kept = [sibling for sibling in self._live if sibling.value not in removed]
        return self._finish(kept, ValueType.SET, [TOMBSTONE], len(removed))

    def _require(self, wanted: ValueType) -> None:
        found = {sibling.type for sibling in self._live}
        if found - {wanted}:
            held = " and ".join(f"a {kind.label}" for kind in sorted(found))
            raise WrongTypeError(
                f"the key holds {held}, not {'only ' if wanted in found else ''}a {wanted.label}",
                hint="use another key, or delete this one first",
            )

    def _finish(
        self, kept: list[Sibling], kind: ValueType, values: Sequence[bytes | None], result: int
    ) -> Updated:
        """Return the object that holds `kept`, and a new sibling for each of `values`."""
        actor, context = self._actor, self._stored.context
        tail = TypedTail(kind, make_tail(0, self._expires_ms))
        created = []
        for counter, value in enumerate(values, 1 + context.highest_counter(actor)):
            context = context.with_dot(actor, counter, self._now_ms)
            created.append(Sibling(actor, counter, value, tail=0 if value is TOMBSTONE else tail))
        siblings = sorted([*kept, *created], key=lambda item: (item.actor, item.counter))
        updated = StoredObject(context, tuple(siblings), self._stored.overtaken)
        return Updated(updated, created[-1], result)


def check_set_size(elements: set[bytes], bytes_max: int) -> None:
    """Raise `TooLargeError` if a set has too many elements, or their total size is too large."""
    hint = "remove some elements, or split the set across several keys"
    if len(elements) > ELEMENTS_MAX:
        message = f"the set would have {len(elements)} elements (the limit is {ELEMENTS_MAX})"
        raise TooLargeError(message, hint)
    size_bytes = sum(map(len, elements))
    if size_bytes > bytes_max:
        message = f"the set's elements would total {size_bytes} bytes (the limit is {bytes_max})"
        raise TooLargeError(message, hint)
