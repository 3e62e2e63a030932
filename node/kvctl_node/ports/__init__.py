"""Where the protocol core touches the world.

* `interfaces`: what it needs: a clock, and storage. The names here are those.
* `outbox`: what a turn wants sent.
* `admin_commands`: what operators ask of its parts.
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
