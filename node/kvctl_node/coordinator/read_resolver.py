"""What the replicas of a key say that they hold, merged as they answer.

A get and a put both learn it. Most often all hold what this node does, and then nothing of this is
needed. The first other answer begins a `ReadRound`: a get answers with its merge, and mends whoever
holds less; an overwrite has to supersede what is in it.

Answers that prove nothing do not count toward R: of a damaged copy, of a copy in doubt, and of a
stand-in that has none. What there is in them is merged all the same.
"""

from __future__ import annotations

from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    decode_object,
    encode_object,
    merge_objects,
    supersedes,
)
from kvctl_node.causality.idempotency import NO_REQUESTS, RecentRequests, decode_recent
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.ports import Record
from kvctl_node.protocol.peer_messages import ReplicaState

# Plain integers: reading a member of an enum costs as much as a small call.
_DIFFERENT, _ABSENT = int(ReplicaState.DIFFERENT), int(ReplicaState.ABSENT)
_WITH_CONTENT = (_DIFFERENT, int(ReplicaState.UNPROVEN))
_PROVING = (_DIFFERENT, _ABSENT)


class ReadRound:
    """The answers of a key's replicas."""

    def __init__(self, quorum: Quorum, local: Record | None, *, recent_max: int) -> None:
        """`quorum` counts the answers. Those that it has already hold what `local` is."""
        self.quorum = quorum
        content = b"" if local is None else local.content
        self.held: dict[str, bytes] = dict.fromkeys(quorum.acked, content)
        """Node → the content it holds, b"" for none."""
        self.unsure: list[str] = []
        """Nodes that could not say."""
        self.known: StoredObject = EMPTY_OBJECT if local is None else decode_object(content)
        """The merge of all copies."""
        self.recent: RecentRequests = NO_REQUESTS if local is None else decode_recent(local.recent)
        """The requests that any copy remembers."""
        self.differs = False
        """Whether any replica held something else than this node, or could not say."""
        self._recent_max = recent_max

    def add(self, node: str, state: int, content: bytes, recent: bytes) -> None:
        """A node holds something else, or cannot say. Raises `ProtocolError`."""
        self.differs = True
        if state in _WITH_CONTENT:
            self.recent = self.recent.union(decode_recent(recent), entries_max=self._recent_max)
            self.known = merge_objects(self.known, decode_object(content), self.recent.applied)
        if state in _WITH_CONTENT or state == _ABSENT:
            self.held[node] = content
        else:
            self.unsure.append(node)
        if state in _PROVING:
            self.quorum.add_ack(node)
        else:
            self.quorum.add_failure(node)

    @property
    def content(self) -> bytes:
        """The merge, encoded; b"" if nobody has a copy."""
        return encode_object(self.known) if self.known.siblings else b""

    def suffices(self, *, sloppy: bool) -> bool:
        """Whether enough have answered: a quorum, or with `sloppy` everybody who can."""
        return self.quorum.is_reached or (sloppy and not self.quorum.is_pending)

    def goes_beyond(self, stored: StoredObject) -> bool:
        """Whether some version is known that `stored` neither holds nor supersedes."""
        return any(not supersedes(stored.context, one) for one in self.known.siblings)
