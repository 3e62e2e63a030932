"""The path that one traced request took through a node's storage engine.

A path travels as span attributes, such as `kvctl.read.source`, which clients of every release can
decode. A span without them comes from a node that cannot tell.
"""

from collections.abc import Mapping
from typing import ClassVar, Final, Literal, Self

import msgspec

from kvctl_node.protocol.otlp import AttributeValue

PRIMARIES_ATTRIBUTE: Final = "kvctl.primaries"
"""The attribute of a coordinator's span that lists the key's primary replicas."""


class StoragePath(msgspec.Struct, frozen=True, kw_only=True):
    """Base class that converts a path to and from span attributes."""

    PREFIX: ClassVar[str]

    def to_attributes(self) -> dict[str, AttributeValue]:
        return {self.PREFIX + name: value for name, value in msgspec.to_builtins(self).items()}

    @classmethod
    def from_attributes(cls, attributes: Mapping[str, AttributeValue]) -> Self | None:
        """Return the path in a span's attributes, or None if it is missing or unreadable."""
        fields = {
            name.removeprefix(cls.PREFIX): value
            for name, value in attributes.items()
            if name.startswith(cls.PREFIX)
        }
        try:
            return msgspec.convert(fields, cls)
        except msgspec.ValidationError:
            return None


class ReadPath(StoragePath, frozen=True, kw_only=True):
    """Where a lookup ended, and which SSTables it considered."""

    PREFIX = "kvctl.read."

    source: Literal["memtable", "row_cache", "sstable", "none"]
    """What answered the lookup, or `none` if nothing had an entry for the key."""
    sstable: str = ""
    """The file that had the entry, if the source is `sstable`."""
    ruled_out: tuple[str, ...] = ()
    """The SSTables whose Bloom filters ruled out the key."""
    false_positives: tuple[str, ...] = ()
    """The SSTables that passed their Bloom filter, but had no entry for the key."""


class WritePath(StoragePath, frozen=True, kw_only=True):
    """Where a write went in the commit log. Every logged write also goes to the memtable."""

    PREFIX = "kvctl.write."

    sequence: int
    """The sequence number of the commit log batch, or 0 if the write changed nothing."""
    synced: bool = False
    """Whether the commit waited for `fsync`."""
    hints: tuple[str, ...] = ()
    """The targets of the hints that were stored with the record."""
