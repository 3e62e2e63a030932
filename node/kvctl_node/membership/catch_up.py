"""The catch-up of a node that its peers may have bypassed (`kvctl_node.membership.bypass`).

A catch-up begins when the node reports that it is a straggler, which is before any peer can bypass
it. Each probe response says whether its sender *withholds writes* from the receiver: whether it
still considers the receiver a straggler, or has undelivered hints for it. The catch-up ends after
two passes, in each of which every reachable peer denies that:

1. The first pass proves that no peer starts another request that bypasses this node.
2. The second begins one replica timeout later. By then, every such write that was acknowledged has
   left a hint, so this pass proves that all of them have been delivered.

Any report to the contrary starts over. The passes count responses and not rounds, so they also work
in a large cluster, in which a peer is probed rarely.
"""

from __future__ import annotations

from collections.abc import Set as AbstractSet
from typing import Final

PASSES: Final = 2


class CatchUp:
    """The progress of this node's catch-up. Times are in monotonic seconds."""

    def __init__(self, replica_timeout_s: float) -> None:
        self._replica_timeout_s = replica_timeout_s
        self.passes_left = 0
        """The number of passes until the node has caught up, or 0 if it has."""
        self._confirmed: set[str] = set()
        """The peers that have denied withholding writes in the current pass."""
        self._pass_begins_s = 0.0

    def restart(self, now_s: float) -> None:
        """Begin a catch-up, discarding any progress."""
        self._begin_pass(PASSES, now_s)

    def on_report(self, peer: str, *, withholds_writes: bool, probed_s: float) -> None:
        """Count a peer's response to a probe that was sent at `probed_s`."""
        if probed_s < self._pass_begins_s:
            return
        if withholds_writes:
            self.restart(probed_s)
        else:
            self._confirmed.add(peer)

    def advance(self, reachable: AbstractSet[str], now_s: float) -> None:
        """End the current pass if all the `reachable` peers have responded in it."""
        if reachable and reachable <= self._confirmed:
            self._begin_pass(self.passes_left - 1, now_s + self._replica_timeout_s)

    def _begin_pass(self, passes_left: int, begins_s: float) -> None:
        self.passes_left, self._pass_begins_s = passes_left, begins_s
        self._confirmed.clear()
