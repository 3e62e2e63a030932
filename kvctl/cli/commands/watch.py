"""`kvctl watch`: stream key changes from the event logs of all nodes.

A node logs a put's event before it responds to the client, so following every node's events reveals
every acknowledged write. Under heavy load the nodes record only a sample, unless
`limits.writes_told_per_s` is 0, and count the rest in `writes_skipped` events.

A position identifies the last event read from each node, as node:generation:sequence:

    n1:3:512,n2:3:498,n3:4:77

Sequence numbers have no gaps, so a watch that resumes from a position can detect missing events,
and fails if it does. A node's events are deleted when it leaves the cluster. A running watch has
read them by then, and drops the node from its position.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from heapq import merge
from itertools import chain, islice
from operator import attrgetter
from typing import Annotated

from kvctl.analysis.cluster_view.event_sequence import EventPosition
from kvctl.cli.context import Invocation
from kvctl.cli.options import Prefix
from kvctl.cli.parameters import Between, Seconds
from kvctl.cli.registration import command
from kvctl.cli.render.siblings import format_content
from kvctl.client import GetResult, KeyValueClient
from kvctl.client.observing import observe_key
from kvctl.engine.capabilities import Capability
from kvctl.errors import MissedChangesError, WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.processes.log_tail import LogTail
from kvctl.processes.logs import NodeLogTails
from kvctl.terminal.output import Output, escape_line
from kvctl.terminal.streams import sleep_while_stdout_open
from kvctl.text.plural import pluralize
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.events import NodeEvent, read_event

POLL_INTERVAL_S = 0.1
WARNING_INTERVAL_S = 1.0
"""Minimum time between warnings about missed writes."""
_RECORD_ALL_HINT = (
    "to see every write, run `kvctl config set limits.writes_told_per_s=0` and restart the nodes"
)
_POSITION = re.compile(r"([^:]+):([0-9]{1,19}):([0-9]{1,19})")
_RESTART_HINT = "read all keys again, then start a new watch without --after"


@command("watch", needs=Capability.KEY_HISTORY)
def watch(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    after: Annotated[
        str | None,
        "POSITION",
        "Position to resume after, taken from the `position` field of an earlier "
        "`kvctl watch -o jsonl`.",
    ] = None,
    limit: Annotated[int | None, "Exit after this many changes.", Between(1)] = None,
    for_: Annotated[
        Seconds | None, "Time after which to exit, with code 124 if --limit was not reached."
    ] = None,
    keys_only: Annotated[bool, "Print changed keys without reading their values."] = False,
) -> None:
    """Stream changes to keys as they happen.

    A change is reported when the write is acknowledged. The value is read a moment later, so two
    writes in quick succession may both show the newer value. On a terminal, a value that has
    already been overwritten is marked as such. An update of a counter or a set is reported as a
    put, with the current total or elements. The expiry of a value is not reported.

    Under heavy load, only a sample of the writes is reported, unless the nodes were started with
    `limits.writes_told_per_s=0`. The number of unreported writes appears in a warning on stderr
    and in the `missed` field of the next JSON line. If no nodes are running, the command waits for
    them to start.

    Examples:
      kvctl watch                           print changes until Ctrl-C
      kvctl watch user: -o jsonl            machine-readable output for one prefix
      kvctl watch job:1 --limit 1 --for 1m  wait up to a minute for a change
    """
    directory, config = run.builtin().open()
    if config.limits.writes_told_per_s:
        run.out.note(f"writes are sampled under heavy load; {_RECORD_ALL_HINT}")
    run.note_if_stopped()
    run.warn_if_pattern("watch", prefix)
    if run.options.timeout is not None and for_ is None:
        run.out.note("--timeout limits each read of a value; use --for DURATION to end the watch")
    feed = ChangeFeed(directory, None if after is None else parse_position(after))
    count = _print_changes(run, feed, prefix, limit, for_, keys_only=keys_only)
    if for_ is not None and limit is not None and count < limit:
        raise WaitTimeoutError(
            f"timed out after {for_:g}s with {count} of {pluralize(limit, 'change')}",
            hint="increase --for to wait longer",
        )


def _print_changes(
    run: Invocation,
    feed: ChangeFeed,
    prefix: bytes,
    limit: int | None,
    for_s: float | None,
    *,
    keys_only: bool,
) -> int:
    """Print changes until either limit is reached, and return their number."""
    prefix_text = prefix.decode("utf-8", "replace")
    gaps = _MissedWrites(run.out, has_prefix=bool(prefix))
    until_s = math.inf if for_s is None else time.monotonic() + for_s
    changes = (
        event
        for event in gaps.counting(feed.events(after_poll=gaps.warn_if_due, until_s=until_s))
        if event.kind == "key_written" and str(event.fields.get("key")).startswith(prefix_text)
    )
    count = 0
    with closing(feed), closing(gaps), run.connect() as client:
        for event in islice(changes, limit):
            current = None if keys_only else _read_current(run, client, str(event.fields["key"]))
            _show(run, event, current, feed.position, gaps.take())
            count += 1
    run.out.end_items()
    return count


class _MissedWrites:
    """A counter of skipped writes, reported on stderr and in the next output record."""

    def __init__(self, out: Output, *, has_prefix: bool) -> None:
        self._out = out
        self._scope = " (counting all keys, not only the prefix)" if has_prefix else ""
        self._since_record = self._since_warning = 0
        self._next_warning_s = -math.inf
        self._hint = _RECORD_ALL_HINT

    def counting(self, events: Iterable[NodeEvent]) -> Iterator[NodeEvent]:
        """Yield the events unchanged, while counting the writes that they report as skipped."""
        for event in events:
            count = event.fields.get("count") if event.kind == "writes_skipped" else None
            if isinstance(count, int):
                self._since_record += count
                self._since_warning += count
            yield event

    def take(self) -> int:
        """Return the number of writes missed since the previous call."""
        missed, self._since_record = self._since_record, 0
        return missed

    def warn_if_due(self) -> None:
        """Warn about missed writes, unless the previous warning was too recent."""
        if time.monotonic() >= self._next_warning_s:
            self.close()

    def close(self) -> None:
        """Warn about any missed writes that have not been reported yet."""
        if self._since_warning:
            missed = pluralize(self._since_warning, "write")
            self._out.warn(f"missed {missed} under heavy load{self._scope}", self._hint)
            self._since_warning, self._hint = 0, ""
            self._next_warning_s = time.monotonic() + WARNING_INTERVAL_S


def _read_current(run: Invocation, client: KeyValueClient, key: str) -> GetResult | None:
    """Read the key's current value. On failure, warn and return None so the watch continues."""
    try:
        return observe_key(client, key)
    except StoreError as error:
        run.out.warn(f"{key} changed, but its value could not be read: {error.message}")
        return None


def _show(
    run: Invocation, event: NodeEvent, current: GetResult | None, position: str, missed: int
) -> None:
    key, op, dot = (event.fields.get(name) for name in ("key", "op", "dot"))
    how, siblings = event.fields.get("how"), () if current is None else current.siblings
    document = {
        "at": event.at_ms,
        "node": event.node,
        "key": key,
        "op": op,
        "dot": dot,
        **({"revision": event.fields["dot"][1]} if how == "paxos" else {}),
        "sure": event.fields.get("sure", True),
        "now": None if current is None else [sibling.to_json() for sibling in siblings],
        "position": position,
        "missed": missed,
    }
    values = "\t".join(
        format_content(run.out, sibling, terminal=False)
        for sibling in siblings
        if not sibling.deleted
    )
    # An update is combined with later ones, and a counter or a set has no single dot.
    is_current = how == "update" or any(
        sibling.type != "value" or [*sibling.dot] == dot for sibling in siblings
    )
    if op == "del":
        values = ""  # Any current value was written after this delete.
    elif run.out.is_terminal and current and not is_current:
        values = "(already overwritten)"
    run.out.item(document, f"{op}\t{escape_line(str(key).encode())}\t{values}")


def parse_position(text: str) -> dict[str, EventPosition]:
    """Parse a position into the last event seen per node, or raise `InvalidRequestError`."""
    positions = {}
    for part in text.split(","):
        match = _POSITION.fullmatch(part)
        if match is None:
            raise InvalidRequestError(
                f"invalid watch position {part[:100]!r}",
                hint="use the `position` field printed by `kvctl watch -o jsonl`",
            )
        positions[match[1]] = EventPosition(int(match[2]), int(match[3]))
    return positions


class ChangeFeed:
    """A merged stream of all nodes' events, starting from a saved position or from now."""

    def __init__(self, directory: ClusterDirectory, after: dict[str, EventPosition] | None) -> None:
        """Open the feed at `after`, or at the end of the logs if `after` is None.

        Nodes that are absent from `after` are treated as new and read from the start. Raises
        `MissedChangesError` if a node in `after` has left the cluster or lacks the given event.
        """
        self._positions = dict(after or {})
        self._nodes = NodeLogTails(directory, EVENT_FILE)
        for name in sorted(self._positions.keys() - self._nodes.by_name.keys()):
            raise MissedChangesError(
                f"cannot resume from this position: {name} has left the cluster, "
                "so its events are no longer available",
                hint=_RESTART_HINT,
            )
        self._unread = {name: file.new_lines() for name, file in self._nodes.by_name.items()}
        """The lines after the starting position, in the files that existed when the feed opened."""
        for name, lines in self._unread.items():
            if after is None:
                for position, _ in _parse_events(lines):
                    self._positions[name] = position
            elif name in after:
                _skip_through(after[name], name, lines)

    @property
    def position(self) -> str:
        """The position of the last event yielded, in the format that `--after` accepts."""
        return ",".join(
            f"{name}:{last[0]}:{last[1]}" for name, last in sorted(self._positions.items())
        )

    def events(
        self, after_poll: Callable[[], None] = lambda: None, until_s: float = math.inf
    ) -> Iterator[NodeEvent]:
        """Yield each event once, and poll for more until stdout is closed or `until_s` passes.

        The events of each poll are merged by timestamp, and `after_poll` is called once they have
        been yielded. Raises `MissedChangesError` if events were deleted before they could be read.
        """
        while time.monotonic() < until_s:
            departed = tuple(self._nodes.departed)
            for event in merge(
                *(self._new_events(name, file) for name, file in self._nodes.by_name.items()),
                key=attrgetter("at_ms"),
            ):
                self._positions[event.node] = EventPosition(event.generation, event.seq)
                yield event
                if time.monotonic() >= until_s:
                    return
            for name in departed:
                self._nodes.close_node(name)
                self._positions.pop(name, None)
            after_poll()
            sleep_while_stdout_open(POLL_INTERVAL_S)
            self._nodes.refresh_nodes()

    def close(self) -> None:
        """Close the event files."""
        self._nodes.close()

    def _new_events(self, name: str, file: LogTail) -> Iterator[NodeEvent]:
        last = self._positions.get(name)
        for position, event in _parse_events(chain(self._unread.pop(name, ()), file.new_lines())):
            if last is not None and position not in (
                last._replace(seq=last.seq + 1),
                (position[0], 1),
            ):
                raise _missed_events_error(name)
            last = position
            yield event


def _parse_events(lines: Iterable[bytes]) -> Iterator[tuple[EventPosition, NodeEvent]]:
    for line in lines:
        event = read_event(line)
        if event is not None:  # A full disk can truncate a line; the next event reveals the gap.
            yield EventPosition(event.generation, event.seq), event


def _skip_through(target: EventPosition, name: str, lines: Iterable[bytes]) -> None:
    """Consume lines up to and including the `target` event.

    Raises `MissedChangesError` if that event is missing, since later events may be missing too.
    """
    for position, _ in _parse_events(lines):
        if position > target:
            raise _missed_events_error(name)
        if position == target:
            return
    raise MissedChangesError(
        f"the position is ahead of the event log of {name}; the position comes from another "
        "cluster, or from an earlier cluster with the same name",
        hint=_RESTART_HINT,
    )


def _missed_events_error(name: str) -> MissedChangesError:
    return MissedChangesError(
        f"missed some events from {name}, which retains only its most recent events",
        hint=_RESTART_HINT,
    )
