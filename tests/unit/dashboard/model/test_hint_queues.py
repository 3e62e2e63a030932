"""Tests that a queue counts as delivered only if a delivery has emptied it."""

import pytest
from msgspec.structs import replace

from kvctl.dashboard.model.hint_queues import DELIVERED, EMPTY, hint_queues
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    event,
    node_response,
    view_after,
)

PEAK_MS = BEGAN_MS + 2000
DELIVERY = {"node": "n1", "kind": "hint_delivered", "at_ms": PEAK_MS, "target": "n3", "queued": 0}


@pytest.mark.parametrize(
    "change",
    [
        {},
        {"node": "n2"},
        {"kind": "hint_dropped"},
        {"at_ms": PEAK_MS - 1},
        {"target": "n4"},
        {"queued": 1},
    ],
    ids=str,
)
def test_any_other_event_leaves_the_queue_merely_empty(change: dict[str, object]) -> None:
    view = view_after(
        *all_up(),
        node_response("n1", PEAK_MS, hints=[{"target": "n3", "count": 5}]),
        event(seq=1, **DELIVERY | change),
        node_response("n1", PEAK_MS + 1000, hints=[]),
    )
    [queue] = hint_queues(view)
    assert queue[:5] == ("n1", "n3", 0, EMPTY if change else DELIVERED, "")
    assert not queue.is_blocked


@pytest.mark.parametrize(
    ("dropped", "change", "state"),
    [
        (2, {}, DELIVERED),
        (3, {}, EMPTY),
        (2, {"generation": 2}, EMPTY),
        (2, {"ring_hash": "ab"}, EMPTY),
        (2, {"peers": {"n3": {"reachable": False}}}, EMPTY),
    ],
    ids=str,
)
def test_the_polls_can_show_a_delivery_before_its_event(
    dropped: int, change: dict[str, object], state: str
) -> None:
    full = node_response("n1", PEAK_MS, hints=[{"target": "n3", "count": 5}])
    drained = node_response("n1", PEAK_MS + 1000, **change)
    polls = replace(full, hints_dropped=2), replace(drained, hints_dropped=dropped)
    assert [queue.state for queue in hint_queues(view_after(*all_up(), *polls))] == [state]
