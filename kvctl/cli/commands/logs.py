"""`kvctl logs` and `events`: print the nodes' text logs and structured events.

Each node writes both files to its own directory, so they remain readable while the node is down.
Lines from different nodes are merged by timestamp. `-f` follows the files across restarts and log
rotation.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from datetime import UTC, datetime
from heapq import merge
from operator import itemgetter
from typing import Annotated, Any

import msgspec

from kvctl.analysis.diagrams.sequence_diagram import mermaid_diagram
from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.analysis.event_format import format_fields, is_clean_background_exchange
from kvctl.analysis.happened_before import SHIVIZ_PATTERN, event_key, shiviz_log
from kvctl.cli.context import Invocation
from kvctl.cli.options import complete_from, known_nodes
from kvctl.cli.parameters import Between, Names, Seconds
from kvctl.cli.registration import command
from kvctl.client.arguments import check_key
from kvctl.engine.capabilities import Capability
from kvctl.engine.protocols import NodeLogs
from kvctl.errors import ClusterNotFoundError
from kvctl.processes.logs import STAMP_LENGTH, with_timestamps
from kvctl.terminal.output import DIAGRAM_FORMATS, OutputFormat, escape_line
from kvctl.terminal.streams import sleep_while_stdout_open
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import ConfigError, InvalidRequestError
from kvctl_node.protocol.events import EVENT_KINDS, NodeEvent, read_event

POLL_INTERVAL_S = 0.2

Tail = Annotated[int | None, "-n", "--tail", "Show only the last N lines.", Between(0)]
Follow = Annotated[
    bool, "-f", "--follow", "Keep printing new lines as they are written.", Capability.LOGS
]
Since = Annotated[Seconds | None, "Maximum age of the lines to show, such as 5m.", Capability.LOGS]
Line = tuple[Any, str, Any]
"""A (timestamp, node, content) tuple. Timestamps are comparable only within one kind of file."""


@command("logs", needs=Capability.LOGS)
def logs(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes to show (default: all).", known_nodes] = (),
    *,
    follow: Follow = False,
    tail: Tail = None,
    since: Since = None,
) -> None:
    """Print node logs in chronological order.

    Timestamps are in the local time zone, or in UTC with -o json.

    Examples:
      kvctl logs
      kvctl logs n1 n2 -f
      kvctl logs --tail 20
      kvctl logs --since 5m
    """
    files = run.engine.logs(*nodes)
    width = max(len(name) for name in files.by_name)
    begin = ""
    if since is not None:
        begin = datetime.fromtimestamp(time.time() - since, UTC).isoformat(timespec="milliseconds")

    def read(lines: Iterable[bytes], node: str) -> Iterator[Line]:
        return ((at, node, text) for at, text in with_timestamps(lines))

    for at, node, line in _read_lines(run, files, read, begin, tail=tail, follow=follow):
        text = escape_line(line)
        if run.out.is_json:
            run.out.json_line({"node": node, "at": at, "line": text})
        else:
            run.out.wrapped_line(f"{node:<{width}}  {localize_timestamp(text)}")
    run.out.end_items()


@command("events", needs=Capability.EVENTS, diagrams=True)
def events(
    run: Invocation,
    *,
    follow: Follow = False,
    node: Annotated[Names, "NODE,...", "Show only events from these nodes.", known_nodes] = (),
    key: Annotated[bytes | None, "K", "Show only events for this key."] = None,
    kind: Annotated[
        Names,
        "KIND,...",
        "Kinds of event to show; see `kvctl help events`.",
        complete_from(EVENT_KINDS),
    ] = (),
    tail: Tail = None,
    since: Since = None,
) -> None:
    """Print structured node events in chronological order.

    Individual writes are included, but under heavy load only a few per second are recorded. On a
    terminal, anti-entropy exchanges that found no differences are hidden unless you pass
    --kind merkle_round.

    Examples:
      kvctl events -f                        follow events as they happen
      kvctl events --key user:1              events for one key
      kvctl events -f -o jsonl | jq .kind    machine-readable output
      kvctl events --tail 50 -o mermaid      sequence diagram (or -o shiviz)
    """
    is_diagram = run.out.format in DIAGRAM_FORMATS
    if is_diagram and follow:
        raise InvalidRequestError(
            f"-o {run.out.format} cannot be used with --follow",
            hint="replace --follow with `--tail 50` to draw a diagram of the most recent events",
        )
    for requested in kind:
        if requested not in EVENT_KINDS:
            raise InvalidRequestError(
                f"unknown event kind {requested!r}",
                hint=did_you_mean(requested, EVENT_KINDS)
                or "see `kvctl help events` for the event kinds",
            )
    if key is not None:
        check_key(key, run.engine.config.limits.key_bytes_max)
    files = run.engine.events(*node)
    begin_ms = (time.time() - since) * 1000 if since is not None else 0
    is_brief = run.out.format is OutputFormat.TABLE and not kind

    def read(lines: Iterable[bytes], name: str) -> Iterator[Line]:
        for line in lines:
            event = read_event(line)  # None for a line truncated by a full disk
            if event is None or (kind and event.kind not in kind):
                continue
            if key is not None and not mentions_key(event, key.decode()):
                continue
            if not (is_brief and is_clean_background_exchange(event)):
                yield event.at_ms, name, event

    entries = _read_lines(run, files, read, begin_ms, tail=tail, follow=follow)
    if is_diagram:
        _print_diagram(run, [event for _, _, event in entries], list(files.by_name))
        return
    for _, _, event in entries:
        run.out.record(event.to_document)
        if run.out.is_json:
            run.out.json_line(event.to_document())
        else:
            run.out.wrapped_line(format_event(event))
    run.out.end_items()


def _print_diagram(run: Invocation, events: list[NodeEvent], nodes: list[str]) -> None:
    """Print the events as a Mermaid diagram or a ShiViz log, depending on `-o`."""
    details = {event_key(event): format_fields(event.fields) for event in events}
    if run.out.format is OutputFormat.MERMAID:
        run.out.content(mermaid_diagram(events, nodes, details).encode())
        return
    run.out.content(shiviz_log(events, details).encode())
    run.out.note(f"use this log parsing expression in ShiViz: {SHIVIZ_PATTERN}")


def _read_lines(
    run: Invocation,
    files: NodeLogs,
    read: Callable[[Iterable[bytes], str], Iterator[Line]],
    begin: Any,
    *,
    tail: int | None,
    follow: bool,
) -> Iterator[Line]:
    """Yield the log lines written since `begin`.

    If `tail` is set, yield only that many of the most recent lines. If `follow` is set, keep
    yielding new lines as they are written.
    """

    def read_new_lines() -> Iterator[Line]:
        """Return the lines written since the previous call, merged by timestamp."""
        nodes = (read(file.new_lines(), name) for name, file in files.by_name.items())
        return merge(*nodes, key=itemgetter(0, 1))

    with closing(files):
        history = (line for line in read_new_lines() if line[0] >= begin)
        yield from history if tail is None else deque(history, maxlen=tail)
        while follow:
            sleep_while_stdout_open(POLL_INTERVAL_S)
            yield from read_new_lines()
            try:
                files.refresh_nodes()
            except ClusterNotFoundError:
                run.out.note("stopped following because the cluster was deleted")
                return
            except (ConfigError, InvalidRequestError):
                continue  # A selected node has left the cluster, and its lines were already read.


def localize_timestamp(text: str) -> str:
    """Convert a log line's timestamp to the local time zone, including the UTC offset."""
    try:
        at = datetime.fromisoformat(text[:STAMP_LENGTH]).astimezone()
    except ValueError:
        return text  # A line without a timestamp continues the previous line.
    if not at.utcoffset():
        return text
    return at.isoformat(timespec="milliseconds") + text[STAMP_LENGTH:]


def mentions_key(event: NodeEvent, key: str) -> bool:
    """Return True if the event's `key` field, or its `keys` sample, contains the given key."""
    keys = event.fields.get("keys", ())
    return event.fields.get("key") == key or (isinstance(keys, list) and key in keys)


def format_event(event: NodeEvent) -> str:
    """Format an event as a line such as `12:03:04.120  n1  hint_stored  target=n3 key=user:1`."""
    details = " ".join(f"{name}={_format_field(value)}" for name, value in event.fields.items())
    return f"{format_local_time(event.at_ms)}  {event.node}  {event.kind}  {details}".rstrip()


def _format_field(value: Any) -> str:
    if isinstance(value, str):
        return escape_line(value.encode("utf-8", "surrogateescape"))
    return msgspec.json.encode(value).decode()
