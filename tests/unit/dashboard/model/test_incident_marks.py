"""Tests for attributing the changes of a node's process to the operator's actions."""

from __future__ import annotations

import pytest

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.model.incident_marks import incident_marks
from kvctl.engine.operator_events import OperatorAction
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    no_response,
    node_response,
    view_after,
)
from tests.unit.analysis.incidents import to_ms


def view_of(steps: str) -> ClusterView:
    """Return the view after one step per second: an action on n2, or a poll that finds it so."""
    # Marks are listed from the first load sample, which takes two responses with counts.
    observations: list[Observation] = [
        node_response("n1", to_ms(1) + delay_ms, requests={}) for delay_ms in (0, 500)
    ]
    for second, step in enumerate(steps.split(), 2):
        if step in ("up", "dead"):
            poll = node_response if step == "up" else no_response
            observations.append(poll("n2", to_ms(second)))
        else:
            observations.append(OperatorAction[step].event("n2", at_ms=to_ms(second), seq=second))
    return view_after(*all_up(), *observations)


@pytest.mark.parametrize(
    ("steps", "labels"),
    [
        ("KILL dead START up dead", "kill n2, start n2, n2 exited"),
        ("STOP START up dead", "stop n2, start n2, n2 exited"),
        ("STOP START dead up", "stop n2, start n2"),
        ("dead START up KILL dead", "n2 exited, start n2, kill n2"),
        ("KILL dead START up KILL dead up", "kill n2, start n2, kill n2, n2 started"),
    ],
    ids=["crash", "unseen restart", "late poll", "later kill", "external start"],
)
def test_an_action_explains_only_its_own_effect(steps: str, labels: str) -> None:
    assert ", ".join(mark.label for mark in incident_marks(view_of(steps))) == labels
