"""The lease that keeps a cluster in slow motion, and the timer with which a node follows it.

The lease is an empty file in the cluster directory. It is valid for `LEASE_S` after its
modification time, so its holder must keep touching it, and anyone can end it by deleting the file.
A node reads it before its first turn, so a node that starts during slow motion never runs ahead.

The lease uses the operating system's clock, so a clock fault does not affect it.
"""

import math
import time
from pathlib import Path

from kvctl_node.config.node_layout import SLOW_MOTION_FILE
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import SLOW_MOTION, NoArguments, SlowMotionAnswer
from kvctl_node.replication.slow_motion import SlowMotion

LEASE_S = 6.0
POLL_INTERVAL_S = 1.0


def is_leased(cluster_directory: Path) -> bool:
    """Return whether the cluster has a valid lease. One that cannot be read is not valid."""
    try:
        renewed_s = (cluster_directory / SLOW_MOTION_FILE).stat().st_mtime
    except OSError:
        return False
    return abs(time.time() - renewed_s) < LEASE_S  # The clock may have been set back.


class LeaseWatch:
    """A timer that keeps a node in slow motion while the cluster has a valid lease."""

    def __init__(self, cluster_directory: Path, slow_motion: SlowMotion) -> None:
        self._directory = cluster_directory
        self._slow_motion = slow_motion
        self._due_s = -math.inf

    def register(self, admin: AdminCommands) -> None:
        """Register the `slow_motion` admin command."""
        admin.register(SLOW_MOTION, self.on_command)

    def on_command(self, arguments: NoArguments, now: Instant) -> SlowMotionAnswer:
        """Read the lease now, instead of at the next poll."""
        self._slow_motion.is_on = is_leased(self._directory)
        return SlowMotionAnswer(self._slow_motion.is_on)

    def on_tick(self, now: Instant) -> None:
        """Read the lease if a poll is due."""
        if now.monotonic_s >= self._due_s:
            self._slow_motion.is_on = is_leased(self._directory)
            self._due_s = now.monotonic_s + POLL_INTERVAL_S

    def next_s(self) -> float:
        """Return the monotonic time of the next poll."""
        return self._due_s
