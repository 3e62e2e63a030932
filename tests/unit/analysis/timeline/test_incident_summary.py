"""Tests of what the summary of an incident says, and of how it fits a pane."""

from itertools import permutations

import pytest

from kvctl.analysis.keys.key_history import Write
from kvctl.analysis.keys.lost_writes import EndangeredWrite, LostWrites
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from kvctl_node.membership.rebuild_reason import RebuildReason
from tests.unit.analysis.timeline.incidents import History, to_ms, two_kills_and_recovery
from tests.unit.analysis.timeline.summaries import (
    KILL,
    MEMBERS,
    NOT_DETECTED_YET,
    NOT_OVER,
    START,
    STOP,
    UNMEASURED,
    bench,
    blocks,
    delay,
    heal,
    served,
    summaries,
)


def test_attempts_are_never_given_as_the_cost() -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "disk", disk_full=True, nodes=["n2"])
    history.fail("n2", 1, 2, rejected=244, cause="disk full")
    heal(history, 3)
    assert blocks(history, bench(range(9)))[0][1:4] == [
        "detected after 1.0s: the disk is full on n2",
        "cost none of 200 requests from bench failed; p99 was at most 2ms",
        "attempts 244 attempts got an error from n2 (disk full); clients can retry",
    ]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({2: {"p99_ms": 249}, 3: {"p99_ms": 249}}, "p99 was at most 249ms"),
        ({2: {"p99_ms": 250}}, "p99 rose from 2ms to 250ms (high for 1s)"),
        ({end: {"p99_ms": 49} for end in (2, 3, 4)}, "p99 was at most 49ms"),
        ({end: {"p99_ms": 50} for end in (2, 3, 4)}, "p99 rose from 2ms to 50ms (high for 3s)"),
        ({8: {"p99_ms": 4000}}, "p99 rose from 2ms to 4.0s (high for 1s)"),
        ({8: {"p99_ms": 2000}}, "p99 was at most 2ms"),
        ({4: {"ok": 0, "oldest_waiting_ms": 3000}}, "requests waited up to 3.0s"),
    ],
)
def test_slowness_is_a_cost_but_a_blip_is_not(changes: dict, expected: str) -> None:
    history = History()
    delay(history, 1)
    heal(history, 5)
    assert blocks(history, bench(range(-3, 20), changes))[0][2].endswith(expected)


@pytest.mark.parametrize(
    ("p50_ms", "expected"),
    [
        (340, "p50 rose from 30ms to 340ms (high for 3s); p99 was at most 400ms"),
        (90, "p50 rose from 30ms to 90ms (high for 3s); p99 was at most 400ms"),
        (89, "failed; p99 was at most 400ms"),
    ],
)
def test_a_higher_median_is_a_cost_although_the_tail_hardly_moved(
    p50_ms: int, expected: str
) -> None:
    history = History()
    delay(history, 1)
    heal(history, 5)
    usual = {end: {"p50_ms": 30, "p99_ms": 150} for end in range(-3, 20)}
    slow = {end: {"p50_ms": p50_ms, "p99_ms": 400} for end in (2, 3, 4)}
    runs = bench(range(-3, 20), usual | slow)
    assert blocks(history, runs)[0][2].endswith(expected)
    assert summaries(history, runs, 99)[0].impacts.total.is_harmless == (p50_ms == 89)


def test_the_time_that_no_client_measured_is_stated() -> None:
    history = History()
    delay(history, 1)
    heal(history, 9)
    assert blocks(history, bench(range(6, 20), {7: {"p99_ms": 900}}))[0][2] == (
        "cost none of 400 requests from bench failed; p99 was at most 900ms; "
        "no client was measured for 4s"
    )


def test_each_cause_gets_the_first_wave_of_new_suspicions() -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "partition", "n1>n2", "n2>n1", "n1>n3", "n3>n1", drop=True)
    history.act(KILL, 9, "n3")
    for observer, member, second in ("124", "134", "214", "315", "138", "139", "239"):
        history.add(f"n{observer}", int(second), "member_suspected", member=f"n{member}")
    assert blocks(history)[0][1:4] == [
        "detected after 3.0s: n1 and n2,n3 suspect each other",
        "then after 8.0s: killed n3",
        "detected after 8.0s: n2 suspects n3",
    ]


def test_a_suspicion_that_has_ended_is_new_when_it_returns() -> None:
    history = History()
    delay(history, 0, "f0")
    history.act(STOP, 1, "n2")
    for observer in ("n1", "n3"):
        history.add(observer, 1, "member_suspected", member="n2")
    history.act(START, 2, "n2")
    history.add("n1", 3, "member_alive", member="n2")
    history.add("n3", 3, "node_started")
    history.inject(OPERATOR, 5, "f1", "partition", "n1>n2", "n2>n1", "n2>n3", "n3>n2", drop=True)
    for observer, member in ("12", "32", "21", "23"):
        history.add(f"n{observer}", 8, "member_suspected", member=f"n{member}")
    assert [finding.text for finding in summaries(history, [], 99)[0].findings] == [
        "n1,n3 suspect n2",
        "n1,n3 and n2 suspect each other",
    ]


def test_a_late_node_and_a_wrong_clock_are_detections() -> None:
    history = History()
    delay(history, 1)
    history.add("n2", 2, "clock_corrected", by_ms=0)
    history.add("n3", 3, "clock_corrected", by_ms=-5000)
    for observer in ("n1", "n3"):
        history.add(observer, 4, "peer_late", peer="n2", pace="late", round_trip_ms=1400)
    clock, late = summaries(history, [], 99)[0].findings
    assert clock.text.startswith("n3 ") and "5000" in clock.text
    assert late.text.startswith("n2 is late") and late.at_ms == to_ms(4)


def test_the_ranges_of_a_joining_node_count_once() -> None:
    history = History()
    history.add(OPERATOR, 1, "change_requested", joining=["n4"], requested_by="dashboard")
    for node, reason in (("n2", "NEW_DISK"), ("n3", "WIPED"), ("n4", "NEW_DISK")):
        history.add(node, 2, "rebuild_started", reason=RebuildReason[reason].value, partitions=9)
        history.add(node, 3, "rebuild_finished")
    for node in ("n3", "n4"):
        history.add(node, 2, "gain_started", partitions=7)
        history.add(node, 4, "gain_finished")
    [summary] = summaries(history, [], 99)
    assert dict(summary.facts())["recovery"].endswith(
        "n2,n3 rebuilt 18 ranges; n3,n4 streamed 14 ranges"
    )


def test_hints_and_siblings_are_in_force_only_while_they_exist() -> None:
    history = History()
    history.act(KILL, 1, "n2")
    for key in "abc":
        history.add("n1", 2, "sibling_created", key=key)
    history.add("n3", 2, "sibling_created", key="a")
    for holder in ("n1", "n3"):
        history.add(holder, 2, "hint_stored", target="n2", count=5, queued=5)
    history.add("n1", 3, "hint_dropped", target="n2", count=1)
    history.add("n1", 40, "siblings_settled", key="b")
    history.add("n1", 41, "sibling_created", key="later")
    assert blocks(history)[0][-2:] == [
        f"{NOT_OVER}; so far, 1 hint dropped",
        "in force n2 is down; 9 hints are pending; 3 keys have siblings",
    ]
    history.act(OperatorAction.WIPE, 60, "n3")
    history.act(OperatorAction.REMOVE, 60, "n4")
    assert summaries(history, [], 99)[0].pending_hints == 4
    history.act(OperatorAction.REMOVE, 80, "n2")
    history.add("n1", 90, "sibling_created", key="afterward")
    assert blocks(history)[0][-1] == "in force 3 keys have siblings"


@pytest.mark.parametrize("action", [OperatorAction.WIPE, OperatorAction.REMOVE])
def test_siblings_are_gone_with_the_last_disk_that_had_them(action: OperatorAction) -> None:
    history = History()
    delay(history, 1)
    for node, key in (("n1", "alone"), ("n1", "shared"), ("n2", "shared")):
        history.add(node, 2, "sibling_created", key=key)
    history.act(action, 3, "n1")
    assert summaries(history, [], 99)[0].siblings == 1
    history.act(action, 4, "n2")
    assert summaries(history, [], 99)[0].siblings == 0


@pytest.mark.parametrize(
    ("keys", "is_complete", "expected"),
    [
        ("a", True, "1 acknowledged write, to 'a'"),
        ("aabc", False, "at least 4 acknowledged writes, to 'a', 'b', 'c'"),
        ("abcd", True, "4 acknowledged writes, to 'a', 'b', 'c' and 1 more key"),
    ],
)
def test_lost_writes_are_counted_and_their_keys_named(
    keys: str, is_complete: bool, expected: str
) -> None:
    history = History()
    history.act(OperatorAction.WIPE, 1, "n1")
    write = Write(at_ms=0, node="n1", op="put", dot=("n1", 1), acked=("n1",), hinted={}, saw={})
    lost = LostWrites([EndangeredWrite(key, write, to_ms(1)) for key in keys], is_complete)
    [summary] = summaries(history, [], 99)
    assert dict(summary._replace(lost=lost).facts())["lost"] == expected


def test_a_hidden_fault_shows_only_its_id() -> None:
    history = History()
    history.add(OPERATOR, 1, "fault_hidden", fault="f1", expires_ms=None)
    assert blocks(history, now_s=31) == [
        [
            "30s so far hidden fault (f1)",
            NOT_DETECTED_YET,
            UNMEASURED,
            NOT_OVER,
            "in force hidden fault (f1)",
        ]
    ]


def test_a_narrow_summary_wraps_under_its_texts() -> None:
    [summary] = summaries(two_kills_and_recovery(), [], 99)
    lines = summary.lines(44)
    assert max(map(len, lines)) <= 44 < max(map(len, summary.lines()))
    assert " ".join(lines).split() == " ".join(summary.lines()).split()
    cut = summary.lines(44, height=len(lines) - 1)
    assert len(cut) < len(lines) and max(map(len, cut)) <= 44
    assert summary.lines(44, height=1)[0].endswith(" …")


def test_a_short_pane_names_the_later_causes_in_one_row() -> None:
    history = History()
    for second, name in enumerate(("n2", "n3", "n4", "n5")):
        history.act(KILL, second, name)
    [summary] = summaries(history, [], 99)
    assert summary.lines(height=8) == summary.lines()
    assert summary.lines(height=7)[1:] == [
        "  then       killed n3; killed n4; killed n5",
        *summary.lines()[4:],
    ]


def test_a_short_pane_leads_with_the_worst_phase_and_counts_the_others() -> None:
    history = two_kills_and_recovery()
    history.add("n1", 10, "member_suspected", member="n3", because="closed")
    history.add("n1", 20, "member_alive", member="n3")
    [summary] = summaries(history, bench(range(30), {12: {"unknown": 7}}), 99)
    then, detected, *rest = summary.lines(60, height=len(summary.lines(60)) - 1)[1:]
    assert then == "  then       after 9.0s: killed n3, started after 9s"
    assert detected == "  detected   after 1ms: n1,n3 suspect n2; 1 more"
    phase, _, totals = " ".join(" ".join(rest).split()).partition(" cost ")
    assert "(n2,n3 are down): 7 of 907 requests failed" in phase
    assert phase.endswith("; 2 more") and totals.endswith("recovery 20 hints delivered")


def test_a_short_pane_keeps_the_end_of_each_cause() -> None:
    history = History()
    history.act(KILL, 0, "n1")
    history.act(KILL, 1, "n2")
    history.act(START, 2, "n2")
    history.act(KILL, 3, "n3")
    [summary] = summaries(history, [], 99)
    assert summary.lines()[1] == "  then       after 1.0s: killed n2, started after 1s"
    assert summary.lines(height=5)[1] == "  then       killed n2, started; killed n3"


@pytest.mark.parametrize("count", range(2, 8))
def test_a_short_pane_counts_only_the_causes_that_do_not_fit(count: int) -> None:
    history, names = History(), [f"n{number}" for number in range(2, count + 3)]
    for second, name in enumerate(names):
        history.act(KILL, second, name)
    [summary] = summaries(history, [], 99)
    causes = [f"killed {name}" for name in names[1:]]
    rows = [
        "  then       " + "; ".join([*causes[:shown], f"{count - shown} more"])
        for shown in range(1, count)
    ]
    rows.append("  then       " + "; ".join(causes))
    for width in range(40, 100):
        assert summary.lines(width, height=5)[1] == [row for row in rows if len(row) <= width][-1]


def test_a_fault_on_every_link_is_on_all_links() -> None:
    links = [f"{first}>{second}" for first, second in permutations(MEMBERS, 2)]
    history = History()
    history.inject(OPERATOR, 1, "f1", "link", *links, delay_ms=60)
    heal(history, 2)
    history.inject(OPERATOR, 3, "f2", "link", *links[1:], delay_ms=60)
    history.add(OPERATOR, 4, "change_requested", joining=["n3"], requested_by="dashboard")
    assert "all links" not in blocks(history)[0][0], "n3 was not a member yet"
    history.events.pop()
    everywhere, almost = blocks(history)
    assert everywhere[0] == "1s all links slow (f1: delays 60ms), healed after 1s"
    assert "slow link " in almost[0] and "all links" not in almost[0]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"tombstones": 90}, "10 keys and 90 tombstones"),
        ({"tombstones": 0}, "100 keys"),
        ({}, "100 records"),
    ],
)
def test_a_tombstone_is_not_counted_as_a_key(fields: dict, expected: str) -> None:
    history = History()
    history.act(OperatorAction.WIPE, 1, "n2")
    history.add("n2", 2, "keys_repaired", peer="n1", count=100, **fields)
    assert blocks(history)[0][-1] == f"recovery {expected} repaired"


def test_a_hint_that_is_redirected_to_several_replicas_counts_once() -> None:
    history = History()
    history.act(KILL, 1, "n4")
    history.add("n1", 2, "hint_stored", target="n4", count=10, queued=10)
    history.add("n1", 2, "hint_stored", target="n2", count=1, queued=1)
    history.act(OperatorAction.REMOVE, 5, "n4")
    history.add(
        "n1",
        5,
        "hint_redirected",
        target="n4",
        count=10,
        queued=0,
        replacements={"n2": 10, "n3": 10},
    )
    history.add("n1", 6, "hint_delivered", target="n2", count=11, queued=0)
    history.add("n1", 6, "hint_delivered", target="n3", count=10, queued=0)
    assert blocks(history)[0][-1] == (
        "recovery 1 hint delivered; 10 hints redirected to other replicas"
    )


def test_a_single_fault_takes_at_most_eight_lines() -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "disk", disk_full=True, nodes=["n2"])
    history.fail("n2", 2, 3, rejected=9, cause="disk full")
    history.add("n1", 4, "member_down", member="n2")
    history.add("n3", 5, "clock_corrected", by_ms=-5000)
    history.add("n3", 6, "member_new_disk", member="n2")
    [summary] = summaries(history, bench(range(20), {5: served(writes=0, stale=1)}), 19)
    assert len(summary.findings) == 4 and len(summary.lines()) == 8
    assert all(finding.text in " ".join(summary.lines()) for finding in summary.findings)


def test_the_sides_of_a_partition_are_not_called_an_outage() -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "partition", "n1>n2", "n2>n1", "n1>n3", "n3>n1", drop=True)
    for observer, member in ("12", "13", "21", "31"):
        history.add(f"n{observer}", 4, "member_down", member=f"n{member}")
        history.add(f"n{observer}", 9, "member_alive", member=f"n{member}")
    heal(history, 9)
    [lines] = blocks(history)
    assert "liveness n1 and n2,n3 marked each other down for 5s" in lines
    assert not any("outage" in line or "were marked" in line for line in lines)


@pytest.mark.parametrize(
    ("suspected_s", "rest"), [(2, "; n2 was suspected but never marked down"), (5, "")]
)
def test_a_false_alarm_is_reported_unless_its_observer_was_marked_down(
    suspected_s: int, rest: str
) -> None:
    history = History()
    delay(history, 1)
    history.add("n1", suspected_s, "member_suspected", member="n2")
    history.add("n1", suspected_s + 1, "member_alive", member="n2")
    history.add("n3", 4, "member_down", member="n1")
    history.add("n3", 8, "member_alive", member="n1")
    heal(history, 9)
    assert f"liveness n1 was marked down for 4s{rest}" in blocks(history)[0]
