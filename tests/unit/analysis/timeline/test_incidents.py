"""Tests of where incidents begin and end, and of what counts as their causes."""

import random

import pytest

from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.timeline.incident_cost import failed_attempts
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from tests.unit.analysis.timeline.incidents import History, to_ms
from tests.unit.analysis.timeline.summaries import (
    KILL,
    MEMBERS,
    NO_REPAIRS,
    NOT_OVER,
    START,
    STOP,
    UNDETECTED,
    UNMEASURED,
    bench,
    blocks,
    delay,
    down,
    heal,
    summaries,
)


def spans(history: History, runs: list[ClientRun] | None = None) -> list[tuple[int, int]]:
    """Return the first and the last second of each incident."""
    found = (summary.incident.span for summary in summaries(history, runs or [], 999))
    return [((began - to_ms(0)) // 1000, (ended - to_ms(0)) // 1000) for began, ended in found]


def test_an_incident_lasts_as_long_as_its_cause() -> None:
    history = History()
    delay(history, 10)
    runs = bench(range(90), {second: {"p99_ms": 410} for second in range(11, 71)})
    name = "slow link n1<>n2 (f1: delays 200ms)"
    [[heading, _, _, *rest]] = blocks(history, now_s=69)
    assert (heading, rest) == (f"59s so far {name}", [NOT_OVER, f"in force {name}"])
    heal(history, 70)
    assert blocks(history, runs) == [
        [
            f"1m {name}, healed after 1m",
            UNDETECTED,
            "cost none of 6,000 requests from bench failed; "
            "p99 rose from 2ms to 410ms (high for 1m)",
            NO_REPAIRS,
        ]
    ]


@pytest.mark.parametrize(("killed_s", "expected"), [(49, [(1, 60)]), (51, [(1, 50), (51, 60)])])
def test_only_causes_that_overlap_form_one_incident(killed_s: int, expected: list) -> None:
    history = History()
    delay(history, 1)
    heal(history, 50)
    history.act(KILL, killed_s, "n2")
    history.act(START, 60, "n2")
    assert spans(history) == expected


@pytest.mark.parametrize(
    ("first", "last"),
    [
        (("member_suspected", {"member": "n2"}), ("member_alive", {"member": "n2"})),
        (("member_down", {"member": "n2"}), ("member_left", {"member": "n2"})),
        (("hint_stored", {"count": 2, "queued": 2}), ("hint_delivered", {"count": 2})),
        (("hint_stored", {"count": 2, "queued": 2}), ("hint_dropped", {"count": 2})),
        (("rebuild_started", {"partitions": 9}), ("rebuild_finished", {})),
    ],
)
def test_an_incident_lasts_until_the_cluster_has_recovered(first: tuple, last: tuple) -> None:
    history = History()
    delay(history, 1)
    history.add("n1", 2, first[0], **first[1])
    heal(history, 3)
    assert spans(history) == [(1, 999)]
    history.add("n1", 40, last[0], **last[1])
    [summary] = summaries(history, [], 40)
    assert summary.incident.is_over and spans(history) == [(1, 40)]


def test_a_handoff_begins_no_incident() -> None:
    history = History()
    history.add("n1", 1, "hint_stored", target="n2", count=1, queued=1)
    history.add("n1", 30, "hint_delivered", target="n2", count=1, queued=0)
    assert spans(history) == []


@pytest.mark.parametrize(("second", "expected"), [(15, [(4, 15)]), (16, [(4, 5), (15, 16)])])
def test_an_incident_without_a_cause_ends_after_ten_quiet_seconds(
    second: int, expected: list
) -> None:
    runs = bench(range(40), {5: {"unknown": 1}, second: {"unknown": 1}})
    assert spans(History(), runs) == expected
    for quiet_s, is_over in ((9, False), (10, True)):
        assert summaries(History(), runs, second + quiet_s)[-1].incident.is_over == is_over


def test_a_hang_is_an_incident_without_any_command_or_client() -> None:
    history = History()
    for second, kind in ((4, "member_suspected"), (6, "member_down"), (17, "member_alive")):
        for observer in ("n1", "n3"):
            history.add(observer, second, kind, member="n2")
    history.add("n2", 17, "was_stalled", stalled_ms=16_000)
    assert blocks(history) == [
        [
            "13s n2 marked down, with no cause on record",
            "detected after 1ms: n1,n3 suspect n2",
            "detected after 13.0s: n2 reports that it was stalled for 16s",
            UNMEASURED,
            "liveness n2 was marked down for 11s",
            NO_REPAIRS,
        ]
    ]


def test_the_suspicions_of_a_node_end_with_its_process_and_rest_during_a_pause() -> None:
    history = History()
    history.act(KILL, 1, "n2")
    history.add("n1", 2, "member_down", member="n2")
    history.act(OperatorAction.PAUSE, 5, "n1")
    history.act(OperatorAction.RESUME, 15, "n1")
    history.act(KILL, 19, "n1")
    history.act(START, 30, "n1", "n2")
    [summary] = summaries(history, [], 99)
    assert summary.incident.is_over and summary.impacts.total.marked_down_ms == {"n2": 7000}


def test_a_verdict_that_follows_the_record_of_a_pause_rests_too() -> None:
    history = History()
    history.act(KILL, 1, "n2")
    history.act(OperatorAction.PAUSE, 5, "n1")
    history.add("n1", 5, "member_down", member="n2")
    history.act(OperatorAction.RESUME, 15, "n1")
    history.act(START, 17, "n2")
    history.add("n1", 18, "member_alive", member="n2")
    [summary] = summaries(history, [], 99)
    assert summary.incident.is_over and summary.impacts.total.marked_down_ms == {"n2": 3000}


def test_down_ends_an_incident_and_neither_it_nor_up_begins_one() -> None:
    history = History()
    history.act(KILL, 1, "n2")
    down(history, 4, "n1", "n3")
    history.add("n3", 5, "member_suspected", member="n1")
    history.act(START, 8, *MEMBERS)
    ended = "recovery `down` ended the incident"
    assert blocks(history) == [["3s killed n2, taken down after 3s", UNDETECTED, UNMEASURED, ended]]
    _, outage = blocks(history, bench(range(9), {7: {"rejected": 5}}))
    assert outage[:2] == [
        "1s failed requests, with no cause on record",
        "already the cluster is down",
    ]


def test_a_fault_that_outlasts_down_begins_a_new_incident_at_up() -> None:
    history = History()
    delay(history, 1)
    down(history, 3, *MEMBERS)
    assert spans(history) == [(1, 3)]
    history.act(START, 20, *MEMBERS)
    heal(history, 25)
    assert spans(history) == [(1, 3), (20, 25)]
    assert blocks(history)[1][0].startswith("5s still in force at `up`: slow link n1<>n2")


@pytest.mark.parametrize("stopped", [(), ("n1",)])
def test_an_interrupted_down_ends_no_incident(stopped: tuple[str, ...]) -> None:
    history = History()
    delay(history, 1)
    down(history, 3, *stopped)
    heal(history, 9)
    history.act(START, 9, *stopped)
    assert spans(history) == [(1, 9)]


@pytest.mark.parametrize("killed", [(), ("n2",), ("n2", "n3")])
def test_a_wipe_includes_the_stop_and_the_start_inside_it(killed: tuple[str, ...]) -> None:
    history = History()
    history.act(STOP, 1, "n2", "n3")
    history.act(KILL, 2, *killed)
    for name in ("n2", "n3"):
        history.add(OPERATOR, 3, "operator_wiped", member=name, was_running=True)
    history.act(START, 4, "n2", "n3")
    history.add("n2", 5, "node_started")
    assert blocks(history) == [["4s wiped n2,n3", UNMEASURED, NO_REPAIRS]]


def test_a_stop_before_a_wipe_is_a_cause_of_its_own() -> None:
    history = History()
    history.act(STOP, 1, "n2")
    history.act(OperatorAction.WIPE, 3, "n2")
    history.act(START, 9, "n2")
    assert blocks(history)[0][:2] == [
        "8s stopped n2, started after 8s",
        "then after 2.0s: wiped n2",
    ]


def test_errors_without_a_cause_or_a_client_are_an_incident() -> None:
    history = History()
    history.fail("n1", 1, 2, unknown=1)
    assert blocks(history)[0][:2] == [
        "1s errors from the nodes, with no cause on record",
        UNMEASURED,
    ]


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
        ["59s wiped n2", UNMEASURED, "recovery n2 rebuilt 600 ranges; 40 records repaired"]
    ]


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        ("change_ended", {"outcome": "rolled back"}),
        ("operator_killed", {"member": "n4"}),
        ("node_crashed", {"member": "n4"}),
        ("cluster_stopped", {}),
    ],
)
def test_interrupted_streaming_is_neither_pending_nor_done(kind: str, fields: dict) -> None:
    history = History()
    history.add(OPERATOR, 1, "change_requested", joining=["n4"], requested_by="dashboard")
    history.add("n4", 2, "gain_started", partitions=9)
    history.add(OPERATOR, 30, kind, **fields)
    history.act(STOP, 30, *MEMBERS * (kind == "cluster_stopped"))
    [summary] = summaries(history, [], 99)
    assert "still streaming" not in dict(summary.facts())["recovery"]
    assert "add n4 (requested by dashboard)" in summary.heading
    assert "streamed" not in dict(summary.facts())["recovery"]


@pytest.mark.parametrize(
    ("action", "kind", "heading"),
    [
        (OperatorAction.PAUSE, "was_stalled", "4s paused n2, resumed after 4s"),
        (KILL, "node_started", "4s killed n2, started after 4s"),
        (KILL, "was_stalled", "16m38s so far killed n2"),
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


@pytest.mark.parametrize("seed", range(40))
def test_each_failure_is_in_exactly_one_phase_and_no_cause_is_lost(seed: int) -> None:
    rng, history, causes, attempts = random.Random(seed), History(), 0, 0
    for second in sorted(rng.sample(range(3, 300, 3), 30)):
        choice, node = rng.randrange(6), rng.choice(("n1", "n2"))
        if choice == 0:
            delay(history, second, f"f{second}")
            heal(history, second + rng.randint(1, 60), f"f{second}")
        elif choice in (1, 2):
            history.act((KILL, START)[choice - 1], second, node)
        elif choice == 3:
            down(history, second, *MEMBERS)
            history.act(START, second + 2, *MEMBERS)
        else:
            history.fail(node, second, second + 1, rejected=second)
            attempts += second
        causes += choice < 2
    failing = {second: {"unknown": second} for second in rng.sample(range(1, 400), 25)}
    found = summaries(history, bench(range(400), failing), 400)
    phases = [pair for item in found for pair in item.impacts.phases]
    assert sum(impact.cost.failed for _, impact in phases if impact.cost) == sum(failing)
    assert sum(failed_attempts(item.incident) for item in found) == attempts
    told = {cause for item in found for cause in item.incident.causes if not cause.is_stop}
    assert len(told) == causes
    samples = [sample.at_ms for phase, _ in phases for _, sample in phase.samples]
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
    text = " ".join(line for block in blocks(history) for line in block)
    assert ("stopped n2, removed after 6s" in text, "stopped n2" in text) == (is_cause, is_cause)
    assert (
        "dashboard), completed after 1s" in text
        and "stopped n1" in text
        and "n3 is stopped" in text
    )
