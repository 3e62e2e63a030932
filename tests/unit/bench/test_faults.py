"""What a benchmark reports about stalls and lost data, on a simulated cluster."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.bench.progress import Snapshot
from kvctl.bench.runner import BenchReport, aggregate
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.schemas.reports import BenchInterval

pytestmark = pytest.mark.slow

KEYS = 20


class Bench:
    """A simulated cluster, and a benchmark of 80 requests in 8 seconds."""

    def __init__(self, cluster: SimulatedCluster, driver: Driver) -> None:
        self.cluster, self.driver = cluster, driver
        self.rows: list[BenchInterval] = []

    def after(self, seconds: float, action: Callable[..., object], *arguments: object) -> None:
        self.driver.clock.after(seconds, partial(action, *arguments))

    def run(self, *, timeout_s: float = 1, **changes: Any) -> BenchReport:
        defaults = {"rate": 10, "seconds": 8, "warm_up_s": 0.8, "keys": KEYS, "in_flight": 10}
        options = WorkloadOptions(**defaults | changes)
        client = self.driver.client("bench", timeout_s=timeout_s)
        workload = self.workload = WorkloadClient(client, options, 1, clock=self.driver.monotonic)
        workload.preload()
        return aggregate(options, [workload.run()])

    def delete_keys(self) -> None:
        client = self.driver.client("vandal")
        for record in list(client.scan(r="all")):
            client.delete(record.key, context=record.context, w="all")

    def add_row(self) -> None:
        self.rows.append(self.workload.meter.snapshot().since(Snapshot()))

    def stop(self) -> None:
        self.workload.meter.stop()

    def set_quorum(self, size: int) -> None:
        self.driver.client("operator").set_quorum(r=size, w=size, mode="strict")

    def wipe(self, node: str) -> None:
        self.cluster.kill(node)
        self.cluster.wipe(node)
        self.cluster.start(node)


Start = Callable[..., Bench]


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    with ExitStack() as stack:

        def create(nodes: int, *, allow_stale: bool = False, **options: Any) -> Bench:
            cluster = SimulatedCluster(nodes, **{"r": 1, "w": 1, "partitions": 8} | options)
            if allow_stale:
                cluster = SimulatedCluster(config=replace(cluster.config, allow_stale=True))
            driver = stack.enter_context(Driver(cluster, 0))
            monkeypatch.setattr(time, "sleep", driver.sleep)
            return Bench(cluster, driver)

        yield create
        monkeypatch.undo()


@pytest.mark.parametrize("in_flight", [1, 10])
def test_a_stall_across_the_end_delays_every_request_that_was_due(
    start: Start, in_flight: int
) -> None:
    bench = start(1)
    bench.after(5.6, bench.cluster.pause, "n1")
    bench.after(10.1, bench.cluster.resume, "n1")
    report = bench.run(timeout_s=30, in_flight=in_flight)
    assert (report.ops, report.errors, report.missed) == (80, 0, 0)
    assert report.p95_ms > 3500
    assert report.ops_per_s < 9


def test_a_stall_across_the_end_counts_without_a_rate(start: Start) -> None:
    bench = start(1)
    bench.after(0.05, bench.cluster.pause, "n1")
    bench.after(3, bench.cluster.resume, "n1")
    assert bench.run(timeout_s=30, rate=0, seconds=0.1, warm_up_s=0).p99_ms > 2500


@pytest.mark.parametrize(("rate", "in_flight", "waiting"), [(10, 1, 30), (10, 10, 30), (0, 4, 4)])
@pytest.mark.parametrize("workload", ["put", "get", "mixed", "incr"])
def test_a_row_reports_the_requests_that_a_stall_holds_up(
    start: Start, workload: str, rate: int, in_flight: int, waiting: int
) -> None:
    bench = start(1)
    bench.after(0.05, bench.cluster.pause, "n1")
    bench.after(3.05, bench.add_row)
    bench.after(3.06, bench.stop)
    bench.after(3.07, bench.cluster.resume, "n1")
    report = bench.run(timeout_s=30, workload=workload, rate=rate, in_flight=in_flight, warm_up_s=0)
    bench.add_row()
    stalled, last = bench.rows
    assert stalled.waiting == waiting
    assert stalled.oldest_waiting_ms == pytest.approx(3000, abs=130)
    assert (last.waiting, last.oldest_waiting_ms, report.stale) == (0, None, 0)


def test_a_row_after_the_end_reports_the_requests_that_are_still_in_flight(start: Start) -> None:
    bench = start(1)
    bench.after(0.05, bench.cluster.pause, "n1")
    bench.after(2, bench.add_row)
    bench.after(3, bench.cluster.resume, "n1")
    bench.run(timeout_s=30, workload="get", seconds=0.5, warm_up_s=0)
    assert [row.waiting for row in bench.rows] == [4]  # The first of five preceded the pause.


def test_requests_that_a_client_cannot_catch_up_on_are_missed(start: Start) -> None:
    report = start(3, w=3).run(rate=100_000, seconds=0.1, warm_up_s=0.01, in_flight=1)
    assert report.ops > 0
    assert (report.ops + report.missed, report.errors) == (10_000, 0)
    assert report.ops_per_s < 1000


def test_every_request_to_a_node_that_never_resumes_is_accounted_for(start: Start) -> None:
    bench = start(1)
    bench.after(5, bench.cluster.pause, "n1")
    report = bench.run(in_flight=1)
    assert min(report.ops, report.errors, report.missed) > 0
    assert report.ops + report.errors + report.missed == 80


@pytest.mark.parametrize("quorum", [1, 2])
def test_verify_reports_deleted_keys_as_lost(start: Start, quorum: int) -> None:
    bench = start(3, r=quorum, w=quorum)
    bench.after(4, bench.driver.spawn, "vandal", bench.delete_keys)
    report = bench.run(workload="get", verify=True)
    assert (report.lost, report.unchecked) == (KEYS, 0)
    assert (report.errors > 0) == (quorum == 2), "a stale read is an error only if R + W > N"


@pytest.mark.parametrize("verify", [False, True])
def test_verify_finds_lost_writes_that_the_workload_never_read(start: Start, verify: bool) -> None:
    bench = start(1)
    bench.after(1, bench.driver.spawn, "vandal", bench.delete_keys)
    report = bench.run(verify=verify, rate=1, keys=100)
    assert report.errors == 0
    assert report.lost >= 90 if verify else report.lost is None


def test_verify_reports_a_wipe_apart_from_the_errors_that_it_causes(start: Start) -> None:
    bench = start(1)
    bench.after(5, bench.cluster.kill, "n1")
    bench.after(6, bench.cluster.wipe, "n1")
    bench.after(13, bench.cluster.start, "n1")
    report = bench.run(workload="get", verify=True)
    assert (report.lost, report.unchecked) == (KEYS, 0)
    assert report.ops + report.errors + report.missed == 80


def test_verify_calls_no_key_lost_while_a_replica_is_down(start: Start) -> None:
    bench = start(3)
    bench.after(2, bench.driver.spawn, "vandal", bench.delete_keys)
    bench.after(4, bench.cluster.kill, "n3")
    report = bench.run(workload="get", verify=True)
    assert (report.lost, report.unchecked) == (0, KEYS)
    assert "n3" in report.unchecked_reason


def test_verify_accepts_no_stale_read_although_the_cluster_allows_them(start: Start) -> None:
    bench = start(3, r=2, w=2, mode="sloppy", allow_stale=True)
    bench.after(1, bench.cluster.kill, "n2")
    bench.after(1, bench.cluster.kill, "n3")
    report = bench.run(workload="get", verify=True, seconds=1)
    assert (report.lost, report.unchecked) == (0, KEYS)


def test_verify_cannot_check_the_keys_of_a_dead_cluster(start: Start) -> None:
    bench = start(1)
    bench.after(5, bench.cluster.kill, "n1")
    report = bench.run(workload="get", verify=True)
    assert (report.lost, report.unchecked, report.unreadable) == (0, KEYS, KEYS)


def test_verify_calls_no_key_lost_while_its_only_record_is_a_hint(start: Start) -> None:
    bench = start(3, n=1, mode="sloppy")
    bench.after(1, bench.cluster.kill, "n1")
    bench.after(8.4, bench.cluster.isolate, ["n1"])
    bench.after(8.5, bench.cluster.start, "n1")
    report = bench.run(verify=True, keys=100)
    assert report.lost == 0 < report.unchecked
    assert "hints are pending" in report.unchecked_reason


@pytest.mark.parametrize("mode", ["strict", "sloppy"])
@pytest.mark.parametrize("fault", ["restart", "partition", "wipe"])
def test_verify_finds_every_write_after_a_fault_that_loses_none(
    start: Start, fault: str, mode: str
) -> None:
    bench = start(4, mode=mode, w=2 if fault == "wipe" else 1)
    if fault == "restart":
        bench.after(2, bench.cluster.kill, "n1")
        bench.after(10, bench.cluster.start, "n1")
    elif fault == "partition":
        bench.after(2, bench.cluster.isolate, ["n1", "n2"])
        bench.after(11, bench.cluster.heal)
    else:
        bench.after(8.7, bench.wipe, "n1")
    report = bench.run(verify=True)
    assert (report.lost, report.unchecked) == (0, 0)


@pytest.mark.ci
def test_an_interrupt_returns_the_measurement_so_far_and_checks_no_key(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = start(1)
    interrupted_s = bench.driver.monotonic() + 4

    def sleep(seconds: float) -> None:
        if bench.driver.monotonic() >= interrupted_s:
            raise KeyboardInterrupt
        bench.driver.sleep(seconds)

    monkeypatch.setattr(time, "sleep", sleep)
    report = bench.run(verify=True)
    assert (report.interrupted, report.errors, report.unchecked) == (True, 0, KEYS)
    assert report.lost is None
    assert 2 < report.seconds < 4
    assert report.ops_per_s == pytest.approx(10, abs=1)
    assert report.missed <= 1


@pytest.mark.ci
def test_increments_that_fail_are_counted_as_errors(start: Start) -> None:
    bench = start(1)
    bench.after(3, bench.cluster.kill, "n1")
    bench.after(5, bench.cluster.start, "n1")
    report = bench.run(workload="incr")
    assert min(report.ops, report.errors) > 0
    assert report.ops + report.errors + report.missed == 80


def test_a_lost_quorum_causes_rejections_and_a_gap_in_the_writes(start: Start) -> None:
    bench = start(2, n=2, w=2)
    bench.after(2, bench.cluster.kill, "n2")
    bench.after(6, bench.cluster.start, "n2")
    report = bench.run(workload="mixed")
    assert report.rejected > report.indeterminate
    assert (report.rejected + report.indeterminate, report.wrong) == (report.errors, 0)
    assert 4000 <= report.write_gap_ms < 5000, "reads succeed meanwhile"


def test_unanswered_writes_are_indeterminate(start: Start) -> None:
    bench = start(1)
    bench.after(4.8, bench.cluster.pause, "n1")
    report = bench.run()
    assert report.indeterminate == report.errors > 0
    assert report.write_gap_ms == pytest.approx(4000, abs=200)


@pytest.mark.parametrize("workload", ["mixed", "incr"])
def test_stale_responses_are_permitted_after_the_quorums_are_lowered(
    start: Start, workload: str
) -> None:
    bench = start(3, r=2, w=2)
    bench.after(1, bench.driver.spawn, "operator", partial(bench.set_quorum, 1))
    bench.after(2, bench.cluster.kill, "n2")
    bench.after(2, bench.cluster.kill, "n3")
    bench.after(5, bench.cluster.kill, "n1")
    bench.after(5, bench.cluster.start, "n2")
    bench.after(5, bench.cluster.start, "n3")
    report = bench.run(workload=workload)
    assert report.ops > 70
    assert report.wrong == 0, report.error_samples
    assert 0 < report.stale == bench.workload.meter.snapshot().stale < report.ops


@pytest.mark.parametrize(("size", "r", "is_wrong"), [(1, 3, True), (1, 2, False), (2, 1, False)])
def test_the_quorums_of_the_run_decide_whether_a_stale_read_is_wrong(
    start: Start, size: int, r: int, is_wrong: bool
) -> None:
    bench = start(3, r=size, w=size)
    bench.after(4, bench.driver.spawn, "vandal", bench.delete_keys)
    report = bench.run(workload="get", r=r)
    assert (report.wrong > 0, report.stale > 0) == (is_wrong, not is_wrong)


@pytest.mark.parametrize("rate", [0, 100])
@pytest.mark.parametrize(
    ("workload", "quorums"),
    [("put", {"w": 1}), ("incr", {"w": 1}), ("get", {"r": 1, "w": 1}), ("mixed", {"r": 1, "w": 1})],
)
def test_every_request_uses_the_quorums_of_the_run(
    start: Start, workload: str, quorums: dict[str, int], rate: int
) -> None:
    bench = start(2, n=2, r=2 if "r" in quorums else 1, w=2, mode="strict")
    bench.cluster.kill("n2")
    bench.cluster.run_for(6)
    kind = "blind" if workload == "mixed" else "overwrite"  # An overwrite needs the cluster's R.
    report = bench.run(
        workload=workload, put_kind=kind, rate=rate, seconds=0.05, warm_up_s=0, **quorums
    )
    assert (report.errors, report.ops > 0) == (0, True), report.error_samples


@pytest.mark.parametrize(("rate", "seconds"), [(10, 3), (0.001, 3), (0, 0.2)])
def test_a_stopped_run_ends_like_a_shorter_one(start: Start, rate: float, seconds: float) -> None:
    bench = start(1)
    stopped_s = bench.driver.monotonic() + seconds
    bench.after(seconds, bench.stop)
    report = bench.run(rate=rate, warm_up_s=0, in_flight=1, verify=True)
    assert report.seconds == pytest.approx(seconds, abs=0.1)
    assert bench.driver.monotonic() < stopped_s + 1
    assert (report.interrupted, report.lost, report.unchecked) == (False, 0, 0)
    assert not report.missed
