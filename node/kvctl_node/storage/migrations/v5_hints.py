"""Migration of hints from data formats 4 and 5, in which each hint held a copy of the object."""

from collections.abc import Iterator
from zlib import crc32

import msgspec

from kvctl_node.causality.dvvset import compute_digest, decode_object, encode_object, merge_objects
from kvctl_node.causality.idempotency import decode_idempotency_log, encode_idempotency_log
from kvctl_node.ports import Hint, HintQueues, Record
from kvctl_node.storage.sqlite_database import Database


class LegacyHint(msgspec.Struct, array_like=True):
    """A hint in format 4 or 5: a complete object, stored for delivery to `target`."""

    target: str
    partition: int
    key: bytes
    content: bytes
    digest: bytes
    recent: bytes
    created_ms: int
    counted: bool


_decoder = msgspec.msgpack.Decoder(LegacyHint)

HintChanges = dict[tuple[str, bytes], LegacyHint | None]
"""Hint changes from the commit log, by (target, key). None means that the hint was removed."""


def read_legacy_hints(database: Database, changes: HintChanges) -> Iterator[LegacyHint]:
    """Yield every hint from the `old_hints` table and the commit log. Raises `sqlite3.Error`.

    Corrupt hints are skipped, because another replica also has their data.
    """
    rows = database.execute("SELECT target, key, checksum, hint FROM old_hints")
    for target, key, checksum, data in rows:
        if (target, key) in changes:
            continue
        if isinstance(data, bytes) and crc32(data, crc32(key, crc32(target.encode()))) == checksum:
            yield _decoder.decode(data)
    yield from filter(None, changes.values())


def attach_hint(record: Record | None, old: LegacyHint, queues: HintQueues) -> Record:
    """Merge a legacy hint's object into `record`, queue the key, and return the hinted record."""
    if record is None:
        record = Record(old.content, old.digest, old.recent)
    elif record.content != old.content:
        record = _merge_hinted_object(record, old)
    size_bytes, since_ms = len(record.content), old.created_ms
    number = queues.add(
        old.target, old.partition, old.key, size_bytes=size_bytes, since_ms=since_ms
    )
    hint = Hint(old.target, number, since_ms, size_bytes, old.counted)
    return msgspec.structs.replace(record, hints=(*record.hints, hint))


def _merge_hinted_object(record: Record, old: LegacyHint) -> Record:
    ours, theirs = decode_idempotency_log(record.recent), decode_idempotency_log(old.recent)
    requests = ours.union(theirs, entries_max=len(ours.applied) + len(theirs.applied))
    merged = merge_objects(
        decode_object(record.content), decode_object(old.content), requests.applied
    )
    content = encode_object(merged)
    return msgspec.structs.replace(
        record,
        content=content,
        digest=compute_digest(content),
        recent=encode_idempotency_log(requests),
    )
