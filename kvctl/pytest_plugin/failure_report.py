"""What a failed test adds to its report: the cluster as its test left it, in three sections.

They hold the events of the nodes since the test began, the nodes that do not serve, the faults in
force with their hits, and the last requests of the clients with their answers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

from kvctl.api import Cluster
from kvctl.cli.commands.faults import COLUMNS
from kvctl.cli.commands.logs import format_event
from kvctl.client.request import Pending
from kvctl.client.results import GetResult, PutResult
from kvctl.cluster.monitoring.logs import events_told
from kvctl.cluster.monitoring.models import UP
from kvctl.terminal.output import cells_of
from kvctl.text.escaping import printable
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut

EVENTS_MAX = 40
VALUE_CHARS_MAX = 40


def report_sections(name: str, cluster: Cluster, *, since_ms: int) -> list[tuple[str, str]]:
    """Title and text of each section; `name` is that of the fixture, `since_ms` wall-clock time."""
    parts = {
        "last requests": (told_request(one) for two in cluster.clients for one in two.remembered),
        "faults": _faults(cluster),
        "events": _events(cluster, since_ms),
    }
    return [(f"{name}: {what}", _text(lines)) for what, lines in parts.items()]


def _text(lines: Iterator[str]) -> str:
    """The test may have removed its cluster, and an error here would end the whole session."""
    try:
        return "\n".join(lines) or "none"
    except StoreError as error:
        return f"unavailable: {error.message}"


def _events(cluster: Cluster, since_ms: int) -> Iterator[str]:
    told = events_told(cluster.directory, cluster.nodes)
    recent = (event for event in told if event.at_ms >= since_ms)
    yield from map(format_event, deque(recent, maxlen=EVENTS_MAX))


def _faults(cluster: Cluster) -> Iterator[str]:
    yield from (f"{node.id} is {node.state}" for node in cluster.status().nodes if node.state != UP)
    yield from ("  ".join(cells_of(fault, COLUMNS)) for fault in cluster.faults())


def told_request(pending: Pending) -> str:
    """`put user:1 'alice': acknowledged by n1, n2 (3 ms)`."""
    request = pending.request
    key = printable(pending.key.decode())
    words = type(request).__name__.removeprefix("Client").lower()
    if isinstance(request, ClientGet):
        words = f"get {key}"
    elif isinstance(request, ClientPut):
        words = f"del {key}" if request.value is None else f"put {key} {_brief(request.value)}"
    if not pending.done:
        return f"{words}: no response yet"
    took_ms = (pending.finished_at - pending.started_at) * 1000
    return f"{words}: {_answer(pending)} ({took_ms:.0f} ms)"


def _answer(pending: Pending) -> str:
    if pending.error is not None:
        return f"{type(pending.error).__name__}: {pending.error.message}"
    result = pending.result()
    if isinstance(result, PutResult):
        return f"acknowledged by {', '.join(result.acked)}"
    if isinstance(result, GetResult):
        values = " and ".join("deleted" if one is None else _brief(one) for one in result.values)
        return f"{values or 'not found'}, from {', '.join(result.replied)}"
    return "done"


def _brief(value: bytes) -> str:
    text = repr(value)[1:]
    return text if len(text) <= VALUE_CHARS_MAX else f"{text[:VALUE_CHARS_MAX]}..."
