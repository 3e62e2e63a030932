"""Recording of the storage path of traced requests, for `--explain` and `--trace`.

Untraced requests run none of this code, and do not check for it either:

* A quorum read calls `Replica.reader`, which is normally the storage engine itself. For a traced
  read, the `StorageTracer` takes its place for that one lookup.
* A traced write is found among the turn's writes, just before they are committed.
"""

from collections.abc import Callable

import msgspec

from kvctl_node.ports import Record
from kvctl_node.protocol.otlp import AttributeValue
from kvctl_node.protocol.storage_paths import WritePath
from kvctl_node.replication.replica.local_replica import Replica

Attributes = dict[str, AttributeValue]


class StorageTracer:
    """The recorder that adds read and write paths to span attributes."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._read_attributes: Attributes = {}
        self._is_own: Callable[[bytes], bool] = lambda _: False

    def trace_next_read(self, attributes: Attributes, is_own: Callable[[bytes], bool]) -> None:
        """Add the path of the next quorum read to `attributes`, if `is_own` accepts its key."""
        self._read_attributes, self._is_own = attributes, is_own
        self._replica.reader = self

    def cancel_read(self) -> None:
        """Stop waiting for a traced read."""
        self._replica.reader = self._replica.storage

    def get(self, partition: int, key: bytes) -> Record | None:
        """Perform the traced read. Raises `CorruptRecordError`, and then records no path."""
        self.cancel_read()
        record, path = self._replica.storage.get_with_path(partition, key)
        if path is not None and self._is_own(key):
            self._read_attributes |= path.to_attributes()
        return record

    def add_write(self, key: bytes, attributes: Attributes) -> None:
        """Add the path of this turn's write of `key` to `attributes`."""
        if (path := self._replica.storage.pending_write_path(key)) is not None:
            attributes |= path.to_attributes()

    def add_late_hints(self, key: bytes, attributes: Attributes) -> None:
        """Add the hints that this turn stores for `key` to a write path from an earlier turn."""
        earlier = WritePath.from_attributes(attributes)
        if earlier is not None and (path := self._replica.storage.pending_write_path(key)):
            hints = tuple(sorted({*earlier.hints, *path.hints}))
            attributes |= msgspec.structs.replace(earlier, hints=hints).to_attributes()
