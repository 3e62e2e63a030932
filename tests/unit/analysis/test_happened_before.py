"""Tests for deriving causes from trace clocks, and exporting ShiViz logs."""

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
from tests.support.events import typed_event
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS

GENERATION_STRIDE = 1 << 20


def make_event(node: str, seq: int, generation: int = 1, **others: int) -> NodeEvent:
    own = (generation - 1) * GENERATION_STRIDE + seq
    return typed_event(BEGAN_MS, node, generation, seq, "kind", {}, {**others, node: own})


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
        events.append(
            typed_event(BEGAN_MS, node, 1, clocks[node][node], "k", {}, dict(clocks[node]))
        )
    return events


@pytest.mark.parametrize(
    ("events", "last_from"),
    [
        ([make_event("n3", 1), make_event("n1", 1), make_event("n1", 2, n3=1)], ["n31"]),
        ([make_event("n3", 1), make_event("n1", 1, n3=1), make_event("n1", 2, n3=1)], []),
        (
            [make_event("n3", 1), make_event("n2", 1, n3=1), make_event("n1", 1, n2=1, n3=1)],
            ["n21"],
        ),
        ([make_event("n2", 3), make_event("n1", 1, n2=5)], ["n23"]),
        ([make_event("n2", 6), make_event("n1", 1, n2=5)], []),
    ],
    ids=["newly heard", "known before", "another cause had it", "its last one here", "not here"],
)
def test_causes_are_the_events_that_a_node_newly_learned_of(
    events: list[NodeEvent], last_from: list[str]
) -> None:
    causes = find_causes(events)[event_key(events[-1])]
    assert [f"{cause.node}{cause.seq}" for cause in causes] == last_from


def test_events_without_a_clock_are_neither_causes_nor_effects() -> None:
    unclocked = typed_event(BEGAN_MS, "n2", 1, 1, "kind", {}, {})
    assert find_causes([unclocked, make_event("n1", 1, n2=1)]) == {("n1", 1, 1): []}


@given(runs())
def test_causes_and_node_order_reach_exactly_the_happened_before_set(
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


@pytest.mark.ci
@given(runs(), st.integers(1, 5))
def test_shiviz_clocks_start_at_one_and_refer_only_to_logged_events(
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


def test_shiviz_counter_continues_across_generations() -> None:
    events = [
        make_event("n1", 1),
        make_event("n1", 2),
        make_event("n1", 1, generation=2),
        make_event("n2", 1, n1=GENERATION_STRIDE + 1),
    ]
    assert [line for line in shiviz_log(events, {}).splitlines() if "{" in line] == [
        'n1 {"n1":1}',
        'n1 {"n1":2}',
        'n1 {"n1":3}',
        'n2 {"n1":3,"n2":1}',
    ]


def test_formatted_clock_separates_generation_from_counter() -> None:
    assert format_trace_clock({"n2": 3, "n1": GENERATION_STRIDE + 7}) == "n1:7 (gen 2) n2:3"


@pytest.mark.ci
@given(runs(), st.randoms(use_true_random=False), st.lists(st.integers(0, 9), min_size=3))
def test_causal_sort_never_puts_an_event_before_its_cause(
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


def test_concurrent_events_are_sorted_by_time() -> None:
    late, early = make_event("n1", 1), replace(make_event("n2", 1), at_ms=BEGAN_MS - 5)
    assert sort_causally([late, early]) == [early, late]
