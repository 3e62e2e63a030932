"""An entry's list of the linearizable keys that were restored from it.

The clock of any other key shows that it has seen the saved versions, but a revision does not. Each
line has a key in hex, and then `@` and the time of the recovery.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from kvctl_node.storage.lost_found import Entry

_FILE = "restored-keys"


def read_restored_keys(entry: Entry) -> dict[bytes, int]:
    """Return when each key was last restored. A key that cannot be read is left out.

    A line without a time gets the earliest time that is possible.
    """
    try:
        lines = (entry.path / _FILE).read_text(errors="replace").splitlines()
    except OSError:
        return {}  # `recover` then lists these keys as conflicts, which is safe.
    restored_ms = {}
    for line in lines:
        key, _, at_ms = line.partition(" @")
        with suppress(ValueError):
            restored_ms[bytes.fromhex(key)] = int(at_ms) if at_ms else entry.note.at_ms + 1
    return restored_ms


def add_restored_key(entries: Iterable[Path], key: bytes, at_ms: int) -> None:
    """Record that a key was restored from these entries. Raises `OSError`."""
    for entry in entries:
        with (entry / _FILE).open("a") as file:
            file.write(f"{key.hex()} @{at_ms}\n")
