"""The description of one key: its versions, vector clock, replicas and write history."""

import math
from collections.abc import Iterator, Mapping, Sequence

from rich.text import Text

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.analysis.keys.history_text import history_entries
from kvctl.analysis.keys.typed_values import explain_parts
from kvctl.client import GetResult, Version
from kvctl.dashboard.key_browser.requests import KeyDetails
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import BAD, DIM, WARN, condition_style
from kvctl.health.node_states import Condition
from kvctl.schemas.cluster import PlaceDocument
from kvctl.text.dots import format_dot
from kvctl.text.durations import format_duration
from kvctl.text.node_names import sorted_by_name
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.errors import StoreError
from kvctl_node.protocol.events import NodeEvent

VALUE_BYTES_MAX = 4096
HISTORY_MAX = 50
EXPIRED = "expired"
_LABEL_WIDTH = 14
_DAY_S = 86_400


def describe_key(
    details: KeyDetails, conditions: Mapping[str, Condition], now_ms: int, shell: ShellCommands
) -> Iterator[Text]:
    """Yield the lines that describe a key. `conditions` holds the state of each node."""
    result = details.result
    if details.place is not None:
        yield _replicas(details.place, conditions)
    if isinstance(result, StoreError):
        yield _field("Value", Text(f"cannot be read: {result.message}", BAD))
    elif not result.found:
        yield _field("Value", Text("not found", DIM))
    else:
        yield from _versions(result, now_ms, shell, has_clock=details.has_clock)
    if details.events is not None:
        yield Text()
        yield from _history(details.events)


def format_time_left(expires_ms: int, now_ms: int) -> str:
    """Format a remaining TTL, such as `9m58s` or `29d23h`."""
    seconds = math.ceil((expires_ms - now_ms) / 1000)
    if seconds <= 0:
        return EXPIRED
    days, rest = divmod(seconds, _DAY_S)
    return f"{days}d{rest // 3600}h" if days else format_duration(seconds)


def describe_new_expiry(seen: GetResult, ttl_s: float | None, now_ms: int) -> str:
    """Return the end of a save's confirmation, which says what the save does to the expiry."""
    if ttl_s is not None and ttl_s != math.inf:
        return f" with a TTL of {format_duration(ttl_s)}"
    if seen.expires_ms is None:
        return ""
    if ttl_s is None:
        return f" and kept its TTL ({format_time_left(seen.expires_ms, now_ms)})"
    return ", which no longer expires"


def _field(label: str, content: Text) -> Text:
    return Text.assemble((f"{label:<{_LABEL_WIDTH}}", "bold"), content)


def _replicas(place: PlaceDocument, conditions: Mapping[str, Condition]) -> Text:
    nodes = []
    for name in place.primaries:
        condition = conditions.get(name, Condition.UNKNOWN)
        nodes.append(Text.assemble(f"{name} ", (condition.value, condition_style(condition))))
    moving = f", moving to {', '.join(place.moving.new)}" if place.moving else ""
    note = f"  (range {place.partition}{moving})"
    return _field("Replicas", Text(", ").join(nodes).append(note, DIM))


def _versions(
    result: GetResult, now_ms: int, shell: ShellCommands, *, has_clock: bool
) -> Iterator[Text]:
    siblings = result.siblings
    if result.revision:
        has_clock = False
        yield _field("Revision", Text.assemble(str(result.revision), ("  (linearizable)", DIM)))
    if has_clock:
        clock = ", ".join(map(format_dot, sorted_by_name(dict(siblings[0].version))))
        note = " (all siblings merged)" if len(siblings) > 1 else ""
        yield _field("Vector clock", Text(f"{{{clock}}}{note}"))
    if len(siblings) > 1:
        yield _field("Siblings", Text(f"{len(siblings)} concurrent versions", WARN))
    for number, sibling in enumerate(siblings, 1):
        about = _summarize(sibling, has_clock=has_clock)
        if sibling.expires_ms is not None:
            left = format_time_left(sibling.expires_ms, now_ms)
            about += f", {left}" if left == EXPIRED else f", TTL {left}"
        yield Text()
        yield _field(
            "Value" if len(siblings) == 1 else f"Sibling {number}",
            Text(about, DIM if sibling.type == "value" else ""),
        )
        if sibling.type != "value":
            yield from map(Text, explain_parts(sibling))
        elif sibling.value is not None:
            text = sibling.value[:VALUE_BYTES_MAX].decode("utf-8", "backslashreplace")
            yield from (Text(f"  {line}") for line in text.split("\n"))
            if len(sibling.value) > VALUE_BYTES_MAX:
                hint = Advice.join(
                    "truncated", Advice("run {} for the complete value", ("get", "KEY"))
                )
                yield Text(f"  ({shell.advice(hint)})", DIM)


def _summarize(version: Version, *, has_clock: bool) -> str:
    if version.elements is not None:
        return f"set of {pluralize(len(version.elements), 'element')}"
    if version.type == "counter":
        return f"counter, total {version.total}"
    size = "tombstone" if version.value is None else pluralize(len(version.value), "byte")
    return f"version {format_dot(version.dot)}, {size}" if has_clock else size


def _history(events: Sequence[NodeEvent]) -> Iterator[Text]:
    entries = history_entries(events)
    if not entries:
        yield _field(
            "History",
            Text("no events for this key (under load, only a sample of events is recorded)", DIM),
        )
        return
    shown = entries[-HISTORY_MAX:]
    omitted = f"the last {len(shown)} of {len(entries)} events" if len(shown) < len(entries) else ""
    yield _field("History", Text(omitted, DIM))
    for at_ms, text in shown:
        for index, fact in enumerate(text.split("\n")):
            when = "" if index else format_local_time(at_ms)
            yield Text.assemble((f"{when:<{_LABEL_WIDTH}}", DIM), fact)
