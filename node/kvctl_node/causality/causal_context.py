"""Causal contexts: the exact set of writes that a client or replica has seen.

Every write is identified by a *dot* `(actor, counter)`. A context is a compact set of dots:

    vector    {n1: 4, n2: 1}   represents n1:1 n1:2 n1:3 n1:4 n2:1
    detached  {n1:7}           n1:7 without n1:5 and n1:6

A version vector alone cannot express "n1:7 but not n1:6". The context returned for a blind put
would then cover a sibling that the client never saw, and the client's next put would erase that
sibling.

Each entry carries the wall-clock timestamp of its dot, so that pruning can drop the oldest entries
first. The timestamp is set once, when the dot is created, so it is the same on every replica.

Invariants: entries are sorted, counters are at least 1, and a detached dot is neither covered by
nor adjacent to the vector (it would have been absorbed). `union` is commutative, associative and
idempotent.

**Display form.** Users see one entry per node: `[["n1", 4], ["n2", 1]]`. Internally, an actor is a
node name plus an epoch. A node starts a new epoch when it loses records (`n1#3`, then `n1#7`), so
that no dot is ever reused. *Folding* concatenates a node's epochs: each counter is offset by the
number of writes that the context knows from earlier epochs. A newer write therefore never displays
a smaller number, and the dots of an object remain distinct. Actors restored from a backup (see
`restore`) have no epoch and come first, ordered by name.
"""

from collections.abc import Collection
from functools import lru_cache
from typing import NamedTuple

import msgspec

Entry = tuple[str, int, int]
"""A context entry: (actor, counter, wall-clock timestamp in milliseconds)."""


class Dot(NamedTuple):
    """The unique ID of a write: the `counter`-th write that `actor` coordinated for the key."""

    actor: str
    counter: int


class CausalContext(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """An immutable set of dots, stored as a version vector plus detached dots."""

    vector: tuple[Entry, ...] = ()
    detached: tuple[Entry, ...] = ()

    def covers(self, actor: str, counter: int) -> bool:
        """Return whether this context contains the dot (`actor`, `counter`)."""
        for name, highest, _ in self.vector:
            if name == actor:
                if counter <= highest:
                    return True
                break
        if not self.detached:
            return False
        return any(name == actor and number == counter for name, number, _ in self.detached)

    def includes(self, other: CausalContext) -> bool:
        """Return whether this context contains every dot of `other`."""
        return not self.missing(other)

    def missing(self, other: CausalContext) -> list[Entry]:
        """Return the entries of `other` that have a dot which this context does not contain."""
        tops = {actor: counter for actor, counter, _ in self.vector}
        return [
            *(entry for entry in other.vector if entry[1] > tops.get(entry[0], 0)),
            *(entry for entry in other.detached if not self.covers(entry[0], entry[1])),
        ]

    def without(self, actors: Collection[str]) -> CausalContext:
        """Return a copy of this context without any dot of these actors."""
        return CausalContext(
            tuple([entry for entry in self.vector if entry[0] not in actors]),
            tuple([entry for entry in self.detached if entry[0] not in actors]),
        )

    def highest_counter(self, actor: str) -> int:
        """Return the highest counter known for `actor`, or 0 if there is none."""
        highest = 0
        for name, counter, _ in self.vector:
            if name == actor:
                highest = counter
                break
        for name, counter, _ in self.detached:
            if name == actor and counter > highest:
                highest = counter
        return highest

    def with_dot(self, actor: str, counter: int, stamp_ms: int) -> CausalContext:
        """Return a copy of this context with one dot added."""
        if not self.vector and not self.detached:
            entry = ((actor, counter, stamp_ms),)
            return CausalContext(entry) if counter == 1 else CausalContext((), entry)
        if not self.detached:
            # Fast path: the dot directly follows a known actor's entry, so no sort is needed.
            for index, (name, highest, _) in enumerate(self.vector):
                if name == actor and counter == highest + 1:
                    entry = ((actor, counter, stamp_ms),)
                    return CausalContext(self.vector[:index] + entry + self.vector[index + 1 :])
        return self.union(CausalContext((), ((actor, counter, stamp_ms),)))

    def union(self, other: CausalContext) -> CausalContext:
        """Return the context that contains the dots of both contexts."""
        if self == other:
            return self
        tops: dict[str, tuple[int, int]] = {}
        for actor, counter, stamp_ms in (*self.vector, *other.vector):
            top = (counter, stamp_ms)
            if top > tops.get(actor, (0, 0)):
                tops[actor] = top
        detached: list[Entry] = []
        for actor, counter, stamp_ms in sorted({*self.detached, *other.detached}):
            top_counter, top_stamp_ms = tops.get(actor, (0, 0))
            if counter == top_counter + 1 or (counter == top_counter and stamp_ms > top_stamp_ms):
                tops[actor] = (counter, stamp_ms)
            elif counter > top_counter:
                if detached and detached[-1][:2] == (actor, counter):
                    detached.pop()  # Same dot with an older timestamp, which sorted first.
                detached.append((actor, counter, stamp_ms))
        return CausalContext(
            tuple([(actor, *tops[actor]) for actor in sorted(tops)]), tuple(detached)
        )

    def check_invariants(self) -> None:
        """Assert that the context is in canonical form. Used by tests and the simulation."""
        actors = [entry[0] for entry in self.vector]
        assert actors == sorted(set(actors))
        assert all(counter >= 1 for _, counter, _ in self.vector)
        dots = [entry[:2] for entry in self.detached]
        assert dots == sorted(set(dots))
        tops = {actor: counter for actor, counter, _ in self.vector}
        assert all(counter > tops.get(actor, 0) + 1 for actor, counter in dots)


EMPTY_CONTEXT = CausalContext()


# ------------------------------------------------------------ display form


@lru_cache(maxsize=64)
def actor_name(node: str, epoch: int) -> str:
    """Return the actor under which `node` creates dots during `epoch`."""
    return f"{node}#{epoch}"


def split_actor(actor: str) -> tuple[str, int]:
    """Split an actor into (node, epoch). The epoch is 0 if the actor has none."""
    node, _, epoch = actor.partition("#")
    return node, int(epoch) if epoch.isdecimal() and len(epoch) <= 20 else 0


def fold_version(context: CausalContext) -> list[tuple[str, int]]:
    """Return the context's display form: (node, count) pairs sorted by node."""
    totals: dict[str, int] = {}
    for actor, highest in highest_by_actor(context).items():
        node, _ = split_actor(actor)
        totals[node] = totals.get(node, 0) + highest
    return sorted(totals.items())


def fold_gaps(context: CausalContext) -> list[tuple[str, int, int]]:
    """Return the writes that `fold_version` counts but the context does not contain.

    Each gap is a (node, first, last) tuple. For example, if a node's third write is a blind put,
    its context contains neither the first write nor the second.
    """
    gaps = []
    for actor in sorted({name for name, _, _ in context.detached}):
        node, offset = fold_dot(Dot(actor, 0), context)
        known = max((highest for name, highest, _ in context.vector if name == actor), default=0)
        for number in sorted(count for name, count, _ in context.detached if name == actor):
            if number > known + 1:
                gaps.append((node, offset + known + 1, offset + number - 1))
            known = number
    return gaps


def fold_dot(dot: Dot, context: CausalContext) -> tuple[str, int]:
    """Return a dot's display form, consistent with `fold_version` and used by `--pick n1:3`."""
    node, epoch = split_actor(dot.actor)
    earlier = 0
    for actor, highest in highest_by_actor(context).items():
        other_node, other_epoch = split_actor(actor)
        if other_node == node and (other_epoch, actor) < (epoch, dot.actor):
            earlier += highest
    return node, earlier + dot.counter


def highest_by_actor(context: CausalContext) -> dict[str, int]:
    """Return each actor's highest counter, from which the display form can be unfolded."""
    # An actor's last entry is its highest, because detached dots are sorted and exceed the vector.
    return {actor: counter for actor, counter, _ in (*context.vector, *context.detached)}
