"""Tests that a check finds defects although its clients overwrite every key that they use."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from unittest.mock import Mock

import pytest

from kvctl.extensions.check import Guarantee, History, Result, Verdict
from kvctl.extensions.check.history.recorder import HistoryRecorder
from kvctl.extensions.check_runner import run_phases, runner, sentinels
from kvctl.extensions.check_runner.nemesis import Nemesis
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.check_runner.run_phases import Trial
from kvctl.extensions.check_runner.sentinels import SentinelWriter
from kvctl.extensions.check_runner.workloads import WORKLOADS, ClientSession, WorkloadStep
from kvctl.extensions.targets.fault_schedule import FaultKind, PlannedFault
from kvctl.schemas.history import LineType
from tests.support.checked_runs import run_check
from tests.support.waiting import wait_until
from tests.unit.extensions.check_runner.defective_target import Defect, DefectiveTarget
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

CRASH_AT, RESTART_AT, STOP_AT = 12, 16, 60
"""The stages of a scripted run, as numbers of sentinel writes."""
SMALL_KEYS_MAX = 8


def is_sentinel(key: str | None) -> bool:
    return key is not None and "sentinel" in key


@pytest.fixture(autouse=True)
def fast_sentinels(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sentinels, "RATE_MAX_HZ", 2000.0)
    monkeypatch.setattr(run_phases, "POLL_INTERVAL_S", 0.005)
    monkeypatch.setattr(run_phases, "BACKOFF_S", 0.0)


class ScriptedTarget(DefectiveTarget):
    """A store that crashes automatically, as if the user had injected the fault.

    The sentinel writes drive its script and its clock, so the outcome does not depend on timing.
    The clients' keys are held in a correct store, so only the sentinels can reveal the defect.
    """

    def __init__(self, defect: Defect) -> None:
        super().__init__(defect, clock=lambda: self.sentinel_writes * 0.3)
        self.sentinel_writes = 0
        self._correct = DefectiveTarget(Defect.NONE)

    def read(self, key, node):
        if not is_sentinel(key):
            return self._correct.read(key, node)
        if self._is_down:  # A read-modify-write does not get as far as its write.
            self._advance_script()
        return super().read(key, node)

    def write(self, key, value, over):
        if not is_sentinel(key):
            self._correct.write(key, value, over)
            return
        self._advance_script()
        super().write(key, value, over)

    def _advance_script(self) -> None:
        self.sentinel_writes += 1
        if self.sentinel_writes == CRASH_AT:
            self.crash()
        elif self.sentinel_writes == RESTART_AT:
            self.restart()


@pytest.fixture
def check(monkeypatch: pytest.MonkeyPatch) -> Callable[..., runner.CheckedRun]:
    """Return a function that runs the whole harness until its target's script has ended."""

    def run(target: ScriptedTarget, workload: str, stop_at: int = STOP_AT) -> runner.CheckedRun:
        monkeypatch.setattr(runner, "open_target", lambda url, options: target)
        plan = Plan(
            workload=workload,
            seed=1,
            seconds=1e6,
            clients=1,
            rate_hz=8000,
            target="redis://memory.invalid:1",
        )
        return run_check(plan, should_stop_load=lambda: target.sentinel_writes >= stop_at)

    return run


def violated(verdict: Verdict) -> set[Guarantee]:
    return {violation.guarantee for violation in verdict.violations}


DEFECTS = [
    (Defect.TOTAL_LOSS, "register", Guarantee.DURABILITY),
    (Defect.LOST_TAIL, "register", Guarantee.DURABILITY),
    (Defect.RESURRECTION, "recreate", Guarantee.DELETES),
    (Defect.APPLIED_REJECTION, "register", Guarantee.REFUSALS),
    (Defect.STALE_REPLICA, "register", Guarantee.CONVERGENCE),
    (Defect.LOST_TAIL, "counter", Guarantee.DURABILITY),
    (Defect.LOST_TAIL, "append", Guarantee.DURABILITY),
    (Defect.LOST_TAIL, "cas", Guarantee.DURABILITY),
]


@pytest.mark.parametrize(("defect", "workload", "guarantee"), DEFECTS)
def test_a_defect_is_found_without_the_nemesis(check, defect, workload, guarantee) -> None:
    verdict = check(ScriptedTarget(defect), workload).verdict
    assert verdict.result is Result.INVALID
    assert guarantee in violated(verdict)


@pytest.mark.parametrize("workload", ["register", "recreate", "cas", "cart", "counter"])
def test_a_correct_store_is_valid_and_keeps_no_sentinels(check, monkeypatch, workload) -> None:
    monkeypatch.setattr(sentinels, "KEYS_MAX", SMALL_KEYS_MAX)
    target = ScriptedTarget(Defect.NONE)
    monkeypatch.setattr(target, "crash", lambda: None)
    run = check(target, workload)
    assert run.verdict.result is Result.VALID, run.verdict.why
    assert sum(map(is_sentinel, run.history.by_key)) == SMALL_KEYS_MAX
    assert not list(target.open_store().keys(""))


@pytest.mark.parametrize("workload", ["register", "counter"])
def test_reusing_keys_does_not_hide_a_loss(check, monkeypatch, workload: str) -> None:
    """The lost writes are neither the first nor pinned, and all other keys are reused."""
    monkeypatch.setattr(sentinels, "KEYS_MAX", 20)
    run = check(ScriptedTarget(Defect.LOST_TAIL), workload)
    assert Guarantee.DURABILITY in violated(run.verdict)
    writes = Counter(op.key for op in run.history.operations if op.f != "read")
    assert max(number for key, number in writes.items() if is_sentinel(key)) > 2


def test_the_write_before_a_fault_is_never_overwritten(monkeypatch) -> None:
    monkeypatch.setattr(sentinels, "KEYS_MAX", SMALL_KEYS_MAX)
    monkeypatch.setattr(sentinels, "FAULT_DELAY_MAX_S", 600.0)
    stop = threading.Event()
    plan = Plan(workload="set", seed=1, seconds=1e6)
    writer = SentinelWriter(plan, WORKLOADS["set"], "", stop)
    written: list[str] = []

    def execute(session: ClientSession, key: str, step: WorkloadStep) -> LineType:
        written.append(key)
        return LineType.OK

    thread = threading.Thread(target=writer.run, args=(execute,))
    thread.start()
    wait_until(lambda: len(written) > 2 * SMALL_KEYS_MAX)
    writer.write_before_fault()
    so_far = len(written)
    wait_until(lambda: len(written) > so_far + 2 * SMALL_KEYS_MAX)
    stop.set()
    writer.wake()
    thread.join()
    assert len(set(written) - set(written[so_far:])) == 2, "the first write, and the one requested"


def test_a_fault_is_preceded_by_a_sentinel_even_at_a_low_rate(monkeypatch) -> None:
    monkeypatch.setattr(sentinels, "FAULT_DELAY_MAX_S", 600.0)
    recorder = HistoryRecorder()
    plan = Plan(workload="register", seed=1, seconds=0.01, rate_hz=1e-6, faults=(FaultKind.KILL,))
    Trial(plan, MemoryTarget(), recorder).run(lambda progress: None)
    invocation, completion, fault = recorder.lines[:3]
    assert is_sentinel(invocation.key)
    assert (completion.type, fault.f) == (LineType.OK, FaultKind.KILL)


@pytest.mark.slow
def test_sentinels_count_toward_the_rate() -> None:
    recorder = HistoryRecorder()
    plan = Plan(workload="recreate", seed=1, seconds=0.3, clients=1, rate_hz=200)
    began_s = time.monotonic()
    Trial(plan, MemoryTarget(), recorder).run(lambda progress: None)
    operations = [op for op in History(recorder.lines).operations if not op.final]
    assert len(operations) <= plan.rate_hz * (time.monotonic() - began_s) + 2


@pytest.mark.parametrize("repairs_idle_keys", [True, False])
def test_sentinel_replicas_are_compared_only_if_the_store_repairs_them(
    check, repairs_idle_keys: bool
) -> None:
    def differing_sentinels(keys: Sequence[str], timeout_s: float) -> Sequence[str]:
        return list(filter(is_sentinel, keys))

    target = ScriptedTarget(Defect.NONE)
    target.repairs_idle_keys = repairs_idle_keys
    target.divergent_keys = differing_sentinels
    verdict = check(target, "register").verdict
    assert violated(verdict) == ({Guarantee.CONVERGENCE} if repairs_idle_keys else set())


def test_every_fault_is_healed_even_if_healing_one_fails() -> None:
    healed = []

    def lifecycle(fault: PlannedFault):
        yield 0
        healed.append(fault.id)
        raise OSError("the server did not start")

    schedule = [PlannedFault(number, FaultKind.KILL, 0.0, 0.05, ("a",)) for number in range(2)]
    stop = Mock(wait=Mock(return_value=False))
    with pytest.raises(OSError, match="did not start"):
        Nemesis(Mock(fault_lifecycle=lifecycle), schedule, HistoryRecorder(), stop).run()
    assert healed == [0, 1]
