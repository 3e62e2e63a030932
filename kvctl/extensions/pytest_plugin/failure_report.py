"""The report sections that describe a cluster's state after a test fails.

The sections show the last requests of the test's clients, the error replies of the gateways, the
nodes that are not up, the active faults with their hit counts, and the node events.
"""

import heapq
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.api import Cluster
from kvctl.cli.commands.events import format_event
from kvctl.cli.render.faults import fault_columns
from kvctl.client.request import Pending
from kvctl.client.results import GetResult, PutResult, Version
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.reports import UP
from kvctl.extensions.gateways.error_log import read_errors
from kvctl.gateway.gateway_types import GATEWAYS
from kvctl.processes.logs import logged_nodes, read_events
from kvctl.terminal.output import format_row
from kvctl.text.escaping import escape_unprintable
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientGet,
    ClientPut,
    ClientUpdate,
    UpdateOperation,
)

REQUESTS_MAX = 100
GATEWAY_ERRORS_MAX = 40
EVENTS_MAX = 40
ELEMENTS_MAX = 5
VALUE_CHARS_MAX = 40


def report_sections(
    name: str, cluster: Cluster, *, since_ms: int, obtained_s: float = 0
) -> list[tuple[str, str]]:
    """Return the title and text of each section for the cluster of the fixture `name`.

    `since_ms` is the wall-clock time at which the test started. `obtained_s` is the monotonic time
    at which it obtained the cluster, so any earlier request belongs to another test.
    """
    sections = {"last requests": _requests(cluster, obtained_s)}
    for gateway in GATEWAYS:
        if lines := _gateway_errors(cluster, gateway.name, since_ms):
            sections[f"errors from the {gateway.label}"] = iter(lines)
    sections |= {"faults": _faults(cluster), "events": _events(cluster, since_ms)}
    return [(f"{name}: {title}", _section_text(lines)) for title, lines in sections.items()]


def _section_text(lines: Iterator[str]) -> str:
    """Join the lines, or describe the error that producing them raised.

    The test may have removed its cluster, and an exception here would abort the pytest session.
    """
    try:
        return "\n".join(lines) or "none"
    except StoreError as error:
        return f"unavailable: {error.message}"


def _requests(cluster: Cluster, since_s: float) -> Iterator[str]:
    """Yield the latest requests of open and closed clients, in the order in which they started.

    If several clients have sent requests, each line starts with the client's number.
    """
    histories: list[list[tuple[int, Pending]]] = []
    for client in cluster._clients:
        remembered = getattr(client, "remembered", ())  # Only the built-in engine has these.
        recent = [pending for pending in remembered if pending.started_at >= since_s]
        if recent:
            number = len(histories) + 1
            histories.append([(number, pending) for pending in recent])
    merged = heapq.merge(*histories, key=lambda entry: entry[1].started_at)
    for number, pending in deque(merged, maxlen=REQUESTS_MAX):
        label = f"client {number}: " if len(histories) > 1 else ""
        yield label + format_request(pending)


def _gateway_errors(cluster: Cluster, gateway: str, since_ms: int) -> list[str]:
    """Return a line for each of the latest error replies, or for a series of equal ones."""
    try:
        errors = [
            entry for entry in read_errors(cluster.directory, gateway) if entry.at_ms >= since_ms
        ]
    except StoreError:
        return []  # The section on events says why the cluster is unavailable.
    lines = []
    for (request, error), series in groupby(errors, attrgetter("request", "error")):
        first, *repeats = series
        count = f" ({len(repeats) + 1} times)" if repeats else ""
        lines.append(f"{format_local_time(first.at_ms)}  {request}: {error}{count}")
    return list(map(escape_unprintable, lines[-GATEWAY_ERRORS_MAX:]))


def _events(cluster: Cluster, since_ms: int) -> Iterator[str]:
    events = read_events(cluster.directory, (OPERATOR, *logged_nodes(cluster.directory)))
    recent = (event for event in events if event.at_ms >= since_ms)
    yield from map(format_event, deque(recent, maxlen=EVENTS_MAX))


def _faults(cluster: Cluster) -> Iterator[str]:
    nodes = cluster.status(probe=False).nodes
    yield from (f"{node.id} is {node.state}" for node in nodes if node.state != UP)
    columns = fault_columns([node.id for node in nodes])
    yield from ("  ".join(format_row(fault, columns)) for fault in cluster.faults())


def format_request(pending: Pending) -> str:
    """Format a request and its outcome: `put user:1 'alice': acknowledged by n1, n2 (3 ms)`."""
    request = pending.request
    key = escape_unprintable(pending.key.decode())
    summary = type(request).__name__.removeprefix("Client").lower()
    if isinstance(request, ClientGet):
        summary = f"get {key}"
    elif isinstance(request, ClientUpdate) and request.operation == UpdateOperation.INCREMENT:
        summary = f"incr {key} by {request.by}"
    elif isinstance(request, ClientUpdate):
        verb = "add" if request.operation == UpdateOperation.ADD else "rm"
        summary = f"set {verb} {key} {_format_elements(request.elements)}"
    elif isinstance(request, ClientPut):
        summary = (
            f"del {key}" if request.value is None else f"put {key} {_abbreviate(request.value)}"
        )
    if isinstance(request, ClientConditionalPut):
        if request.if_revision is not None:
            summary += f" if revision {request.if_revision}"
        if request.if_value is not None:
            summary += f" if value {_abbreviate(request.if_value)}"
    if not pending.done:
        return f"{summary}: no response yet"
    took_ms = (pending.finished_at - pending.started_at) * 1000
    return f"{summary}: {_format_response(pending)} ({took_ms:.0f} ms)"


def _format_response(pending: Pending) -> str:
    if pending.error is not None:
        return f"{type(pending.error).__name__}: {pending.error.message}"
    result = pending.result()
    if isinstance(result, PutResult):
        return f"acknowledged by {', '.join(result.acked)}"
    if isinstance(result, GetResult):
        values = " and ".join(map(_format_version, result.siblings))
        return f"{values or 'not found'}, from {', '.join(result.replied)}"
    return "done"


def _format_version(version: Version) -> str:
    if version.elements is not None:
        return _format_elements(version.elements)
    return "deleted" if version.value is None else _abbreviate(version.value)


def _format_elements(elements: Sequence[bytes]) -> str:
    shown = [_abbreviate(element) for element in elements[:ELEMENTS_MAX]]
    if len(elements) > ELEMENTS_MAX:
        shown.append("...")
    return f"{{{', '.join(shown)}}}"


def _abbreviate(value: bytes) -> str:
    text = repr(value)[1:]
    return text if len(text) <= VALUE_CHARS_MAX else f"{text[:VALUE_CHARS_MAX]}..."
