"""Complete trials on an in-memory store: every workload, with and without bugs and faults."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from kvctl.check import Guarantee, History, Result, check
from kvctl.check.history.recorder import HistoryRecorder
from kvctl.check.verdict import Verdict
from kvctl.errors import WaitTimeoutError
from kvctl.harness import phases as trial
from kvctl.harness.nemesis import Nemesis
from kvctl.harness.options import Plan
from kvctl.harness.phases import Trial, TrialProgress
from kvctl.harness.runner import ViolationMonitor
from kvctl.harness.workloads import WORKLOADS
from kvctl.stores.fault_schedule import FaultKind, PlannedFault, generate_schedule
from kvctl.stores.target import FaultLifecycle
from kvctl_node.errors import InvalidRequestError, StoreError, UnavailableError
from tests.unit.client.scripted_node import wait_until
from tests.unit.harness.memory_target import MemoryTarget

NODES = ("n1", "n2", "n3", "n4", "n5")
OPERATIONS = 400


@pytest.fixture(autouse=True)
def looks_often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trial, "POLL_INTERVAL_S", 0.01)


def load(
    target: MemoryTarget,
    recorder: HistoryRecorder,
    on_look: Callable[[TrialProgress], None] = lambda _: None,
    **options: Any,
) -> None:
    """Run a trial for `OPERATIONS` operations, or for `seconds` if that option is given."""
    defaults = {"workload": "register", "seconds": 600, "clients": 3, "keys": 2, "rate_hz": 2000.0}
    lines_max = math.inf if "seconds" in options else 2 * OPERATIONS
    plan = Plan(seed=7, **defaults | options)
    Trial(plan, target, recorder).run(on_look, lambda: len(recorder.lines) >= lines_max)


def tried(target: MemoryTarget, workload: str, **options: Any) -> tuple[History, Verdict]:
    recorder = HistoryRecorder()
    load(target, recorder, workload=workload, **options)
    history = History(recorder.lines)
    return history, check(history, WORKLOADS[workload].model, promised=target.guarantees)


@pytest.mark.slow
@pytest.mark.parametrize(("loses_every", "result"), [(0, Result.VALID), (9, Result.INVALID)])
@pytest.mark.parametrize("workload", sorted(WORKLOADS))
def test_every_workload_tells_a_right_store_from_one_that_forgets(
    workload: str, loses_every: int, result: Result
) -> None:
    needs_siblings = WORKLOADS[workload].needs_siblings
    target = MemoryTarget(keeps_siblings=needs_siblings, loses_every=loses_every)
    if needs_siblings:
        target.guarantees -= {Guarantee.LINEARIZABILITY}
    _, verdict = tried(target, workload)
    assert verdict.result is result, verdict.why


@pytest.mark.slow
@pytest.mark.parametrize("workload", ["set", "cart", "counter", "append"])
def test_siblings_are_merged_without_losing_a_part(workload: str) -> None:
    target = MemoryTarget(keeps_siblings=True)
    target.guarantees = frozenset({Guarantee.DURABILITY, Guarantee.REFUSALS})
    _, verdict = tried(target, workload)
    assert verdict.result is Result.VALID, verdict.why


def test_a_run_in_which_no_client_got_its_turn_is_unknown() -> None:
    _, verdict = tried(MemoryTarget(), "register", rate_hz=1e-6, seconds=0.05)
    assert (verdict.result, verdict.why) == (Result.UNKNOWN, "The history contains no operations.")


@pytest.mark.slow
def test_each_client_can_have_a_key_of_its_own() -> None:
    history, _ = tried(MemoryTarget(), "register", own_keys=True)
    users = [
        {item.process for item in operations if not item.final}
        for operations in history.by_key.values()
    ]
    assert all(len(item) == 1 for item in users) and len(set.union(*users)) == 3


def test_unknown_writes_end_their_process_and_count_as_both() -> None:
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

    load(DownUntilClientsFail(), recorder, seconds=0.1, faults=(FaultKind.KILL,))
    history = History(recorder.lines)
    verdict = check(history, "register", promised=["durability", "refusals", "linearizability"])
    assert verdict.result is Result.VALID, verdict.why
    assert [fault.hits for fault in history.faults] == [1]


@pytest.mark.slow
def test_the_watch_counts_violations_while_the_run_goes_on() -> None:
    target = MemoryTarget(loses_every=5)
    recorder = HistoryRecorder()
    monitor = ViolationMonitor(recorder, "register", target.guarantees)
    counts: list[int] = []
    phases: list[str] = []

    def on_progress(progress: TrialProgress) -> None:
        phases.append(progress.phase)
        counts.append(monitor.poll())

    load(target, recorder, on_progress)
    assert phases[0] == "running"
    assert phases[-2:] == ["converging", "final reads"]
    assert counts == sorted(counts)
    assert counts[-1] > 0


@pytest.mark.slow
def test_a_load_that_ends_early_is_followed_by_the_last_reads_and_a_missing_fault_is_told() -> None:
    recorder = HistoryRecorder()
    load(MemoryTarget(), recorder, faults=(FaultKind.KILL,))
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
def test_a_store_that_somebody_else_ended_proves_nothing_about_its_replicas(
    failure: StoreError, result: Result, why: str
) -> None:
    target = MemoryTarget()
    target.wait_for_convergence = Mock(side_effect=failure)  # type: ignore[method-assign]
    _, verdict = tried(target, "register")
    assert verdict.result is result
    assert verdict.why.endswith(why)


@pytest.mark.slow
def test_a_full_disk_ends_the_file_and_not_the_run() -> None:
    recorder = HistoryRecorder(Path("/dev/full"))
    load(MemoryTarget(), recorder)
    recorder.close()
    assert recorder.failure is not None
    assert check(History(recorder.lines), "register", promised=["durability"]).result == "valid"


def test_what_goes_wrong_in_a_client_is_raised() -> None:
    target = MemoryTarget()
    target.versions = None  # type: ignore[assignment]
    with pytest.raises(AttributeError):
        tried(target, "register")


@pytest.mark.parametrize(
    ("workload", "faults"), [("siblings", ()), ("register", (FaultKind.PARTITION,))]
)
def test_what_a_target_cannot_do_is_refused(workload: str, faults: tuple[FaultKind, ...]) -> None:
    with pytest.raises(InvalidRequestError):
        tried(MemoryTarget(), workload, faults=faults)


def test_a_seed_fixes_the_faults() -> None:
    kinds = tuple(FaultKind)
    assert generate_schedule(1, kinds, NODES, 60) == generate_schedule(1, kinds, NODES, 60)
    assert generate_schedule(1, kinds, NODES, 60) != generate_schedule(2, kinds, NODES, 60)


@pytest.mark.parametrize("seed", range(20))
def test_every_kind_of_fault_gets_its_turn_within_the_run(seed: int) -> None:
    schedule = generate_schedule(seed, tuple(FaultKind), NODES, 40)
    assert {fault.kind for fault in schedule} == set(FaultKind)
    for fault in schedule:
        assert 0 < fault.begins_s < fault.ends_s <= 36
        assert bool(fault.nodes) == (fault.kind is not FaultKind.TOPOLOGY)
        assert set(fault.nodes) <= set(NODES)


class SlowToMend(MemoryTarget):
    """A target whose faults take longer to heal than the interval between faults."""

    nodes = NODES
    fault_kinds = frozenset(FaultKind)

    def __init__(self) -> None:
        super().__init__()
        self.broken = self.most_broken = 0

    def fault_lifecycle(self, fault: PlannedFault) -> FaultLifecycle:
        self.broken += 1
        self.most_broken = max(self.most_broken, self.broken)
        yield 0
        time.sleep(0.1)
        self.broken -= 1
        yield 1


@pytest.mark.slow
def test_faults_do_not_pile_up_when_mending_takes_long() -> None:
    target = SlowToMend()
    planned = [
        PlannedFault(number, FaultKind.KILL, number * 0.05, number * 0.05 + 0.01, ("n1",))
        for number in range(20)
    ]
    nemesis = Nemesis(target, planned, HistoryRecorder(), threading.Event())
    nemesis.run()
    assert target.broken == 0
    assert target.most_broken <= 3
    assert 1 < nemesis.hits < len(planned)


@pytest.mark.slow
def test_the_load_goes_on_until_every_kind_of_fault_had_its_turn() -> None:
    faults = (FaultKind.KILL, FaultKind.PARTITION, FaultKind.CLOCK)
    history, verdict = tried(SlowToMend(), "register", seconds=0.01, faults=faults)
    assert {fault.kind for fault in history.faults if fault.hits} == {*faults}
    assert verdict.result is Result.VALID, verdict.why
