"""Tests for the evidence that the event logs lack some writes."""

import pytest

from kvctl.analysis.keys.log_gaps import LogGaps
from kvctl_node.protocol.events import NodeEvent
from tests.support.events import typed_event


def describe(*events: NodeEvent) -> list[str]:
    gaps = LogGaps()
    for event in events:
        gaps.add(event)
    return list(gaps.describe())


@pytest.mark.parametrize(
    ("positions", "is_complete"),
    [
        ([(1, 1), (1, 2), (2, 1)], True),
        ([(1, 7), (1, 8)], False),
        ([(2, 1)], False),
        ([(1, 1), (1, 3)], False),
        ([(1, 1), (2, 2)], False),
    ],
)
def test_a_log_is_complete_only_if_it_has_every_sequence_number(positions, is_complete):
    causes = describe(
        *(typed_event(0, "n1", generation, seq, "x") for generation, seq in positions)
    )
    assert (causes == []) == is_complete


def test_skipped_writes_of_all_nodes_add_up():
    [cause] = describe(
        typed_event(0, "n1", 1, 1, "writes_skipped", {"count": 40}),
        typed_event(0, "n2", 1, 1, "writes_skipped", {"count": 2}),
    )
    assert "42 writes" in cause


def test_a_member_that_left_matters_only_if_its_log_is_gone():
    left = typed_event(0, "n1", 1, 1, "member_left", {"member": "n2"})
    assert "n2" in describe(left)[0]
    assert describe(left, typed_event(0, "n2", 1, 1, "x")) == []
