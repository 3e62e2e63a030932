"""The count of a `--first N` fault on client links, which all nodes, gateways and proxies share.

Each fault has a file in the cluster's directory. A process claims a message by appending one byte,
and wins if that byte is among the first N. Appends are atomic and need no lock, so a paused or
killed process never blocks the others, and a restart does not start the count again.
"""

import logging
import os
from collections.abc import Iterable
from pathlib import Path

from msgspec.structs import replace

from kvctl_node.errors import StorageError
from kvctl_node.protocol.link_fault import LinkFault, parse_fault_number

logger = logging.getLogger(__name__)


class SharedCounts:
    """The counts of one cluster."""

    def __init__(self, cluster_directory: Path) -> None:
        self._folder = cluster_directory / "fault-counts"

    def start(self, fault: LinkFault, others: Iterable[LinkFault]) -> None:
        """Start a count at zero, and keep only those of `others`. Raises `StorageError`."""
        try:
            self._folder.mkdir(0o700, exist_ok=True)
            for path in {*self._folder.iterdir()} - {*map(self._path, others)}:
                path.unlink()
            self._path(fault).touch(0o600)
        except OSError as error:
            raise StorageError(f"cannot write to {self._folder}: {error.strerror}") from error

    def claim(self, fault: LinkFault) -> bool:
        """Count one message, and return whether it is among the fault's first N."""
        try:
            descriptor = os.open(self._path(fault), os.O_WRONLY | os.O_APPEND)
            try:
                os.write(descriptor, b".")
                return os.lseek(descriptor, 0, os.SEEK_CUR) <= fault.first
            finally:
                os.close(descriptor)
        except OSError as error:
            logger.warning("cannot count a message for fault %s: %s", fault.id, error.strerror)
            return False

    def with_hits(self, faults: Iterable[LinkFault]) -> tuple[LinkFault, ...]:
        """Return the faults, with the exact hits of those that have a shared count."""
        return tuple(
            replace(fault, hits=self._hits(fault)) if fault.has_shared_count else fault
            for fault in faults
        )

    def _hits(self, fault: LinkFault) -> int:
        try:
            return min(self._path(fault).stat().st_size, fault.first)
        except FileNotFoundError:
            return fault.hits

    def _path(self, fault: LinkFault) -> Path:
        return self._folder / str(parse_fault_number(fault.id))
