"""Tests that the load page's headlines give the clients' figures, or claim only what is proven."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import LOAD_MAX
from kvctl.dashboard.widgets.load_headline import load_headlines
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.analysis.cluster_view.scripted_cluster import node_response
from tests.unit.dashboard.scripted_load import (
    HEALTHY,
    IDLE,
    NAMES,
    REJECTING,
    SERVING,
    SETUP,
    ScriptedLoad,
    estimated,
    served,
)

AT_NODES = "attempts failed at the nodes"
NO_FAILURES = "no failed requests reported by bench since TIME"


def headlines(load: ScriptedLoad, lines_max: int = 9) -> list[str]:
    lines = [line.plain for line in load_headlines(load.context(), lines_max)]
    assert all(len(line) <= 80 or "more incidents" in line for line in lines), lines
    return [re.sub(r"\d\d:\d\d:\d\d", "TIME", line).strip() for line in lines]


def benchmarked() -> ScriptedLoad:
    return ScriptedLoad().clients(a=HEALTHY).run(5, n1=SERVING)


# ---------------------------------------------------------------- kvctl's own clients


def test_a_total_outage_costs_what_the_client_counted_also_afterward() -> None:
    load = benchmarked().operator("killed", *NAMES).clients(a={"rejected": 100}).run(28)
    assert headlines(load) == ["FAILING  2,800 requests from bench failed in the last 28s"]
    load.operator("started", *NAMES).clients(a=HEALTHY).run(5, n1=SERVING)
    past = ["2,800 requests from bench failed within 28s from TIME"]
    assert headlines(load) == headlines(load.reopened().run(2, n1=SERVING)) == past


def test_timeouts_in_bursts_are_one_period_that_begins_with_the_stall() -> None:
    load = benchmarked()
    for second in range(1, 21):
        row = {"oldest_waiting_ms": 1000 * second, "unknown": 0 if second % 5 else 256}
        load.clients(a=row).run(1, n1=SERVING)
        if second == 4:
            assert headlines(load)[0] == "STALLED  bench has had no response for 4s"
    load.clients(a={"ok": 900, "p99_ms": 9000}).run(1, n1=SERVING)
    assert headlines(load.clients(a=HEALTHY).run(3, n1=SERVING)) == [
        "1,024 requests from bench failed within 20s from TIME",
        "requests from bench were slow for 21s from TIME; peak p99 9.0s",
    ]


def test_runs_add_up_and_wrong_responses_count() -> None:
    load = benchmarked().clients(a={"rejected": 5}, b={"ok": 1, "wrong": 2}, T={"unknown": 1})
    assert headlines(load.run(2, n1=IDLE)) == [
        "FAILING  16 requests from 2 benchmarks and T failed in the last 2s"
    ]


def test_an_outage_longer_than_the_history_keeps_its_total() -> None:
    load = benchmarked().clients(a={"rejected": 10}).run(LOAD_MAX + 20, n1=IDLE)
    assert headlines(load) == ["FAILING  4,200 requests from bench failed in the last 7m"]
    assert len(load.context().view.client_runs["a"].samples) == LOAD_MAX


def test_the_ongoing_incident_comes_first_then_the_latest_and_the_rest_are_counted() -> None:
    load = benchmarked()
    for count in (500, 20, 30):
        load.operator("killed", "n2").clients(a={"rejected": count}).run(2, n1=IDLE)
        load.clients(a=HEALTHY).run(9, n1=SERVING)
    assert headlines(load.clients(a={"rejected": 1}).run(1, n1=IDLE)) == [
        "FAILING  1 request from bench failed in the last 1s",
        "60 requests from bench failed within 2s from TIME",
        "40 requests from bench failed within 2s from TIME",
        "1,000 requests from bench failed within 2s from TIME",
    ]
    assert headlines(load.run(1, n1=REJECTING), lines_max=2) == [
        "FAILING  2 requests from bench failed in the last 2s",
        "4 more incidents (1 ongoing) since TIME: 1,100 requests and 300 attempts failed",
    ]


def test_a_short_slowdown_does_not_erase_a_long_one() -> None:
    load = benchmarked()
    for seconds in (12, 4):
        load.operator("paused", "n2").clients(a={"ok": 9, "p99_ms": 600}).run(seconds, n1=SERVING)
        load.clients(a=HEALTHY).run(9, n1=SERVING)
    assert headlines(load) == [
        "requests from bench were slow for 4s from TIME; peak p99 600.0ms",
        "requests from bench were slow for 12s from TIME; peak p99 600.0ms",
        NO_FAILURES,
    ]


def test_another_clients_failures_stay_ongoing_after_those_of_the_benchmark() -> None:
    load = benchmarked().clients(a={"ok": 9, "unknown": 3}).run(1, n1=SERVING, n2=REJECTING)
    assert headlines(load.clients(a=HEALTHY).run(9, n1=SERVING, n2=REJECTING)) == [
        f"ONGOING  3,000 {AT_NODES} in the last 10s",
        "3 requests from bench failed within 1s from TIME",
    ]


def test_a_harmless_fault_does_not_deny_a_later_outage() -> None:
    load = benchmarked().run(1, n1=SERVING, n2=REJECTING).run(9, n1=SERVING)
    load.clients(a={"rejected": 318}).run(1, n1=IDLE).clients(a=HEALTHY).run(9, n1=SERVING)
    assert headlines(load) == [
        "318 requests from bench failed within 1s from TIME",
        f"300 {AT_NODES} within 1s from TIME",
    ]


def test_a_killed_benchmark_is_unknown_and_an_ended_one_is_not() -> None:
    killed = benchmarked().clients().run(9, n1=IDLE)
    assert headlines(killed)[0] == "no report from bench since TIME; later requests are unknown"
    ended = benchmarked().clients(a={**SETUP, "is_last": True}).run(1, n1=IDLE)
    assert headlines(ended.clients().run(9, n1=IDLE)) == [NO_FAILURES]


def test_a_suspended_benchmark_does_not_blame_the_store_for_its_latency() -> None:
    load = benchmarked().clients().run(9, n1=IDLE)
    load.clients(a={"ok": 900, "p99_ms": 9000}).run(1, n1=SERVING)
    assert headlines(load) == ["no report from bench for 9s from TIME; requests unknown"]


def test_only_the_latest_gap_is_pointed_out() -> None:
    load = ScriptedLoad()
    for run, gap_s in (("T", 9), ("a", 5)):
        load.clients(**{run: HEALTHY}).run(2, n1=SERVING).clients().run(gap_s, n1=IDLE)
        load.clients(**{run: {**HEALTHY, "is_last": True}}).run(1, n1=SERVING)
    assert headlines(load) == ["no report from bench for 5s from TIME; requests unknown"]


def test_a_benchmark_that_is_killed_during_its_cleanup_has_reported_everything() -> None:
    load = benchmarked().clients(a=SETUP).run(1, n1=IDLE).clients().run(9, n1=IDLE)
    assert headlines(load) == [NO_FAILURES]


@pytest.mark.parametrize("last_row", [SETUP, {"ok": 1, "is_last": True}])
def test_failures_are_over_as_soon_as_the_workload_is(last_row: dict) -> None:
    load = benchmarked().clients(a={"rejected": 5}).run(2, n1=IDLE).clients(a=last_row)
    assert headlines(load.run(1, n1=IDLE)) == ["10 requests from bench failed within 2s from TIME"]


def test_a_stall_without_successes_has_no_peak() -> None:
    load = benchmarked().clients(a={"oldest_waiting_ms": 3000}).run(3, n1=IDLE)
    load.clients(a={"unknown": 4, "is_last": True}).run(1, n1=IDLE)
    (line,) = headlines(load)
    assert line.startswith("4 requests from bench failed") and "p99" not in line


def test_an_outage_after_the_benchmark_has_an_unknown_cost() -> None:
    load = benchmarked().clients(a={**SETUP, "is_last": True}).run(1, n1=IDLE).clients().run(9)
    assert "cost to clients unknown" in headlines(load.run(1, n1=IDLE))[0]


def test_the_failures_of_other_clients_are_not_hidden() -> None:
    load = benchmarked().run(4, n1=SERVING, n2=REJECTING)
    assert headlines(load) == [f"ONGOING  1,200 {AT_NODES} in the last 4s", NO_FAILURES]


def test_slowness_is_reported_with_its_peak() -> None:
    load = benchmarked().clients(a={"ok": 100, "p99_ms": 812}).run(11, n1=SERVING)
    assert (
        headlines(load)[0] == "SLOW  requests from bench have been slow for 11s; peak p99 812.0ms"
    )
    assert headlines(load.clients(a=HEALTHY).run(3, n1=SERVING)) == [
        "requests from bench were slow for 11s from TIME; peak p99 812.0ms",
        NO_FAILURES,
    ]


@pytest.mark.parametrize(
    ("p99_ms", "seconds", "is_slow"),
    [(40, 9, False), (90, 2, False), (90, 3, True), (600, 1, True)],
)
def test_noise_is_not_slowness(p99_ms: int, seconds: int, is_slow: bool) -> None:
    load = benchmarked().clients(a={"ok": 100, "p99_ms": p99_ms}).run(seconds, n1=SERVING)
    assert headlines(load)[0].startswith("SLOW") == is_slow


def test_a_slow_preload_is_no_incident() -> None:
    load = ScriptedLoad().clients(a=SETUP).run(5, n1=served(900, 800))
    (line,) = headlines(load)
    assert line.startswith("no workload from bench yet")


# ---------------------------------------------------------------- only the nodes' counts


def test_a_quiet_page_says_since_when_it_has_been_counting() -> None:
    load = ScriptedLoad().run(2, n1=IDLE)
    assert headlines(load) == ["the nodes have reported no requests since TIME"]
    assert headlines(load.run(2, n1=SERVING)) == [
        "the nodes have reported no failed attempts since TIME"
    ]


def test_rejections_are_an_alarm_only_if_nothing_succeeds() -> None:
    load = ScriptedLoad().run(4, n1=SERVING, n3=REJECTING)
    assert headlines(load) == [f"ONGOING  1,200 {AT_NODES} in the last 4s"]
    assert headlines(load.run(2, n1=IDLE, n3=REJECTING)) == [
        f"FAILING  1,800 {AT_NODES} in the last 6s; none succeeds now"
    ]
    past = [f"1,800 {AT_NODES} within 6s from TIME"]
    load.run(9, n1=SERVING)
    assert headlines(load) == headlines(load.reopened().run(2, n1=SERVING)) == past


def test_a_time_without_responses_is_an_incident_of_unknown_cost() -> None:
    load = ScriptedLoad().run(5, n1=SERVING).operator("killed", *NAMES).run(28)
    assert headlines(load) == ["DOWN  no node has responded for 28s; cost to clients unknown"]
    load.event("n1", "node_started").run(1, n1=SERVING)
    assert headlines(load) == ["no node responded for 29s from TIME; cost to clients unknown"]
    assert headlines(load.reopened().run(1, n1=IDLE))[0].startswith("no node responded for 28s")


@pytest.mark.parametrize(("seconds", "is_incident"), [(1, False), (8, True)])
def test_nodes_that_miss_polls_for_no_known_reason(seconds: int, is_incident: bool) -> None:
    load = ScriptedLoad().run(seconds, **dict.fromkeys(NAMES, ProcessStatus.RUNNING))
    assert ("no node responded for 8s" in headlines(load.run(1, n1=IDLE))[0]) == is_incident


@pytest.mark.parametrize(
    ("link", "effects", "is_cut"),
    [
        ("n1>client", {"drop": True}, True),
        ("client>n1", {"reset": True}, True),
        ("n1>client", {"drop": True, "first": 1}, False),
        ("n1>n2", {"drop": True}, False),
    ],
)
def test_a_cut_client_link_has_an_unknown_cost(link: str, effects: dict, is_cut: bool) -> None:
    load = ScriptedLoad().run(2, n1=SERVING)
    load.event("n1", "fault_set", fault="f1", fault_kind="link", links=[link], **effects)
    load.run(12, n1=SERVING).event("n1", "fault_lifted", fault="f1").run(3, n1=SERVING)
    cut = ["a client link was cut for 12s from TIME; cost to clients unknown"]
    assert (headlines(load) == cut) == is_cut


def test_a_client_link_that_is_still_cut_raises_an_alarm() -> None:
    load = ScriptedLoad().run(7, n1=SERVING)
    fault = LinkFault(id="f1", kind="link", links=(("n1", "client"),), drop=True)
    for _ in range(4):
        load.now_ms += 1000
        load.observations.append(node_response("n1", load.now_ms, faults=[fault]))
    assert headlines(load)[0].startswith("CUT  a client link has been cut for 3s")


def test_the_backlog_of_a_pause_raises_no_alarm_but_later_failures_do() -> None:
    load = ScriptedLoad().run(3, n1=IDLE, n2=IDLE).run(9, n1=ProcessStatus.PAUSED, n2=IDLE)
    backlog = replace(served(1, 9000), rejected=700)
    load.event("n1", "was_stalled", stalled_ms=9000).run(1, n1=backlog, n2=IDLE)
    assert headlines(load) == [f"ONGOING  700 {AT_NODES} in the last 1s, after a node's stall"]
    assert headlines(load.run(3, n1=RequestCounts(rejected=1)))[0].startswith("FAILING")


def test_a_brief_stall_does_not_excuse_failures() -> None:
    load = ScriptedLoad().event("n1", "was_stalled", stalled_ms=1600).run(1, n1=REJECTING)
    assert headlines(load)[0].startswith("FAILING")


def test_a_slow_node_is_reported_with_a_lower_bound() -> None:
    load = ScriptedLoad().run(5, n1=SERVING).run(11, n1=served(100, 800))
    assert headlines(load) == ["SLOW  a node has been slow for 11s; peak p99 over 700.0ms"]
    assert headlines(load.run(3, n1=SERVING))[0].startswith("a node was slow for 11s")


def test_incidents_of_different_kinds_are_listed_latest_first() -> None:
    load = ScriptedLoad().run(5, n1=SERVING).run(4, n1=served(100, 800)).run(9, n1=SERVING)
    load.event("n1", "fault_set", fault="f1", fault_kind="link", links=["n1>client"], drop=True)
    load.run(6, n1=SERVING).event("n1", "fault_lifted", fault="f1").run(9, n1=SERVING)
    load.operator("killed", *NAMES).run(7).event("n1", "node_started").run(9, n1=SERVING)
    load.clients(a={"rejected": 1}).run(1, n1=IDLE)
    assert headlines(load)[1:] == [
        "no node responded for 8s from TIME; cost to clients unknown",
        "a client link was cut for 6s from TIME; cost to clients unknown",
        "a node was slow for 4s from TIME; peak p99 over 700.0ms",
    ]
    assert headlines(load, lines_max=3)[2] == "2 more incidents since TIME"


def test_failures_that_no_poll_has_confirmed_do_not_rule_out_retries() -> None:
    load = ScriptedLoad().run(3, n1=IDLE)
    span = {"first_ms": load.now_ms - 1000, "last_ms": load.now_ms}
    load.event("n2", "requests_failed", **span, rejected=5, unknown=0, causes={"no quorum": 5})
    assert headlines(load) == [f"ONGOING  5 {AT_NODES} in the last 1s"]


def test_the_failures_of_an_older_node_are_an_estimate() -> None:
    assert f"~300 {AT_NODES}" in headlines(estimated("unavailable"))[0]


def test_a_missed_poll_during_a_healthy_run_does_not_revive_an_earlier_blackout() -> None:
    load = ScriptedLoad().operator("killed", *NAMES).run(8).event("n1", "node_started")
    load.run(5, n1=SERVING).clients(a=HEALTHY).run(5, n1=SERVING)
    load.run(1, **dict.fromkeys(NAMES, ProcessStatus.RUNNING))
    assert headlines(load)[0].startswith("no node responded for")
