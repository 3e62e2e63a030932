"""Tests of where incidents begin and end, and of what their summaries say."""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.client_runs import read_runs
from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incident_cost import failed_attempts
from kvctl.analysis.timeline.incident_recovery import Leftovers
from kvctl.analysis.timeline.incident_summary import Summary, summarize
from kvctl.analysis.timeline.incidents import find_incidents
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from kvctl.processes.client_load import ClientLoad
from kvctl_node.membership.rebuild_reason import RebuildReason
from tests.unit.analysis.timeline.incidents import History, to_ms, two_kills

KILL, START, STOP = OperatorAction.KILL, OperatorAction.START, OperatorAction.STOP
UNMEASURED = "cost unknown: no client was measured"
UNDETECTED = "detected no: no node suspected a peer or found one late"
NO_REPAIRS = "recovery no hints delivered and no keys repaired during the incident"


def bench(seconds: range, changes: Mapping[int, dict[str, Any]] | None = None) -> list[ClientRun]:
    """Return a run of 100 requests per second, with other figures in some of its seconds."""
    rows = (ClientLoad(to_ms(end), 1000, "a", "bench", True, ok=100, p99_ms=2) for end in seconds)
    return read_runs(
        replace(row, **(changes or {}).get(end, {})) for end, row in zip(seconds, rows, strict=True)
    )


def summaries(history: History, runs: list[ClientRun], now_s: int) -> list[Summary]:
    events, now_ms = sorted(history.events, key=lambda event: event.at_ms), to_ms(now_s)
    rows = timeline_rows(events, runs, members=("n1", "n2", "n3"), now_ms=now_ms)
    return [
        summarize(item, rows, Leftovers(events)) for item in find_incidents(events, runs, now_ms)
    ]


def blocks(
    history: History, runs: list[ClientRun] | None = None, now_s: int = 999
) -> list[list[str]]:
    """Return each summary's lines, without the date and the padding."""
    found = [item.lines() for item in summaries(history, runs or [], now_s)]
    return [[" ".join(line.split()) for line in (first[21:], *rest)] for first, *rest in found]


def delay(history: History, at_s: int, fault: str = "f1") -> None:
    history.inject(OPERATOR, at_s, fault, "link", "n1>n2", "n2>n1", delay_ms=200)


def heal(history: History, at_s: int, fault: str = "f1", by: str = "command") -> None:
    history.add(OPERATOR, at_s, "fault_lifted", fault=fault, by=by)


def down(history: History, at_s: int) -> None:
    history.add(OPERATOR, at_s, "cluster_stopped")
    history.act(STOP, at_s, "n1", "n3")


def test_overlapping_causes_share_one_summary() -> None:
    runs = bench(
        range(-5, 40),
        {second: {"ok": 0, "rejected": 100, "p99_ms": None} for second in range(11, 21)},
    )
    assert blocks(two_kills(), runs) == [
        [
            "22s killed n2, started after 18s",
            "then after 9s: killed n3, started after 9s",
            "detected after 1ms: n1,n3 suspect n2",
            "cost 1,000 of 2,400 requests from bench failed; p99 was at most 2ms",
            "attempts 3,000 attempts got an error from n1 (no quorum); clients can retry",
            "recovery 20 hints delivered",
        ]
    ]


@pytest.mark.parametrize(("second_s", "count"), [(10, 1), (11, 2)])
def test_ten_quiet_seconds_end_an_incident(second_s: int, count: int) -> None:
    history = History()
    history.act(KILL, 1, "n2")
    history.act(KILL, second_s, "n3")
    assert len(blocks(history)) == count


@pytest.mark.parametrize(
    ("kind", "count"),
    [("hint_delivered", 1), ("copies_brought_home", 1), ("hint_stored", 2), ("keys_repaired", 2)],
)
def test_a_handoff_prolongs_an_incident_but_begins_none(kind: str, count: int) -> None:
    history = History()
    for second in (9, 50):
        history.add("n1", second, kind, count=1)
    history.act(KILL, 1, "n2")
    history.act(KILL, 17, "n3")
    assert len(blocks(history)) == count


def test_a_standing_delay_is_in_force_until_a_heal_continues_its_block() -> None:
    history = History()
    delay(history, 10)
    runs = bench(range(90), {second: {"p99_ms": 410} for second in range(11, 71)})
    name = "slow link n1<>n2 (f1: delays 200ms)"
    assert blocks(history, bench(range(16), {15: {"p99_ms": 410}}), now_s=15)[0][::3] == [
        f"5s so far {name}",
        "recovery the incident is not over",
    ]
    assert blocks(history, runs, now_s=69) == [
        [
            f"10s {name}",
            UNDETECTED,
            "cost none of 1,200 requests from bench failed; "
            "p99 rose from 2ms to 410ms (high for 11s)",
            NO_REPAIRS,
            f"in force {name}",
        ]
    ]
    heal(history, 70)
    [[heading, _, cost, recovery]] = blocks(history, runs)
    assert (heading, recovery) == (f"1m {name}, healed after 1m", NO_REPAIRS)
    assert cost.endswith("(high for 1m)")


def test_an_incident_in_between_keeps_its_own_cost() -> None:
    history = History()
    delay(history, 1)
    history.act(KILL, 30, "n2")
    history.act(START, 33, "n2")
    heal(history, 60, by="expired")
    first, second = summaries(
        history, bench(range(90), {31: {"unknown": 7}, 61: {"wrong": 1}}), 999
    )
    assert first.incident.periods == [Span(to_ms(1), to_ms(11)), Span(to_ms(60), to_ms(61))]
    assert (first.cost.failed, second.cost.failed) == (1, 7)
    assert first.heading.endswith("expired after 59s")
    assert ("already", "slow link n1<>n2 (f1: delays 200ms)") in second.facts()


def test_a_heal_among_new_causes_is_listed_with_them() -> None:
    history = History()
    history.act(OperatorAction.PAUSE, 1, "n1", "n2")
    history.act(OperatorAction.RESUME, 30, "n1")
    history.act(KILL, 32, "n3")
    first, second = blocks(history)
    assert (first[0], first[-1]) == (
        "10s paused n1,n2, n1 resumed after 29s",
        "in force n2 is paused",
    )
    assert second[:3] == ["12s resumed n1", "then after 2s: killed n3", "already n1,n2 are paused"]


def test_one_heal_of_two_faults_continues_the_later_block() -> None:
    history = History()
    for second, fault in ((1, "f1"), (30, "f2")):
        delay(history, second, fault)
        heal(history, 60, fault)
    history.add("n1", 61, "hint_delivered", target="n2", count=1)
    first, second = blocks(history)
    assert first[0].endswith("healed after 59s")
    assert first[-1] == "recovery continues in a later incident"
    assert second[1] == "then after 30s: slow link n1<>n2 (f1: delays 200ms) healed"
    assert second[-1] == "recovery 1 hint delivered"


def test_down_ends_an_incident_and_neither_it_nor_up_begins_one() -> None:
    history = History()
    history.act(KILL, 1, "n2")
    down(history, 4)
    history.add("n3", 4, "member_suspected", member="n1")
    assert blocks(history, now_s=5) == [
        ["3s killed n2, taken down after 3s", UNDETECTED, UNMEASURED, NO_REPAIRS]
    ]
    history.act(START, 8, "n1", "n2", "n3")
    history.act(STOP, 9, "n1")
    _, outage = blocks(history, bench(range(9), {7: {"rejected": 5}}))
    assert outage[:3] == [
        "13s failed requests, with no new cause on record",
        "then after 3s: stopped n1",
        "already the cluster is down",
    ]


def test_a_heal_does_not_continue_a_block_across_down() -> None:
    history = History()
    delay(history, 1)
    down(history, 3)
    history.act(START, 4, "n1", "n3")
    heal(history, 5)
    assert [item.incident.span.duration_ms for item in summaries(history, [], 99)] == [2000, 0]


def test_attempts_are_never_given_as_the_cost() -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "disk", disk_full=True, nodes=["n2"])
    history.fail("n2", 1, 2, rejected=244, cause="disk full")
    heal(history, 3)
    assert blocks(history, bench(range(9)))[0][1:4] == [
        "detected after 1.0s: the disk is full on n2",
        "cost none of 400 requests from bench failed; p99 was at most 2ms",
        "attempts 244 attempts got an error from n2 (disk full); clients can retry",
    ]


def test_errors_without_a_cause_or_a_client_are_an_incident() -> None:
    history = History()
    history.fail("n1", 1, 2, unknown=1)
    assert blocks(history)[0][:2] == [
        "1s errors from the nodes, with no new cause on record",
        UNMEASURED,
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


def test_the_time_that_no_client_measured_is_stated() -> None:
    history = History()
    delay(history, 1)
    heal(history, 9)
    assert blocks(history, bench(range(6, 20), {7: {"p99_ms": 900}}))[0][2] == (
        "cost none of 500 requests from bench failed; p99 was at most 900ms; "
        "no client was measured for 4s"
    )


def test_each_cause_gets_the_first_wave_of_new_suspicions() -> None:
    history = History()
    history.inject(OPERATOR, 1, "f1", "partition", "n1>n2", "n2>n1", "n1>n3", "n3>n1", drop=True)
    history.act(KILL, 9, "n3")
    for observer, member, second in ("124", "134", "214", "315", "138", "139", "239"):
        history.add(f"n{observer}", int(second), "member_suspected", member=f"n{member}")
    assert blocks(history)[0][2:4] == [
        "detected after 3.0s: n1 and n2,n3 suspect each other",
        "detected after 8.0s: n2 suspects n3",
    ]


def test_a_suspicion_that_has_ended_is_new_when_it_returns() -> None:
    history = History()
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


def test_a_removal_that_only_the_peers_recorded_leaves_nothing_in_force() -> None:
    history = History()
    history.act(KILL, 1, "n4")
    history.add("n1", 3, "member_left", member="n4")
    history.add("n1", 30, "member_left", member="n5")
    history.act(STOP, 31, "n5")
    (incident,) = summaries(history, [], 99)
    assert incident.lines()[0].endswith("killed n4, removed after 2s")
    assert not list(incident.in_force())
    history.act(START, 60, "n5")
    history.act(STOP, 61, "n5")
    assert list(summaries(history, [], 99)[-1].in_force()) == ["n5 is stopped"]


def test_a_rebuild_lasts_until_it_finishes() -> None:
    history = History()
    history.act(OperatorAction.WIPE, 1, "n2")
    history.add("n2", 2, "rebuild_started", partitions=600)
    history.add("n3", 2, "rebuild_started", partitions=0)
    assert blocks(history, now_s=50) == [
        [
            "49s so far wiped n2",
            UNMEASURED,
            "recovery the incident is not over; so far, n2 still rebuilding",
        ]
    ]
    history.add("n3", 30, "rebuild_finished")
    history.add("n2", 59, "keys_repaired", peer="n1", count=40)
    history.add("n2", 60, "rebuild_finished")
    assert blocks(history) == [
        ["59s wiped n2", UNMEASURED, "recovery n2 rebuilt 600 ranges; 40 keys repaired"]
    ]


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


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        ("change_ended", {"outcome": "rolled back"}),
        ("operator_killed", {"member": "n4"}),
        ("node_crashed", {"member": "n4"}),
        ("cluster_stopped", {}),
    ],
)
def test_interrupted_streaming_does_not_keep_an_incident_open(kind: str, fields: dict) -> None:
    history = History()
    history.add(OPERATOR, 1, "change_requested", joining=["n4"], requested_by="dashboard")
    history.add("n4", 2, "gain_started", partitions=9)
    history.add(OPERATOR, 30, kind, **fields)
    [summary] = summaries(history, [], 99)
    assert summary.incident.is_over
    assert "add n4 (requested by dashboard)" in summary.heading
    assert "streamed" not in dict(summary.facts())["recovery"]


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
        "recovery 1 hint dropped",
        "in force n2 is down; 9 hints are pending; 2 keys have siblings",
    ]
    history.act(OperatorAction.WIPE, 60, "n3")
    history.act(OperatorAction.REMOVE, 60, "n4")
    assert summaries(history, [], 99)[0].pending_hints == 4
    history.act(OperatorAction.REMOVE, 80, "n2")
    assert blocks(history)[0][-1] == "in force 2 keys have siblings"


@pytest.mark.parametrize(
    ("action", "kind", "heading"),
    [
        (OperatorAction.PAUSE, "was_stalled", "4s paused n2, resumed after 4s"),
        (KILL, "node_started", "4s killed n2, started after 4s"),
        (KILL, "was_stalled", "10s killed n2"),
    ],
)
def test_a_node_can_come_back_without_kvctl(
    action: OperatorAction, kind: str, heading: str
) -> None:
    history = History()
    for node, second in (("n2", 0), ("n1", 3), ("n2", 5)):
        history.add(node, second, kind)
    history.act(action, 1, "n2")
    assert blocks(history)[0][0] == heading


def test_a_heal_of_a_fault_that_is_not_on_record_is_a_cause() -> None:
    history = History()
    heal(history, 1)
    assert blocks(history) == [["1s healed f1", UNMEASURED, NO_REPAIRS]]


def test_a_hidden_fault_shows_only_its_id() -> None:
    history = History()
    history.add(OPERATOR, 1, "fault_hidden", fault="f1", expires_ms=None)
    assert blocks(history) == [
        ["10s hidden fault (f1)", UNDETECTED, UNMEASURED, NO_REPAIRS, "in force hidden fault (f1)"]
    ]


def test_a_narrow_summary_wraps_under_its_texts() -> None:
    [summary] = summaries(two_kills(), [], 99)
    lines = summary.lines(44)
    assert max(map(len, lines)) <= 44 < max(map(len, summary.lines()))
    assert " ".join(lines).split() == " ".join(summary.lines()).split()
    cut = summary.lines(44, height=len(lines) - 1)
    assert len(cut) == len(summary.lines()) and cut[0].endswith(" …")


def test_a_short_pane_names_the_later_causes_in_one_row() -> None:
    history = History()
    for second, name in enumerate(("n1", "n2", "n3", "n4")):
        history.act(KILL, second, name)
    [summary] = summaries(history, [], 99)
    assert summary.lines(height=8) == summary.lines()
    assert summary.lines(height=7)[1:] == [
        "  then       killed n2; killed n3; killed n4",
        *summary.lines()[4:],
    ]


def test_a_short_pane_counts_the_later_detections_and_wraps_the_other_facts() -> None:
    history = two_kills()
    history.add("n1", 10, "member_suspected", member="n3", because="closed")
    [summary] = summaries(history, [], 99)
    lines = summary.lines(60)
    assert summary.lines(60, height=len(lines) - 1)[1:] == [
        "  then       after 9s: killed n3, started after 9s",
        "  detected   after 1ms: n1,n3 suspect n2; 1 more",
        "  cost       unknown: no client was measured",
        "  attempts   3,000 attempts got an error from n1 (no",
        "             quorum); clients can retry",
        "  recovery   20 hints delivered",
    ]


def test_a_short_pane_keeps_the_end_of_each_cause() -> None:
    history = History()
    history.act(KILL, 0, "n1")
    history.act(KILL, 1, "n2")
    history.act(START, 2, "n2")
    history.act(KILL, 3, "n3")
    [summary] = summaries(history, [], 99)
    assert summary.lines()[1] == "  then       after 1s: killed n2, started after 1s"
    assert summary.lines(height=5)[1] == "  then       killed n2, started; killed n3"


@pytest.mark.parametrize("count", range(2, 9))
def test_a_short_pane_counts_only_the_causes_that_do_not_fit(count: int) -> None:
    history, names = History(), [f"n{number}" for number in range(1, count + 2)]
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


@pytest.mark.parametrize("seed", range(40))
def test_each_failure_and_each_cause_is_in_exactly_one_incident(seed: int) -> None:
    rng, history, causes, attempts = random.Random(seed), History(), 0, 0
    for second in sorted(rng.sample(range(1, 300), 30)):
        choice, node = rng.randrange(6), rng.choice(("n1", "n2"))
        if choice == 0:
            delay(history, second, f"f{second}")
            heal(history, second + rng.randint(1, 60), f"f{second}")
        elif choice in (1, 2):
            history.act((KILL, START)[choice - 1], second, node)
        elif choice == 3:
            history.add(OPERATOR, second, "cluster_stopped")
        else:
            history.fail(node, second, second + 1, rejected=second)
            attempts += second
        causes += choice < 2
    failing = {second: {"unknown": second} for second in rng.sample(range(1, 400), 25)}
    found = summaries(history, bench(range(400), failing), 400)
    assert sum(item.cost.failed for item in found) == sum(failing)
    assert sum(failed_attempts(item.incident) for item in found) == attempts
    assert sum(len(item.incident.causes) for item in found) == causes
    samples = [sample.at_ms for item in found for _, sample in item.incident.samples]
    assert len(samples) == len(set(samples))


@pytest.mark.parametrize(("stopped_s", "is_cause"), [(1, True), (3, False)])
def test_the_stop_that_completes_a_removal_is_no_cause(stopped_s: int, is_cause: bool) -> None:
    history = History()
    history.add(OPERATOR, 2, "change_requested", leaving=["n2"], requested_by="dashboard")
    history.add(OPERATOR, 3, "change_ended", outcome="completed")
    history.act(STOP, stopped_s, "n2")
    history.act(STOP, 4, "n1")
    history.act(START, 5, "n1")
    history.act(STOP, 6, "n3")
    history.act(OperatorAction.REMOVE, 7, "n2")
    [text] = map(" ".join, blocks(history))
    assert ("stopped n2, removed after 6s" in text, "stopped n2" in text) == (is_cause, is_cause)
    assert (
        "dashboard), completed after 1s" in text
        and "stopped n1" in text
        and "n3 is stopped" in text
    )
