"""The stored object of a linearizable key: the highest Paxos proposal that a replica knows.

A proposal is an ordinary `StoredObject` with one sibling. Its dot is the reserved actor `ACTOR`
with the *ballot* as the counter, under a context of that single entry. `merge_objects` therefore
keeps the proposal with the highest ballot, and hints, anti-entropy and storage need no special
case.

The sibling's basis holds the *revision*: the ballot at which a client wrote the value. A recovery
round proposes the same write under a higher ballot and keeps its revision.

Clients never see ballots. They receive `client_view`, whose dot is the revision, so the causal
context of a read identifies the revision that it returned.
"""

from typing import Final

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.dvvset import Sibling, StoredObject, decode_object, make_tail

ACTOR: Final = "revision"
"""The reserved actor. Every other actor contains `#`, so no node can mint under this name."""


class Proposal(msgspec.Struct, frozen=True, gc=False):
    """A write under a ballot."""

    ballot: int
    revision: int
    value: bytes | None
    """The value, or None for a delete."""
    request: tuple[int, int]
    """The (client, sequence) ID of the write."""
    stamp_ms: int
    expires_ms: int | None = None

    def has_expired(self, now_ms: int) -> bool:
        """Return whether the value has expired at `now_ms`."""
        return self.expires_ms is not None and self.expires_ms <= now_ms

    def to_object(self) -> StoredObject:
        """Return the object that replicas store."""
        return self._with_counter(self.ballot)

    def client_view(self) -> StoredObject:
        """Return the object that clients receive."""
        return self._with_counter(self.revision)

    def _with_counter(self, counter: int) -> StoredObject:
        tail = make_tail(self.revision, self.expires_ms)
        sibling = Sibling(ACTOR, counter, self.value, *self.request, 0, 0, tail)
        return StoredObject(CausalContext(((ACTOR, counter, self.stamp_ms),)), (sibling,))


NO_PROPOSAL: Final = Proposal(0, 0, None, (0, 0), 0)
"""The state of a key that has no record."""


def is_proposal(stored: StoredObject) -> bool:
    """Return whether the object belongs to a linearizable key."""
    return len(stored.siblings) == 1 and stored.siblings[0].actor == ACTOR


def to_proposal(stored: StoredObject) -> Proposal:
    """Return the proposal in an object for which `is_proposal` is true."""
    sibling, (_, _, stamp_ms) = stored.siblings[0], stored.context.vector[0]
    return Proposal(
        sibling.counter, sibling.basis, sibling.value, sibling.request, stamp_ms, sibling.expires_ms
    )


def decode_proposal(content: bytes) -> Proposal:
    """Decode a linearizable key's object, which is b"" for a missing record."""
    return to_proposal(decode_object(content)) if content else NO_PROPOSAL


def revision_of(context: CausalContext) -> int:
    """Return the revision that a client's context identifies, or 0 if the key did not exist."""
    return context.highest_counter(ACTOR)
