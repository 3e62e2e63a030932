"""A periodic check that releases a blocked node once kvctl has cleared its removal.

kvctl stops a node before it records a removal, so a node that serves never needs this check.
"""

import math
from contextlib import suppress
from pathlib import Path

from kvctl_node.config.loader import read_removals
from kvctl_node.core.node import Node
from kvctl_node.errors import ConfigError
from kvctl_node.ports import Instant

INTERVAL_S = 0.1


class RemovalWatch:
    """A timer that passes the recorded removals to a node for as long as the node is blocked."""

    def __init__(self, node: Node, cluster_directory: Path) -> None:
        """Block the node if it is listed. Raises `ConfigError` if the record is unreadable."""
        self._node = node
        self._directory = cluster_directory
        self._due_s = -math.inf
        node.on_removals(read_removals(cluster_directory))

    def on_tick(self, now: Instant) -> None:
        """Read the record again if that is due."""
        if now.monotonic_s >= self.next_s():
            self._due_s = now.monotonic_s + INTERVAL_S
            with suppress(ConfigError):  # The node stays blocked, and `doctor` reports the file.
                self._node.on_removals(read_removals(self._directory))

    def next_s(self) -> float:
        """Return the monotonic time of the next check."""
        return self._due_s if self._node.parts.authority.is_blocked else math.inf
