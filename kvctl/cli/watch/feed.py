"""The events of all nodes as one stream, which fails rather than skip any.

A position identifies the last event read from each node, as node:generation:sequence:

    n1:3:512,n2:3:498,n3:4:77

A reset restarts those numbers, so the position ends with `@N` after the cluster's Nth erasure.

Invariants:

* Sequence numbers have no gaps, so they reveal the events that rotated away before they were read.
* A node's log is deleted when it leaves the cluster. The feed reads what it still can, checks the
  other nodes' event clocks for later events, and then drops the node from its position.
* The start and the deadline are positions in the logs, so a node's clock affects neither.
* After an event is read, every log is read again before that event is yielded, so that it does not
  overtake an older one.
* The feed fails if its cluster is deleted, even if another one has taken its name, and if keys
  are erased (see `kvctl.cluster.lifecycle.erasures`).
"""

import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import islice
from typing import NamedTuple

from kvctl.analysis.cluster_view.event_sequence import EventPosition
from kvctl.cli.watch.cursor import (
    EVENTS_PER_POLL,
    RESTART_HINT,
    EventCursor,
    last_events,
    position_of,
)
from kvctl.cli.watch.order import merge_causally
from kvctl.cluster.lifecycle.erasures import last_erasure
from kvctl.errors import ClusterNotFoundError, MissedChangesError
from kvctl.paths import ClusterDirectory
from kvctl.processes.logs import MEMBERSHIP_POLL_INTERVAL_S
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.events import NodeEvent, PeerReachable, RebuildStarted, RemovedFromCluster

_POSITION = re.compile(r"([^:]+):([0-9]{1,19}):([0-9]{1,19})")
_ERASURES = re.compile(r"@([0-9]{1,19})\Z")


class FeedPosition(NamedTuple):
    """A place in a cluster's history."""

    last_seen: dict[str, EventPosition]
    """The last event seen from each node."""
    erasures: int


def parse_position(text: str) -> FeedPosition:
    """Parse a position, or raise `InvalidRequestError`."""
    erasures = _ERASURES.search(text)
    positions = {}
    for part in _ERASURES.sub("", text).split(","):
        match = _POSITION.fullmatch(part)
        if match is None:
            raise InvalidRequestError(
                f"invalid watch position {part[:100]!r}",
                hint=Advice("use the `position` field printed by {}", ("watch", "-o", "jsonl")),
            )
        positions[match[1]] = EventPosition(int(match[2]), int(match[3]))
    return FeedPosition(positions, int(erasures[1]) if erasures else 0)


class ChangeFeed:
    """A merged stream of all nodes' events, starting from a saved position or from now."""

    def __init__(
        self,
        directory: ClusterDirectory,
        after: FeedPosition | None,
        for_s: float | None = None,
        warn: Callable[[str, str], None] = lambda message, hint: None,
    ) -> None:
        """Open the feed at `after`, or at the end of the logs. It ends `for_s` seconds from now.

        Nodes that are absent from `after` are treated as new and read from the start. Raises
        `MissedChangesError` if a node in `after` has left the cluster or lacks the given event, or
        if keys have been erased since. `warn` receives a message and a hint if a node is wiped.
        """
        self._directory = directory
        self._cluster_id = directory.load().cluster_id
        self._erasures = last_erasure(directory).number if after is None else after.erasures
        self._reject_erasure()
        self._warn = warn
        self._logs: dict[str, EventCursor] = {}
        self._dropped: set[str] = set()
        self._removed: set[str] = set()
        """The nodes that have logged their own removal, and have not joined again."""
        self._departed: dict[str, int] = {}
        """The event count that the other nodes know for each node that has left."""
        self._next_refresh_s = 0.0
        self._deadline: _Deadline | None = None
        self.is_ending = False
        """Whether the deadline has passed, so that only the earlier events remain."""
        self.is_idle = False
        """Whether the last poll found no unread event."""
        with ExitStack() as on_error:
            on_error.callback(self.close)
            self._refresh_nodes()
            self._seek(after)
            on_error.pop_all()
        self._start_events = [log.last for log in self._logs.values() if log.last is not None]
        if for_s is not None:
            self._deadline = _Deadline(directory, for_s)

    @property
    def position(self) -> str:
        """The position of the last event yielded, in the format that `--after` accepts."""
        events = ",".join(
            f"{name}:{log.last.generation}:{log.last.seq}"
            for name, log in sorted(self._logs.items())
            if log.last is not None
        )
        return f"{events}@{self._erasures}" if self._erasures else events

    def poll(self) -> Iterator[NodeEvent]:
        """Yield the next events without waiting. More may be ready, unless `is_idle` is then true.

        Raises `MissedChangesError` if keys were erased, or if events were deleted before they could
        be read. Raises `ClusterNotFoundError` if the cluster was deleted.
        """
        if time.monotonic() >= self._next_refresh_s and not self.is_ending:
            self._refresh_nodes()
        due = {name: len(log.unread) for name, log in self._logs.items()}
        for log in self._logs.values():
            log.read_ahead()
        self._reject_erasure()
        if self._deadline is not None and self._deadline.has_passed and not self.is_ending:
            self._end_at(self._deadline.last_events())
            self.is_idle = False
            return
        self._drop_departed()
        queues = [log.unread for log in self._logs.values()]
        self.is_idle = not any(queues)
        for event in islice(merge_causally(queues), EVENTS_PER_POLL):
            if not due.get(event.node):
                return
            due[event.node] -= 1
            log = self._logs[event.node]
            self._warn_if_wiped(event, log.last)
            log.advance()
            if isinstance(event, PeerReachable):
                self._require_log(event.peer)
            yield event

    def close(self) -> None:
        """Close the event files, and cancel the deadline."""
        if self._deadline is not None:
            self._deadline.cancel()
        for log in self._logs.values():
            log.close()

    def _reject_erasure(self) -> None:
        erasure = last_erasure(self._directory)
        if erasure.number != self._erasures:
            self._load_config()  # The record also disappears if the cluster is deleted.
            raise MissedChangesError(
                f"{erasure.cause}, which can change keys without an event",
                hint=RESTART_HINT,
            )

    def _warn_if_wiped(self, event: NodeEvent, previous: NodeEvent | None) -> None:
        if isinstance(event, RemovedFromCluster):
            self._removed.add(event.node)
        elif isinstance(event, RebuildStarted):
            # A new node that reuses a name also reports a wiped disk. A wipe keeps the event log.
            is_joining = previous is None or event.node in self._removed
            self._removed.discard(event.node)
            if event.reason == RebuildReason.WIPED and not is_joining:
                message = f"{event.node} was wiped, which erased any keys that no other node holds"
                self._warn(message, RESTART_HINT)

    def _seek(self, after: FeedPosition | None) -> None:
        if after is None:
            for log in self._logs.values():
                log.skip_to_end()
            return
        for name, position in sorted(after.last_seen.items()):
            if name not in self._logs:
                raise MissedChangesError(
                    f"cannot resume from this position: {name} has left the cluster, "
                    "so its events are no longer available",
                    hint=RESTART_HINT,
                )
            self._logs[name].skip_through(position)

    def _load_config(self) -> ClusterConfig:
        config = self._directory.load()
        if config.cluster_id != self._cluster_id:
            raise ClusterNotFoundError(
                f"cluster {self._directory.name!r} was deleted and recreated during the watch",
                hint=RESTART_HINT,
            )
        return config

    def _refresh_nodes(self) -> None:
        self._next_refresh_s = time.monotonic() + MEMBERSHIP_POLL_INTERVAL_S
        names = self._load_config().names
        self._follow(names)
        departed = self._logs.keys() - set(names)
        events = last_events(self._directory, names) if departed else {}
        self._departed = {name: _event_count(name, events.values()) for name in departed}

    def _follow(self, names: Iterable[str]) -> None:
        for name in names:
            if name not in self._logs:
                self._logs[name] = EventCursor(self._directory, name)

    def _require_log(self, name: str) -> None:
        """Fail if a node that was running has left before the feed learned that it had joined."""
        if name in self._logs or name in self._dropped:
            return
        if not self.is_ending:
            self._refresh_nodes()
        if name not in self._logs:
            raise _departed_error(name)

    def _drop_departed(self) -> None:
        for name, known_count in list(self._departed.items()):
            log = self._logs[name]
            if log.unread:
                continue
            if known_count > _event_count(name, filter(None, [*self._start_events, log.last])):
                raise _departed_error(name)
            log.close()
            del self._logs[name], self._departed[name]
            self._dropped.add(name)

    def _end_at(self, last: dict[str, NodeEvent]) -> None:
        """Limit the feed to the events up to `last`, which were the newest at the deadline."""
        self.is_ending = True
        self._follow(last)
        self._departed = {}
        for name, log in self._logs.items():
            known_count = _event_count(name, last.values())
            if name not in last and (known_count or log.last is not None):
                self._departed[name] = known_count
            else:
                log.end_at(position_of(last.get(name)))


class _Deadline:
    """A thread that notes where the logs end at a given time, even if the reader is blocked."""

    def __init__(self, directory: ClusterDirectory, delay_s: float) -> None:
        self._due_s = time.monotonic() + delay_s
        self._canceled = threading.Event()
        self._executor = ThreadPoolExecutor(1, "watch deadline")
        self.last_events = self._executor.submit(self._wait, directory, delay_s).result

    @property
    def has_passed(self) -> bool:
        return time.monotonic() >= self._due_s

    def cancel(self) -> None:
        self._canceled.set()
        self._executor.shutdown()

    def _wait(self, directory: ClusterDirectory, delay_s: float) -> dict[str, NodeEvent]:
        if self._canceled.wait(min(delay_s, threading.TIMEOUT_MAX)):
            return {}
        return last_events(directory, directory.load().names)


def _event_count(name: str, events: Iterable[NodeEvent]) -> int:
    """Return the highest entry for a node in the events' clocks."""
    return max((event.clock.get(name, 0) for event in events), default=0)


def _departed_error(name: str) -> MissedChangesError:
    return MissedChangesError(
        f"missed some events from {name}, which has left the cluster", hint=RESTART_HINT
    )
