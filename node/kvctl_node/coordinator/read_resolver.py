"""Incremental merging of the records that a key's replicas return.

Both gets and puts use a `ReadResolver`. Usually all replicas match the coordinator, so the resolver
is created only at the first mismatch. A get responds with the merged object and runs read repair on
stale replicas, while an overwrite must supersede the merged versions.

A response does not count toward R if it comes from a replica with a corrupt or unverified record,
or from a fallback without the key. Any versions that it contains are still merged.
"""

from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    decode_object,
    encode_object,
    merge_objects,
    supersedes,
)
from kvctl_node.causality.idempotency import (
    EMPTY_IDEMPOTENCY_LOG,
    IdempotencyLog,
    decode_idempotency_log,
)
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.ports import Record
from kvctl_node.protocol.peer_messages import ReplicaState

# Use plain integers, because accessing an enum member costs as much as a small function call.
_DIFFERENT, _ABSENT = int(ReplicaState.DIFFERENT), int(ReplicaState.ABSENT)
_WITH_CONTENT = (_DIFFERENT, int(ReplicaState.UNPROVEN))
_AUTHORITATIVE = (_DIFFERENT, _ABSENT)


class ReadResolver:
    """The merge of the replicas' responses for one key, and the record that each replica holds."""

    def __init__(self, quorum: Quorum, local: Record | None, *, recent_max: int) -> None:
        """Start the merge from the local record, `local`.

        Every node whose acknowledgment is already in `quorum` must hold that same record.
        """
        self.quorum = quorum
        content = b"" if local is None else local.content
        self.contents: dict[str, bytes] = dict.fromkeys(quorum.acked, content)
        """The encoded object that each node holds, or b"" if it has none."""
        self.inconclusive: list[str] = []
        """The nodes that could neither return a record nor confirm its absence."""
        self.merged: StoredObject = EMPTY_OBJECT if local is None else decode_object(content)
        """The merge of all objects received so far."""
        self.idempotency_log: IdempotencyLog = (
            EMPTY_IDEMPOTENCY_LOG if local is None else decode_idempotency_log(local.recent)
        )
        """The union of the replicas' idempotency logs."""
        self.has_mismatch = False
        """Whether any response differed from the local record or was not authoritative."""
        self._recent_max = recent_max

    def add(self, node: str, state: int, content: bytes, recent: bytes) -> None:
        """Merge a differing or non-authoritative response. Raises `ProtocolError` if malformed."""
        self.has_mismatch = True
        if state in _WITH_CONTENT:
            self._merge(content, recent)
        if state in _WITH_CONTENT or state == _ABSENT:
            self.contents[node] = content
        else:
            self.inconclusive.append(node)
        if state in _AUTHORITATIVE:
            self.quorum.add_ack(node)
        else:
            self.quorum.add_inconclusive(node, has_record=bool(content))

    def _merge(self, content: bytes, recent: bytes) -> None:
        self.idempotency_log = self.idempotency_log.union(
            decode_idempotency_log(recent), entries_max=self._recent_max
        )
        self.merged = merge_objects(
            self.merged, decode_object(content), self.idempotency_log.applied
        )

    @property
    def content(self) -> bytes:
        """The encoded merged object, or b"" if no replica has the key."""
        return encode_object(self.merged) if self.merged.siblings else b""

    def has_enough_responses(self, *, sloppy: bool) -> bool:
        """Return whether a quorum has responded.

        With `sloppy`, it is also enough that every reachable node has responded.
        """
        return self.quorum.is_reached or (sloppy and not self.quorum.is_pending)

    def has_versions_beyond(self, stored: StoredObject) -> bool:
        """Return whether a replica has a version that `stored` neither holds nor supersedes."""
        return any(not supersedes(stored.context, sibling) for sibling in self.merged.siblings)
