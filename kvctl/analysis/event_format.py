"""Events as sentences for people. Those that tell of one thing share a sentence:

    n1 cannot reach n3    ┐
    n2 marked n3 suspect  │
    n1 marked n3 suspect  ├  n3 is down  (reported by n1,n2)
    n1 marked n3 down     │
    n2 marked n3 down     ┘

An absence lasts until those who told it hear of the node again. Other events that say the same of
the same thing belong together if they follow each other within a few seconds, however many others
are between them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from kvctl.text.escaping import printable
from kvctl.text.node_names import listed_names
from kvctl.text.plural import counted
from kvctl_node.protocol.events import EVENT_KINDS, NodeEvent

ABSENCE = frozenset(("member_suspected", "member_down", "peer_unreachable"))
RETURN = frozenset(("member_alive", "member_refuted", "peer_reachable"))
TOGETHER_MS = 10_000
"""Events that tell of one thing follow each other at least this fast."""

_ABOUT = {
    "hint_stored": "target",
    "hint_delivered": "target",
    "member_left": "member",
    "member_new_disk": "member",
    "map_learned": "epoch",
    "fault_set": "fault",
    "fault_lifted": "fault",
    "quorum_changed": "mode",
}
"""Kind → the field that names what it is about. An event of another kind is a thing of its own."""
_WHATEVER = frozenset(("sibling_created", "siblings_settled"))
"""Kinds that are told together, whatever key they are about."""

Run = list[NodeEvent]


class _Absence:
    """The last absence of one node, and its return."""

    def __init__(self) -> None:
        self.away: Run = []
        self.back: Run = []
        self.missing_for: set[str] = set()
        """Who told the absence, and has not heard of the node since."""

    def run_of(self, event: NodeEvent) -> Run:
        """The events that this one belongs to; a new list if it begins something."""
        is_away = event.kind in ABSENCE
        known = self.away if is_away else self.back
        if event.node not in self.missing_for:
            has_returned = is_away and any(one.node == event.node for one in self.back)
            if not known or has_returned or not _is_soon(known, event):
                known = []
        if is_away:
            if not known:
                self.back = []
            self.away = known
            self.missing_for.add(event.node)
        else:
            self.back = known
            self.missing_for.discard(event.node)
        return known


def member_of(event: NodeEvent) -> str:
    """The node that an event says is away or back; "" if it is about something else."""
    if event.kind not in ABSENCE | RETURN:
        return ""
    name = event.fields.get("member", event.fields.get("peer"))
    return name if isinstance(name, str) else ""


def reason_in(run: Sequence[NodeEvent]) -> str:
    """Why a node is missed, as the first one says that knows; "" if none does. A broken link says
    more than the suspicion that follows from it."""
    told = (event.fields.get(name) for name in ("reason", "because") for event in run)
    return next((str(one) for one in told if one is not None), "")


def incidents(events: Iterable[NodeEvent]) -> list[Run]:
    """The events, with those that tell of one thing in one list, at the place of the first."""
    told: list[Run] = []
    absences: dict[str, _Absence] = {}
    newest: dict[tuple[str, str], Run] = {}
    for event in events:
        if member := member_of(event):
            run = absences.setdefault(member, _Absence()).run_of(event)
        else:
            subject = _subject_of(event)
            run = newest.get(subject, []) if subject else []
            if subject and not (run and _is_soon(run, event)):
                run = newest[subject] = []
        if not run:
            told.append(run)
        run.append(event)
    return told


def _is_soon(run: Run, event: NodeEvent) -> bool:
    return event.at_ms - run[-1].at_ms <= TOGETHER_MS


def _subject_of(event: NodeEvent) -> tuple[str, str] | None:
    """What an event is about; None if it is a thing of its own."""
    if event.kind in _WHATEVER:
        return event.kind, ""
    about = event.fields.get(_ABOUT.get(event.kind, ""))
    return None if about is None else (event.kind, str(about))


_SINGULAR = {
    "hints": "hint",
    "idempotency records": "idempotency record",
    "keys": "key",
    "messages": "message",
    "ranges": "range",
    "records": "record",
    "tombstones": "tombstone",
}
_COUNTED = re.compile(rf"\{{(\w+)\}} ({'|'.join(_SINGULAR)})\b")
_HINT_DROP_REASONS = {
    "copy dropped": "the local record was removed",
    "damaged": "the local record is corrupt",
    "expired": "the hint TTL expired",
    "limit": "the hint storage limit was reached",
    "this node leaves": "the node is leaving the cluster",
}
"""Readable forms of the `reason` values of `hint_dropped`, which scripts may rely on."""
LISTED_MAX = 6
"""Of longer lists, only the beginning is named."""


def plain_words(run: Sequence[NodeEvent]) -> str:
    """Events that tell of one thing as one sentence, safe to print on a terminal."""
    last = run[-1]
    if len(run) > 1 and member_of(last):
        return printable(_absent_or_back(run))
    told = _sentence(last)
    others = {event.fields.get("key") for event in run} - {last.fields.get("key")}
    nodes = {event.node for event in run} - {last.node}
    if others:
        told += f" and {counted(len(others), 'other key')}"
    elif nodes:
        told += f"  (also {listed_names(nodes)})"
    elif len(run) > 1:
        told += f"  ({len(run)} events)"
    return printable(told)


def _absent_or_back(run: Sequence[NodeEvent]) -> str:
    """What several nodes say of one that is away, or back."""
    member, tellers = member_of(run[0]), {event.node for event in run}
    if run[0].kind not in ABSENCE:
        return f"{member} is up  (reported by {listed_names(tellers)})"
    down = {event.node for event in run if event.kind == "member_down"}
    state = "down" if down else "suspect"
    reason = reason_in(run)
    reporters = listed_names(down or tellers)
    return f"{member} is {state}{reason and f': {reason}'}  (reported by {reporters})"


def listed_with_and(names: Sequence[str]) -> str:
    """Join names for use in a sentence: `n1`, `n1 and n2`, `n1, n2 and n3`."""
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def _sentence(event: NodeEvent) -> str:
    """An event of another release may have an unknown kind or fields. These are then listed."""
    words = EVENT_KINDS.get(event.kind)
    if words is not None:
        try:
            said = {name: plain(value) for name, value in event.fields.items()}
            if event.kind == "hint_dropped":
                said["reason"] = _HINT_DROP_REASONS.get(said["reason"], said["reason"])
            elif event.kind == "rebuild_started" and event.fields["partitions"] == 0:
                words = "checked for ranges to rebuild ({reason}) and found none"
            words = _COUNTED.sub(lambda match: _counted(match, event.fields), words)
            return f"{event.node} {words.format_map({'generation': event.generation, **said})}"
        except KeyError:
            pass
    return f"{event.node}: {told_by(event)}"


def _counted(match: re.Match[str], fields: Mapping[str, Any]) -> str:
    """`{count} keys`, or `{count} key` if it is one."""
    name, many = match.groups()
    return f"{{{name}}} {_SINGULAR[many] if fields.get(name) == 1 else many}"


def details_of(fields: Mapping[str, Any]) -> str:
    """The fields of an event in one line, safe to print on a terminal."""
    return printable(" ".join(f"{name}={_json(value)}" for name, value in fields.items()))


def told_by(event: NodeEvent) -> str:
    """An event in one line: its kind and its fields."""
    return f"{printable(event.kind)}  {details_of(event.fields)}".rstrip()


def plain(value: Any) -> str:
    """A field of an event for a sentence."""
    if not isinstance(value, list):
        return str(value)
    rest = len(value) - LISTED_MAX
    named = ", ".join(map(plain, value[:LISTED_MAX] if rest > 1 else value))
    return f"{named} and {rest} more" if rest > 1 else named


def _json(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()
