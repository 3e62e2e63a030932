"""`kvctl events`: print the nodes' structured events."""

import time
from collections.abc import Iterable, Iterator
from typing import Annotated, Any

import msgspec

from kvctl.analysis.diagrams.sequence_diagram import mermaid_diagram
from kvctl.analysis.diagrams.space_time import format_local_time, spans_days
from kvctl.analysis.event_format import format_fields, is_clean_background_exchange
from kvctl.analysis.happened_before import SHIVIZ_PATTERN, event_key, shiviz_log
from kvctl.analysis.keys.key_log import mentions_key
from kvctl.cli.context import Invocation
from kvctl.cli.log_reader import Follow, Line, Since, Tail, read_lines
from kvctl.cli.options import complete_from, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command, validates
from kvctl.client.arguments import check_key
from kvctl.engine.event_parsing import ALL_EVENT_KINDS, read_event
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.roles import Events
from kvctl.terminal.output import DIAGRAM_FORMATS, OutputFormat, escape_line
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.events import NodeEvent

_KINDS = tuple(ALL_EVENT_KINDS)


@command("events", needs=Events, diagrams=True)
def events(
    run: Invocation,
    *,
    follow: Follow = False,
    node: Annotated[
        Names, "NODE,...", "Show only events from these nodes, and actions on them.", known_nodes
    ] = (),
    key: Annotated[bytes | None, "K", "Show only events for this key."] = None,
    kind: Annotated[
        Names,
        "KIND,...",
        "Kinds of event to show; see `kvctl help events`.",
        complete_from(_KINDS),
    ] = (),
    tail: Tail = None,
    since: Since = None,
) -> None:
    """Print structured node events in chronological order.

    Actions that kvctl took on a node, such as a kill, are listed under the name (operator).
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
    if key is not None:
        check_key(key, run.engine.config.limits.key_bytes_max)
    files = Events.of(run.engine).events_and_actions(*node)
    begin_ms = (time.time() - since) * 1000 if since is not None else 0
    is_brief = run.out.format is OutputFormat.TABLE and not kind

    def read(lines: Iterable[bytes], name: str) -> Iterator[Line]:
        for line in lines:
            event = read_event(line)  # None for a line truncated by a full disk
            if event is None or (kind and event.kind not in kind):
                continue
            if node and name == OPERATOR and event.subject not in files.by_name:
                continue
            if key is not None and not mentions_key(event, key.decode()):
                continue
            if not (is_brief and is_clean_background_exchange(event)):
                yield event.at_ms, name, event

    entries = read_lines(run, files, read, begin_ms, tail=tail, follow=follow)
    if is_diagram:
        nodes = [name for name in files.by_name if name != OPERATOR]
        _print_diagram(run, [event for _, _, event in entries], nodes)
        return
    now_ms, with_date = int(time.time() * 1000), False
    for _, _, event in entries:
        with_date = with_date or spans_days(event.at_ms, now_ms)
        run.out.record(event.to_document)
        if run.out.is_json:
            run.out.json_line(event.to_document())
        else:
            run.out.wrapped_line(format_event(event, with_date=with_date))
    run.out.end_items()


@validates(events)
def _validate(run: Invocation, follow: bool, kind: Names) -> None:
    if run.out.format in DIAGRAM_FORMATS and follow:
        raise InvalidRequestError(
            f"-o {run.out.format} cannot be used with --follow",
            hint="replace --follow with `--tail 50` to draw a diagram of the most recent events",
        )
    _check_kinds(kind)


def _check_kinds(kinds: Iterable[str]) -> None:
    for kind in kinds:
        if kind not in _KINDS:
            raise InvalidRequestError(
                f"unknown event kind {kind!r}",
                hint=did_you_mean(kind, _KINDS) or "see `kvctl help events` for the event kinds",
            )


def _print_diagram(run: Invocation, events: list[NodeEvent], nodes: list[str]) -> None:
    """Print the events as a Mermaid diagram or a ShiViz log, depending on `-o`."""
    details = {event_key(event): format_fields(event.details()) for event in events}
    if run.out.format is OutputFormat.MERMAID:
        run.out.content(mermaid_diagram(events, nodes, details).encode())
        return
    run.out.content(shiviz_log(events, details).encode())
    run.out.note(f"use this log parsing expression in ShiViz: {SHIVIZ_PATTERN}")


def format_event(event: NodeEvent, *, with_date: bool = False) -> str:
    """Format an event as a line such as `12:03:04.120  n1  hint_stored  target=n3 key=user:1`."""
    details = " ".join(f"{name}={_format_field(value)}" for name, value in event.details().items())
    when = format_local_time(event.at_ms, with_date=with_date)
    return f"{when}  {event.node}  {event.kind}  {details}".rstrip()


def _format_field(value: Any) -> str:
    if isinstance(value, str):
        return escape_line(value.encode("utf-8", "surrogateescape"))
    return msgspec.json.encode(value).decode()
