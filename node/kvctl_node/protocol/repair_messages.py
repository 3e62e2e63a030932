"""What nodes say to each other to mend what replicas missed: hints going home, Merkle comparisons,
exchanges of keys, and the forgetting of tombstones.

`peer_messages` has the rules for all messages.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated

import msgspec

SentCopy = tuple[bytes, bytes, bytes]
"""(key, content, recent requests), as repair sends a copy."""


class HandoffPut(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=100):
    """You have missed this: merge the object into your copy, durably."""

    id: int
    key: bytes
    content: bytes
    recent: bytes
    deadline_ms: int
    target: str = ""
    """Whom it is for, if not for the receiver: so kvctl 0.2.0 hands on its hints when it leaves."""
    counted: bool = False
    """As in `Hint`, with `target`."""
    onward: tuple[str, ...] = ()
    """To whom else the receiver passes it, so that it crosses the link to a data center once."""
    origin: str = ""
    """Who keeps the hint, and is answered, if that is not the sender."""


class HandoffAck(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=101):
    """Stored: everything that the object of `HandoffPut` `id` held is now on this disk."""

    id: int


class HomeCopies(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=102):
    """Copies (key, digest, content, recent) that lie with the sender and belong to the receiver.

    Empty content: the receiver is only asked whether it has just this copy.
    """

    id: int
    copies: tuple[tuple[bytes, bytes, bytes, bytes], ...]
    deadline_ms: int


class HomeHeld(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=103):
    """Whether everything that each of the copies holds is now on this disk."""

    id: int
    held: tuple[bool, ...]


class MerkleState(IntEnum):
    """Whether a node can take part in a comparison."""

    READY = 0
    BUILDING = 1
    """Its tree is not complete yet: ask again in a moment."""
    REFUSED = 2
    """It takes no writes now (disk full), so it cannot be repaired."""


class MerkleQuery(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=85):
    """Which of these hashes differ from yours? (`kvctl_node.replication.anti_entropy.merkle_pair`
    has the levels.)"""

    id: int
    level: int
    parents: tuple[int, ...]
    hashes: bytes
    """Of all children of the parents, 16 bytes each, in order."""
    deadline_ms: int
    closing: bool = False
    """The comparison is over: what can you not vouch for, of all that we share?"""


class MerkleReply(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=86):
    """The numbers of the children that differ. `state` is a `MerkleState`."""

    id: int
    state: int
    differing: tuple[int, ...] = ()
    unproven: tuple[int, ...] = ()
    """To a closing question: shared partitions of which the replier may lack something itself."""
    reaped_through_ms: int = 0
    """To a closing question: the replier's, as in `ScreenAnswer`. The asker takes it over."""


class MerkleKeys(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=87):
    """My (key, digest) pairs in some leaves of a partition, from `start` up to `stop`.

    `stop` None: to the end of the partition. Partition -1: only these keys are meant, wherever they
    lie; then nothing else is reported.
    """

    id: int
    partition: int
    leaves: int
    """Bit i stands for leaf i."""
    start: bytes
    stop: bytes | None
    entries: tuple[tuple[bytes, bytes], ...]
    deadline_ms: int
    sparse: tuple[int, ...] = ()
    """So kvctl 0.2.0 asks: all I have in these partitions."""
    keys_max: Annotated[int, msgspec.Meta(ge=1, le=512)] = 512
    """Read no more for the answer."""
    with_copies: bool = False
    """Send along your copies of keys that I do not have, unless they are large."""


class MerkleKeysReply(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=88):
    """Keys that differ with the replier's digests (b"": no readable copy), before `next_key`."""

    id: int
    entries: tuple[tuple[bytes, bytes], ...]
    next_key: bytes | None
    """None: everything up to the `stop` asked for was compared."""
    unlisted: tuple[int, ...] = ()
    """Tells kvctl 0.2.0 which of the `sparse` partitions to ask for one by one: all of them."""
    copies: tuple[SentCopy, ...] = ()
    """Some of the replier's copies, of keys that the asker does not have."""


class RepairKeys(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=89):
    """Merge these (key, content, recent) copies, and send back what you have more.

    Empty content: the sender has no copy and asks for one.
    """

    id: int
    copies: tuple[SentCopy, ...]
    deadline_ms: int


class RepairKeysReply(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=90):
    """The replier's copies after the merge, where they are not what it was sent."""

    id: int
    state: int
    copies: tuple[SentCopy, ...] = ()
    deferred: tuple[bytes, ...] = ()
    """Keys whose copies did not fit: ask for them again."""
    changed: tuple[int, ...] = ()
    """Places in the request of the keys whose copy at the replier changed."""
    unproven: tuple[int, ...] = ()
    """Places of the keys of which the replier's copy, or having none, is not authoritative."""


class ScreenQuestion(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=95):
    """My disk is an old one: which of these copies (key, encoded context) are of keys that were
    forgotten since? With none: can you tell?"""

    id: int
    copies: tuple[tuple[bytes, bytes], ...]


class ScreenAnswer(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=96):
    """Whether each copy's key was forgotten; none if `can_tell` is false."""

    id: int
    can_tell: bool
    reaped_through_ms: int
    """No copy whose youngest write has a later stamp was ever forgotten here; 0: none at all."""
    forgotten: tuple[bool, ...] = ()
    shortened_through_ms: int = 0
    """No younger entry ever left a clock here; 0: none at all."""


class ReapQuestion(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=91):
    """May the tombstones (key, digest) be forgotten, as far as you are concerned?"""

    id: int
    keys: tuple[tuple[bytes, bytes], ...]
    deadline_ms: int


class ReapAnswer(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=92):
    """One answer per key: a primary holds just that tombstone, and nobody anything else."""

    id: int
    clear: tuple[bool, ...]


class ReapOrder(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=93):
    """Drop the copies that still have these digests: every member cleared them twice."""

    id: int
    keys: tuple[tuple[bytes, bytes], ...]
    deadline_ms: int


class ReapDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=94):
    """Whether each key's copy is gone now."""

    id: int
    dropped: tuple[bool, ...]


RepairQuestion = (
    HandoffPut | HomeCopies | MerkleQuery | MerkleKeys | RepairKeys | ReapQuestion | ReapOrder
)
"""None is acted on after its deadline. Nobody waits for the answer then, and a key whose copy it
brings may have been deleted and forgotten since."""
CoOwnerMessage = (
    RepairQuestion
    | HomeHeld
    | MerkleReply
    | MerkleKeysReply
    | RepairKeysReply
    | ReapAnswer
    | ReapDone
)
"""They mean something only between nodes that act by the same ring."""
RepairMessage = CoOwnerMessage | HandoffAck | ScreenQuestion | ScreenAnswer
