"""Tests of the phases of an incident, and of the costs that they report."""

import re
from collections.abc import Mapping
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.timeline.cause_text import name_phase
from kvctl.engine.operator_events import OperatorAction
from kvctl.processes.client_load import Outcomes
from tests.unit.analysis.timeline.incidents import History, two_kills_and_recovery
from tests.unit.analysis.timeline.summaries import (
    KILL,
    START,
    bench,
    blocks,
    delay,
    heal,
    served,
    summaries,
)


def lines(history: History, runs: list[ClientRun], now_s: int = 999) -> list[str]:
    [block] = blocks(history, runs, now_s)
    return [re.sub(r"\d\d:\d\d:\d\d", "TIME", line) for line in block]


def mixed(seconds: range, changes: Mapping[int, dict[str, Any]]) -> list[ClientRun]:
    return bench(seconds, {**dict.fromkeys(seconds, served()), **changes})


def test_overlapping_causes_have_a_cost_for_each_phase() -> None:
    runs = mixed(range(-5, 40), dict.fromkeys(range(11, 20), served(reads=0, writes=0)))
    assert lines(two_kills_and_recovery(), runs) == [
        "22s killed n2, started after 18s",
        "detected after 1ms: n1,n3 suspect n2",
        "phase TIME for 9s (n2 is down): none of 900 requests failed; n2 was marked down for 5s",
        "then after 9.0s: killed n3, started after 9s",
        "phase TIME for 9s (n2,n3 are down): no request succeeded for 9s; "
        "900 of 900 requests failed; n2 was marked down for 9s",
        "phase TIME for 4s (recovery): none of 400 requests failed; n2 was marked down for 1s",
        "cost 900 of 2,200 requests from bench failed; p99 was at most 2ms",
        "outage no request succeeded for 9s",
        "liveness n2 was marked down for 15s",
        "attempts 3,000 attempts got an error from n1 (no quorum); clients can retry",
        "recovery 20 hints delivered",
    ]


def test_a_standing_fault_lists_only_the_phases_that_had_a_cost() -> None:
    history = History()
    delay(history, 1)
    for second, name in ((100, "n2"), (200, "n3")):
        history.act(KILL, second, name)
        history.act(START, second + 5, name)
    runs = mixed(range(300), {102: served(writes=0), 203: served(stale=4)})
    assert [line for line in lines(history, runs, 299) if line.startswith(("phase", "cost"))] == [
        "phase TIME for 5s (f1, n2 is down): no write succeeded for 1s; 50 of 500 requests failed",
        "phase TIME for 5s (f1, n3 is down): none of 500 requests failed; 4 stale reads",
        "cost 50 of 29,800 requests from bench failed; p99 was at most 2ms; 4 stale reads",
    ]


def test_the_seconds_in_which_a_cause_begins_and_ends_are_its_own() -> None:
    history = History()
    delay(history, 0)
    history.act(KILL, 5, "n2")
    history.act(START, 8, "n2")
    heal(history, 12)
    history.events[1:3] = [replace(item, at_ms=item.at_ms + 500) for item in history.events[1:3]]
    [summary] = summaries(history, bench(range(20), {6: {"unknown": 1}, 9: {"unknown": 2}}), 99)
    costs = [impact.cost for _, impact in summary.impacts.phases]
    assert [(cost.requests, cost.failed) for cost in costs] == [(500, 0), (403, 3), (300, 0)]


def test_an_outage_includes_the_seconds_between_bursts_of_timeouts() -> None:
    history = History()
    delay(history, 1)
    heal(history, 20)
    waiting = {"ok": 50, "reads": Outcomes(50, 0), "writes": Outcomes(0, 0), "stale": 0}
    runs = mixed(range(30), {3: waiting, 4: waiting, 5: served(writes=0), 9: waiting})
    cost = summaries(history, runs, 99)[0].impacts.total.cost
    assert (cost.no_write_ms, cost.no_read_ms) == (3000, 0)


def test_there_is_no_outage_while_another_client_succeeds() -> None:
    history = History()
    delay(history, 1)
    heal(history, 20)
    failing = mixed(range(30), dict.fromkeys(range(3, 9), served(writes=0)))
    [summary] = summaries(history, [*failing, *mixed(range(7, 30), {})], 99)
    assert summary.impacts.total.cost.no_write_ms == 4000


def test_a_figure_that_any_row_lacks_is_unknown() -> None:
    history = History()
    delay(history, 1)
    heal(history, 5)
    runs = bench(range(9), dict.fromkeys((2, 3, 4), served(writes=0, stale=1)))
    cost = summaries(history, runs, 99)[0].impacts.total.cost
    assert (cost.failed, cost.no_write_ms, cost.no_read_ms, cost.stale) == (150, None, None, None)


def test_a_phase_whose_load_was_rotated_out_has_an_unknown_cost() -> None:
    history = History()
    delay(history, 1)
    history.act(KILL, 30, "n2")
    found = lines(history, mixed(range(31, 60), {}), now_s=59)
    assert found[1] == "phase TIME for 29s (f1): cost unknown"
    assert found[4].endswith("no client was measured for 29s")


def test_the_time_without_any_running_node_needs_no_client() -> None:
    history = History()
    history.act(KILL, 1, "n1", "n2")
    history.act(OperatorAction.PAUSE, 4, "n3")
    history.act(START, 16, "n1", "n2")
    history.act(OperatorAction.RESUME, 18, "n3")
    assert "outage no node was running for 12s" in lines(history, [])


def failures_by_phase(history: History, runs: list[ClientRun]) -> list[tuple[str, int]]:
    [summary] = summaries(history, runs, 59)
    return [
        (name_phase(summary.incident, phase), impact.cost.failed if impact.cost else 0)
        for phase, impact in summary.impacts.phases
    ]


def failing(*seconds: int) -> list[ClientRun]:
    return bench(range(60), {second: {"rejected": 1} for second in seconds})


def test_the_failures_during_a_startup_belong_to_the_node_that_was_down() -> None:
    history = History()
    history.act(KILL, 1, "n3")
    history.act(KILL, 10, "n2")
    history.act(START, 12, "n2")
    history.add("n2", 14, "node_started")
    history.add("n1", 15, "peer_reachable", peer="n2")
    history.add("n1", 30, "peer_reachable", peer="n2")
    assert failures_by_phase(history, failing(11, 12, 13, 14, 15, 16)) == [
        ("n3 is down", 0),
        ("n2,n3 are down", 5),
        ("n3 is down", 1),
    ]


def test_a_start_that_is_interrupted_is_not_completed_by_the_next_one() -> None:
    history = History()
    history.act(KILL, 1, "n2")
    history.act(START, 5, "n2")
    history.add("n1", 2, "member_down", member="n2")
    history.act(OperatorAction.STOP, 6, "n2")
    history.act(START, 9, "n2")
    history.add("n2", 10, "node_started")
    names = [name for name, _ in failures_by_phase(history, [])]
    assert names == ["n2 is down", "recovery", "n2 is stopped", "recovery"]


@pytest.mark.parametrize(("link", "failed"), [(("n2", "n1"), [0, 1, 0]), (("n1", "n4"), [0, 0, 1])])
def test_a_fault_is_in_effect_until_its_own_links_work_again(link: tuple, failed: list) -> None:
    history = History()
    history.act(KILL, 1, "n3")
    delay(history, 10)
    heal(history, 12)
    history.add(link[0], 13, "peer_reachable", peer=link[1])
    assert [count for _, count in failures_by_phase(history, failing(13))] == failed


def test_a_request_that_times_out_after_a_heal_is_charged_to_the_fault() -> None:
    history = History()
    history.act(KILL, 1, "n3")
    delay(history, 10)
    heal(history, 11)
    waits = {11: 800, 12: 1800, 20: 900}
    changes = {second: {"oldest_waiting_ms": waited_ms} for second, waited_ms in waits.items()}
    runs = bench(range(60), changes | {13: {"unknown": 4}, 21: {"unknown": 1}})
    assert failures_by_phase(history, runs)[1:] == [("n3 is down, f1", 4), ("n3 is down", 1)]


def test_a_phase_names_the_wipe_that_began_it_until_the_rebuild_has_finished() -> None:
    history = History()
    delay(history, 1)
    history.act(OperatorAction.WIPE, 10, "n2")
    history.add("n2", 11, "rebuild_started", partitions=9)
    history.act(KILL, 15, "n3")
    history.add("n2", 20, "rebuild_finished")
    assert failures_by_phase(history, failing(11, 16, 17)) == [
        ("f1", 0),
        ("f1, wiped n2", 1),
        ("f1, wiped n2, n3 is down", 2),
        ("f1, n3 is down", 0),
    ]


def test_a_wipe_stays_in_effect_while_any_of_its_nodes_rebuilds() -> None:
    history = History()
    history.act(OperatorAction.WIPE, 10, "n1", "n2")
    for name in ("n1", "n2"):
        history.add(name, 11, "rebuild_started", partitions=9)
    history.add("n1", 20, "rebuild_finished")
    assert failures_by_phase(history, failing(30)) == [("wiped n1,n2", 1)]
