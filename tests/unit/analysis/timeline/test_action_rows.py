"""Tests for the times and the wording of the rows that come from the cluster's own log."""

from itertools import permutations

import pytest

from kvctl.analysis.event_format import describe_events
from kvctl.analysis.timeline.action_rows import action_rows
from kvctl.analysis.timeline.interventions import find_actions, interventions
from kvctl.analysis.timeline.roster import Roster
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from tests.unit.analysis.timeline.incidents import History, to_ms


def rows(history: History) -> list[tuple[float, str]]:
    found = action_rows(find_actions(history.events))
    return [((row.at_ms - to_ms(0)) / 1000, row.text) for row in found]


def notice(history: History, at_s: int, reason: str = "", **last_seen_s: int) -> None:
    for name, seen_s in last_seen_s.items():
        fields = {"member": name, "reason": reason, "last_seen_ms": to_ms(seen_s)}
        history.add(OPERATOR, at_s, "node_crashed", **fields)


def test_a_crash_is_dated_at_the_first_report_of_its_closed_connection() -> None:
    history = History()
    for at_s, reason in ((1, "connection closed"), (6, "silent"), (8, "connection closed")):
        history.add("n1", at_s, "peer_unreachable", peer="n2", reason=reason)
    history.add("n3", 7, "peer_unreachable", peer="n1", reason="connection closed")
    history.add("n3", 9, "peer_unreachable", peer="n2", reason="connection closed")
    notice(history, 20, "disk I/O error", n2=5)
    assert rows(history) == [(8, "n2 crashed: disk I/O error  (kvctl noticed 12s later)")]


def test_crashes_without_a_witness_are_dated_at_the_last_sign_of_life() -> None:
    history = History()
    history.add("n2", 2, "peer_unreachable", peer="n1", reason="connection closed")
    history.add("n3", 10, "merkle_built")
    notice(history, 20, n1=1, n2=7, n3=10)
    history.add("n3", 20, "node_started")
    assert rows(history) == [
        (2, "n1 crashed  (kvctl noticed 18s later)"),
        (10.001, "n2,n3 crashed  (last seen at this time; kvctl noticed 9s later)"),
    ]


def test_a_peer_that_was_stalled_does_not_date_a_crash() -> None:
    history = History()
    history.add("n1", 19, "peer_unreachable", peer="n2", reason="connection closed")
    history.add("n1", 19, "was_stalled", stalled_ms=18_000)
    notice(history, 20, n2=5)
    assert rows(history) == [(5, "n2 crashed  (last seen at this time; kvctl noticed 15s later)")]


def test_a_fault_on_all_links_keeps_its_name_when_it_is_healed() -> None:
    history, members = History(), ("n1", "n2", "n3")
    links = map(">".join, permutations(members, 2))
    history.inject(OPERATOR, 1, "f1", "link", *links, delay_ms=60)
    history.add(OPERATOR, 2, "fault_lifted", fault="f1", by="command")
    actions = find_actions(history.events, Roster(members, history.events))
    assert [row.text for row in action_rows(actions)] == [
        "injected f1: all links slow  (delays 60ms)",
        "healed f1: all links slow",
    ]


def test_a_crash_at_startup_follows_the_start() -> None:
    history = History()
    history.act(OperatorAction.START, 5, "n1")
    history.act(OperatorAction.START, 6, "n2")
    notice(history, 6, n1=1)
    history.act(OperatorAction.START, 7, "n1")
    assert rows(history)[:2] == [
        (5, "operator started n1"),
        (5.001, "n1 crashed  (last seen at this time)"),
    ]


@pytest.mark.parametrize(("by", "ended_s"), [("command", 9), ("file", 4)])
def test_a_fault_has_the_times_of_the_cluster_s_log_and_not_of_a_skewed_node(
    by: str, ended_s: int
) -> None:
    history, effect = History(), {"skew_ms": -5000, "nodes": ["n1"]}
    history.inject("n1", 1, "f1", "clock", **effect)
    history.add("n1", 4, "fault_lifted", fault="f1", by=by)
    history.inject(OPERATOR, 6, "f1", "clock", **effect)
    history.add(OPERATOR, 9, "fault_lifted", fault="f1", by=by)
    assert sorted(rows(history), key=lambda row: row[1]) == [
        (ended_s, "healed f1: skewed clock n1"),
        (6, "injected f1: skewed clock n1  (clock 5s behind)"),
    ]


def test_each_cause_has_a_row_and_a_label() -> None:
    history, requester = History(), {"requested_by": "kvctl dashboard"}
    history.add(OPERATOR, 1, "fault_hidden", fault="f1")
    history.add(OPERATOR, 2, "change_requested", capacities={"n1": 2.0}, **requester)
    history.add(OPERATOR, 3, "change_canceled", **requester)
    history.add(OPERATOR, 4, "change_ended", outcome="rolled back")
    notice(history, 5, n1=5)
    assert [text for _, text in rows(history)] == [
        "injected f1: hidden fault",
        "membership change: reweight n1  (requested by kvctl dashboard)",
        "membership change canceled  (requested by kvctl dashboard)",
        "membership change rolled back",
        "n1 crashed  (last seen at this time)",
    ]
    assert [entry[1:] for entry in interventions(history.events)] == [
        ("hidden fault", False),
        ("reweight n1", False),
        ("cancel change", False),
        ("change rolled back", True),
        ("crash n1", False),
    ]


@pytest.mark.parametrize(
    ("kind", "fields", "text"),
    [
        ("clock_corrected", {"by_ms": 0}, "n1 stopped correcting its clock"),
        ("clock_corrected", {"by_ms": -60}, "n1 set its clock correction to -60 ms"),
        ("member_refuted", {"member": "n3"}, "n1 received a new heartbeat of n3"),
    ],
)
def test_a_report_says_no_more_than_its_node_observed(kind, fields, text) -> None:
    history = History()
    history.add("n1", 1, kind, **fields)
    assert describe_events(history.events) == text
