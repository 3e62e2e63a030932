"""The placement of a check's clients on the sides of a network partition.

A client that reaches every node is served wherever most of a key's primary replicas are, so it
meets almost none of the conflicts and stale reads that a check looks for. During a partition,
each request therefore goes to one side, to the other, or by the usual routing, with equal chances.
A client that stayed on one side would always read its own writes there.
"""

import random
from collections.abc import Sequence

from kvctl.extensions.targets.fault_schedule import PROCESS_FAULTS, FaultKind, PlannedFault
from kvctl.extensions.targets.target import FaultLifecycle


class ClientSides:
    """The faults in force, which the nemesis updates and the clients' threads read."""

    def __init__(self, nodes: Sequence[str], rng: random.Random) -> None:
        self._nodes, self._rng = nodes, rng
        self._faults: tuple[PlannedFault, ...] = ()

    def track(self, fault: PlannedFault, lifecycle: FaultLifecycle) -> FaultLifecycle:
        """Run a fault's lifecycle, and take the fault into account until it has been healed."""
        self._faults += (fault,)
        try:
            yield next(lifecycle)
            hits = next(lifecycle)
        finally:
            self._faults = tuple(other for other in self._faults if other is not fault)
        yield hits

    def coordinator(self) -> str | None:
        """Return the node that the next request must use, or None if it may use any node."""
        faults = self._faults
        partition = next((fault for fault in faults if fault.kind is FaultKind.PARTITION), None)
        if partition is None:
            return None
        others = [node for node in self._nodes if node not in partition.nodes]
        side = self._rng.choice((partition.nodes, others, ()))
        down = {node for fault in faults if fault.kind in PROCESS_FAULTS for node in fault.nodes}
        running = [node for node in side if node not in down]
        return self._rng.choice(running) if running else None
