"""The `machine_fault` admin command, which crashes a node at a chosen step of its storage engine.

It can also skew the clock and slow down or fill the disk, as the faults in `link_fault` do. Unlike
those, it has no ID, and lasts only until it is replaced or the process exits.
"""

import msgspec

from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.link_fault import check_host_limits

AFTER_COMMIT_CRASH_POINT = "commit.noted"
"""The crash point at which a turn is durable but none of its responses has been sent."""


class MachineFault(msgspec.Struct, frozen=True, kw_only=True):
    """The faults to inject on a node's host. The default value injects none."""

    clock_offset_ms: int = 0
    """Offset added to the wall clock. A negative value sets the clock back."""
    commit_delay_ms: int = 0
    """Delay added to every commit."""
    disk_full: bool = False
    """Whether the disk reports no free space."""
    dies_at: str = ""
    """The crash point at which to kill the process (see `kvctl_node.storage.crash_points`)."""

    def validate(self) -> None:
        """Raise `InvalidRequestError` if a value is out of range."""
        check_host_limits(self.clock_offset_ms, self.commit_delay_ms)


class MachineFaultAnswer(msgspec.Struct, frozen=True):
    """Statistics for the host fault that was just replaced."""

    hits: int = 0
    """Number of delayed commits plus free-space checks that reported a full disk."""


MACHINE_FAULT = AdminCommand("machine_fault", MachineFault, MachineFaultAnswer)
"""Replace the node's active host fault."""
