"""Injected faults in a node's host: clock skew, a slow or full disk, or a crash.

A fault lasts until it is replaced, cleared by setting an empty fault, or the process exits.
"""

from __future__ import annotations

import msgspec

from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import AdminCommand

CLOCK_OFFSET_MAX_MS = 1 << 40
"""About 35 years."""
COMMIT_DELAY_MAX_MS = 10_000
"""Maximum injected commit delay. A slower disk is effectively a failed one."""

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
        if abs(self.clock_offset_ms) > CLOCK_OFFSET_MAX_MS:
            raise InvalidRequestError("the clock offset cannot exceed 35 years")
        if not 0 <= self.commit_delay_ms <= COMMIT_DELAY_MAX_MS:
            raise InvalidRequestError(
                f"the commit delay must be between 0 and {COMMIT_DELAY_MAX_MS} ms, not "
                f"{self.commit_delay_ms}"
            )


class MachineFaultAnswer(msgspec.Struct, frozen=True):
    """Statistics for the host fault that was just replaced."""

    hits: int = 0
    """Number of delayed commits plus free-space checks that reported a full disk."""


MACHINE_FAULT = AdminCommand("machine_fault", MachineFault, MachineFaultAnswer)
"""Replace the node's active host fault."""
