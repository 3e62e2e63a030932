"""The timeline's rows about late nodes and links.

    12:00:12.241  n2 is late: n1, n3 measure a round trip of 1.4s
    12:00:42.658  n2 is no longer late  (reported by n1,n3)

A node with slow links finds its healthy peers late, so no single report can name the culprit. The
reports are therefore replayed through the code of `kvctl status`, and each change of its verdict
is a row.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import TimelineRow
from kvctl.analysis.event_format import EXIT_REASONS, Sentence
from kvctl.engine.operator_events import (
    ActionEvent,
    NodeCrashed,
    OperatorRemoved,
    OperatorResumed,
    OperatorStarted,
)
from kvctl.health.lateness import describe_late_node, describe_lateness, find_lateness
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names, natural_order, summarize_list
from kvctl_node.membership.pace import Pace
from kvctl_node.protocol.events import (
    MemberLeft,
    NodeEvent,
    NodeStarted,
    PeerLate,
    PeerPrompt,
    PeerReachable,
    PeerUnreachable,
    WasStalled,
)

QUIET_MS = 2000
"""How long the reports must pause before they are judged. The first of a burst can mislead."""
FIGURE_RATIO_MAX = 1.25
"""How much a late node's or link's figure can change before it gets a new row."""
_Evidence = (
    PeerLate
    | PeerPrompt
    | PeerUnreachable
    | PeerReachable
    | NodeStarted
    | WasStalled
    | OperatorRemoved
)
"""The events that can change a verdict."""
Subject = tuple[str, ...]
"""A node, or the two ends of a link."""


class _Report(NamedTuple):
    """What a node has last logged about a peer's pace."""

    pace: str
    round_trip_ms: int | None = None
    commit_ms: int | None = None


class _Measurements(NamedTuple):
    """What a node has measured of its own disk and of its peers."""

    commit_ms: int | None
    peers: dict[str, _Report]


_PROMPT, _UNREACHABLE = _Report(Pace.PROMPT.label), _Report("")


class LatenessReplay:
    """What each node has measured of its peers, according to the events so far."""

    def __init__(self, members: Collection[str], replica_timeout_ms: int) -> None:
        self._responding = set(members)
        self._halted: set[str] = set()
        """The nodes that have stopped or crashed, whose last responses may still be in flight."""
        self._removed: set[str] = set()
        self._replica_timeout_ms = replica_timeout_ms
        self._paces: dict[tuple[str, str], _Report] = {}
        """The latest report of each observer about each peer that it finds late."""
        self._unreachable: set[tuple[str, str]] = set()
        self._commits_ms: dict[str, int] = {}
        self._shown = find_lateness({}, replica_timeout_ms)
        """The verdict, with the figures of the latest rows."""

    def rows(self, events: Sequence[NodeEvent]) -> Iterator[TimelineRow]:
        """Take the events from one action to the next, and yield a row for each change."""
        burst: list[NodeEvent] = []
        for event in events:
            if burst and event.at_ms - burst[-1].at_ms >= QUIET_MS:
                yield from self._judge(burst)
                burst = []
            self._apply(event)
            if isinstance(event, _Evidence):
                burst.append(event)
        if burst:
            yield from self._judge(burst)

    def _apply(self, event: NodeEvent) -> None:
        node, peer = direction = event.node, event.subject
        if isinstance(event, OperatorStarted | OperatorResumed):
            self._halted.discard(peer)
            self._removed.discard(peer)
        elif isinstance(event, OperatorRemoved):
            self._removed.add(peer)
            self._responding.discard(peer)
            self._forget(peer)
        elif peer in self._removed:
            return  # A node that was paused or cut off has yet to learn of the removal.
        elif isinstance(event, MemberLeft | NodeCrashed | ActionEvent):
            self._halted.add(peer)
        elif isinstance(event, NodeStarted):
            self._responding.add(node)
            self._halted.discard(node)
            self._forget(node)
        elif isinstance(event, PeerUnreachable):
            self._unreachable.add(direction)
            if event.reason in EXIT_REASONS:
                self._responding.discard(peer)
        elif isinstance(event, PeerReachable):
            self._unreachable.discard(direction)
            self._responding.add(peer)
        elif isinstance(event, PeerLate | PeerPrompt):
            self._apply_pace(event)
        elif isinstance(event, WasStalled) and any(node in ends for ends in self._paces):
            # Only a late link guarantees a later report, which replaces this figure.
            self._commits_ms[node] = event.commit_ms or 0

    def _forget(self, name: str) -> None:
        """Discard the measurements at both ends of a node's links."""
        self._commits_ms.pop(name, None)
        self._paces = {ends: pace for ends, pace in self._paces.items() if name not in ends}

    def _apply_pace(self, event: PeerLate | PeerPrompt) -> None:
        if isinstance(event, PeerLate):
            self._paces[event.node, event.peer] = _Report(
                pace=event.pace, round_trip_ms=event.round_trip_ms, commit_ms=event.commit_ms or 0
            )
        else:
            self._paces.pop((event.node, event.peer), None)
        for name, commit_ms in ((event.peer, event.commit_ms), (event.node, event.own_commit_ms)):
            # Even if the commits were not recorded, a prompt peer implies fast disks.
            if commit_ms is not None or isinstance(event, PeerPrompt):
                self._commits_ms[name] = commit_ms or 0

    def _seems_hung(self, name: str) -> bool:
        """Return whether every peer has lost contact with a node that has reported no trouble."""
        peers = self._responding - self._halted - {name}
        is_silent = all(
            (peer, name) in self._unreachable and (name, peer) not in self._unreachable
            for peer in peers
        )
        return bool(peers) and is_silent and not self._commits_ms.get(name)

    def _measurements(self, name: str) -> _Measurements:
        peers = {
            peer: _UNREACHABLE
            if (name, peer) in self._unreachable
            else self._paces.get((name, peer), _PROMPT)
            for peer in self._responding.union(peer for _, peer in self._paces) - {name}
        }
        return _Measurements(peers=peers, commit_ms=self._commits_ms.get(name))

    def _judge(self, burst: Sequence[NodeEvent]) -> Iterator[TimelineRow]:
        observers = (
            sorted(self._responding - self._halted, key=natural_order) if self._paces else ()
        )
        measured = {
            name: self._measurements(name) for name in observers if not self._seems_hung(name)
        }
        before, now = self._shown, find_lateness(measured, self._replica_timeout_ms)
        for name in (name for name in before.nodes if name not in now.nodes):
            yield _recovery_row(f"{name} is", burst, [(name,)])
        ended = [link for link in before.links if link not in now.links]
        if ended := [link for link in ended if now.nodes.keys().isdisjoint(link)]:
            listed = summarize_list("<>".join(link) for link in ended)
            subject = f"link {listed} is" if len(ended) == 1 else f"links {listed} are"
            yield _recovery_row(subject, burst, ended)
        nodes, links = dict(now.nodes), now.links
        for name, late in now.nodes.items():
            old = before.nodes.get(name)
            is_alike = old and (old.pace, bool(old.observers)) == (late.pace, bool(late.observers))
            if old and is_alike and _is_close(old.round_trip_ms, late.round_trip_ms):
                nodes[name] = old
            else:
                reports = _reports(burst, [(name,)], PeerLate)
                source = "" if late.observers else _reporters(reports, name)
                evidence = reports or _involving(burst, [(name,)])
                yield _verdict_row(describe_late_node(name, late), source, evidence, name)
        # The late links share one figure, which is the longest of their round trips.
        shown_ms, longest_ms = (max(item.links.values(), default=0) for item in (before, now))
        has_new_link = not links.keys() <= before.links.keys()
        if links and (has_new_link or not _is_close(shown_ms, longest_ms)):
            (text,) = describe_lateness(now._replace(nodes={}), len(measured))
            reports = _reports(burst, links, PeerLate)
            row = _verdict_row(text, _reporters(reports), reports or _involving(burst, links))
            yield row if has_new_link or longest_ms > shown_ms else row._replace(finding="")
            shown_ms = longest_ms
        self._shown = now._replace(nodes=nodes, links=dict.fromkeys(links, shown_ms))


def _is_close(first_ms: int, second_ms: int) -> bool:
    return max(first_ms, second_ms) < FIGURE_RATIO_MAX * min(first_ms, second_ms)


def _verdict_row(
    verdict: str, source: str, evidence: Sequence[NodeEvent], node: str = ""
) -> TimelineRow:
    row = _row("peer_late", Sentence(verdict, source), evidence, node)
    return row._replace(finding=escape_unprintable(verdict))


def _recovery_row(
    text: str, burst: Sequence[NodeEvent], subjects: Sequence[Subject]
) -> TimelineRow:
    """Return the row for the end of a verdict, which a node's outage can also bring about."""
    reports = _reports(burst, subjects, PeerPrompt)
    node = subjects[0][0] if len(subjects[0]) == 1 else ""
    state = "no longer late" if reports else "no longer reported late"
    evidence = reports or _involving(burst, subjects)
    return _row(
        "peer_prompt", Sentence(f"{text} {state}", _reporters(reports, node)), evidence, node
    )


def _reports(
    burst: Sequence[NodeEvent], subjects: Collection[Subject], kind: type[NodeEvent]
) -> list[NodeEvent]:
    """Return the events of one kind that measure a link of the nodes, or one of the links."""
    return [
        event
        for event in burst
        if isinstance(event, kind)
        and any({event.node, event.subject}.issuperset(subject) for subject in subjects)
    ]


def _involving(burst: Sequence[NodeEvent], subjects: Collection[Subject]) -> Sequence[NodeEvent]:
    """Return the events that have changed a verdict, when none of them is a report on it."""
    nodes = set[str]().union(*subjects)
    return [event for event in burst if nodes & {event.node, event.subject}] or burst


def _reporters(reports: Sequence[NodeEvent], node: str = "") -> str:
    """Return a note on who made the reports. The late `node` counts only if no peer did."""
    reporters = {event.node for event in reports}
    return f"reported by {format_names(reporters - {node} or reporters)}" if reports else ""


def _row(kind: str, sentence: Sentence, evidence: Sequence[NodeEvent], node: str) -> TimelineRow:
    row = TimelineRow.of_events(sentence, evidence)
    return row._replace(subject=node, verdict_kind=kind)
