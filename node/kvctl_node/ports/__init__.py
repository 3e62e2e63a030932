"""The interfaces between the protocol core and the outside world.

* `storage`: the storage engine, the clock and the input of a turn. Re-exported here.
* `outbox`: the messages and events that a turn produces.
* `admin_commands`: the registry of admin commands.
"""

from kvctl_node.ports.storage import (
    Arrivals,
    Clock,
    Hint,
    HintedKey,
    HintQueue,
    HintQueues,
    Instant,
    Position,
    Record,
    ScanPage,
    StorageEngine,
    StoredEntry,
)

__all__ = [
    "Arrivals",
    "Clock",
    "Hint",
    "HintQueue",
    "HintQueues",
    "HintedKey",
    "Instant",
    "Position",
    "Record",
    "ScanPage",
    "StorageEngine",
    "StoredEntry",
]
