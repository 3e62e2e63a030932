"""The records in `lost+found`, as one stream of keys with their copies from all entries."""

import base64
import heapq
import os
from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

import mmh3

from kvctl.transfer.formats.jsonl import parse_fields, parse_record, value_text
from kvctl.transfer.formats.reader_types import with_new_dots
from kvctl_node.causality.backup_restore import encode_backup_object, restore_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import StoreError
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.load_format import OBJECT_FIELD
from kvctl_node.storage.lost_found import Entry


class Copy(NamedTuple):
    """One entry's version of a key."""

    partition: int
    key: bytes
    stored: StoredObject
    entry: Entry
    has_clock: bool = True
    """False if the entry holds only the value. `stored` then has dots of its own."""
    is_reported_deleted: bool = False
    """Whether a node dropped the record because its peers reported the key as deleted."""

    @property
    def written_ms(self) -> int:
        """The time of the copy's last write, or an upper bound if it has no clock."""
        return newest_stamp_ms(self.stored.context)


def read_copies(
    entries: Sequence[Entry], config: ClusterConfig, errors: dict[Path, Exception]
) -> Iterator[list[Copy]]:
    """Yield the copies of each key, and note in `errors` why an entry could not be read in full."""

    def read(entry: Entry) -> Iterator[Copy]:
        try:
            _check_listable(entry.path)
            if file := entry.dropped_records_file():
                yield from sorted(_read_lines(file, entry, config, errors), key=_position)
            elif entry.has_store():
                yield from _read_store(entry)
        except (OSError, StoreError) as error:
            errors[entry.path] = error

    merged = heapq.merge(*(read(entry) for entry in entries), key=_position)
    for _, copies in groupby(merged, key=_position):
        yield list(copies)


def _position(copy: Copy) -> tuple[int, bytes]:
    """Return the sort key that gives the order of a store's records."""
    return copy.partition, copy.key


def _check_listable(directory: Path) -> None:
    """Raise `OSError` if any directory in a tree cannot be listed, which a glob would ignore."""

    def raise_error(error: OSError) -> None:
        raise error

    for _ in os.walk(directory, onerror=raise_error):
        pass


def _read_store(entry: Entry) -> Iterator[Copy]:
    source = next((path.parent for path in entry.path.rglob(f"{DATABASE_FILE}*")), entry.path)
    with DamagedStore(source) as store:
        for partition, key, record in store.records():
            yield Copy(partition, key, decode_object(record.content), entry)


def _read_lines(
    path: Path, entry: Entry, config: ClusterConfig, errors: dict[Path, Exception]
) -> Iterator[Copy]:
    with path.open("rb") as file:
        for number, line in enumerate(file, 1):
            try:
                yield _parse_line(line, entry, config)
            except (StoreError, ValueError) as error:
                errors[entry.path] = ValueError(f"{path.name}, line {number}: {error}")


def _parse_line(line: bytes, entry: Entry, config: ClusterConfig) -> Copy:
    record = parse_record(line)
    if encoded := value_text(parse_fields(line).get(OBJECT_FIELD, b"null")):
        stored = decode_object(base64.b64decode(encoded))
    else:
        # The line has no vector clock, so its dots are derived from its hash. Equal lines get equal
        # dots, and so count as one write.
        stored = restore_object(
            encode_backup_object(with_new_dots(record)),
            EMPTY_CONTEXT,
            request=(mmh3.hash64(line, signed=False)[0], 0),
            stamp_ms=entry.note.at_ms,
            limits=config.limits,
            allow_expiry=True,
        )
    key = record.key.encode(errors="surrogateescape")
    partition = partition_of(key, config.partitions)
    return Copy(
        partition,
        key,
        stored,
        entry,
        has_clock=bool(encoded),
        is_reported_deleted=not entry.note.may_be_last_copy,
    )
