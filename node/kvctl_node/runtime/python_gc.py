"""Scheduling of Python's cyclic garbage collector, so that it runs only between turns.

Reference counting frees almost everything that a node allocates, and messages and records are not
even tracked (`gc=False`). By default, the collector would still traverse the growing heap whenever
allocation counts trigger it, adding tens of milliseconds to tail latency. Automatic collection is
therefore disabled, and objects that exist after startup are frozen. The event loop runs the
collector when it is idle. A node that is never idle occasionally collects the youngest generation.
"""

import gc

IDLE_OBJECTS_MIN = 5_000
"""An idle node runs a full collection once it has this many new tracked objects."""
BUSY_OBJECTS_MAX = 100_000
"""A busy node collects the youngest generation once it has this many new tracked objects."""


class GcScheduler:
    """Manual control of this process's garbage collection."""

    def begin(self) -> None:
        """Freeze the objects created during startup, and disable automatic collection."""
        gc.collect()
        gc.freeze()
        gc.disable()

    def end(self) -> None:
        """Restore automatic collection."""
        gc.enable()
        gc.unfreeze()

    def after_turn(self, *, idle: bool) -> None:
        """Run a collection if one is due. Otherwise, this takes less than a microsecond."""
        new_objects = gc.get_count()[0]
        if idle and new_objects > IDLE_OBJECTS_MIN:
            gc.collect()
        elif new_objects > BUSY_OBJECTS_MAX:
            gc.collect(0)
