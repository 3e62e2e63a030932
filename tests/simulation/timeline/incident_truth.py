"""Checks of where incidents and phases begin and end, against the true state of a game day.

The truth comes from the schedule of faults and from the nodes' memory, never from their events.
"""

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.causes import Cause
from kvctl.analysis.timeline.incident_summary import Summary
from kvctl.analysis.timeline.phases import Phase
from kvctl.engine.operator_events import NodeCrashed
from kvctl.processes.client_load import ClientLoad
from kvctl_node.protocol.events import MemberLeft
from tests.simulation.timeline.fault_schedule import CHANGE_KINDS
from tests.simulation.timeline.game_day import GameDay

AFTERMATH_S, QUIET_S = 8, 13
"""The calm after which an incident must be over, with and without a known cause."""
LINGER_MS = 1100
"""How long the effect of a cause can outlast it, while the nodes start and reconnect."""
_OUTCOMES = ("completed", "rolled back", "failed")
_NODE_ACTIONS = ("kill", "pause", "crash", "start", "resume", "remove")


class TrueCause(NamedTuple):
    """A fault by its ID, a node's outage by the node's name, or `change`."""

    name: str
    began_ms: int
    ended_ms: float
    is_crash: bool = False
    """Whether kvctl can only estimate when it began, and may not have noticed it yet."""


def true_causes(day: GameDay) -> Iterator[TrueCause]:
    # A node has been removed once its peers say so, even if the command has yet to clean up.
    left_ms = {item.member: item.at_ms for item in reversed(of_type(MemberLeft, day.logged))}
    for index, cause in enumerate(day.causes):
        later = day.causes[index + 1 :]
        if cause.what == "inject":
            ends = {cause.fault.id: [item for item in later if item.fault == cause.fault]}
        elif cause.fault and cause.what in CHANGE_KINDS:
            ends = {"change": [item for item in later if item.what in _OUTCOMES]}
        elif cause.what in ("kill", "pause", "crash"):
            actions = [item for item in later if item.what in _NODE_ACTIONS]
            actions = [item for item in actions if item.what == "crash" or not item.fault]
            ends = {name: [item for item in actions if name in item.nodes] for name in cause.nodes}
        else:
            continue
        for name, endings in ends.items():
            ended_ms = (
                endings[0].at_ms if endings else max(cause.at_ms, left_ms.get(name, math.inf))
            )
            yield TrueCause(name, cause.at_ms, ended_ms, is_crash=cause.what == "crash")


def known_causes(day: GameDay, at_ms: int) -> set[str]:
    """Return the names of the causes that were in force, except for crashes."""
    causes = (cause for cause in true_causes(day) if not cause.is_crash)
    return {cause.name for cause in causes if cause.began_ms <= at_ms < cause.ended_ms}


def is_troubled(day: GameDay, at_ms: int) -> bool:
    """Return whether anything was wrong at the end of a second, whether or not kvctl knew."""
    health = day.health[at_ms]
    has_cause = any(cause.began_ms <= at_ms < cause.ended_ms for cause in true_causes(day))
    return has_cause or health.is_hung or health.is_recovering


def incident_at(summaries: Sequence[Summary], at_ms: int) -> Summary | None:
    spans = ((summary, summary.incident.span) for summary in reversed(summaries))
    return next((item for item, (began, ended) in spans if began <= at_ms <= ended), None)


def check_boundaries(day: GameDay, summaries: Sequence[Summary]) -> None:
    """An incident lasts for its causes and the recovery from them, and no longer."""
    for earlier, later in pairwise(summaries):
        assert earlier.incident.span.ended_ms <= later.incident.span.began_ms, "they overlap"
        assert earlier.incident.is_over, "only the latest can last"
    for cause in true_causes(day):
        if not cause.is_crash:
            summary = incident_at(summaries, cause.began_ms)
            ended_ms = min(cause.ended_ms, day.wall_ms)
            assert summary and summary.incident.span.ended_ms >= ended_ms, f"outlasted by {cause}"
    times_ms = list(day.health)
    for index, at_ms in enumerate(times_ms):
        summary, second = incident_at(summaries, at_ms), index + 1
        assert summary or not day.health[at_ms].marked_down, f"a symptom is enough at {second}s"
        # A node reports its hints once a second, so a state counts from its third second.
        lasting = times_ms[max(0, index - 2) : index + 2]
        has_break = any(
            item.found_recovered and 0 <= at_ms - item.at_ms < 1000 for item in day.causes
        )
        if (
            len(lasting) == 4
            and all(day.health[ms].is_recovering for ms in lasting)
            and not has_break
        ):
            before = incident_at(summaries, times_ms[index - 1])
            assert before in (None, summary), f"it ends before the recovery at {second}s"
        if summary:
            recent = times_ms[
                max(0, index - (AFTERMATH_S if has_cause(summary) else QUIET_S)) : second
            ]
            assert any(has_reason(day, summary, ms) for ms in recent), f"it drags on at {second}s"
    if summaries and has_cause(latest := summaries[-1]):
        if known_causes(day, day.wall_ms):
            assert not latest.incident.is_over, "a cause is in force"
        elif not is_troubled(day, day.wall_ms):
            assert latest.incident.is_over, "the cluster has converged"


def has_cause(summary: Summary) -> bool:
    return bool(summary.incident.causes)


def has_reason(day: GameDay, summary: Summary, at_ms: int) -> bool:
    """Return whether anything in the second up to `at_ms` justifies the incident."""
    is_estimate = any(
        cause.action.is_estimate and cause.at_ms <= at_ms for cause in summary.incident.causes
    )
    crashes_later = any(cause.is_crash and at_ms < cause.began_ms for cause in true_causes(day))
    has_acted = any(at_ms - 1000 < cause.at_ms <= at_ms for cause in day.causes)
    has_failed = at_ms in dict(day.failed_requests) and not has_cause(summary)
    return is_troubled(day, at_ms) or has_acted or has_failed or (is_estimate and crashes_later)


def client_rows_of(
    day: GameDay, summary: Summary, summaries: Sequence[Summary]
) -> list[ClientLoad]:
    """Return the seconds of load that overlap an incident, and not a later one."""

    def last_overlapping(row: ClientLoad) -> Summary | None:
        spans = ((item, item.incident.span) for item in reversed(summaries))
        return next(
            (item for item, (began, ended) in spans if began < row.at_ms < ended + 1000), None
        )

    return [row for row in day.client_rows if last_overlapping(row) is summary]


def names_of(cause: Cause, nodes: Sequence[str]) -> Sequence[str]:
    return nodes or [cause.action.fault.id if cause.action.fault else "change"]


def check_edges(day: GameDay, summary: Summary, edges_ms: Sequence[int]) -> None:
    """A phase begins with each cause, and soon after the end of each."""
    (began_ms, ended_ms), causes = summary.incident.span, list(true_causes(day))
    onsets_ms = {cause.began_ms for cause in causes if not cause.is_crash}
    assert {ms for ms in onsets_ms if began_ms < ms < ended_ms} <= set(edges_ms), "too few phases"
    ends_ms = {cause.ended_ms for cause in causes}
    for end_ms in (ms for ms in ends_ms if began_ms < ms < ended_ms):
        assert any(0 <= edge_ms - end_ms <= LINGER_MS for edge_ms in edges_ms), "too few phases"
    onsets_ms |= {cause.at_ms for cause in summary.incident.causes if is_crash(cause)}
    for edge_ms in set(edges_ms[1:-1]) - onsets_ms:
        assert any(0 <= edge_ms - end_ms <= LINGER_MS for end_ms in ends_ms), "too many phases"


def check_phase_causes(day: GameDay, phase: Phase) -> None:
    """A phase has every cause in force, and any other only while that one's effect can linger."""
    at_ms = phase.span.began_ms
    own = ((cause, nodes) for cause, nodes in phase.causes.items() if not is_crash(cause))
    named = {name for cause, nodes in own for name in names_of(cause, nodes)}
    lingering = {
        cause.name
        for cause in true_causes(day)
        if cause.began_ms <= at_ms and phase.span.ended_ms <= cause.ended_ms + LINGER_MS
    }
    assert known_causes(day, at_ms) <= named <= lingering, f"the causes of the phase at {at_ms}"


def check_phases(day: GameDay, summary: Summary, summaries: Sequence[Summary]) -> None:
    """The phases cover the incident, change with the causes, and share out its load."""
    (began_ms, ended_ms), (total, phases) = summary.incident.span, summary.impacts
    edges_ms = [began_ms, *(phase.span.ended_ms for phase, _ in phases)]
    assert [phase.span for phase, _ in phases] == list(pairwise(edges_ms)) and edges_ms[
        -1
    ] == ended_ms
    check_edges(day, summary, edges_ms)
    rows = {row.at_ms: row for row in client_rows_of(day, summary, summaries)}
    for phase, impact in phases:
        at_ms = phase.span.began_ms
        check_phase_causes(day, phase)
        own = [rows.pop(sample.at_ms) for _, sample in phase.samples]
        assert all(at_ms < row.at_ms < phase.span.ended_ms + 1000 for row in own), "misplaced load"
        if cost := impact.cost:
            assert cost.failed == sum(row.unknown for row in own)
            assert cost.requests == sum(row.ok + row.unknown for row in own)
            failing = sum(bool(row.unknown and not row.ok) for row in own)
            least_ms = min(1000 * failing, phase.span.ended_ms - at_ms)
            assert least_ms <= cost.no_write_ms <= 1000 * sum(not row.ok for row in own)
            assert cost.no_read_ms == 0, "a client that never reads is refused no read"
    assert not rows, "some load is in no phase"
    check_marked_down(day, summary)
    for name, duration_ms in total.marked_down_ms.items():
        assert duration_ms == sum(impact.marked_down_ms.get(name, 0) for _, impact in phases)


def is_crash(cause: Cause) -> bool:
    return isinstance(cause.action.events[0], NodeCrashed)


def check_marked_down(day: GameDay, summary: Summary) -> None:
    """Compare each node's time as down with the seconds at whose end a peer had it marked down."""
    (began_ms, ended_ms), stated = summary.incident.span, summary.impacts.total.marked_down_ms
    # The opinions of a node that crashed end at a time that kvctl has to estimate.
    has_crash = any(cause.is_crash for cause in true_causes(day))
    for name in () if has_crash else day.hosts:
        states = [
            name in item.marked_down for ms, item in day.health.items() if began_ms < ms <= ended_ms
        ]
        changes = sum(first != second for first, second in pairwise([False, *states, False]))
        assert abs(stated.get(name, 0) / 1000 - sum(states)) <= max(1, changes), f"{name} as down"
