"""Tests for attributing the changes of a node's process to the operator's actions."""

import pytest

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.model.incident_marks import incident_marks
from kvctl.engine.operator_events import OPERATOR, NodeCrashed, OperatorAction
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    no_response,
    node_response,
    view_after,
)
from tests.unit.analysis.timeline.incidents import to_ms
from tests.unit.dashboard.scripted_load import REJECTING, SERVING, ScriptedLoad


def view_of(steps: str) -> ClusterView:
    """Return the view after one step per second: an action on n2, or a poll that finds it so."""
    # Marks are listed from the first load sample, which takes two responses with counts.
    observations: list[Observation] = [
        node_response("n1", to_ms(1) + delay_ms, requests={}) for delay_ms in (0, 500)
    ]
    words = steps.split()
    for second, step in enumerate(words, 2):
        if step in ("up", "dead"):
            poll = node_response if step == "up" else no_response
            observations.append(poll("n2", to_ms(second)))
        elif step == "noticed":
            last_seen_ms = to_ms(2 + max(i for i in range(second - 2) if words[i] == "up"))
            stamp = {"at_ms": to_ms(second), "node": OPERATOR, "seq": second}
            observations.append(NodeCrashed("n2", "", last_seen_ms, **stamp))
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
        ("STOP RESUME up dead", "stop n2, resume n2"),
    ],
    ids=["crash", "unseen restart", "late poll", "later kill", "external start", "slow stop"],
)
def test_an_action_explains_only_its_own_effect(steps: str, labels: str) -> None:
    assert ", ".join(mark.label for mark in incident_marks(view_of(steps))) == labels


@pytest.mark.parametrize(
    ("steps", "labels"),
    [
        ("up dead noticed", "crash n2"),
        ("up noticed dead", "crash n2"),
        ("up dead noticed START up dead", "crash n2, start n2, n2 exited"),
        ("dead START up dead noticed", "n2 exited, start n2, crash n2"),
    ],
)
def test_a_recorded_crash_is_marked_once(steps: str, labels: str) -> None:
    assert ", ".join(mark.label for mark in incident_marks(view_of(steps))) == labels


def test_a_new_dashboard_marks_only_the_earlier_actions_of_recent_incidents() -> None:
    load = (
        ScriptedLoad()
        .operator("killed", "n2")
        .run(1)
        .operator("started", "n2")
        .run(320, n1=SERVING)
    )
    load.operator("killed", "n3").run(2, n1=SERVING).run(3, n1=REJECTING).run(20, n1=SERVING)
    context = load.reopened().run(2, n1=SERVING).context()
    assert [mark.label for mark in context.incident_marks] == ["kill n3"]


def test_earlier_actions_are_not_marked_before_there_is_a_history() -> None:
    kill = OperatorAction.KILL.event("n2", at_ms=to_ms(1), seq=1)
    assert incident_marks(view_after(kill, *all_up(to_ms(9)))) == []


@pytest.mark.parametrize(("age_s", "count"), [(295, 1), (305, 0)])
def test_an_incident_is_kept_for_the_five_minutes_of_the_longest_chart(
    age_s: int, count: int
) -> None:
    load = ScriptedLoad().run(2, n1=REJECTING)
    load.now_ms += 1000 * age_s
    assert len(load.run(1, n1=SERVING).context().load_incidents) == count
