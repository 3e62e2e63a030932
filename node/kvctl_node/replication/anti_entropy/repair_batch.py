"""Copies that go in one message of a repair: as many as fit."""

from __future__ import annotations

from kvctl_node.ports import Record
from kvctl_node.protocol.repair_messages import SentCopy

REPAIR_BYTES_MAX = 1024 * 1024
"""Content in one repair message, at most, after its first copy."""


class Parcel:
    """Copies that go in one message."""

    def __init__(self) -> None:
        self.copies: list[SentCopy] = []
        self._size_bytes = 0

    def takes(self, key: bytes, record: Record) -> bool:
        """Add a copy; False if there is no room for it."""
        size_bytes = self._size_bytes + len(record.content)
        if self.copies and size_bytes > REPAIR_BYTES_MAX:
            return False
        self.copies.append((key, record.content, record.recent))
        self._size_bytes = size_bytes
        return True
