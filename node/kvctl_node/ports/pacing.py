"""The rule by which background work gives way to clients.

While a node has clients, background work does only a third as much at a time (`SLOWDOWN`):

* A flush or a compaction runs in a thread, whose steps are already short. It pauses for twice as
  long as each step took (`storage.step_pacer`).
* Streaming and anti-entropy run in the event loop, where a request waits for the whole step in
  front of it. They take steps of a third of the size (`paced_size`), with the same pauses and rate
  limits as before.

In each case, the work takes at most three times as long under any load, so no setting is needed.

Source: DeCandia et al., "Dynamo", SOSP 2007, section 6.5, which adjusts the share of background
tasks by feedback instead.
"""

import math
from typing import Final

SLOWDOWN: Final = 3
LINGER_S: Final = 0.1
"""How long after a request a node still counts as having clients."""


class ClientActivity:
    """Whether a node is working on gets or writes, as their coordinator or as a replica."""

    def __init__(self) -> None:
        self.latest_s = -math.inf
        """The monotonic time at which the node last handled a message of such a request."""

    @property
    def until_s(self) -> float:
        """The monotonic time at which pacing ends, unless another request arrives."""
        return self.latest_s + LINGER_S

    def is_active(self, now_s: float) -> bool:
        """Return whether the node has clients."""
        return now_s < self.until_s


def paced_size(full_size: int) -> int:
    """Return the size of a step in the event loop while the node has clients."""
    return math.ceil(full_size / SLOWDOWN)
