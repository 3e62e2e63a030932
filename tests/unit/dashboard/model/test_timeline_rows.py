"""Tests for the rows in which the timeline presents an incident."""

from __future__ import annotations

import pytest

from kvctl.analysis.cluster_view.snapshot import LoadSample
from kvctl.analysis.diagrams.space_time import ClientRow
from kvctl.analysis.happened_before import sort_causally
from kvctl.analysis.timeline.incidents import Incident
from kvctl.dashboard.model.timeline_rows import folded_rows
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS
from tests.unit.analysis.timeline.incidents import History, to_ms, two_kills


def rows(history: History) -> list[tuple[float, str]]:
    found = folded_rows(sort_causally(history.events))
    assert sum(len(row.events) for row in found) == len(history.events)
    return [((row.at_ms - BEGAN_MS) / 1000, row.text) for row in found]


def test_cause_detection_impact_and_recovery_each_have_a_row_with_their_own_time() -> None:
    assert rows(two_kills()) == [
        (1, "operator killed n2"),
        (1, "n2 is suspect: closed  (reported by n1,n3)"),
        (2, "n1,n3 stored 20 hints for n2"),
        (5, "n2 is down  (reported by n1,n3)"),
        (10, "operator killed n3"),
        (10, "3,000 attempts failed in 10s: no quorum  (3,000 rejected)"),
        (19, "operator started n2,n3"),
        (23, "n2 caught up on 20 hints from n1,n3"),
    ]


def test_the_clients_row_follows_the_fault_within_its_first_second() -> None:
    load = LoadSample(to_ms(10) - 400, to_ms(20), RequestCounts(rejected=990, unknown=10))
    found = folded_rows(sort_causally(two_kills().events), [Incident(load, clients="bench")])
    assert [row.text for row in found[4:7]] == [
        "operator killed n3",
        "1,000 requests from bench failed in 10s",
        "cause: no quorum  (3,000 attempts, with retries)",
    ]
    assert found[5] == ClientRow(to_ms(10), found[5].text, "990 rejected, 10 unknown")


@pytest.mark.parametrize("ended_s", [12, 40])
def test_attempts_are_the_cause_only_of_failures_that_last_as_long(ended_s: int) -> None:
    load = LoadSample(to_ms(10), to_ms(ended_s), RequestCounts(rejected=5))
    found = folded_rows(sort_causally(two_kills().events), [Incident(load, clients="T")])
    assert found[6].text.startswith("3,000 attempts failed in 10s")


@pytest.mark.parametrize(
    ("commit_ms", "expected"),
    [
        ({"commit_ms": 3000}, "n2 has a slow disk: commits take 3s  (4 stalls)"),
        ({"commit_ms": 1500}, "n2 was stalled 4 times, for up to 12s"),
        ({}, "n2 was stalled 4 times, for up to 12s"),
    ],
)
def test_repeated_stalls_share_a_row_that_names_a_reported_disk(
    commit_ms: dict[str, int], expected: str
) -> None:
    history = History()
    history.add("n2", 3, "was_stalled", stalled_ms=3100)
    history.add("n1", 4, "was_stalled", stalled_ms=2600, commit_ms=1)
    for at_s, stalled_ms in ((7, 3500), (19, 12_000), (22, 3000), (60, 9000)):
        history.add("n2", at_s, "was_stalled", stalled_ms=stalled_ms, **commit_ms)
    assert rows(history) == [
        (3, expected),
        (4, "n1 was stalled for 2600 ms"),
        (60, "n2 was stalled for 9000 ms"),
    ]


def test_the_row_of_repeated_stalls_absorbs_their_outages_except_the_first_verdict() -> None:
    history = History()
    for at_s in (1, 11, 16, 21, 26, 41):
        history.add("n1", at_s, "member_suspected", member="n2", because="silent")
        if at_s in (21, 26):
            history.add("n1", at_s, "member_down", member="n2")
        if 10 < at_s < 40:
            history.add("n1", at_s, "hint_stored", target="n2", count=1, writes=1, queued=1)
            history.add("n2", at_s + 2, "was_stalled", stalled_ms=3000, commit_ms=3000)
        history.add("n1", at_s + 3, "member_alive", member="n2")
    assert [(at_s, text.partition(":")[0]) for at_s, text in rows(history)] == [
        (1, "n1 marked n2 suspect"),
        (4, "n1 marked n2 up"),
        (11, "n1 marked n2 suspect"),
        (11, "n1 stored 2 hints for n2"),
        (13, "n2 has a slow disk"),
        (14, "n1 marked n2 up"),
        (21, "n1 marked n2 suspect"),
        (21, "n1 marked n2 down"),
        (21, "n1 stored 2 hints for n2"),
        (24, "n1 marked n2 up"),
        (41, "n1 marked n2 suspect"),
        (44, "n1 marked n2 up"),
    ]


@pytest.mark.parametrize(("stalls_s", "row_count"), [([3], 3), ([3, 9], 1)])
def test_a_single_stall_absorbs_no_outage(stalls_s: list[int], row_count: int) -> None:
    history = History()
    history.add("n1", 3, "member_suspected", member="n2", because="silent")
    history.add("n1", 4, "member_alive", member="n2")
    for at_s in stalls_s:
        history.add("n2", at_s, "was_stalled", stalled_ms=3000)
    assert len(rows(history)) == row_count


def test_repeated_stalls_absorb_only_an_outage_together_with_its_recovery() -> None:
    history = History()
    for at_s in range(0, 40, 8):
        history.add("n2", at_s, "was_stalled", stalled_ms=3000)
    history.add("n1", 2, "member_suspected", member="n2", because="silent")
    history.add("n3", 15, "member_suspected", member="n2", because="silent")
    history.add("n3", 17, "member_alive", member="n2")
    history.add("n4", 30, "member_alive", member="n2")
    assert [at_s for at_s, _ in rows(history)] == [0, 2, 30]


def test_failed_attempts_are_minor_only_beside_the_clients_row() -> None:
    history = History()
    history.fail("n1", 1, 2, rejected=9)
    assert [row.is_minor for row in folded_rows(history.events)] == [False]
    load = LoadSample(to_ms(1), to_ms(1) + 300, RequestCounts(rejected=3))
    clients, cause = folded_rows(history.events, [Incident(load, clients="T")])
    assert clients.text == "3 requests from T failed in 1s" and cause.is_minor


def test_the_backlog_of_a_pause_is_a_minor_row() -> None:
    history = History()
    history.add("n1", 20, "was_stalled", stalled_ms=15_000)
    history.fail("n1", 20, 21, rejected=700, cause="deadline exceeded")
    (row,) = [row for row in folded_rows(history.events) if row.is_minor]
    assert row.text == "700 attempts expired while a node was stalled"


def test_a_period_adds_up_all_nodes_and_ends_after_a_pause() -> None:
    history = History()
    history.fail("n1", 1, 2, unknown=2, cause="replica timeout")
    history.fail("n2", 0, 3, rejected=5)
    history.fail("n1", 6, 7, rejected=1)
    history.fail("n1", 11, 11, rejected=1)
    assert rows(history) == [
        (0, "8 attempts failed in 7s: no quorum, replica timeout  (6 rejected, 2 unknown)"),
        (11, "1 attempt failed: no quorum  (1 rejected)"),
    ]


@pytest.mark.parametrize("kind", ["hint_stored", "hint_dropped"])
def test_a_replica_has_not_caught_up_if_hints_are_pending_elsewhere_or_lost(kind: str) -> None:
    history = History()
    history.add("n3", 1, kind, target="n2", count=4, queued=4)
    history.add("n1", 2, "hint_delivered", target="n2", count=9, queued=0)
    assert rows(history)[-1] == (2, "n1 delivered 9 hints to n2 (0 pending)")


def test_the_rows_of_a_handoff_count_only_hints() -> None:
    history = History()
    history.add("n1", 1, "hint_stored", target="n2", count=2, writes=5, queued=0)
    for node in ("n1", "n3"):
        history.add(node, 2, "copies_brought_home", count=7)
    assert rows(history) == [
        (1, "n1 stored 2 hints for n2, covering 5 writes"),
        (2, "n1,n3 finished handoff to the primary replicas"),
    ]


def test_a_fault_is_described_in_full_and_once_despite_a_restart() -> None:
    history = History()
    for node, at_s in (("n2", 1), ("n3", 1), ("n2", 40)):
        history.inject(node, at_s, "f1", "partition", f"n1>{node}", f"{node}>n1", drop=True)
    history.inject("n1", 41, "f2", "link", "n1>n2", delay_ms=50)
    history.add("n2", 50, "fault_lifted", fault="f1", by="command")
    history.add("n1", 51, "fault_lifted", fault="f2", by="expired")
    assert rows(history) == [
        (1, "injected f1: partition n1 | n2,n3"),
        (41, "injected f2: slow link n1>n2  (delays 50ms)"),
        (50, "healed f1: partition"),
        (51, "f2 expired: slow link"),
    ]


def test_read_repairs_share_a_row_but_successive_quorum_changes_do_not() -> None:
    history = History()
    for w in (1, 2):
        for node in ("n1", "n2"):
            history.add(node, w, "quorum_changed", r=2, w=w, mode="sloppy")
            history.add(node, w, "read_repaired", key=f"k{w}", nodes=["n3"])
    assert rows(history) == [
        (1, "n2 changed its quorums to R=2 W=1 (sloppy)  (also n1)"),
        (1, "n1,n2 started read repairs of 2 keys"),
        (2, "n2 changed its quorums to R=2 W=2 (sloppy)  (also n1)"),
    ]


@pytest.mark.parametrize(
    "kind", ["requests_failed", "fault_set", "fault_lifted", "operator_killed", "peer_late"]
)
def test_a_malformed_event_gets_a_printable_row(kind: str) -> None:
    history = History()
    history.add("n1", 1, kind, links=7, first_ms="soon", member="\x1b[2J")
    [(_, text)] = rows(history)
    assert text.isprintable()
