"""Early detection of a lack of memory while a long file is decoded.

msgspec can crash the process if an allocation fails, as under `ulimit -v`. Allocating a large block
from time to time raises `MemoryError` first. The block is never written, so the check is cheap.
"""

_HEADROOM_BYTES = 32 * 1024 * 1024
_CHECK_EVERY_BYTES = 256 * 1024


class MemoryGuard:
    """Checks that there is memory for the next entries of a file."""

    def __init__(self) -> None:
        self._unchecked_bytes = 0

    def before_decoding(self, entry: bytes) -> None:
        """Raise `MemoryError` if the process is close to its memory limit."""
        self._unchecked_bytes += len(entry)
        if self._unchecked_bytes >= _CHECK_EVERY_BYTES:
            self._unchecked_bytes = 0
            bytes(_HEADROOM_BYTES + len(entry))
