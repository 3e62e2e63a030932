"""Flow control for pipelined reads, whose size is unknown until they are answered.

A pipelined get carries its share of `WINDOW_BYTES` as `ClientGet.bytes_max`, and a node rejects the
get if the record is larger. Reads of small values therefore need no bookkeeping. A rejected read
waits here until its reported size fits in a second window of the same size, and is then resent
without a limit.

While recent responses are large, new reads wait here from the start, and are sent with the
estimated size as their limit. That saves the rejection, and paces nodes that ignore the limit.
If the window stalls, those reads are sent with their small limit after all, so that one stuck node
does not delay the reads of small values from other nodes.

Waiting does not count toward a read's timeout as long as the reads ahead of it succeed.
"""

from collections import OrderedDict

from msgspec.structs import replace

from kvctl.client.request import Pending
from kvctl.client.request_states import Event
from kvctl_node.advice import Advice
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import ClientGet

WINDOW_BYTES = 8 * 1024 * 1024
"""The bytes that a client keeps in flight. More would only queue up in the nodes' memory."""
SMALL_BYTES = 4096
"""Every read may return this much, however deep its pipeline is."""
STALLED_AFTER_S = 0.1


def read_limit(in_flight: int) -> int:
    """Return the `bytes_max` of each get in a pipeline of this depth."""
    return max(SMALL_BYTES, int(WINDOW_BYTES // in_flight))


class ReadWindow:
    """The large reads of one client: those in flight, and those that wait for room."""

    def __init__(self) -> None:
        self.estimate = 0
        """The expected size of the next response, or 0 while responses are small."""
        self.waiting: OrderedDict[Pending, int] = OrderedDict()
        """The waiting reads, oldest first, with the size that a node reported or else 0."""
        self._admitted: dict[Pending, int] = {}
        """The bytes that are reserved for each read in flight."""
        self._admitted_bytes = 0
        self._progress_at = 0.0
        """The time at which an admitted read last succeeded."""

    def on_response(self, pending: Pending, size: int) -> None:
        """Learn from the size of a response, if the read was pipelined."""
        assert isinstance(pending.request, ClientGet)
        if pending.is_paced or pending.request.bytes_max:
            self._observe(size)

    def _observe(self, size: int) -> None:
        """Update the estimate, which rises at once and decays over a few responses."""
        estimate = max(size + size // 8, self.estimate * 3 // 4)
        self.estimate = estimate if estimate > SMALL_BYTES else 0

    def should_hold(self, pending: Pending) -> bool:
        """Return whether `pending` is a read that a node would probably reject as too large."""
        request = pending.request
        return type(request) is ClientGet and 0 < request.bytes_max < self.estimate

    def hold(self, pending: Pending, size: int = 0) -> None:
        """Make a read wait for room. `size` is its record's size, if a node has reported that."""
        self._admitted_bytes -= self._admitted.pop(pending, 0)
        if size:
            self._observe(size)
        pending.move(Event.READ_TOO_LARGE)
        pending.is_paced = True
        self.waiting[pending] = size

    def admit_next(self) -> Pending | None:
        """Return the oldest waiting read if it fits. A read that exceeds the window goes alone."""
        if not self.waiting:
            return None
        pending, size = next(iter(self.waiting.items()))
        assert isinstance(pending.request, ClientGet)
        reserved = size or max(self.estimate, pending.request.bytes_max)
        if self._admitted and self._admitted_bytes + reserved > WINDOW_BYTES:
            return None
        self._end_wait(pending)
        self._admitted[pending] = reserved
        self._admitted_bytes += reserved
        pending.request = replace(pending.request, bytes_max=0 if size else reserved)
        return pending

    def take_blocked(self, now: float) -> list[Pending]:
        """Remove and return the waiting reads that may be small, if the window has stalled."""
        if now - self._progress_at < STALLED_AFTER_S:
            return []
        blocked = [
            pending
            for pending, size in self.waiting.items()
            if not size and now - pending.started_at >= STALLED_AFTER_S
        ]
        for pending in blocked:
            self._end_wait(pending)
        return blocked

    def _end_wait(self, pending: Pending) -> None:
        self.extend_deadline(pending)
        del self.waiting[pending]
        pending.age_max_ms = None

    def extend_deadline(self, pending: Pending) -> None:
        """Restart a waiting read's timeout at the time of the latest success."""
        pending.postpone(max(0.0, self._progress_at - pending.started_at))

    def release(self, pending: Pending) -> None:
        """Forget a read that is done."""
        self.waiting.pop(pending, None)
        reserved = self._admitted.pop(pending, 0)
        self._admitted_bytes -= reserved
        if reserved and pending.failure is None:
            self._progress_at = pending.finished_at


def held_read_error() -> UnavailableError:
    """Return the error for a read that timed out while it waited for room."""
    return UnavailableError(
        "the read timed out behind reads of large values, none of which succeeded",
        hint=Advice("run {} to check the nodes, or raise the timeout", ("status",)),
    )
