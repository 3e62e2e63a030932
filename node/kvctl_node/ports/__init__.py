"""The interfaces between the protocol core and the outside world.

The core (`kvctl_node` without `runtime/`, `storage/`, the entry points and the file access in
`config/`) is a pure state machine. It receives the time as an `Instant` with every input, persists
data through a `StorageEngine`, and queues its output in an `Outbox`. The clock and the storage
engine each have a real implementation and a simulated one.

* `clock_and_input`: the clock and the input of a turn. Re-exported here.
* `storage`: the storage engine and its records. Re-exported here.
* `outbox`: the messages and events that a turn produces.
* `admin_commands`: the registry of admin commands.
* `pacing`: the rule by which the core's and the storage's background work gives way to clients.
"""

from kvctl_node.ports.clock_and_input import Arrivals, Clock, Instant
from kvctl_node.ports.storage import (
    Hint,
    HintedKey,
    HintQueue,
    HintQueues,
    Position,
    Record,
    RecordReader,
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
    "RecordReader",
    "ScanPage",
    "StorageEngine",
    "StoredEntry",
]
