"""The merge of the records that a scan has read, and the form in which a client gets them."""

from collections.abc import Sequence
from operator import attrgetter

from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    decode_object,
    drop_superseded_attempts,
    encode_object,
    make_tail,
    merge_objects,
)
from kvctl_node.causality.expiry import without_expired
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.causality.register import ACTOR as REGISTER_ACTOR
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.protocol.client_messages import ClientScan
from kvctl_node.protocol.peer_messages import ScanEntry

position_of = attrgetter("partition", "key")


def group_by_key(
    copies: Sequence[ScanEntry],
) -> tuple[list[ScanEntry], dict[bytes, list[ScanEntry]]]:
    """Return one entry per key in scan order, and all copies of the keys whose objects differ.

    A key determines its token range, so the key alone identifies a position. HOT PATH.
    """
    by_key = {copy.key: copy for copy in copies}
    divergent: dict[bytes, list[ScanEntry]] = {
        copy.key: [] for copy in copies if copy.content != by_key[copy.key].content
    }
    if divergent:
        for copy in copies:
            if copy.key in divergent:
                divergent[copy.key].append(copy)
    return sorted(by_key.values(), key=position_of), divergent


def merge_copies(copies: Sequence[ScanEntry]) -> bytes:
    """Return the encoded merge of a key's records."""
    merged, *others = map(decode_object, {copy.content for copy in copies})
    for other in others:
        merged = merge_objects(merged, other)
    logs = map(decode_idempotency_log, {copy.recent for copy in copies})
    requests = [request for log in logs for request in log.applied]
    return encode_object(drop_superseded_attempts(merged, requests))


def client_view(content: bytes, request: ClientScan, now_ms: int) -> bytes:
    """Return a merged object as the client receives it, or b"" if the scan omits it. HOT PATH.

    Most objects need no change, and are not encoded again.
    """
    visible = stored = decode_object(content)
    if not _is_plain_value(stored):
        visible = without_expired(stored, now_ms)
        if visible.deleted:
            return b""
        if is_proposal(visible):
            visible = to_proposal(visible).client_view()
    if request.conflicts_only and len(visible.versions) < 2:
        return b""
    if request.keys_only:
        visible = _without_values(visible)
    return content if visible is stored else encode_object(visible)


def _is_plain_value(stored: StoredObject) -> bool:
    """Return whether an object is a single value that neither expires nor is linearizable."""
    if len(stored.siblings) != 1:
        return False
    [only] = stored.siblings
    return only.value is not None and type(only.tail) is int and only.actor != REGISTER_ACTOR


def _without_values(stored: StoredObject) -> StoredObject:
    siblings = tuple(
        Sibling(
            sibling.actor,
            sibling.counter,
            None if sibling.value is None else b"",
            *sibling.request,
            tail=sibling.tail if sibling.type else make_tail(0, sibling.expires_ms),
        )
        for sibling in stored.siblings
    )
    return StoredObject(stored.context, siblings, stored.overtaken)
