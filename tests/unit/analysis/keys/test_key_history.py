"""Tests that a key's history derives order and siblings from causal contexts, not timestamps."""

from typing import Any

import pytest

from kvctl.analysis.keys.key_history import (
    describe_replication_event,
    describe_write,
    extract_writes,
    trace_effects,
)
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event


def write_event(node: str, at_ms: int, dot: int, **overrides: Any) -> NodeEvent:
    fields = {"op": "put", "acked": ["n1", "n2"], "siblings": 9, **overrides}
    return typed_event(at_ms, node, 1, dot, "key_written", fields | {"dot": [node, dot]})


FIRST = write_event("n1", 900, 1, version=[["n1", 1]])
CONCURRENT = write_event("n3", 500, 1, version=[["n3", 1]], hinted={"n4": "n1"})
LAST = write_event("n1", 100, 2, version=[["n1", 2], ["n3", 1]], op="del")


def test_writes_are_ordered_causally_regardless_of_timestamps() -> None:
    effects = list(trace_effects(extract_writes([LAST, FIRST, CONCURRENT])))
    assert [effect.write.dot for effect in effects] == [("n3", 1), ("n1", 1), ("n1", 2)]
    assert [[sibling.dot for sibling in effect.siblings] for effect in effects] == [
        [],
        [("n3", 1)],
        [],
    ]
    assert [len(effect.replaced) for effect in effects] == [0, 0, 2]
    assert {write.dot for write in effects[-1].replaced} == {("n1", 1), ("n3", 1)}


def test_description_covers_context_siblings_and_replicas() -> None:
    first, concurrent, last = map(
        describe_write, trace_effects(extract_writes([FIRST, CONCURRENT, LAST]))
    )
    assert first.splitlines() == [
        "n3 coordinated write n3:1.",
        "Write n3:1 had not seen any earlier version.",
        "n1 and n2 acknowledged the write.",
        "n4 acted as a fallback node for n1 and stored a hint.",
    ]
    assert "Write n1:1 had not seen n3:1, so both are kept as siblings." in concurrent
    assert last.startswith("n1 coordinated delete n1:2.\nDelete n1:2 replaced n3:1 and n1:1")
    assert "n3:1 and n1:1, which were in its causal context." in last


def test_concurrent_writes_both_report_their_common_ancestor() -> None:
    left = write_event("n1", 1000, 2, version=[["n1", 2]])
    right = write_event("n3", 1001, 1, version=[["n1", 1], ["n3", 1]])
    _, first, second = map(describe_write, trace_effects(extract_writes([FIRST, left, right])))
    assert "replaced n1:1, which was in its causal context" in first
    assert "had seen n1:1.\nWrite n3:1 had not seen n1:2, so both are kept as siblings" in second


def test_blind_put_does_not_replace_an_earlier_write_on_the_same_node() -> None:
    blind = write_event("n1", 1000, 2, version=[["n1", 2]], unseen=[["n1", 1, 1]], how="blind")
    _, second = map(describe_write, trace_effects(extract_writes([FIRST, blind])))
    _, clock, unseen, cause, _ = second.splitlines()
    assert clock == "Its clock is {n1:2} except n1:1."
    assert unseen == "Write n1:2 had not seen n1:1, so both are kept as siblings."
    assert cause.startswith("The client used --blind")


def test_blind_put_keeps_its_chronological_position() -> None:
    second = write_event("n1", 1000, 2, version=[["n1", 2]])
    blind = write_event("n3", 1001, 1, version=[["n3", 1]])
    effects = list(trace_effects(extract_writes([blind, second, FIRST])))
    assert [effect.write.dot for effect in effects] == [("n1", 1), ("n1", 2), ("n3", 1)]
    assert [[sibling.dot for sibling in effect.siblings] for effect in effects] == [
        [],
        [],
        [("n1", 2)],
    ]


def test_writes_missing_from_the_event_log_are_not_invented() -> None:
    [only] = trace_effects(extract_writes([LAST]))
    assert "earlier writes that are not in the event log" in describe_write(only)


def test_replication_events_are_described() -> None:
    delivery = typed_event(
        1, "n4", 1, 1, "hint_delivered", {"target": "n1", "count": 1, "queued": 0}
    )
    assert describe_replication_event(delivery) == "n4 delivered 1 hint to n1 (0 pending)."
    assert describe_replication_event(FIRST) == ""


INCREMENT = {"how": "update", "update": "increment"}
SET_ADD = {"how": "update", "update": "add"}


@pytest.mark.parametrize(
    ("other", "has_siblings"),
    [(INCREMENT, False), ({"op": "del"}, False), (SET_ADD, True), ({"how": "blind"}, True)],
    ids=["increment", "delete", "set", "value"],
)
def test_a_write_concurrent_with_an_increment_is_a_sibling_only_if_its_type_differs(
    other: dict[str, str], has_siblings: bool
) -> None:
    for earlier, later in ((INCREMENT, other), (other, INCREMENT)):
        first = write_event("n1", 1, 1, version=[["n1", 1]], **earlier)
        second = write_event("n3", 2, 1, version=[["n3", 1]], **later)
        _, description = map(describe_write, trace_effects(extract_writes([first, second])))
        assert ("n1:1" in description, "siblings" in description) == (True, has_siblings)


def test_a_bypass_in_an_old_log_explains_why_a_write_had_not_seen_its_sibling() -> None:
    bypassing = write_event("n3", 1000, 1, version=[["n3", 1]], how="overwrite", bypassed=["n1"])
    _, second = map(describe_write, trace_effects(extract_writes([FIRST, bypassing])))
    assert "n3 bypassed n1, which" in second
