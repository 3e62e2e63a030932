"""Deriving causes from trace clocks, and exporting ShiViz logs."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl.analysis.happened_before import (
    SHIVIZ_PATTERN,
    event_key,
    find_causes,
    format_trace_clock,
    own_count,
    shiviz_log,
    sort_causally,
)
from kvctl_node.protocol.events import NodeEvent
from tests.unit.analysis.model.scripted_cluster import BEGAN_MS

LIFE = 1 << 20


def told(node: str, seq: int, generation: int = 1, **others: int) -> NodeEvent:
    own = (generation - 1) * LIFE + seq
    return NodeEvent(BEGAN_MS, node, generation, seq, "kind", {}, {**others, node: own})


@st.composite
def runs(draw: st.DrawFn) -> list[NodeEvent]:
    """Generate the events of three nodes that occasionally merge each other's clocks."""
    clocks: dict[str, dict[str, int]] = {name: {} for name in ("n1", "n2", "n3")}
    events = []
    for _ in range(draw(st.integers(1, 25))):
        node, other = draw(st.permutations(sorted(clocks)))[:2]
        if draw(st.booleans()):
            for name, count in clocks[other].items():
                clocks[node][name] = max(clocks[node].get(name, 0), count)
        clocks[node][node] = clocks[node].get(node, 0) + 1
        events.append(NodeEvent(BEGAN_MS, node, 1, clocks[node][node], "k", {}, dict(clocks[node])))
    return events


@pytest.mark.parametrize(
    ("events", "last_from"),
    [
        ([told("n3", 1), told("n1", 1), told("n1", 2, n3=1)], ["n31"]),
        ([told("n3", 1), told("n1", 1, n3=1), told("n1", 2, n3=1)], []),
        ([told("n3", 1), told("n2", 1, n3=1), told("n1", 1, n2=1, n3=1)], ["n21"]),
        ([told("n2", 3), told("n1", 1, n2=5)], ["n23"]),
        ([told("n2", 6), told("n1", 1, n2=5)], []),
    ],
    ids=["newly heard", "known before", "another cause had it", "its last one here", "not here"],
)
def test_what_a_node_has_newly_heard_of_led_to_its_event(
    events: list[NodeEvent], last_from: list[str]
) -> None:
    causes = find_causes(events)[event_key(events[-1])]
    assert [f"{cause.node}{cause.seq}" for cause in causes] == last_from


def test_events_without_a_clock_have_no_causes_and_are_none() -> None:
    unclocked = NodeEvent(BEGAN_MS, "n2", 1, 1, "kind", {}, {})
    assert find_causes([unclocked, told("n1", 1, n2=1)]) == {("n1", 1, 1): []}


@given(runs())
def test_along_causes_and_columns_one_reaches_exactly_what_happened_before(
    events: list[NodeEvent],
) -> None:
    by_key = {event_key(event): event for event in events}
    causes = find_causes(events)
    for event in events:
        reached, pending = set(), [event]
        while pending:
            other = pending.pop()
            previous = by_key.get((other.node, 1, other.seq - 1))
            for earlier in [*causes[event_key(other)], *([previous] if previous else [])]:
                if event_key(earlier) not in reached:
                    reached.add(event_key(earlier))
                    pending.append(earlier)
        happened_before = {
            event_key(other)
            for other in events
            if other is not event and own_count(other) <= event.clock.get(other.node, 0)
        }
        assert reached == happened_before


@given(runs(), st.integers(1, 5))
def test_every_host_of_a_shiviz_log_counts_from_one_and_knows_only_what_is_in_it(
    events: list[NodeEvent], kept: int
) -> None:
    tail = events[-kept:]
    counts: dict[str, int] = defaultdict(int)
    log = shiviz_log(tail, {event_key(event): "a=1" for event in tail})
    matches = list(re.finditer(SHIVIZ_PATTERN.replace("(?<", "(?P<"), log))
    assert len(matches) == len(tail)
    clocks = []
    for entry in matches:
        clock = json.loads(entry["clock"])
        counts[entry["host"]] += 1
        assert clock[entry["host"]] == counts[entry["host"]]
        assert entry["event"] == "k a=1"
        clocks.append(clock)
    assert all(count <= counts[host] for clock in clocks for host, count in clock.items())


def test_a_second_life_goes_on_in_the_log_where_the_first_ended() -> None:
    events = [told("n1", 1), told("n1", 2), told("n1", 1, generation=2), told("n2", 1, n1=LIFE + 1)]
    assert [line for line in shiviz_log(events, {}).splitlines() if "{" in line] == [
        'n1 {"n1":1}',
        'n1 {"n1":2}',
        'n1 {"n1":3}',
        'n2 {"n1":3,"n2":1}',
    ]


def test_a_clock_is_read_by_people_with_the_life_apart_from_the_count() -> None:
    assert format_trace_clock({"n2": 3, "n1": LIFE + 7}) == "n1:7 (gen 2) n2:3"


@given(runs(), st.randoms(use_true_random=False), st.lists(st.integers(0, 9), min_size=3))
def test_no_event_stands_before_what_led_to_it(
    events: list[NodeEvent], random: Random, times: list[int]
) -> None:
    timed = [
        replace(event, at_ms=BEGAN_MS + times[index % len(times)])
        for index, event in enumerate(events)
    ]
    random.shuffle(timed)
    ordered = sort_causally(timed)
    assert sorted(map(event_key, ordered)) == sorted(map(event_key, events))
    for index, event in enumerate(ordered):
        for later in ordered[index + 1 :]:
            assert event.clock.get(later.node, 0) < own_count(later)


def test_events_that_did_not_lead_to_each_other_stand_by_time() -> None:
    late, early = told("n1", 1), replace(told("n2", 1), at_ms=BEGAN_MS - 5)
    assert sort_causally([late, early]) == [early, late]
