"""A fault of the machine beneath one node, injected on purpose: its clock is wrong, its disk bad.

It ends when another one is set, when an empty one is set, and with the process.
"""

from __future__ import annotations

import msgspec

from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import AdminCommand

CLOCK_OFFSET_MAX_MS = 1 << 40
"""Some 35 years."""
COMMIT_DELAY_MAX_MS = 10_000
"""A disk that is slower than this is gone."""

AFTER_A_COMMIT = "commit.noted"
"""The step at which a turn is durable, and nobody was told yet."""


class MachineFault(msgspec.Struct, frozen=True, kw_only=True):
    """What is wrong with the machine; nothing by default."""

    clock_offset_ms: int = 0
    """The wall clock is so far ahead of the real one; negative: behind."""
    commit_delay_ms: int = 0
    """Every commit takes so much longer."""
    disk_full: bool = False
    """There is no free space."""
    dies_at: str = ""
    """The process is killed when its storage engine next passes this step, a name of
    `kvctl_node.storage.crash_points`."""

    def validate(self) -> None:
        """Raises `InvalidRequestError` if a value is out of its range."""
        if abs(self.clock_offset_ms) > CLOCK_OFFSET_MAX_MS:
            raise InvalidRequestError("the clock offset cannot exceed 35 years")
        if not 0 <= self.commit_delay_ms <= COMMIT_DELAY_MAX_MS:
            raise InvalidRequestError(
                f"the commit delay must be between 0 and {COMMIT_DELAY_MAX_MS} ms, not "
                f"{self.commit_delay_ms}"
            )


class MachineFaultAnswer(msgspec.Struct, frozen=True):
    """What became of the fault that was in force until now."""

    hits: int = 0
    """Commits that were delayed, and looks at a disk without space."""


MACHINE_FAULT = AdminCommand("machine_fault", MachineFault, MachineFaultAnswer)
"""Set what is wrong, instead of what was."""
