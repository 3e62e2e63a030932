"""Size-limited batches of records for repair messages."""

from kvctl_node.ports import Record
from kvctl_node.protocol.repair_messages import RepairRecord

REPAIR_BYTES_MAX = 1024 * 1024
"""The most content in one repair message, although a message always fits at least one record."""


class RepairBatch:
    """The records for one repair message."""

    def __init__(self) -> None:
        self.copies: list[RepairRecord] = []
        self._size_bytes = 0

    def try_add(self, key: bytes, record: Record) -> bool:
        """Add a record if it fits, and return whether it did."""
        size_bytes = self._size_bytes + len(record.content)
        if self.copies and size_bytes > REPAIR_BYTES_MAX:
            return False
        self.copies.append((key, record.content, record.recent))
        self._size_bytes = size_bytes
        return True
