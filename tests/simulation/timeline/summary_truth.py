"""Checks of the incidents' summaries, read as a user would, against what happened in a game day."""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import product
from operator import attrgetter

from kvctl.analysis.diagrams.space_time import TimelineEntry
from kvctl.analysis.event_format import of_type
from kvctl.analysis.happened_before import sort_causally
from kvctl.analysis.timeline.incident_recovery import Leftovers
from kvctl.analysis.timeline.incident_summary import Summary, summarize
from kvctl.analysis.timeline.incidents import find_incidents
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.load_headline import load_headlines
from kvctl_node.protocol.events import (
    HintDelivered,
    HintRedirected,
    MemberDown,
    MemberLeft,
    MemberSuspected,
    RequestsFailed,
)
from tests.simulation.timeline.fault_schedule import CHANGE_KINDS
from tests.simulation.timeline.game_day import Cause, GameDay
from tests.simulation.timeline.incident_truth import check_boundaries, check_phases, client_rows_of

NAMES = r"(n\d(?:,n\d)*)"


def check_summaries(day: GameDay, rows: Sequence[TimelineEntry]) -> None:
    """Check the summaries and the load page's headlines at the current moment."""
    events = sort_causally(day.view.events)
    incidents = find_incidents(
        events, day.view.client_runs.values(), members=day.names, now_ms=day.wall_ms
    )
    summaries = [summarize(incident, rows, Leftovers(events)) for incident in incidents]
    try:
        check_causes(day, summaries)
        check_in_force(day, summaries)
        check_totals(day, summaries)
        check_boundaries(day, summaries)
        for summary in summaries:
            check_figures(day, summary, summaries)
            check_phases(day, summary, summaries)
            check_detection(day, summary, summaries)
            check_liveness(day, summary)
    except AssertionError as error:
        error.add_note("\n".join(line for summary in summaries for line in summary.lines()))
        raise


def texts(summary: Summary, label: str) -> list[str]:
    return [text for name, text in summary.facts() if name == label]


def number(pattern: str, text: str) -> int:
    found = re.search(pattern.replace("#", r"(none|[\d,]+)"), text)
    return int(found[1].replace(",", "").replace("none", "0")) if found else 0


def is_within(summary: Summary, at_ms: int) -> bool:
    began_ms, ended_ms = summary.incident.span
    return began_ms <= at_ms <= ended_ms


def story(summary: Summary) -> list[str]:
    later = (text.partition(": ")[2] for text in texts(summary, "then"))
    return [summary.heading.split("  ", 2)[2], *later]


def check_causes(day: GameDay, summaries: Sequence[Summary]) -> None:
    """Each cause is told once, in the incident of its time, with its true end."""
    told = [(text, summary) for summary in summaries for text in story(summary)]
    for cause in day.causes:
        if cause.fault and cause.what in ("inject", *CHANGE_KINDS):
            pattern = (
                rf"\({cause.fault.id}\b[^)]*\)(,|$)" if cause.what == "inject" else "requested"
            )
            [(text, summary)] = [item for item in told if re.search(pattern, item[0])]
            assert is_within(summary, cause.at_ms), f"misplaced: {text}"
            check_ending(day, cause, text)
    claimed = Counter[tuple[str, str]]()
    for summary in summaries:
        for cause in filter(attrgetter("nodes"), summary.incident.causes):
            claimed.update((cause.action.events[0].kind, name) for name in cause.nodes)
            pattern = rf"(killed |paused |^){','.join(sorted(cause.nodes))}\b"
            assert any(re.match(pattern, text) for text in story(summary)), pattern
    kinds = {"kill": "operator_killed", "pause": "operator_paused", "crash": "node_crashed"}
    true = Counter(
        (kinds[item.what], name) for item in day.causes if item.what in kinds for name in item.nodes
    )
    true -= Counter(("node_crashed", name) for name in day.unnoticed)
    assert claimed == true, "each outage is a cause"


def check_ending(day: GameDay, cause: Cause, text: str) -> None:
    fault, later = cause.fault, [item for item in day.causes if item.at_ms > cause.at_ms]
    if cause.what == "inject":
        endings = [item for item in later if item.fault == fault]
        is_hidden = fault.is_hidden and not endings
        assert (text == f"hidden fault ({fault.id})") == is_hidden, text
        assert is_hidden or fault.node in text, text
    else:
        endings = [item for item in later if item.what in ("completed", "rolled back", "failed")]
        assert set(re.findall(r"n\d", text)) == cause.nodes, text
    stated = re.search(r", ([a-z ]+) after (?:(\d+)m(?!s))?(?:(\d+)s)?", text)
    assert bool(stated) == bool(endings), f"wrong about its end: {text}"
    for ending in endings:
        assert ending.what in stated[1], text
        delay_s = 60 * int(stated[2] or 0) + int(stated[3] or 0)
        assert abs(1000 * delay_s - (ending.at_ms - cause.at_ms)) <= 1000, text


def check_in_force(day: GameDay, summaries: Sequence[Summary]) -> None:
    """What the summaries list as in force is exactly what is in force."""
    text = "; ".join(text for summary in summaries for text in texts(summary, "in force"))
    ended = {cause.fault for cause in day.causes if cause.what in ("heal", "removal")}
    active = {cause.fault for cause in day.causes if cause.what == "inject"} - ended
    assert sorted(re.findall(r"\((f\d+)", text)) == sorted(fault.id for fault in active)
    states = re.findall(rf"{NAMES} (?:is|are) (down|paused)", text)
    claimed = [(name, state) for names, state in states for name in names.split(",")]
    running = day.running()
    true = [(name, "paused") for name in set(running) - day.hung if day.hosts[name].paused]
    true += [(name, "down") for name in day.names if name not in (*running, *day.unnoticed)]
    # A node has been removed once its peers say so, even if the command has yet to clean up.
    left = {event.member for event in of_type(MemberLeft, day.logged)}
    true = [pair for pair in true if pair[0] not in left]
    claimed = [pair for pair in claimed if pair[0] not in day.unnoticed]
    assert sorted(claimed) == sorted(true), "the nodes' states"


def check_totals(day: GameDay, summaries: Sequence[Summary]) -> None:
    """Each failed request and attempt is counted once, and never as the other."""
    failed = sum(count for _, count in day.failed_requests)
    costs = [text for summary in summaries for text in texts(summary, "cost")]
    assert sum(number(r"^# of", text) for text in costs) == failed
    attempts = [text for summary in summaries for text in texts(summary, "attempts")]
    logged = sum(event.count for event in of_type(RequestsFailed, day.logged))
    assert sum(number(r"^# attempt", text) for text in attempts) == logged
    assert not any("fail" in text for text in attempts)
    context = RenderContext(day.view, day.wall_ms, FeedKind.LIVE)
    lines = [line.plain for line in load_headlines(context)]
    assert sum(number(r"[:;] # (?:of [\d,]+ )?requests? failed", line) for line in lines) == failed


def check_figures(day: GameDay, summary: Summary, summaries: Sequence[Summary]) -> None:
    """The cost and the recovery are those of the incident's own time."""
    [cost], [recovery] = texts(summary, "cost"), texts(summary, "recovery")
    rows = client_rows_of(day, summary, summaries)
    assert ("unknown" in cost) == (not rows), cost
    assert number(r"^# of", cost) == sum(row.unknown for row in rows), cost
    assert number(r"of # request", cost) == sum(row.ok + row.unknown for row in rows), cost
    own = [event for event in day.logged if is_within(summary, event.at_ms)]
    redirected = sum(event.count for event in of_type(HintRedirected, own))
    assert number(r"# hints? redirected", recovery) == redirected, recovery
    delivered = sum(event.count for event in of_type(HintDelivered, own))
    stated = number(r"# hints? delivered", recovery)
    assert stated <= delivered if redirected else stated == delivered, recovery


def check_detection(day: GameDay, summary: Summary, summaries: Sequence[Summary]) -> None:
    """Each suspicion that is stated was held, and none is denied."""
    reports = [
        event
        for event in day.logged
        if isinstance(event, MemberSuspected | MemberDown) and is_within(summary, event.at_ms)
    ]
    for text in re.split(r"(?:^|; )(?=after |no)", "; ".join(texts(summary, "detected")))[1:]:
        if not (after := re.match(r"after (?:(\d+)m(?!s))?(?:([\d.]+)(m?s))?:", text)):
            # If one incident begins in the millisecond in which another ends, the later one has it.
            starts_ms = {item.incident.span.began_ms for item in summaries if item is not summary}
            own_ms = {event.at_ms for event in reports} - starts_ms
            assert not any(is_within(summary, at_ms) for at_ms in own_ms), text
            continue
        delay_ms = float(after[2] or 0) * (1 if after[3] == "ms" else 1000)
        at_ms = summary.incident.span.began_ms + 60_000 * int(after[1] or 0) + delay_ms
        rounding_ms = 501 if after[1] else 51
        wave = [
            item for item in reports if -rounding_ms <= item.at_ms - at_ms <= 3000 + rounding_ms
        ]
        held = {(event.node, event.member) for event in wave}
        mutual = re.findall(rf"{NAMES} and {NAMES} suspect each other", text)
        one_way = re.findall(rf"{NAMES} suspects? {NAMES}", text)
        for observers, subjects in (*one_way, *mutual, *(pair[::-1] for pair in mutual)):
            assert set(product(observers.split(","), subjects.split(","))) <= held, text
            assert min(event.at_ms for event in wave) - at_ms <= rounding_ms, f"misdated: {text}"


def check_liveness(day: GameDay, summary: Summary) -> None:
    """Each verdict that is stated was reached, and a false alarm is one that no node confirmed."""
    text = "; ".join(texts(summary, "liveness"))
    own = [event for event in day.logged if is_within(summary, event.at_ms)]
    verdicts = {(event.node, event.member) for event in of_type(MemberDown, own)}
    mutual = re.findall(rf"{NAMES} and {NAMES} marked each other down", text)
    one_way = re.findall(rf"{NAMES} marked {NAMES} down", text)
    for observers, subjects in (*one_way, *mutual, *(pair[::-1] for pair in mutual)):
        assert set(product(observers.split(","), subjects.split(","))) <= verdicts, text
    for names in re.findall(rf"{NAMES} (?:was|were) suspected but", text):
        suspects = set(names.split(","))
        assert suspects <= {event.member for event in of_type(MemberSuspected, own)}, text
        assert suspects.isdisjoint(summary.impacts.total.marked_down_ms), text
    assert "marked" not in "".join(texts(summary, "outage"))
