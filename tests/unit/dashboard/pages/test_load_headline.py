"""Tests that the load page's headlines give the clients' figures, or claim only what is proven."""

import re

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import LOAD_MAX
from kvctl.dashboard.widgets.load_headline import load_headlines
from kvctl.processes.client_load import Outcomes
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

NO_FAILURES = "no failed requests reported by bench since TIME"
UNMEASURED = "cost unknown"


def headlines(load: ScriptedLoad, lines_max: int = 9) -> list[str]:
    lines = [line.plain for line in load_headlines(load.context(), lines_max)]
    return [re.sub(r"\d\d:\d\d:\d\d", "TIME", line).strip() for line in lines]


def errors(count: str, node: str) -> str:
    return f"{count} attempts got an error from {node} (no quorum); clients can retry"


def benchmarked() -> ScriptedLoad:
    return ScriptedLoad().clients(a=HEALTHY).run(5, n1=SERVING)


# ---------------------------------------------------------------- kvctl's own clients


def test_a_total_outage_costs_what_the_client_counted_also_afterward() -> None:
    load = benchmarked().operator("killed", *NAMES).clients(a={"rejected": 100}).run(28)
    assert headlines(load) == [
        "FAILING  since TIME (killed n1,n2,n3): 2,800 of 2,800 requests failed"
    ]
    load.operator("started", *NAMES).clients(a=HEALTHY).run(15, n1=SERVING)
    past = ["TIME for 28s (killed n1,n2,n3): 2,800 of 2,800 requests failed"]
    assert headlines(load) == headlines(load.reopened().run(2, n1=SERVING)) == past


def test_a_stall_is_an_alarm_before_its_requests_time_out() -> None:
    load = benchmarked().clients(a={"oldest_waiting_ms": 4000}).run(1, n1=SERVING)
    assert headlines(load) == ["STALLED  requests from bench have had no response for 4s"]


def test_a_rise_in_latency_fits_a_narrow_screen() -> None:
    load = benchmarked().operator("paused", "n2").clients(a={"ok": 1000, "p99_ms": 413})
    load.run(4, n1=SERVING).operator("resumed", "n2").clients(a=HEALTHY).run(11, n1=SERVING)
    assert headlines(load) == [
        "TIME for 4s (paused n2): p99 rose from 3ms to 413ms; none of 4,000 requests failed"
    ]


def test_a_narrow_line_loses_whole_clauses_from_its_end() -> None:
    load = ScriptedLoad().run(5, n1=SERVING).operator("killed", *NAMES).run(28)
    context = load.operator("started", *NAMES).run(11, n1=SERVING).context()
    [whole] = load_headlines(context)
    assert load_headlines(context, width=len(whole)) == [whole]
    for width in (len(whole) - 1, 20):
        [line] = load_headlines(context, width=width)
        assert line.plain.endswith(" for 28s (killed n1,n2,n3): no node was running for 28s …")


def test_nodes_that_were_killed_one_by_one_are_named_together() -> None:
    load = benchmarked()
    for name in ("n3", "n1"):
        load.operator("killed", name).run(2, n2=SERVING)
    load.operator("paused", "n2").clients(a={"rejected": 100}).run(5)
    assert headlines(load)[0].startswith("FAILING  since TIME (n1,n3 are down, n2 is paused): ")


def test_no_outage_is_longer_than_its_period() -> None:
    load = benchmarked().operator("killed", "n3").run(2, n1=SERVING)
    load.now_ms += 600  # The second in which this happens has only failures.
    load.operator("killed", "n2").now_ms -= 600
    failures = {"rejected": 20, "reads": Outcomes(0, 10), "writes": Outcomes(0, 10)}
    load.clients(a=failures).run(12, n1=IDLE).operator("started", "n2", "n3")
    load.clients(a=HEALTHY).run(11, n1=SERVING)
    assert headlines(load)[0].startswith(
        "TIME for 11s (n2,n3 are down): no request succeeded for 11s;"
    )


def test_the_most_severe_alarm_of_any_client_is_shown() -> None:
    load = benchmarked().clients(a={"ok": 9, "p99_ms": 900}, T={"oldest_waiting_ms": 2000})
    assert headlines(load.run(1, n1=SERVING))[0].startswith("STALLED  requests from T")


def test_runs_add_up_and_wrong_responses_count() -> None:
    load = benchmarked().clients(a={"rejected": 5}, b={"ok": 1, "wrong": 2}, T={"unknown": 1})
    (line,) = headlines(load.run(2, n1=IDLE))
    assert line.startswith("FAILING  since TIME: 16 of 18 requests failed")


def test_an_outage_longer_than_the_history_keeps_its_total() -> None:
    load = benchmarked().clients(a={"rejected": 10}).run(LOAD_MAX + 20, n1=IDLE)
    assert headlines(load)[0].startswith("FAILING  since TIME: 4,200 of ")
    assert len(load.context().view.client_runs["a"].samples) == LOAD_MAX


def test_incidents_are_in_time_order_and_the_mildest_give_way() -> None:
    load = benchmarked()
    for count in (20, 500, 30):
        load.clients(a={"ok": 9, "rejected": count}).run(2, n1=IDLE).clients(a=HEALTHY).run(
            12, n1=SERVING
        )
    load.clients(a={"rejected": 1}).run(1, n1=REJECTING)
    assert [line.partition(" of ")[0] for line in headlines(load)] == [
        *(f"TIME for 2s: {count}" for count in ("40", "1,000", "60")),
        "FAILING  since TIME: 1",
    ]
    assert [line.partition(" of ")[0] for line in headlines(load, lines_max=3)] == [
        "TIME for 2s: 1,000",
        "FAILING  since TIME: 1",
        "2 more since TIME: 100 requests failed",
    ]
    assert headlines(load, lines_max=2)[1] == "3 more since TIME: 1,100 requests failed"


def test_errors_that_the_clients_retry_raise_no_alarm() -> None:
    load = benchmarked().run(4, n1=SERVING, n2=REJECTING)
    assert headlines(load) == [
        "since TIME: none of 400 requests failed",
        errors("1,200", "n2"),
    ]
    assert len(headlines(load, lines_max=1)) == 1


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
def test_the_alarm_ends_as_soon_as_the_workload_does(last_row: dict) -> None:
    load = benchmarked().clients(a={"rejected": 5}).run(2, n1=IDLE).clients(a=last_row)
    assert headlines(load.run(1, n1=IDLE))[0].startswith("since TIME: 10 of ")


@pytest.mark.parametrize(
    ("p99_ms", "seconds", "is_slow"),
    [(40, 9, False), (90, 2, False), (90, 3, True), (90, 99, True), (600, 1, True)],
)
def test_noise_is_not_slowness(p99_ms: int, seconds: int, is_slow: bool) -> None:
    load = benchmarked().run(20, n1=SERVING).clients(a={"ok": 100, "p99_ms": p99_ms})
    expected = f"SLOW  p99 of bench is {p99_ms}ms" if is_slow else NO_FAILURES
    assert headlines(load.run(seconds, n1=SERVING)) == [expected]


def test_a_higher_median_is_slowness_although_the_tail_hardly_moved() -> None:
    usual, slow = {"p50_ms": 30, "p99_ms": 150}, {"p50_ms": 340, "p99_ms": 400}
    load = ScriptedLoad().clients(a={"ok": 100, **usual}).run(20, n1=SERVING)
    load.clients(a={"ok": 100, **slow}).run(3, n1=SERVING)
    assert headlines(load) == ["SLOW  p50 of bench is 340ms"]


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
    assert headlines(load) == [f"since TIME: {UNMEASURED}", errors("1,200", "n3")]
    assert headlines(load.run(2, n1=IDLE, n3=REJECTING)) == [
        "FAILING  every attempt that reaches a node gets an error",
        f"since TIME: {UNMEASURED}",
        errors("1,800", "n3"),
    ]
    past = [f"TIME for 6s: {UNMEASURED}", errors("1,800", "n3")]
    load.run(11, n1=SERVING)
    assert headlines(load) == headlines(load.reopened().run(2, n1=SERVING)) == past


def test_a_time_without_responses_has_an_unknown_cost() -> None:
    load = ScriptedLoad().run(5, n1=SERVING).operator("killed", *NAMES).run(28)
    outage = f"(killed n1,n2,n3): no node was running for 28s; {UNMEASURED}"
    assert headlines(load) == ["DOWN  no node has responded for 28s", f"since TIME {outage}"]
    load.operator("started", *NAMES).run(11, n1=SERVING)
    assert headlines(load) == [f"TIME for 28s {outage}"]


@pytest.mark.parametrize("has_standing_fault", [False, True])
def test_an_outage_without_load_outranks_a_few_failures(has_standing_fault: bool) -> None:
    load = benchmarked().operator("paused", *["n3"] * has_standing_fault)
    load.clients(a={"ok": 97, "rejected": 3, "is_last": True}).run(1, n1=SERVING)
    load.clients().run(15, n1=IDLE).operator(
        "killed", "n1", "n2", *["n3"] * (not has_standing_fault)
    )
    load.run(12).operator("started", "n1", "n2").run(5, n1=IDLE)
    earlier, worst = headlines(load)
    assert "no node was running for 12s" in worst and "3 of 100 requests failed" in earlier
    assert headlines(load, lines_max=1) == [worst]


@pytest.mark.parametrize(
    ("link", "effects", "is_cut"),
    [
        (("n1", "client"), {"drop": True}, True),
        (("client", "n1"), {"reset": True}, True),
        (("client", "n1"), {"reset": True, "first": 3}, False),
        (("n1", "client"), {"delay_ms": 5}, False),
        (("n1", "n2"), {"drop": True}, False),
    ],
)
def test_a_cut_client_link_raises_an_alarm(link: tuple, effects: dict, is_cut: bool) -> None:
    load, fault = (
        ScriptedLoad().run(7, n1=SERVING),
        LinkFault(id="f1", kind="link", links=(link,), **effects),
    )
    load.observations.append(node_response("n1", load.now_ms + 1000, faults=[fault]))
    assert headlines(load)[0].startswith("CUT  a client link is cut") == is_cut


def test_the_backlog_of_a_pause_raises_no_alarm_but_later_failures_do() -> None:
    load = ScriptedLoad().run(3, n1=IDLE, n2=IDLE).run(9, n1=ProcessStatus.PAUSED, n2=IDLE)
    backlog = replace(served(1, 9000), rejected=700)
    load.event("n1", "was_stalled", stalled_ms=9000).run(1, n1=backlog, n2=IDLE)
    for _ in range(2):
        assert headlines(load)[0] == f"since TIME: {UNMEASURED}"
        load.run(2, n1=RequestCounts(rejected=1))
    assert headlines(load)[0].startswith("FAILING")


def test_a_brief_stall_does_not_excuse_failures() -> None:
    load = ScriptedLoad().event("n1", "was_stalled", stalled_ms=1600).run(1, n1=REJECTING)
    assert headlines(load)[0].startswith("FAILING")


def test_slow_nodes_raise_an_alarm() -> None:
    load = ScriptedLoad().run(5, n1=SERVING).run(11, n1=served(100, 800))
    assert headlines(load)[0].startswith("SLOW  p99 inside the nodes is")
    assert not headlines(load.run(3, n1=SERVING))[0].startswith("SLOW")


def test_failures_that_no_event_reports_are_not_denied() -> None:
    assert headlines(estimated("ok", "unavailable")) == [
        "~1 attempt got an error since TIME; clients can retry"
    ]


def test_only_the_foremost_incident_gets_a_line_for_its_attempts() -> None:
    load = benchmarked()
    for seconds in (1, 2):
        load.clients(a={"ok": 9, "rejected": 50}).run(seconds, n1=REJECTING)
        load.clients(a=HEALTHY).run(12, n1=SERVING)
    assert headlines(load)[2:] == [errors("600", "n1")]
