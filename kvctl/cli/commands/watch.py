"""`kvctl watch`: keys as they change, from the events of all nodes.

A node writes the event of a put before it answers the client. So whoever follows the events of all
nodes sees every acknowledged write. Under heavy load the nodes record only a sample, unless
`limits.writes_told_per_s` is 0, and count the rest in `writes_skipped` events.

    n1:3:512,n2:3:498,n3:4:77        a position: the last event of each node (generation, number)

Events are numbered without a gap. So a watch that goes on from a position knows whether everything
since then is still there, and does not go on if it is not. The events of a node that leaves go with
it: a watch that is running has read them by then, and names the node no longer.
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

from kvctl.analysis.model.event_sequence import EventPosition
from kvctl.cli.context import Invocation, command
from kvctl.cli.options import Prefix
from kvctl.cli.parameters import Between
from kvctl.client import Client, GetResult
from kvctl.cluster.monitoring.log_tail import RotatedLines
from kvctl.cluster.monitoring.logs import NodeFiles
from kvctl.errors import MissedChangesError
from kvctl.paths import ClusterDirectory
from kvctl.terminal.output import Output, one_line
from kvctl.terminal.streams import pause_while_read
from kvctl.text.plural import counted
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.events import NodeEvent, read_event

POLL_INTERVAL_S = 0.1
WARNING_INTERVAL_S = 1.0
"""Minimum time between warnings about missed writes."""
_RECORD_ALL = (
    "to see every write, run `kvctl config set limits.writes_told_per_s=0` and restart the nodes"
)
_POSITION = re.compile(r"([^:]+):([0-9]{1,19}):([0-9]{1,19})")
_READ_ALL = "read all keys again, then start a new watch without --after"


@command("watch")
def watch(
    run: Invocation,
    prefix: Prefix = b"",
    *,
    after: Annotated[
        str | None, "POSITION", "Resume after a `position` from the JSON output."
    ] = None,
    limit: Annotated[int | None, "Exit after this many changes.", Between(1)] = None,
    keys_only: Annotated[bool, "Print changed keys without reading their values."] = False,
) -> None:
    """Stream changes to keys as they happen.

    A change is reported when the write is acknowledged. The value is read a moment later, so two
    writes in quick succession may both show the newer value. On a terminal, a value that has
    already been overwritten is marked as such.

    Under heavy load only a sample of the writes is reported, unless the nodes were started with
    limits.writes_told_per_s=0. The other writes are counted in a warning on stderr and in the
    `missed` field of the next JSON line. If no nodes are running, the command waits for them to
    start.

    Examples:
      kvctl watch                           print changes until Ctrl-C
      kvctl watch user: -o jsonl            machine-readable output for one prefix
      kvctl watch --limit 1 job:done        wait for a key to change
    """
    directory, config = run.open_cluster()
    if config.limits.writes_told_per_s:
        run.out.note(f"writes are sampled under heavy load; {_RECORD_ALL}")
    run.note_if_stopped()
    feed = ChangeFeed(directory, None if after is None else parse_position(after))
    wanted = prefix.decode("utf-8", "replace")
    gaps = _MissedWrites(run.out, has_prefix=bool(prefix))
    changes = (
        event
        for event in gaps.counting(feed.events(after_poll=gaps.warn_if_due))
        if event.kind == "key_written" and str(event.fields.get("key")).startswith(wanted)
    )
    with closing(feed), closing(gaps), run.connect() as client:
        for event in islice(changes, limit):
            found = None if keys_only else _read(run, client, str(event.fields["key"]))
            _show(run, event, found, feed.position, gaps.take())
    run.out.end_items()


class _MissedWrites:
    """Count the writes that the nodes skipped, for stderr and for the next record."""

    def __init__(self, out: Output, *, has_prefix: bool) -> None:
        self._out = out
        self._scope = " (counting all keys, not only the prefix)" if has_prefix else ""
        self._since_record = self._since_warning = 0
        self._next_warning_s = -math.inf
        self._hint = _RECORD_ALL

    def counting(self, events: Iterable[NodeEvent]) -> Iterator[NodeEvent]:
        """Yield the events unchanged, adding up the writes that they report as skipped."""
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
            missed = counted(self._since_warning, "write")
            self._out.warn(f"missed {missed} under heavy load{self._scope}", self._hint)
            self._since_warning, self._hint = 0, ""
            self._next_warning_s = time.monotonic() + WARNING_INTERVAL_S


def _read(run: Invocation, client: Client, key: str) -> GetResult | None:
    """What is there now; None, and a warning, if that cannot be read. The watch goes on."""
    try:
        return client.get(key)
    except StoreError as error:
        run.out.warn(f"{key} changed, but its value could not be read: {error.message}")
        return None


def _show(
    run: Invocation, event: NodeEvent, found: GetResult | None, position: str, missed: int
) -> None:
    key, op, dot = (event.fields.get(name) for name in ("key", "op", "dot"))
    siblings = () if found is None else found.siblings
    document = {
        "at": event.at_ms,
        "node": event.node,
        "key": key,
        "op": op,
        "dot": dot,
        "sure": event.fields.get("sure", True),
        "now": None if found is None else [one.to_json() for one in siblings],
        "position": position,
        "missed": missed,
    }
    shown = "\t".join(one_line(one.value) for one in siblings if one.value is not None)
    if op == "del":
        shown = ""  # what is there now was written later
    elif run.out.is_terminal and found and dot not in [[*one.dot] for one in siblings]:
        shown = "(already overwritten)"
    run.out.item(document, f"{op}\t{one_line(str(key).encode())}\t{shown}")


def parse_position(text: str) -> dict[str, EventPosition]:
    """Node → its last event that was seen. Raises `InvalidRequestError`."""
    places = {}
    for part in text.split(","):
        found = _POSITION.fullmatch(part)
        if found is None:
            raise InvalidRequestError(
                f"invalid watch position {part[:100]!r}",
                hint="use the `position` field printed by `kvctl watch -o jsonl`",
            )
        places[found[1]] = EventPosition(int(found[2]), int(found[3]))
    return places


class ChangeFeed:
    """The events of all nodes, from a position or from now on."""

    def __init__(self, directory: ClusterDirectory, after: dict[str, EventPosition] | None) -> None:
        """`after`: nodes that are not named are new since then; None: nothing is told that was.

        Raises `MissedChangesError` if a node has left that is named, or lacks the event.
        """
        self._places = dict(after or {})
        self._nodes = NodeFiles(directory, EVENT_FILE)
        for name in sorted(self._places.keys() - self._nodes.by_name.keys()):
            raise MissedChangesError(
                f"cannot resume from this position: {name} has left the cluster, "
                "so its events are no longer available",
                hint=_READ_ALL,
            )
        self._unread = {name: file.new_lines() for name, file in self._nodes.by_name.items()}
        """What comes behind the place, in the files that there were at the beginning."""
        for name, lines in self._unread.items():
            if after is None:
                for place, _ in _events_in(lines):
                    self._places[name] = place
            elif name in after:
                _read_up_to(after[name], name, lines)

    @property
    def position(self) -> str:
        """After the last event that was taken."""
        return ",".join(f"{name}:{one[0]}:{one[1]}" for name, one in sorted(self._places.items()))

    def events(self, after_poll: Callable[[], None] = lambda: None) -> Iterator[NodeEvent]:
        """Each once, merged by time as far as they are there; waits for more, while somebody reads.

        `after_poll` is called whenever the available events have been yielded. Raises
        `MissedChangesError` if some are gone already.
        """
        while True:
            left = tuple(self._nodes.left)
            for event in merge(
                *(self._new_events(name, file) for name, file in self._nodes.by_name.items()),
                key=attrgetter("at_ms"),
            ):
                self._places[event.node] = EventPosition(event.generation, event.seq)
                yield event
            for name in left:
                self._nodes.forget(name)
                self._places.pop(name, None)
            after_poll()
            pause_while_read(POLL_INTERVAL_S)
            self._nodes.look_for_nodes()

    def close(self) -> None:
        """Release the files."""
        self._nodes.close()

    def _new_events(self, name: str, file: RotatedLines) -> Iterator[NodeEvent]:
        last = self._places.get(name)
        for place, event in _events_in(chain(self._unread.pop(name, ()), file.new_lines())):
            if last is not None and place not in (last._replace(seq=last.seq + 1), (place[0], 1)):
                raise _are_gone(name)
            last = place
            yield event


def _events_in(lines: Iterable[bytes]) -> Iterator[tuple[EventPosition, NodeEvent]]:
    for line in lines:
        event = read_event(line)
        if event is not None:  # torn by a full disk; the next one shows that it is missing
            yield EventPosition(event.generation, event.seq), event


def _read_up_to(wanted: EventPosition, name: str, lines: Iterable[bytes]) -> None:
    """Raises `MissedChangesError` if the event is not there: what follows it may be gone, too."""
    for place, _ in _events_in(lines):
        if place > wanted:
            raise _are_gone(name)
        if place == wanted:
            return
    raise MissedChangesError(
        f"the position is ahead of the event log of {name}; it comes from another cluster, or from "
        "an earlier cluster with the same name",
        hint=_READ_ALL,
    )


def _are_gone(name: str) -> MissedChangesError:
    return MissedChangesError(
        f"missed some events from {name}, which retains only its most recent events", hint=_READ_ALL
    )
