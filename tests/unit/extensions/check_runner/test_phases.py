"""Tests that run every workload on an in-memory store, with and without bugs and faults."""

import math
import threading
import time
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from kvctl.errors import WaitTimeoutError
from kvctl.extensions.check import Guarantee, History, Result, check
from kvctl.extensions.check.analyze import run_checkers
from kvctl.extensions.check.history.recorder import HistoryRecorder
from kvctl.extensions.check.verdict import Verdict, build_verdict
from kvctl.extensions.check_runner import run_phases as trial
from kvctl.extensions.check_runner.nemesis import Nemesis
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.check_runner.run_phases import Trial, TrialProgress
from kvctl.extensions.check_runner.runner import ViolationMonitor
from kvctl.extensions.check_runner.workloads import WORKLOADS
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault, generate_schedule
from kvctl.extensions.targets.target import FaultLifecycle
from kvctl_node.errors import InvalidRequestError, StoreError, UnavailableError
from tests.support.full_disk import FULL_DEVICE, needs_full_device
from tests.support.waiting import wait_until
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

NODES = ("n1", "n2", "n3", "n4", "n5")
OPERATIONS = 400


@pytest.fixture(autouse=True)
def looks_often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trial, "POLL_INTERVAL_S", 0.01)


def run_trial(
    target: MemoryTarget,
    recorder: HistoryRecorder,
    on_progress: Callable[[TrialProgress], None] = lambda _: None,
    **options: Any,
) -> None:
    """Run a trial for `OPERATIONS` operations, or for `seconds` if that option is given."""
    defaults = {"workload": "register", "seconds": 600, "clients": 3, "keys": 2, "rate_hz": 2000.0}
    lines_max = math.inf if "seconds" in options else 2 * OPERATIONS
    plan = Plan(seed=7, **defaults | options)
    report = Mock(side_effect=on_progress)
    # On a busy host, the clients can complete every operation before the first progress report.
    Trial(plan, target, recorder).run(
        report, lambda: report.called and len(recorder.lines) >= lines_max
    )


def run_and_check(target: MemoryTarget, workload: str, **options: Any) -> tuple[History, Verdict]:
    recorder = HistoryRecorder()
    run_trial(target, recorder, workload=workload, **options)
    history = History(recorder.lines)
    findings = run_checkers(history, WORKLOADS[workload].model)
    return history, build_verdict(history, findings, offered=target.guarantees)


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.slow
@pytest.mark.parametrize(("loses_every", "result"), [(0, Result.VALID), (9, Result.INVALID)])
@pytest.mark.parametrize("workload", sorted(WORKLOADS))
def test_every_workload_detects_lost_writes(
    workload: str, loses_every: int, result: Result
) -> None:
    needs_siblings = workload == "siblings"
    target = MemoryTarget(keeps_siblings=needs_siblings, loses_every=loses_every)
    if needs_siblings:
        target.guarantees -= {Guarantee.LINEARIZABILITY}
    _, verdict = run_and_check(target, workload)
    assert verdict.result is result, verdict.why


@pytest.mark.parametrize("workload", ["cas", "crdt-counter", "crdt-set"])
def test_workload_is_rejected_if_the_target_lacks_its_operations(workload: str) -> None:
    target = MemoryTarget(keeps_siblings=True)
    target.has_counters = target.has_sets = False
    with pytest.raises(InvalidRequestError, match=f"the {workload} workload requires"):
        run_and_check(target, workload)


@pytest.mark.slow
@pytest.mark.parametrize("workload", ["set", "cart", "counter", "append"])
def test_siblings_are_merged_without_loss(workload: str) -> None:
    target = MemoryTarget(keeps_siblings=True)
    target.guarantees = frozenset({Guarantee.DURABILITY, Guarantee.REFUSALS})
    _, verdict = run_and_check(target, workload)
    assert verdict.result is Result.VALID, verdict.why


def test_run_without_operations_is_unknown() -> None:
    _, verdict = run_and_check(MemoryTarget(), "register", rate_hz=1e-6, seconds=0.05)
    assert (verdict.result, verdict.why) == (Result.UNKNOWN, "The history contains no operations.")


@pytest.mark.slow
def test_each_client_can_use_its_own_key() -> None:
    history, _ = run_and_check(MemoryTarget(), "register", own_keys=True)
    users = [
        {item.process for item in operations if not item.final}
        for key, operations in history.by_key.items()
        if "sentinel" not in key
    ]
    assert all(len(item) == 1 for item in users) and len(set.union(*users)) == 3


def test_indeterminate_writes_during_a_fault_keep_the_history_valid() -> None:
    recorder = HistoryRecorder()

    def wait_for_outcomes(kind: str, *functions: str) -> None:
        def are_recorded() -> bool:
            return {*functions} <= {line.f for line in list(recorder.lines) if line.type == kind}

        wait_until(are_recorded, f"{functions} end with {kind}")

    class DownUntilClientsFail(MemoryTarget):
        def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
            wait_for_outcomes("ok", "write", "read")
            self.is_down = True
            yield 0
            wait_for_outcomes("fail", "read")
            wait_for_outcomes("info", "write")
            self.is_down = False
            yield 1

    run_trial(DownUntilClientsFail(), recorder, seconds=0.1, faults=(FaultKind.KILL,))
    history = History(recorder.lines)
    verdict = check(history, "register", promised=["durability", "refusals", "linearizability"])
    assert verdict.result is Result.VALID, verdict.why
    assert [fault.hits for fault in history.faults] == [1]


@pytest.mark.slow
def test_monitor_counts_violations_during_the_run() -> None:
    target = MemoryTarget(loses_every=5)
    recorder = HistoryRecorder()
    monitor = ViolationMonitor(recorder, "register", target.guarantees)
    counts: list[int] = []
    phases: list[str] = []

    def on_progress(progress: TrialProgress) -> None:
        phases.append(progress.phase)
        counts.append(monitor.poll())

    run_trial(target, recorder, on_progress)
    assert phases[0] == "running"
    assert phases[-2:] == ["converging", "final reads"]
    assert counts == sorted(counts)
    assert counts[-1] > 0


@pytest.mark.slow
def test_workload_that_ends_early_still_does_final_reads_and_reports_the_unused_fault() -> None:
    recorder = HistoryRecorder()
    run_trial(MemoryTarget(), recorder, faults=(FaultKind.KILL,))
    assert any(line.final for line in recorder.lines)
    verdict = check(History(recorder.lines), "register", promised=["durability"])
    why = "The kill fault had no effect: the workload ended before the fault was injected."
    assert (verdict.result, verdict.why) == (Result.UNKNOWN, why)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("failure", "result", "why"),
    [
        (
            WaitTimeoutError("a and b differ."),
            Result.INVALID,
            "after the last fault (a and b differ).",
        ),
        (
            UnavailableError("it is gone."),
            Result.UNKNOWN,
            "convergence check is inconclusive: it is gone.",
        ),
    ],
)
def test_convergence_timeout_is_invalid_but_an_unavailable_store_is_unknown(
    failure: StoreError, result: Result, why: str
) -> None:
    target = MemoryTarget()
    target.wait_for_convergence = Mock(side_effect=failure)  # type: ignore[method-assign]
    _, verdict = run_and_check(target, "register")
    assert verdict.result is result
    assert verdict.why.endswith(why)


@pytest.mark.slow
@needs_full_device
def test_full_disk_stops_the_history_file_but_not_the_run() -> None:
    recorder = HistoryRecorder(FULL_DEVICE)
    run_trial(MemoryTarget(), recorder)
    recorder.close()
    assert recorder.failure is not None
    assert check(History(recorder.lines), "register", promised=["durability"]).result == "valid"


def test_client_exception_is_propagated() -> None:
    target = MemoryTarget()
    target.versions = None  # type: ignore[assignment]
    with pytest.raises(AttributeError):
        run_and_check(target, "register")


@pytest.mark.parametrize(
    ("workload", "faults"), [("siblings", ()), ("register", (FaultKind.PARTITION,))]
)
def test_unsupported_workload_or_fault_is_rejected(
    workload: str, faults: tuple[FaultKind, ...]
) -> None:
    with pytest.raises(InvalidRequestError):
        run_and_check(MemoryTarget(), workload, faults=faults)


def test_seed_determines_the_fault_schedule() -> None:
    kinds = tuple(FaultKind)
    assert generate_schedule(1, kinds, NODES, 60) == generate_schedule(1, kinds, NODES, 60)
    assert generate_schedule(1, kinds, NODES, 60) != generate_schedule(2, kinds, NODES, 60)


@pytest.mark.parametrize("seed", range(20))
def test_schedule_includes_every_fault_kind_within_the_run(seed: int) -> None:
    schedule = generate_schedule(seed, tuple(FaultKind), NODES, 40)
    assert {fault.kind for fault in schedule} == set(FaultKind)
    for fault in schedule:
        assert 0 < fault.begins_s < fault.ends_s <= 36
        assert bool(fault.nodes) == (fault.kind is not FaultKind.TOPOLOGY)
        assert set(fault.nodes) <= set(NODES)


class SlowHealingTarget(MemoryTarget):
    """A target whose faults take longer to heal than the interval between faults."""

    nodes = NODES
    fault_kinds = frozenset(FaultKind)

    def __init__(self) -> None:
        super().__init__()
        self.active_faults = self.peak_faults = 0

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        self.active_faults += 1
        self.peak_faults = max(self.peak_faults, self.active_faults)
        yield 0
        time.sleep(0.1)
        self.active_faults -= 1
        yield 1


@pytest.mark.slow
def test_faults_do_not_accumulate_when_healing_is_slow() -> None:
    target = SlowHealingTarget()
    planned = [
        PlannedFault(number, FaultKind.KILL, number * 0.05, number * 0.05 + 0.01, ("n1",))
        for number in range(20)
    ]
    nemesis = Nemesis(target, planned, HistoryRecorder(), threading.Event())
    nemesis.run()
    assert target.active_faults == 0
    assert target.peak_faults <= 3
    assert 1 < nemesis.hits < len(planned)


@pytest.mark.slow
def test_workload_continues_until_every_fault_kind_was_injected() -> None:
    faults = (FaultKind.KILL, FaultKind.PARTITION, FaultKind.CLOCK)
    history, verdict = run_and_check(SlowHealingTarget(), "register", seconds=0.01, faults=faults)
    assert {fault.kind for fault in history.faults if fault.hits} == {*faults}
    assert verdict.result is Result.VALID, verdict.why


def test_a_fault_that_cannot_be_injected_is_recorded_and_the_schedule_continues() -> None:
    def refuse() -> FaultLifecycle:
        raise UnavailableError("no such process")
        yield 0

    target, recorder = MemoryTarget(), HistoryRecorder()
    schedule = generate_schedule(1, [FaultKind.KILL, FaultKind.PAUSE], NODES, seconds=0.001)
    target.fault_lifecycle = Mock(side_effect=[refuse(), target.fault_lifecycle(schedule[1])])
    Nemesis(target, schedule, recorder, threading.Event()).run()
    ends = [line for line in recorder.lines if line.value["phase"] == "end"]
    assert [(line.value["hits"], line.error) for line in ends] == [
        (0, "no such process"),
        (1, None),
    ]


def test_the_progress_gives_no_hits_for_a_fault_that_is_still_active() -> None:
    progress = TrialProgress("running", 5, 100, ["partition n1|n2"], hits=0)
    assert progress.describe_faults() == "injecting: partition n1|n2"
    assert progress._replace(hits=7).describe_faults().endswith("; hits of ended faults: 7")
