"""The in-memory state of the hint queue for one target.

A target is either a node or all replicas of a key in another data center, written as `@b`.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Final, NamedTuple

from kvctl_node.ports import Hint, HintedKey, Instant
from kvctl_node.ports.outbox import Outbox, format_event_keys
from kvctl_node.protocol.admin_messages import HintQueueRow
from kvctl_node.protocol.events import HintDelivered, HintEvent, HintRedirected, HintStored
from kvctl_node.replication.coroutine_task import TaskRunner
from kvctl_node.replication.slow_motion import Throttle

DC_PREFIX: Final = "@"
"""The prefix that marks a hint target as a data center."""


class SentHint(NamedTuple):
    """A hint whose record has been sent and is awaiting acknowledgment."""

    entry: HintedKey
    recipients: list[str]
    """The nodes that must acknowledge the record."""
    unreachable: tuple[str, ...]
    """The replicas in the target data center that the record could not be sent to."""


class HintDeliveryQueue:
    """The size, counters and delivery task of one target's hints."""

    def __init__(self, runner: TaskRunner) -> None:
        self.runner = runner
        self.cursor = 0
        """The number of the last hint read, or 0 to start from the first hint."""
        self.page_hints = 0
        """The number of hints read since the last pause, which determines the next pause."""
        self.is_deliverable = False
        """Whether the target was reachable and delivery was not paused at the last attempt."""
        self.throttle: Throttle | None = None
        """The pace of the current delivery, or None outside slow motion."""
        self.has_unreadable = False
        """Whether a hint was skipped as unreadable since the last pass that redirected hints."""
        self.retained: set[int] = set()
        """The numbers of the delivered hints that cannot be removed while the disk is full."""
        self.count = 0
        self.bytes = 0
        self.oldest_ms = 0
        """When the oldest hint was stored. This is too early for one pass after its removal."""
        self._pass_oldest_ms = 0
        self.delivered = 0
        self.obstacle = ""
        """Why the last batch made no progress, as in `HintQueueRow.state`, or "" if it did."""
        self._new_hints = 0
        """The number of hints added since the last event, not counting renewed ones."""
        self._pending_events: dict[type[HintEvent], list[bytes]] = defaultdict(list)
        """The keys that have not been logged yet, by event kind."""
        self._redirected = 0
        self._replacements = Counter[str]()
        """The hints that have replaced the redirected ones since the last event, by target."""

    def on_stored(self, hint: Hint, key: bytes, *, is_new: bool) -> None:
        """Count a write that the target missed. Its hint is new, or replaces one just removed."""
        self._new_hints += is_new
        self.count += 1
        self.bytes += hint.size_bytes
        self.oldest_ms = min(self.oldest_ms or hint.since_ms, hint.since_ms)
        self._pending_events[HintStored].append(key)

    def on_visited(self, hint: Hint) -> None:
        """Note the age of a hint that the current pass has reached."""
        self._pass_oldest_ms = min(self._pass_oldest_ms or hint.since_ms, hint.since_ms)

    def on_pass_ended(self) -> None:
        """Correct the age of the queue, whose oldest hint an earlier pass may have removed."""
        if self.count and not self.has_unreadable:
            self.oldest_ms = max(self.oldest_ms, self._pass_oldest_ms)
        self._pass_oldest_ms = 0

    def on_delivered(self, key: bytes) -> None:
        """Count a hint that the target has acknowledged."""
        self.delivered += 1
        self._pending_events[HintDelivered].append(key)

    def on_redirected(self, new_targets: Iterable[str]) -> None:
        """Count a hint that was replaced with a new hint for each of `new_targets`."""
        self._redirected += 1
        self._replacements.update(new_targets)

    def on_removed(self, number: int, size_bytes: int) -> None:
        """Subtract a removed hint from the queue's totals."""
        self.retained.discard(number)
        self.count -= 1
        self.bytes -= size_bytes
        if not self.count:
            self.oldest_ms = 0

    def status_row(self, target: str, now: Instant, *, held: bool) -> HintQueueRow:
        """Return the state of the queue for status output."""
        return HintQueueRow(
            target=target,
            count=self.count,
            bytes=self.bytes,
            oldest_ms=now.wall_ms - self.oldest_ms,
            delivered=self.delivered,
            held=held,
            state=self.obstacle,
        )

    def flush_events(self, target: str, outbox: Outbox) -> None:
        """Log the hints that were stored, delivered and redirected since the last call."""
        if self._redirected:
            outbox.record(
                HintRedirected(target, self._redirected, self.count, dict(self._replacements))
            )
        for kind, keys in self._pending_events.items():
            names = format_event_keys(keys)
            outbox.record(
                HintStored(target, self._new_hints, writes=len(keys), queued=self.count, keys=names)
                if kind is HintStored
                else HintDelivered(target, len(keys), queued=self.count, keys=names)
            )
        self._pending_events.clear()
        self._replacements.clear()
        self._new_hints = self._redirected = 0
