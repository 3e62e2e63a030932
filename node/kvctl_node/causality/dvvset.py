"""The stored object: a causal context and the versions that are still alive (siblings).

What can happen to it:

* `put_version`: the coordinating replica mints a new dot for the value. Siblings that the given
  context covers go; the others stay beside the new one.
* `replace_version`: the write gets a second dot, which supersedes what has been learnt since.
* `merge_objects`: a version stays if both sides have it, or if one side has it and the other has
  never seen it. What one side has seen and no longer has, was superseded. Merging is commutative,
  associative and idempotent, so replicas converge in whatever order messages arrive.
* `end_with_their_requests`: a version goes if its request was applied under another dot, too, and
  has been superseded there.

Two clients put x and y at the same time, at two replicas:

    replica n1                         replica n2
    x is n1:1                          y is n2:1                        neither has seen the other
    x n1:1, y n2:1                     x n1:1, y n2:1                   merged: siblings
    c is n1:2, having seen both        c n1:2                           c supersedes x and y

Now both puts are overwrites, and each replica learns of the other's version before it answers. To
supersede it, the replica gives its own write a second dot. It must not widen the context around the
first dot: then each write would cover the other, and both values would vanish.

    replica n1                         replica n2
    x is n1:1                          y is n2:1
    x is n1:2, which replaces n1:1     y is n2:2, which replaces n2:1
      and overtakes n2:1                 and overtakes n1:1
    x n1:2, y n2:2                     x n1:2, y n2:2                   merged: no value is lost

Whoever has superseded the first dot of a write has superseded the write. Otherwise an n1:2 that
arrives late would undo a delete. *Overtaking* a dot is weaker: if that write has a second dot, the
second one counts. So the life of a write at one replica is:

    unknown ▶ alive as n1:1 ▶ overtaken as n1:1 ▶ alive as n1:2 (replaces n1:1) ▶ superseded

Every step is towards the right, and a merge takes the further one of two; so it is a join.

The encoding is canonical (sorted, deterministic): replicas with the same versions hold the same
bytes, and their 16-byte digests are equal.

**One request is one write**, under whatever dots it was applied. A client that gets no answer sends
its request again. If the second coordinator cannot reach the first, it has to mint a dot of its
own, and the write has two: n1:1, which n1 alone knows, and n2:1.

    n1  isolated      n1:1 "old" (request X)
    n2, n3            n2:1 "old" (request X) ── deleted by n2:2 ──▶ n2:2 tombstone
    n1  comes back    n1:1 is not covered by n2:2: without this rule "old" is alive again

So the record remembers which requests were applied under which dots (`recent_requests`), and a
merge closes over it: where one dot of a request was superseded, the others go with it. They become
*overtaken*: gone, but no evidence against further dots of the request. Only a dot that some put has
seen is that.

There is one exception. The attempts of an overwrite may have superseded different writes: each
superseded what its own replicas held. Two requests could then end each other,

    n1:  X, superseded by Y        n2:  Y, superseded by X (its second attempt)

and both values would vanish. A later attempt was made after the earlier ones, so when it is
superseded, they are, too. When an earlier attempt is superseded, a later one is only if it has
superseded nothing itself, or the very same (`basis`). Here the second attempt of X stays, and Y,
which it superseded, goes. Where the two attempts found different copies and the first is
superseded, the second is shown as a sibling: a false one perhaps, never a lost write. For the same
reason a dot that replaces another is never taken along: it has superseded what it was told of.

Why no write is lost: let every dot that is gone point to the one that superseded it or, if it went
with another attempt, to what superseded that. Each arrow leads to a dot that was minted later, so
they end at one that is alive.

Each rule only ever moves dots from alive to overtaken, on conditions that stay true once they are;
so closing is a closure operator, and merging with it is still a join.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

import mmh3
import msgspec

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext, Dot
from kvctl_node.causality.idempotency import Applied
from kvctl_node.errors import ProtocolError

TOMBSTONE: Final = None
"""The value of a version that deletes the key."""


class Sibling(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One live version: its dot, its value, and the request that wrote it."""

    actor: str
    counter: int
    value: bytes | None
    client: int = 0
    sequence: int = 0
    replaces: int = 0
    """Counter of the dot, of the same actor, under which the write was first known; 0: of none."""
    attempt: int = 0
    """Which of the client's attempts it was, from 0."""
    basis: int = 0
    """What it superseded, as `taken_along` compares it; 0: nothing."""

    @property
    def dot(self) -> Dot:
        """The name of the write."""
        return Dot(self.actor, self.counter)

    @property
    def request(self) -> tuple[int, int]:
        """(client, sequence): two siblings of one retried request show as one."""
        return self.client, self.sequence


class StoredObject(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """All that a replica knows of a key's versions. Siblings are sorted by dot."""

    context: CausalContext
    siblings: tuple[Sibling, ...] = ()
    overtaken: tuple[tuple[str, int], ...] = ()
    """Dots that the context covers and no sibling has, because a replacement overtook them or
    another dot of their request took them along. The next put that has seen them supersedes them
    for good. Sorted."""

    @property
    def deleted(self) -> bool:
        """True when every sibling is a tombstone: reads as "not found", with the context."""
        return all(sibling.value is TOMBSTONE for sibling in self.siblings)

    @property
    def versions(self) -> tuple[Sibling, ...]:
        """The siblings that people should see: () for a deleted key, and one for each write.

        A retried request may have been minted twice; more than one version is a conflict.
        """
        if len(self.siblings) == 1:  # nearly always
            return () if self.siblings[0].value is TOMBSTONE else self.siblings
        if self.deleted:
            return ()
        shown: list[Sibling] = []
        seen: set[tuple[int, int]] = set()
        for sibling in self.siblings:
            if sibling.client or sibling.sequence:
                if sibling.request in seen:
                    continue
                seen.add(sibling.request)
            shown.append(sibling)
        return tuple(shown)

    @property
    def versions_left(self) -> int:
        """What a writer is told: how many versions readers see now, 1 if they see a deletion."""
        return 1 if len(self.siblings) == 1 else max(1, len(self.versions))

    def check_invariants(self) -> None:
        """Assert canonical form and that the context covers every sibling."""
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
_NO_OBJECT = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""What decoding raises on bytes that are none."""


encode_object: Callable[[StoredObject], bytes] = _encoder.encode
"""The canonical bytes."""


def decode_object(content: bytes) -> StoredObject:
    """Inverse of `encode_object`; raises `ProtocolError` on anything that is not an object."""
    try:
        return _decoder.decode(content)
    except _NO_OBJECT as error:
        raise ProtocolError(f"cannot decode object: {error}") from error


def decode_objects(contents: Iterable[bytes]) -> list[StoredObject]:
    """`decode_object` for many."""
    try:
        return list(map(_decoder.decode, contents))
    except _NO_OBJECT as error:
        raise ProtocolError(f"cannot decode object: {error}") from error


encode_context: Callable[[CausalContext], bytes] = _encoder.encode
"""A context alone, as answers to puts carry it."""


def decode_context(data: bytes) -> CausalContext:
    """Inverse of `encode_context`; raises `ProtocolError`."""
    try:
        return _context_decoder.decode(data)
    except _NO_OBJECT as error:
        raise ProtocolError(f"cannot decode causal context: {error}") from error


_TOMBSTONE_BYTE: Final = msgspec.msgpack.encode(TOMBSTONE)[0]
"""A number: `in` takes eight times as long to look for `bytes`."""


def is_deleted(content: bytes) -> bool:
    """Whether nothing but tombstones is left in an encoded object.

    Nearly always the byte of a tombstone is not in it, and nothing is decoded.
    """
    return _TOMBSTONE_BYTE in content and decode_object(content).deleted


digest_of: Callable[[bytes], bytes] = mmh3.mmh3_x64_128_digest
"""The 16-byte hash of an object's bytes, by which replicas compare copies without sending them."""


def basis_of(seen: CausalContext) -> int:
    """32 bits that stand for what a put superseded; 0 for nothing."""
    if not seen.vector and not seen.detached:
        return 0
    return mmh3.hash(encode_context(seen), signed=False) or 1


def put_version(
    stored: StoredObject,
    value: bytes | None,
    *,
    actor: str,
    seen: CausalContext,
    stamp_ms: int,
    request: tuple[int, int] = (0, 0),
    attempt: int = 0,
) -> tuple[StoredObject, Sibling]:
    """Mint a new version that supersedes exactly what `seen` covers.

    Returns the new object and the version, which is one of its siblings. The caller makes it
    durable before anybody learns of it.
    """
    client, sequence = request
    basis = basis_of(seen)
    if seen is stored.context:  # the usual overwrite: nothing that is there stays
        counter = 1 + seen.highest_counter(actor)
        sibling = Sibling(actor, counter, value, client, sequence, 0, attempt, basis)
        context = seen.with_dot(actor, counter, stamp_ms)
        return StoredObject(context, (sibling,)), sibling
    counter = 1 + max(stored.context.highest_counter(actor), seen.highest_counter(actor))
    sibling = Sibling(actor, counter, value, client, sequence, 0, attempt, basis)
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
    """Give the sibling `dot`, which has no second name yet, one that supersedes `known` as well.

    Not where `known` has superseded the write itself (`has_ended`): the two would end each other.
    Returns the new object and the write under its new name, which is one of its siblings. The
    caller makes it durable before anybody learns of it.
    """
    write = next(one for one in stored.siblings if one.dot == dot)
    assert not write.replaces, "a write can be replaced only once"
    assert not has_ended(known, dot)
    overtaken = {(one.actor, one.counter) for one in known.siblings if not one.replaces}
    overtaken.update(known.overtaken)
    superseded = StoredObject(known.context, (), tuple(sorted(overtaken)))
    left = merge_objects(stored, superseded)
    counter = 1 + left.context.highest_counter(dot.actor)
    renamed = msgspec.structs.replace(
        write, counter=counter, replaces=dot.counter, basis=basis_of(left.context)
    )
    siblings = [one for one in left.siblings if one.dot != dot]
    siblings.append(renamed)
    siblings.sort(key=_by_dot)
    replaced = StoredObject(
        left.context.with_dot(dot.actor, counter, stamp_ms),
        tuple(siblings),
        tuple([one for one in left.overtaken if one != dot]),
    )
    return replaced, renamed


def merge_objects(
    left: StoredObject, right: StoredObject, requests: Sequence[Applied] = ()
) -> StoredObject:
    """The least object that has seen what both have seen.

    `requests`: under which dots requests were applied, as the records of both remember it.
    """
    if left == right:
        return left
    of_left = {(sibling.actor, sibling.counter) for sibling in left.siblings}
    of_right = {(sibling.actor, sibling.counter) for sibling in right.siblings}
    kept = [
        sibling
        for sibling in left.siblings
        if (sibling.actor, sibling.counter) in of_right or not _ended(right, of_right, sibling)
    ]
    kept.extend(
        sibling
        for sibling in right.siblings
        if (sibling.actor, sibling.counter) not in of_left and not _ended(left, of_left, sibling)
    )
    kept.sort(key=_by_dot)
    overtaken: tuple[tuple[str, int], ...] = ()
    if left.overtaken or right.overtaken:
        still = {dot for dot in left.overtaken if not _superseded(right, of_right, dot)}
        still.update(dot for dot in right.overtaken if not _superseded(left, of_left, dot))
        overtaken = tuple(sorted(still))
    merged = StoredObject(left.context.union(right.context), tuple(kept), overtaken)
    return end_with_their_requests(merged, requests) if requests else merged


def taken_along(
    siblings: Iterable[Sibling],
    requests: Iterable[Applied],
    superseded: Callable[[tuple[str, int]], bool],
) -> set[tuple[str, int]]:
    """The dots among `siblings` that another, superseded dot of their request takes along."""
    by_request: dict[tuple[int, int], list[Sibling]] = {}
    for one in siblings:
        if not one.replaces and (one.client or one.sequence):
            by_request.setdefault(one.request, []).append(one)
    gone: set[tuple[str, int]] = set()
    for _, client, sequence, actor, counter, attempt, basis in requests:
        for one in by_request.get((client, sequence), ()):
            is_tied = one.attempt < attempt or one.basis in (0, basis)
            if is_tied and superseded((actor, counter)):
                gone.add((one.actor, one.counter))
    return gone


def end_with_their_requests(stored: StoredObject, requests: Sequence[Applied]) -> StoredObject:
    """Without the siblings whose request has ended under another dot."""
    if len(stored.siblings) < 2:
        return stored  # what superseded the others is alive, and is this one
    names = {(one.actor, one.counter) for one in stored.siblings}
    names.update((one.actor, one.replaces) for one in stored.siblings)
    gone = taken_along(stored.siblings, requests, lambda dot: _superseded(stored, names, dot))
    kept = tuple([one for one in stored.siblings if (one.actor, one.counter) not in gone])
    if not gone or not kept:
        return stored  # whatever a peer may send: an object without versions is never made
    return StoredObject(stored.context, kept, tuple(sorted({*stored.overtaken, *gone})))


def has_ended(stored: StoredObject, dot: tuple[str, int]) -> bool:
    """Whether the object has seen the write known as `dot` superseded for good."""
    return _superseded(stored, {(one.actor, one.counter) for one in stored.siblings}, dot)


def supersedes(seen: CausalContext, sibling: Sibling) -> bool:
    """Whether whoever puts with this context has seen the write, under either of its names."""
    if seen.covers(sibling.actor, sibling.counter):
        return True
    return bool(sibling.replaces) and seen.covers(sibling.actor, sibling.replaces)


def _ended(stored: StoredObject, alive: set[tuple[str, int]], sibling: Sibling) -> bool:
    """Whether an object that does not hold the sibling has seen it superseded."""
    if stored.context.covers(sibling.actor, sibling.counter):
        return True
    first = sibling.replaces
    return bool(first) and _superseded(stored, alive, (sibling.actor, first))


def _superseded(stored: StoredObject, alive: set[tuple[str, int]], dot: tuple[str, int]) -> bool:
    """Whether the object has seen the dot's write end for good, and not merely be overtaken."""
    return stored.context.covers(*dot) and dot not in alive and dot not in stored.overtaken


def _by_dot(sibling: Sibling) -> tuple[str, int]:
    return sibling.actor, sibling.counter
