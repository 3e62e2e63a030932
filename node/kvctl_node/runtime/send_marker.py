"""The send marker, which shows a restarted node that it has not forgotten any dot that it sent.

Replica writes leave before their commit is synced (`kvctl_node.core.early_writes`). That commit
survives `kill -9`, but it can be lost if the disk fails, and a failing disk cannot record that. The
node therefore keeps evidence of the opposite, in a file outside its data directory:

    sequence (8)   the process's nonce   NUL   the path of the data directory

`sequence` is the last commit whose writes left early. The process deletes the file whenever it
exits, so only a kill leaves one behind. A node that did not stop cleanly keeps its actors only if
it finds the marker of its last process, and its commit log reaches that marker's sequence. Losing
the file merely costs a new actor, so it is never synced.

An outdated marker would be false evidence, so the file is kept in memory, where a failing disk
cannot roll it back. macOS has no such file system, so there it is kept with the Unix sockets.
"""

import os
import struct
from contextlib import suppress
from pathlib import Path

from kvctl_node.errors import StorageError
from kvctl_node.runtime.curve_keys import hex_digest
from kvctl_node.runtime.transport.unix_sockets import is_private, socket_directory

MEMORY_DIRECTORY = Path("/dev/shm")
_SEQUENCE = struct.Struct("<Q")
_SUFFIX = ".sent"


class SendMarker:
    """The send marker of one data directory. Use it only while holding the directory's lock."""

    def __init__(self, node_dir: Path) -> None:
        self._node_dir = os.fsencode(node_dir.resolve())
        self._path = marker_directory() / f"{hex_digest(self._node_dir.hex())}{_SUFFIX}"
        self._descriptor: int | None = None

    def find_killed_process(self, last_sequence: int) -> str | None:
        """Return the nonce of a killed process that sent nothing beyond `last_sequence`, if any."""
        with suppress(OSError, struct.error):
            if is_private(self._path.parent):
                sequence, nonce, _ = _read(self._path)
                return nonce if sequence <= last_sequence else None
        return None

    def create(self, nonce: str) -> None:
        """Replace the marker with this process's, if possible. Commit the identity first."""
        with suppress(OSError):  # Without a marker, the next start retires the node's actors.
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            if is_private(self._path.parent):
                descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
                self._descriptor = descriptor
                try:
                    os.write(
                        descriptor, _SEQUENCE.pack(0) + nonce.encode() + b"\0" + self._node_dir
                    )
                except OSError:
                    self.remove()

    def write(self, sequence: int) -> None:
        """Record that the writes of this commit are about to leave. HOT PATH.

        Raises `StorageError`, after which the writes must not be sent.
        """
        if self._descriptor is not None:
            try:
                os.pwrite(self._descriptor, _SEQUENCE.pack(sequence), 0)
            except OSError as error:
                raise StorageError(f"cannot write {self._path}: {error.strerror}") from error

    def remove(self) -> None:
        """Delete the marker, because this process is exiting or cannot keep it current."""
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            with suppress(OSError):  # The sequence still reveals a lost commit.
                self._path.unlink()
            os.close(descriptor)


def marker_directory() -> Path:
    """Return the directory for the send markers of all nodes that this user runs."""
    if os.access(MEMORY_DIRECTORY, os.W_OK):
        return MEMORY_DIRECTORY / f"kvctl-markers-{os.geteuid()}"
    return socket_directory()


def remove_orphaned_markers() -> None:
    """Remove the markers of killed nodes whose data directories no longer exist."""
    directory = marker_directory()
    for path in directory.glob(f"*{_SUFFIX}") if is_private(directory) else ():
        with suppress(OSError, struct.error):  # Another process may be creating or removing it.
            *_, node_dir = _read(path)
            if not node_dir.exists():
                path.unlink()


def _read(path: Path) -> tuple[int, str, Path]:
    """Return a marker's fields. Raises `OSError`, or `struct.error` if it is empty."""
    content = path.read_bytes()
    [sequence] = _SEQUENCE.unpack_from(content)
    nonce, _, node_dir = os.fsdecode(content[_SEQUENCE.size :]).partition("\0")
    return sequence, nonce, Path(node_dir)
