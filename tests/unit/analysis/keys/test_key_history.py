"""Tests that a key's history derives order and siblings from causal contexts, not timestamps."""

from typing import Any

import pytest

from kvctl.analysis.keys.history_text import describe_write, history_entries
from kvctl.analysis.keys.key_history import extract_writes, trace_effects
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event


def write_event(node: str, at_ms: int, dot: int, **overrides: Any) -> NodeEvent:
    fields = {"op": "put", "acked": ["n1", "n2"], "siblings": 9, **overrides}
    return typed_event(at_ms, node, 1, dot, "key_written", fields | {"dot": [node, dot]})


FIRST = write_event("n1", 900, 1, version=[["n1", 1]])
CONCURRENT = write_event("n3", 500, 1, version=[["n3", 1]], acked=["n4", "n2"], hinted={"n4": "n1"})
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
    assert first == "n3 wrote n3:1, acked by n2 and n4 (for n1)."
    assert concurrent == "n1 wrote n1:1, acked by n1 and n2.\nn1:1 had not seen n3:1."
    assert last == "n1 wrote tombstone n1:2 over n1:1, n3:1, acked by n1 and n2."


def test_concurrent_writes_both_report_their_common_ancestor() -> None:
    left = write_event("n1", 1000, 2, version=[["n1", 2]])
    right = write_event("n3", 1001, 1, version=[["n1", 1], ["n3", 1]])
    _, first, second = map(describe_write, trace_effects(extract_writes([FIRST, left, right])))
    assert "n1:2 over n1:1" in first and "n3:1 over n1:1" in second
    assert second.endswith("n3:1 had not seen n1:2.")


def test_blind_put_does_not_replace_an_earlier_write_on_the_same_node() -> None:
    blind = write_event("n1", 1000, 2, version=[["n1", 2]], unseen=[["n1", 1, 1]], how="blind")
    _, second = map(describe_write, trace_effects(extract_writes([FIRST, blind])))
    assert second.splitlines() == [
        "n1 wrote n1:2 {n1:2}, acked by n1 and n2.",
        "n1:2 had not seen n1:1, because it was a blind write.",
    ]
    [alone] = map(describe_write, trace_effects(extract_writes([blind])))
    assert "{n1:2} (n1:1 unseen)" in alone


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
    assert "over writes that are not in the log" in describe_write(only)


def test_the_hints_of_one_step_share_a_line_and_repeat_no_acknowledgment() -> None:
    def hint(kind: str, at_ms: int, holder: str, target: str) -> NodeEvent:
        return typed_event(at_ms, holder, 1, 1, kind, {"target": target, "count": 1, "queued": 0})

    events = [
        CONCURRENT,
        hint("hint_stored", 501, "n4", "n1"),
        hint("hint_stored", 502, "n5", "n6"),
        hint("hint_stored", 503, "n5", "n7"),
        hint("hint_delivered", 600, "n4", "n1"),
        typed_event(601, "n1", 1, 1, "siblings_settled", {"key": "k"}),
        hint("hint_delivered", 1600, "n5", "n6"),
        hint("hint_delivered", 1601, "n5", "n7"),
    ]
    assert history_entries(events)[1:] == [
        (502, "Hints stored: n5 for n6, n5 for n7."),
        (600, "Hints delivered: n4 to n1, n5 to n6."),
        (1601, "Hint delivered: n5 to n7."),
    ]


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
        assert "had not seen n1:1" in description
        outcome = "survives the delete" if other.get("op") == "del" else "reads combine"
        assert (outcome in description) != has_siblings
        assert later != INCREMENT or "n3 incremented the counter as n3:1" in description


def test_a_bypass_in_an_old_log_explains_why_a_write_had_not_seen_its_sibling() -> None:
    bypassing = write_event("n3", 1000, 1, version=[["n3", 1]], how="overwrite", bypassed=["n1"])
    _, second = map(describe_write, trace_effects(extract_writes([FIRST, bypassing])))
    assert "n3 bypassed n1 as too slow" in second
