"""Checks of the timeline's rows against what happened in a game day, and what each node knew."""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import product

from kvctl.analysis.diagrams.space_time import TimelineRow
from kvctl.analysis.happened_before import event_key
from kvctl_node.protocol.events import NodeEvent
from tests.simulation.timeline.game_day import Cause, GameDay, Observed

IN_FLIGHT_MS = 8000
"""How long delayed messages and slow commits can make a cut link look alive."""
_PAST_TENSE = {
    **{"kill": "killed", "start": "started", "pause": "paused", "resume": "resumed"},
    "remove": "removed",
}
_FAULT_WORDS = {
    **{"isolate": "isolate {}", "one-way": "isolate {}"},
    **{"slow disk": "slow disk {}", "skew": "skewed clock {}"},
}
_STATES: dict[str, Callable[[Observed], bool]] = {
    "up": lambda state: state.belief == "up",
    "suspect": lambda state: state.belief == "suspect",
    "down": lambda state: state.belief == "down",
    "unreachable": lambda state: not state.is_reachable,
    "heard from again": lambda state: state.belief != "up",
}


def names_in(text: str) -> set[str]:
    return set(re.findall(r"\bn\d+\b", text))


# ---------------------------------------------------------------- causes


def _is_hidden(day: GameDay, cause: Cause) -> bool:
    ends = [other for other in day.causes if other.fault == cause.fault and other is not cause]
    return cause.what == "inject" and cause.fault.is_hidden and not ends


def _sentence(day: GameDay, cause: Cause) -> str:
    """Return a pattern for the row about a cause other than a crash."""
    fault, nodes = cause.fault, ",".join(sorted(cause.nodes))
    if fault is None and cause.what in _PAST_TENSE:
        return f"operator {_PAST_TENSE[cause.what]} {nodes}$"
    if fault is None:
        return f"membership change {cause.what}$"
    if _is_hidden(day, cause):
        return f"injected {fault.id}: hidden fault$"
    joiner = "".join(cause.nodes - {fault.node})
    label = _FAULT_WORDS.get(fault.kind, "slow link").format(fault.node)
    return {
        "inject": f"injected {fault.id}: {label}",
        "heal": f"healed {fault.id}: {label}$",
        "removal": f"{fault.id} ended with the removal of its node: {label}$",
        "add": f"membership change: add {nodes}  .requested by kvctl node",
        "remove": f"membership change: remove {nodes}  .requested by kvctl node",
        "replace": f"membership change: add {joiner}, force-remove {fault.node}  .requested by",
    }[cause.what]


def check_causes(day: GameDay, rows: Sequence[TimelineRow]) -> None:
    """Check that each cause has one row, at its true time, and that no other such row exists."""
    crashes = [row for row in rows if " crashed" in row.text]
    others = [row for row in rows if row not in crashes]
    causes = [cause for cause in day.causes if cause.what != "crash"]
    assert [row.at_ms for row in others] == [cause.at_ms for cause in causes], "one row per cause"
    for row, cause in zip(others, causes, strict=True):
        assert re.match(_sentence(day, cause), row.text), f"{row.text} stands for {cause}"
    shown = sorted(
        ((name, row) for row in crashes for name in names_in(row.text)),
        key=lambda pair: (pair[0], pair[1].at_ms),
    )
    noticed = sorted(_noticed_crashes(day))
    assert [name for name, _ in shown] == [name for name, _ in noticed], "one row per crash"
    for (name, row), (_, crashed_ms) in zip(shown, noticed, strict=True):
        if "last seen at this time" in row.text:
            own = [item for item in day.logged if item.node == name and item.at_ms <= crashed_ms]
            assert own[-1].at_ms <= row.at_ms <= crashed_ms + 1, f"misdated: {row.text}"
        else:
            assert abs(row.at_ms - crashed_ms) <= IN_FLIGHT_MS, f"misdated: {row.text}"


def _noticed_crashes(day: GameDay) -> Iterator[tuple[str, int]]:
    unnoticed = set(day.unnoticed)
    for cause in reversed(day.causes):
        if cause.what == "crash":
            yield from ((name, cause.at_ms) for name in cause.nodes - unnoticed)
            unnoticed -= cause.nodes


def check_hidden_faults(day: GameDay, rows: Sequence[TimelineRow]) -> None:
    """Check that the logs and the rows say nothing of a hidden fault but its ID and its times."""
    for cause in day.causes:
        if _is_hidden(day, cause):
            fault_id = cause.fault.id
            logged = [item.details() for item in day.logged]
            assert [item for item in logged if item.get("fault") == fault_id] == [
                {"fault": fault_id, "expires_ms": None}
            ]
            mentions = [row.text for row in rows if re.search(rf"\b{fault_id}\b", row.text)]
            assert mentions == [f"injected {fault_id}: hidden fault"]


# ---------------------------------------------------------------- reporters


def check_reporters(day: GameDay, row: TimelineRow) -> None:
    """Check that each node that a row names as its source was in the state that the row claims."""
    said = re.search(r"reported by ([\w,]+)", row.text)
    reporters = names_in(said[1]) if said else set()
    assert reporters <= {event.node for event in row.events}, row.text
    if state := re.match(rf"(\S+) (?:is|are) ({'|'.join(_STATES)})", row.text):
        _check_liveness(day, row, names_in(state[1]), state[2], reporters)
    elif state := re.match(r"(\S+) marked (\S+) (up|suspect|down)", row.text):
        _check_liveness(day, row, {state[2]}, state[3], {state[1]})
    elif late := re.match(r"(.*?) (?:is|are) (no longer (?:reported )?|too )?late\b", row.text):
        _check_lateness(day, row, late[1], reporters, is_late="no longer" not in (late[2] or ""))
    elif caught_up := re.match(r"(\S+) caught up on .* from (\S+)", row.text):
        _check_caught_up(day, row, names_in(caught_up[1]), names_in(caught_up[2]))
    elif "failed within" in row.text:
        reports = (event for event in day.logged if event.kind == "requests_failed")
        failing = {event.node for event in reports if row.at_ms <= event.first_ms <= row.until_ms}
        assert reporters == failing, row.text
    else:
        assert not re.search(r"\b(is|are) up\b|finished hand", row.text), f"unchecked: {row.text}"


def _check_liveness(
    day: GameDay, row: TimelineRow, subjects: set[str], state: str, reporters: set[str]
) -> None:
    claimed = {(node, peer) for node, peer in product(reporters, subjects) if node != peer}
    states = [(event, day.observed.get(event_key(event))) for event in row.events]
    unknown = {(event.node, event.subject) for event, known in states if known is None}
    true = {
        (event.node, event.subject) for event, known in states if known and _STATES[state](known)
    }
    assert true <= claimed <= true | unknown, f"{row.text} is true of {sorted(true)}"
    for event in row.events if state == "up" else ():
        assert not _was_cut(day, event.node, event.subject, event.at_ms), f"cut: {row.text}"


def _was_cut(day: GameDay, node: str, peer: str, at_ms: int) -> bool:
    """Return whether a direction of the link had long been cut at this time."""
    cuts = [
        cause
        for cause in day.causes
        if cause.fault and cause.fault.cuts and {(node, peer), (peer, node)} & {*cause.fault.links}
    ]
    healed = {cause.fault for cause in cuts if cause.what == "heal" and cause.at_ms <= at_ms}
    return any(cause.fault not in healed and cause.at_ms < at_ms - IN_FLIGHT_MS for cause in cuts)


def _check_lateness(
    day: GameDay, row: TimelineRow, subject: str, reporters: set[str], *, is_late: bool
) -> None:
    """A node's reporter must have measured that node, and a link's reporter its other end."""
    links = [set(link.split("<>")) for link in re.findall(r"n\d<>n\d", subject)]
    for node in reporters if "more" not in subject else ():
        own = [event for event in row.events if event.node == node]
        ends = [{event.node, event.subject} for event in own]
        assert all(pair in links if links else subject in pair for pair in ends), row.text
        states = [day.observed.get(event_key(event)) for event in own]
        assert any(not state or state.is_late == is_late for state in states), row.text
    measuring = re.search(r": (.*) measures? a round trip", row.text)
    for node in names_in(measuring[1]) if measuring else ():
        paces = [
            day.observed.get(event_key(event))
            for event in day.logged
            if (event.node, event.subject) == (node, subject)
            and event.kind in ("peer_late", "peer_prompt")
            and event.at_ms <= row.until_ms + IN_FLIGHT_MS
        ]
        assert any(not state or state.is_late for state in paces), f"{node} in {row.text}"


def _check_caught_up(day: GameDay, row: TimelineRow, targets: set[str], holders: set[str]) -> None:
    assert holders == {event.node for event in row.events}, row.text
    for target in targets:
        last = [event for event in row.events if event.subject == target][-1]
        state = day.observed.get(event_key(last))
        for holder, count in state.hints.items() if state else ():
            assert not count or _is_unreported(day, holder, last), f"{row.text}, but not {holder}"


def _is_unreported(day: GameDay, holder: str, delivery: NodeEvent) -> bool:
    """Return whether a paused or stalled node has failed to report its hints by the next second."""
    reports = [
        event
        for event in day.logged
        if (event.node, event.subject) == (holder, delivery.subject)
        and event.kind in ("hint_stored", "hint_delivered")
        and event.at_ms <= delivery.at_ms + 1000
    ]
    return not (reports and reports[-1].queued)
