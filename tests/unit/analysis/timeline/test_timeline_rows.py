"""Tests for the rows in which the timeline presents an incident."""

from itertools import permutations, product

import pytest

from kvctl.analysis.cluster_view.client_runs import read_runs
from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.diagrams.space_time import TimelineEntry, format_row_time
from kvctl.analysis.happened_before import sort_causally
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.engine.event_parsing import UnknownEvent
from kvctl.engine.operator_events import OperatorAction
from kvctl.processes.client_load import ClientLoad
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS
from tests.unit.analysis.timeline.incidents import History, to_ms, two_kills


def entries(history: History, *runs: ClientRun, now_s: int = 1000) -> list[TimelineEntry]:
    return timeline_rows(sort_causally(history.events), runs, now_ms=to_ms(now_s))


def rows(history: History) -> list[tuple[float, str]]:
    found = entries(history)
    assert sum(len(row.events) for row in found) == len(history.events)
    return [((row.at_ms - BEGAN_MS) / 1000, row.text) for row in found if not row.is_minor]


def failing_run(began_ms: int, ended_ms: int, **fields: object) -> ClientRun:
    row = ClientLoad(ended_ms, ended_ms - began_ms, "a", "bench", True, rejected=990, **fields)
    return read_runs([row])[0]


def test_a_peer_that_has_not_marked_a_node_up_gets_a_row_of_its_own() -> None:
    history = History()
    for node in ("n1", "n2", "n4"):
        history.add(node, 1, "member_refuted", member="n3")
    history.add("n1", 1, "member_alive", member="n3")
    assert rows(history) == [
        (1, "n3 is up  (reported by n1)"),
        (1, "n3 is heard from again, but not yet up  (reported by n2,n4)"),
    ]


def test_cause_detection_impact_and_recovery_each_have_a_row_with_their_own_time() -> None:
    assert rows(two_kills()) == [
        (1, "operator killed n2"),
        (1, "n2 is suspect: closed  (reported by n1,n3)"),
        (2, "n1,n3 stored 20 hints for n2"),
        (5, "n2 is down  (reported by n1,n3)"),
        (10, "operator killed n3"),
        (10, "3,000 attempts failed within 10s: no quorum  (3,000 rejected; reported by n1)"),
        (19, "operator started n2,n3"),
        (21, "n2 caught up on 20 hints from n1,n3  (within 2s)"),
    ]


def test_the_clients_row_follows_the_fault_within_its_first_second() -> None:
    run = failing_run(to_ms(10) - 400, to_ms(20), unknown=10)
    action, attempts, clients = entries(two_kills(), run)[4:7]
    assert (action.text, attempts.failed) == ("operator killed n3", 3000)
    assert clients.text == "1,000 requests from bench failed within 10s"
    assert (clients.at_ms, clients.details) == (to_ms(10) - 400, "990 rejected, 10 unknown")
    assert "." not in format_row_time(clients)


@pytest.mark.parametrize(
    ("now_s", "is_last", "expected"),
    [(22, False, [True, True]), (22, True, [True, False]), (23, False, [False, False])],
)
def test_failures_are_ongoing_until_they_pause_or_their_run_ends(
    now_s: int, is_last: bool, expected: list[bool]
) -> None:
    run = failing_run(to_ms(11), to_ms(20), is_last=is_last)
    failures = [row for row in entries(two_kills(), run, now_s=now_s) if row.failed]
    assert [row.is_ongoing for row in failures] == expected
    assert ["ongoing" in row.text for row in failures] == expected


@pytest.mark.parametrize(
    ("commit_ms", "expected"),
    [
        ({"commit_ms": 3000}, "n2 has a slow disk: commits take 3s  (4 stalls within 19s)"),
        ({"commit_ms": 1500}, "n2 was stalled 4 times, for up to 12s  (within 19s)"),
        ({}, "n2 was stalled 4 times, for up to 12s  (within 19s)"),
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


@pytest.mark.parametrize("times_s", list(permutations((1, 4, 6, 9))))
def test_actions_stay_in_order_if_a_nodes_timestamps_are_not(times_s: tuple[int, ...]) -> None:
    history = History()
    for at_s in times_s:
        history.add("n1", at_s, "peer_prompt", peer="n2", round_trip_ms=3)
    for at_s, name in ((2, "n3"), (3, "n4"), (5, "n5"), (7, "n6")):
        history.act(OperatorAction.KILL, at_s, name)
    assert [at_s for at_s, _ in rows(history)] == [2, 3, 5, 7]


def test_a_second_pause_keeps_its_own_rows() -> None:
    history = History()
    for at_s, length_s in ((1, 5), (8, 15)):
        history.act(OperatorAction.PAUSE, at_s, "n2")
        history.add("n1", at_s + 3, "member_down", member="n2")
        history.act(OperatorAction.RESUME, at_s + length_s, "n2")
        history.add("n2", at_s + length_s, "was_stalled", stalled_ms=1000 * length_s)
        history.add("n1", at_s + length_s + 1, "member_alive", member="n2")
    assert rows(history)[5:] == [
        (8, "operator paused n2"),
        (11, "n1 marked n2 down"),
        (23, "operator resumed n2"),
        (23, "n2 was stalled for 15000 ms"),
        (24, "n1 marked n2 up"),
    ]


@pytest.mark.parametrize(
    ("outages", "middle"),
    [
        (2, [(11, "n1 marked n2 down")]),
        (
            4,
            [
                (
                    11,
                    "n2 was suspected 3 more times, and marked down 1 time  "
                    "(reported by n1 within 20s)",
                )
            ],
        ),
    ],
)
def test_a_flapping_node_keeps_its_first_outage_and_its_latest_state(outages, middle) -> None:
    history = History()
    for at_s in range(1, 10 * outages, 10):
        kind = "member_down" if at_s == 11 else "member_suspected"
        history.add("n1", at_s, kind, member="n2", because="silent")
        history.add("n1", at_s + 3, "member_alive", member="n2")
    assert rows(history) == [
        (1, "n1 marked n2 suspect: silent"),
        (4, "n1 marked n2 up"),
        *middle,
        (10 * outages - 6, "n1 marked n2 up"),
    ]


def test_the_sides_of_a_partition_each_share_their_rows() -> None:
    history, sides = History(), (["n1", "n2"], ["n3", "n4", "n5"])
    for at_s, kind in ((1, "member_down"), (2, "hint_stored"), (9, "hint_delivered")):
        for reporters, subjects in (sides, sides[::-1]):
            for node, name in product(reporters, subjects):
                hints = {"target": name, "count": 2, "writes": 2, "queued": 2 * (at_s == 2)}
                history.add(node, at_s, kind, **(hints if at_s > 1 else {"member": name}))
    assert [text for _, text in rows(history)] == [
        "n3,n4,n5 are down  (reported by n1,n2)",
        "n1,n2 are down  (reported by n3,n4,n5)",
        "n1,n2 stored 12 hints for n3,n4,n5",
        "n3,n4,n5 stored 12 hints for n1,n2",
        "n3,n4,n5 caught up on 12 hints from n1,n2",
        "n1,n2 caught up on 12 hints from n3,n4,n5",
    ]


@pytest.mark.parametrize(
    ("second_s", "reporter", "count"), [(4, "n1", 1), (5, "n1", 2), (1, "n4", 2)]
)
def test_nodes_share_a_row_only_if_the_same_peers_report_them_together(
    second_s: int, reporter: str, count: int
) -> None:
    history = History()
    history.add("n1", 1, "member_down", member="n2")
    history.add(reporter, second_s, "member_down", member="n3")
    assert len(rows(history)) == count


def test_a_shared_row_does_not_overtake_an_earlier_row_about_the_same_node() -> None:
    history = History()
    history.add("n1", 1, "member_alive", member="n2")
    history.add("n1", 2, "member_down", member="n3")
    history.add("n1", 3, "member_alive", member="n3")
    assert rows(history)[-1] == (3, "n1 marked n3 up")


@pytest.mark.parametrize(
    ("trigger", "state", "is_minor"),
    [
        ("background", "equal", True),
        ("background", "interrupted", True),
        ("repair", "interrupted", False),
    ],
)
def test_a_background_exchange_without_a_finding_is_minor(trigger, state, is_minor) -> None:
    history = History()
    history.add("n1", 1, "merkle_round", peer="n2", trigger=trigger, state=state)
    assert [row.is_minor for row in entries(history)] == [is_minor]


def test_a_period_adds_up_all_nodes_and_ends_after_a_pause() -> None:
    history = History()
    history.fail("n1", 1, 2, unknown=2, cause="replica timeout")
    history.fail("n2", 0, 3, rejected=5)
    history.fail("n1", 6, 7, rejected=1)
    history.fail("n1", 11, 11, rejected=1)
    assert rows(history) == [
        (
            0,
            "8 attempts failed within 7s: no quorum, replica timeout  "
            "(6 rejected, 2 unknown; reported by n1,n2)",
        ),
        (11, "1 attempt failed within 1s: no quorum  (1 rejected; reported by n1)"),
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
        (2, "n1,n3 handed off records to their primary replicas"),
    ]


def test_a_fault_is_described_in_full_and_once_despite_a_restart() -> None:
    history = History()
    for node, at_s in (("n2", 1), ("n3", 1), ("n2", 40)):
        history.inject(node, at_s, "f1", "partition", f"n1>{node}", f"{node}>n1", drop=True)
    history.act(OperatorAction.START, 39, "n2")
    history.inject("n1", 41, "f2", "link", "n1>n2", delay_ms=50)
    history.add("n2", 50, "fault_lifted", fault="f1", by="command")
    history.add("n1", 51, "fault_lifted", fault="f2", by="expired")
    assert rows(history) == [
        (1, "injected f1: partition n1 | n2,n3"),
        (39, "operator started n2"),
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
        (1, "n1,n2 started read repairs of 2 keys  (within 1s)"),
        (2, "n2 changed its quorums to R=2 W=2 (sloppy)  (also n1)"),
    ]


@pytest.mark.parametrize(
    "kind", ["requests_failed", "fault_set", "fault_lifted", "operator_killed", "peer_late"]
)
def test_a_malformed_event_gets_a_printable_row(kind: str) -> None:
    history = History()
    fields = {"links": 7, "first_ms": "soon", "member": "\x1b[2J"}
    history.events.append(UnknownEvent(kind, fields, at_ms=to_ms(1), node="n1", seq=1))
    [row] = entries(history)
    assert row.text.isprintable()
