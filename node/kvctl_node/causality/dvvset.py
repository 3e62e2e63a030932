"""The stored object: a causal context and its live versions (siblings).

**Differences from DVVSet.** The design is based on the dotted version vector set, but it is not the
published data structure:

* DVVSet keeps a counter and a list of values per actor, and infers each value's dot from its
  position in the list. Here every sibling carries its dot, and the context is stored separately.
* A DVVSet context is a plain version vector. Here a context can also contain detached dots, so a
  put can supersede n1:2 without superseding n1:1 (see `causal_context`).
* In DVVSet a write has exactly one dot. Here an overwrite can receive a *replacement* dot, and a
  retried request can be applied under several dots. Both still count as one write.
* In DVVSet a known dot is either live or superseded. Here it can also be *overtaken*.
* An actor is a node name plus an epoch, and old vector entries are pruned (see `pruning`).

**Operations**

* `put_version`: the coordinating replica creates a dot for the new value. Siblings that the given
  context covers are removed, and the others remain.
* `replace_version`: a write receives a replacement dot, which supersedes versions that the
  coordinator has discovered since the put.
* `merge_objects`: a version survives if both sides have it, or if one side has it and the other has
  never seen it. A version that one side has seen but does not hold was superseded. Merging is
  commutative, associative and idempotent, so replicas converge regardless of message order.
* `drop_superseded_attempts`: a version is removed if its request was also applied under another dot
  that has been superseded.

Suppose that two clients concurrently put x and y at different replicas:

    replica n1                         replica n2
    x is n1:1                          y is n2:1                        neither has seen the other
    x n1:1, y n2:1                     x n1:1, y n2:1                   merged: siblings
    c is n1:2, having seen both        c n1:2                           c supersedes x and y

**Replacement dots.** Now suppose that both puts are overwrites, and that each replica learns of the
other's version before it responds. To supersede that version, the replica gives its own write a
second dot. It must not widen the context of the first dot instead, because each write would then
cover the other and both values would be lost.

    replica n1                         replica n2
    x is n1:1                          y is n2:1
    x is n1:2, which replaces n1:1     y is n2:2, which replaces n2:1
      and overtakes n2:1                 and overtakes n1:1
    x n1:2, y n2:2                     x n1:2, y n2:2                   merged: no value is lost

A put that supersedes the first dot of a write supersedes the write under both dots. Otherwise, a
late n1:2 would undo a delete. *Overtaking* a dot is weaker: if the overtaken write has a
replacement dot, the replacement survives. At each replica, a write moves through these states:

    unknown ▶ live as n1:1 ▶ overtaken as n1:1 ▶ live as n1:2 (replaces n1:1) ▶ superseded

Transitions only go to the right, and a merge picks the rightmost of two states, so merging is a
join.

**One request is one write**, however many dots it has. A client that gets no response retries its
request. If the second coordinator cannot reach the first, it must create its own dot. The write
then has two dots: n1:1, known only to n1, and n2:1.

    n1  isolated      n1:1 "old" (request X)
    n2, n3            n2:1 "old" (request X) ── deleted by n2:2 ──▶ n2:2 tombstone
    n1  comes back    n2:2 does not cover n1:1, so "old" would be resurrected

To prevent this, each record tracks which requests were applied under which dots (see
`idempotency`). When one dot of a request has been superseded, a merge also removes the request's
other dots. Those dots become *overtaken*: they are not live, but they do not cause further dots of
the request to be removed. Only a dot that a put has actually seen does that.

There is one exception. Each attempt of an overwrite supersedes what its own replicas held, so two
attempts may supersede different writes. Two requests could then eliminate each other, and both
values would be lost:

    n1:  X, superseded by Y        n2:  Y, superseded by X (its second attempt)

Superseding a later attempt always removes the earlier attempts, since they happened before it.
Superseding an earlier attempt removes a later one only if the later one superseded nothing, or
exactly the same versions (`basis`). In the example, the second attempt of X survives and Y is
removed. If two attempts saw different versions and the first is superseded, the second remains as a
sibling. It may be a false sibling, but no write is lost. For the same reason, this rule never
removes a replacement dot, which has superseded the versions reported to its coordinator.

**Why no write is lost.** Let every removed dot point to the dot that superseded it or, if it was
removed along with another attempt, to the dot that superseded that attempt. Each pointer leads to a
dot that was created later, so every chain ends at a live dot.

These rules only move dots from live to overtaken, under conditions that remain true once they hold.
Applying them is therefore a closure operator, and the merge remains a join.

The encoding is canonical (sorted and deterministic), so replicas with the same versions hold the
same bytes and have the same 16-byte digest.
"""

from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from typing import TYPE_CHECKING, Final

import mmh3
import msgspec

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext, Dot
from kvctl_node.errors import ProtocolError

if TYPE_CHECKING:
    from kvctl_node.causality.idempotency import IdempotencyRecord

TOMBSTONE: Final = None
"""The value of a version that deletes the key."""


EXPIRY_TAG: Final = 0xC1
"""A byte that is rare in encoded objects, because neither msgpack nor UTF-8 uses it."""


class ExpiringBasis(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=EXPIRY_TAG):
    """A basis combined with an expiry, stored as the last field of a version that expires.

    Versions that do not expire store a plain integer basis there, and so keep their format 6
    encoding and digest. A format 6 reader expects that integer and rejects an expiring object. It
    would ignore an extra field, and keep the value forever.
    """

    basis: int
    expires_ms: int


class ValueType(IntEnum):
    """The data type of a version. Versions of a type other than `VALUE` are combined by reads."""

    VALUE = 0
    COUNTER = 1
    SET = 2

    @property
    def label(self) -> str:
        """The type's name in messages."""
        return "plain value" if self is ValueType.VALUE else self.name.lower()


class TypedTail(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=1):
    """The last field of a counter's or set's version (see `crdt`), which wraps the usual one.

    A format 7 reader rejects such an object, instead of mistaking a subtotal for the value.
    """

    kind: ValueType
    tail: int | ExpiringBasis


class Sibling(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A live version of a key: its dot, its value, and the request that wrote it."""

    actor: str
    counter: int
    value: bytes | None
    client: int = 0
    sequence: int = 0
    replaces: int = 0
    """Counter of the same actor's dot that this dot replaces, or 0 if this is the first dot."""
    attempt: int = 0
    """The client's attempt number, starting at 0."""
    tail: int | ExpiringBasis | TypedTail = 0
    """The basis, together with the expiry (see `make_tail`) and the type, if there are any."""

    @property
    def type(self) -> ValueType:
        """The data type that this version belongs to."""
        tail = self.tail
        return tail.kind if isinstance(tail, TypedTail) else ValueType.VALUE

    @property
    def basis(self) -> int:
        """A hash of the context that the write superseded, or 0 if that context was empty.

        See `compute_basis`.
        """
        tail = self.tail
        if isinstance(tail, int):
            return tail
        return tail.basis if isinstance(tail, ExpiringBasis) else 0

    @property
    def expires_ms(self) -> int | None:
        """The Unix time in milliseconds at which the version expires, or None if it never does."""
        tail = self.tail
        if isinstance(tail, TypedTail):
            tail = tail.tail
        return None if isinstance(tail, int) else tail.expires_ms

    @property
    def dot(self) -> Dot:
        """The dot that identifies this version."""
        return Dot(self.actor, self.counter)

    @property
    def request(self) -> tuple[int, int]:
        """The request ID, (client, sequence). Siblings with the same ID are shown as one."""
        return self.client, self.sequence


class StoredObject(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A key's causal context and siblings, as stored by a replica. Siblings are sorted by dot."""

    context: CausalContext
    siblings: tuple[Sibling, ...] = ()
    overtaken: tuple[tuple[str, int], ...] = ()
    """Sorted dots that are no longer live but have not been permanently superseded.

    Each was either overtaken by a replacement dot or removed along with another attempt of its
    request. The next put whose context covers such a dot supersedes it permanently.
    """

    @property
    def deleted(self) -> bool:
        """Whether every sibling is a tombstone. A read then returns "not found" and the context."""
        return all(sibling.value is TOMBSTONE for sibling in self.siblings)

    @property
    def versions(self) -> tuple[Sibling, ...]:
        """The client-visible siblings: one per request, or none if the key is deleted.

        A retried request may have been stored under two dots. A counter or set is represented by
        its first sibling, and wins over a concurrent delete. More than one version indicates a
        conflict.
        """
        if len(self.siblings) == 1:  # This is by far the most common case.
            return () if self.siblings[0].value is TOMBSTONE else self.siblings
        if self.deleted:
            return ()
        visible: list[Sibling] = []
        seen: set[tuple[int, int]] = set()
        types: set[ValueType] = set()
        for sibling in self.siblings:
            if isinstance(sibling.tail, TypedTail):
                if sibling.tail.kind in types:
                    continue
                types.add(sibling.tail.kind)
            elif sibling.client or sibling.sequence:
                if sibling.request in seen:
                    continue
                seen.add(sibling.request)
            visible.append(sibling)
        if types:
            return tuple([sibling for sibling in visible if sibling.value is not TOMBSTONE])
        return tuple(visible)

    def check_invariants(self) -> None:
        """Assert that the object is in canonical form and that its context covers every sibling."""
        self.context.check_invariants()
        dots = [sibling.dot for sibling in self.siblings]
        assert dots == sorted(set(dots))
        assert all(self.context.covers(actor, counter) for actor, counter in dots)
        assert self.siblings, "a stored object must have at least one version"
        assert list(self.overtaken) == sorted(set(self.overtaken))
        assert all(self.context.covers(*dot) and dot not in dots for dot in self.overtaken)
        for sibling in self.siblings:
            assert sibling.replaces < sibling.counter
            assert (sibling.actor, sibling.replaces) not in dots, (
                "a write must be live under only one dot"
            )


EMPTY_OBJECT = StoredObject(EMPTY_CONTEXT)

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(StoredObject)
_context_decoder = msgspec.msgpack.Decoder(CausalContext)
_DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""The exceptions that msgspec raises for malformed input."""


encode_object: Callable[[StoredObject], bytes] = _encoder.encode
"""Return the canonical encoding of an object."""


def decode_object(content: bytes) -> StoredObject:
    """Decode the output of `encode_object`. Raises `ProtocolError` if it is malformed."""
    try:
        return _decoder.decode(content)
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"cannot decode object: {error}") from error


def decode_objects(contents: Iterable[bytes]) -> list[StoredObject]:
    """Decode several objects. Raises `ProtocolError` if any is malformed."""
    try:
        return list(map(_decoder.decode, contents))
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"cannot decode object: {error}") from error


encode_context: Callable[[CausalContext], bytes] = _encoder.encode
"""Encode a causal context on its own, as used in put responses."""


def decode_context(data: bytes) -> CausalContext:
    """Decode the output of `encode_context`. Raises `ProtocolError` if it is malformed."""
    try:
        return _context_decoder.decode(data)
    except _DECODE_ERRORS as error:
        raise ProtocolError(f"cannot decode causal context: {error}") from error


_TOMBSTONE_BYTE: Final = msgspec.msgpack.encode(TOMBSTONE)[0]
"""The encoded tombstone as an integer, which `in` finds faster than `bytes`."""


def is_deleted(content: bytes) -> bool:
    """Return whether an encoded object contains only tombstones.

    Most objects do not contain the tombstone byte at all, and are not decoded.
    """
    return _TOMBSTONE_BYTE in content and decode_object(content).deleted


compute_digest: Callable[[bytes], bytes] = mmh3.mmh3_x64_128_digest
"""Return the 16-byte hash of an encoded object, which replicas compare instead of the object."""


def compute_basis(seen: CausalContext) -> int:
    """Return the basis of a put: a nonzero 32-bit hash of the context that the put superseded.

    The basis is 0 if that context is empty.
    """
    if not seen.vector and not seen.detached:
        return 0
    return mmh3.hash(encode_context(seen), signed=False) or 1


def make_tail(basis: int, expires_ms: int | None) -> int | ExpiringBasis:
    """Return the `Sibling.tail` for a basis and an optional expiry."""
    return basis if expires_ms is None else ExpiringBasis(basis, expires_ms)


def put_version(
    stored: StoredObject,
    value: bytes | None,
    *,
    actor: str,
    seen: CausalContext,
    stamp_ms: int,
    request: tuple[int, int] = (0, 0),
    attempt: int = 0,
    expires_ms: int | None = None,
) -> tuple[StoredObject, Sibling]:
    """Add a new version that supersedes exactly the versions that `seen` covers.

    Returns the new object and the new sibling. The caller must commit the object before revealing
    it, and must retire `actor` if that commit may have been lost.
    """
    client, sequence = request
    basis = compute_basis(seen)
    tail = basis if expires_ms is None else ExpiringBasis(basis, expires_ms)
    if seen is stored.context:  # A typical overwrite: no existing sibling survives.
        counter = 1 + seen.highest_counter(actor)
        sibling = Sibling(actor, counter, value, client, sequence, 0, attempt, tail)
        context = seen.with_dot(actor, counter, stamp_ms)
        return StoredObject(context, (sibling,)), sibling
    counter = 1 + max(stored.context.highest_counter(actor), seen.highest_counter(actor))
    sibling = Sibling(actor, counter, value, client, sequence, 0, attempt, tail)
    context = stored.context if stored.context == seen else stored.context.union(seen)
    kept = [other for other in stored.siblings if not supersedes(seen, other)]
    if kept:
        kept.append(sibling)
        kept.sort(key=_by_dot)
        siblings = tuple(kept)
    else:
        siblings = (sibling,)
    overtaken = stored.overtaken
    if overtaken:
        overtaken = tuple([dot for dot in overtaken if not seen.covers(*dot)])
    return StoredObject(context.with_dot(actor, counter, stamp_ms), siblings, overtaken), sibling


def replace_version(
    stored: StoredObject, dot: Dot, known: StoredObject, *, stamp_ms: int
) -> tuple[StoredObject, Sibling]:
    """Give the sibling at `dot` a replacement dot that also supersedes the versions in `known`.

    The sibling must not be a replacement already. `known` must not have superseded the write (see
    `is_superseded`), or the two would eliminate each other.

    Returns the new object and the sibling with its replacement dot. The caller has the same duties
    as that of `put_version`.
    """
    write = next(other for other in stored.siblings if other.dot == dot)
    assert not write.replaces, "a write can be replaced only once"
    assert not is_superseded(known, dot)
    overtaken = {(other.actor, other.counter) for other in known.siblings if not other.replaces}
    overtaken.update(known.overtaken)
    superseded = StoredObject(known.context, (), tuple(sorted(overtaken)))
    merged = merge_objects(stored, superseded)
    counter = 1 + merged.context.highest_counter(dot.actor)
    tail = make_tail(compute_basis(merged.context), write.expires_ms)
    replacement = msgspec.structs.replace(write, counter=counter, replaces=dot.counter, tail=tail)
    siblings = [other for other in merged.siblings if other.dot != dot]
    siblings.append(replacement)
    siblings.sort(key=_by_dot)
    replaced = StoredObject(
        merged.context.with_dot(dot.actor, counter, stamp_ms),
        tuple(siblings),
        tuple([other for other in merged.overtaken if other != dot]),
    )
    return replaced, replacement


def merge_objects(
    left: StoredObject, right: StoredObject, requests: Sequence[IdempotencyRecord] = ()
) -> StoredObject:
    """Return the join (least upper bound) of two objects.

    `requests` holds the idempotency records of both sides, which map requests to their dots.
    """
    if left == right:
        return left
    left_dots = {(sibling.actor, sibling.counter) for sibling in left.siblings}
    right_dots = {(sibling.actor, sibling.counter) for sibling in right.siblings}
    kept = [
        sibling
        for sibling in left.siblings
        if (sibling.actor, sibling.counter) in right_dots
        or not _is_obsolete(right, right_dots, sibling)
    ]
    kept.extend(
        sibling
        for sibling in right.siblings
        if (sibling.actor, sibling.counter) not in left_dots
        and not _is_obsolete(left, left_dots, sibling)
    )
    kept.sort(key=_by_dot)
    overtaken: tuple[tuple[str, int], ...] = ()
    if left.overtaken or right.overtaken:
        still_overtaken = {
            dot for dot in left.overtaken if not _is_dot_superseded(right, right_dots, dot)
        }
        still_overtaken.update(
            dot for dot in right.overtaken if not _is_dot_superseded(left, left_dots, dot)
        )
        overtaken = tuple(sorted(still_overtaken))
    merged = StoredObject(left.context.union(right.context), tuple(kept), overtaken)
    return drop_superseded_attempts(merged, requests) if requests else merged


def find_superseded_attempts(
    siblings: Iterable[Sibling],
    requests: Iterable[IdempotencyRecord],
    superseded: Callable[[tuple[str, int]], bool],
) -> set[tuple[str, int]]:
    """Return the dots of the siblings that must be removed along with a superseded attempt.

    A sibling is removed if its request was also applied under another dot that has been superseded.
    """
    by_request: dict[tuple[int, int], list[Sibling]] = {}
    for sibling in siblings:
        if not sibling.replaces and (sibling.client or sibling.sequence):
            by_request.setdefault(sibling.request, []).append(sibling)
    removed: set[tuple[str, int]] = set()
    for record in requests:
        for sibling in by_request.get((record.client, record.sequence), ()):
            is_tied = sibling.attempt < record.attempt or sibling.basis in (0, record.basis)
            if is_tied and superseded((record.actor, record.counter)):
                removed.add((sibling.actor, sibling.counter))
    return removed


def find_linked_requests(
    stored: StoredObject, requests: Iterable[IdempotencyRecord]
) -> set[tuple[int, int]]:
    """Return the live requests that a put could still supersede under another dot."""
    live = {sibling.request: sibling.dot for sibling in stored.siblings}
    remaining = {*stored.overtaken, *(sibling.dot for sibling in stored.siblings)}
    return {
        record.request
        for record in requests
        if record.request in live and record.dot in remaining and record.dot != live[record.request]
    }


def drop_superseded_attempts(
    stored: StoredObject, requests: Sequence[IdempotencyRecord]
) -> StoredObject:
    """Return `stored` without the siblings whose request was superseded under another dot.

    `requests` must come from the records that were merged into `stored`. A dot in them that the
    context lacks has then been pruned, which happens only after it was superseded.
    """
    if len(stored.siblings) < 2:
        return stored  # A lone sibling is the write that superseded the others.
    live_dots = {(sibling.actor, sibling.counter) for sibling in stored.siblings}
    live_dots.update((sibling.actor, sibling.replaces) for sibling in stored.siblings)
    removed = find_superseded_attempts(
        stored.siblings, requests, lambda dot: dot not in live_dots and dot not in stored.overtaken
    )
    kept = tuple(
        [sibling for sibling in stored.siblings if (sibling.actor, sibling.counter) not in removed]
    )
    if not removed or not kept:
        return stored  # Never produce an object without versions, whatever a peer sends.
    return StoredObject(stored.context, kept, tuple(sorted({*stored.overtaken, *removed})))


def is_superseded(stored: StoredObject, dot: tuple[str, int]) -> bool:
    """Return whether `stored` shows that the write at `dot` is permanently superseded."""
    return _is_dot_superseded(
        stored, {(sibling.actor, sibling.counter) for sibling in stored.siblings}, dot
    )


def supersedes(seen: CausalContext, sibling: Sibling) -> bool:
    """Return whether `seen` covers the sibling under either its original or its replacement dot."""
    if seen.covers(sibling.actor, sibling.counter):
        return True
    return bool(sibling.replaces) and seen.covers(sibling.actor, sibling.replaces)


def _is_obsolete(stored: StoredObject, alive: set[tuple[str, int]], sibling: Sibling) -> bool:
    """Return whether `stored`, which does not hold `sibling`, shows that it is obsolete."""
    if stored.context.covers(sibling.actor, sibling.counter):
        return True
    original_counter = sibling.replaces
    return bool(original_counter) and _is_dot_superseded(
        stored, alive, (sibling.actor, original_counter)
    )


def _is_dot_superseded(
    stored: StoredObject, alive: set[tuple[str, int]], dot: tuple[str, int]
) -> bool:
    """Return whether `dot` is permanently superseded in `stored`, as opposed to overtaken."""
    return stored.context.covers(*dot) and dot not in alive and dot not in stored.overtaken


def _by_dot(sibling: Sibling) -> tuple[str, int]:
    return sibling.actor, sibling.counter
