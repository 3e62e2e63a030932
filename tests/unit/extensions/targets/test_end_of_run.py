"""Tests that a check compares the target's replicas and deletes its keys after the workload."""

import signal
import threading
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial
from itertools import chain, repeat
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.errors import Terminated
from kvctl.extensions.check import Guarantee, Result
from kvctl.extensions.check.verdict import Verdict
from kvctl.extensions.check_runner import run_phases, runner
from kvctl.extensions.check_runner.key_cleanup import DELETE_ATTEMPTS, GROUP_KEYS, KeyCleanup
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.targets.fault_schedule import FaultKind
from kvctl.extensions.targets.native import KvctlStore
from kvctl_node.errors import UnavailableError
from tests.support.checked_runs import run_check
from tests.unit.extensions.check_runner.memory_target import MemoryStore, MemoryTarget

Check = Callable[..., Verdict]


@pytest.fixture
def target() -> MemoryTarget:
    target = MemoryTarget()
    target.guarantees = frozenset({Guarantee.DURABILITY, Guarantee.CONVERGENCE})
    return target


@pytest.fixture
def check(target: MemoryTarget, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Check:
    """Return a function that runs a short check on `target` as if it were an external store."""
    monkeypatch.setattr(run_phases, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(runner, "open_target", lambda url, asked: target)
    plan = Plan(
        workload="set",
        seed=1,
        seconds=600,
        clients=2,
        rate_hz=2000,
        target="redis://memory.invalid:1",
    )
    return lambda **options: (
        run_check(
            plan, out=tmp_path / "run", should_stop_load=lambda: target.writes > 20, **options
        ).verdict
    )


def live_keys(target: MemoryTarget) -> list[str]:
    return [key for key, versions in target.versions.items() if any(versions.values())]


def test_divergent_replicas_violate_convergence_although_the_final_reads_agree(
    target: MemoryTarget, check: Check
) -> None:
    def first_key(keys: Sequence[str], timeout_s: float) -> Sequence[str]:
        return keys[:1]

    target.divergent_keys = first_key
    verdict = check()
    assert [violation.guarantee for violation in verdict.violations] == [Guarantee.CONVERGENCE]
    assert "the replicas of check-" in verdict.why


def test_convergence_is_inconclusive_if_the_replicas_cannot_be_compared(
    target: MemoryTarget, check: Check
) -> None:
    target.divergent_keys = Mock(side_effect=UnavailableError("no trace"))
    verdict = check()
    assert verdict.result is Result.UNKNOWN
    assert "the replicas were not compared: no trace" in verdict.why


def test_keys_are_deleted_even_if_the_run_is_interrupted(
    target: MemoryTarget, check: Check
) -> None:
    target.wait_for_convergence = Mock(side_effect=KeyboardInterrupt)
    with pytest.raises(KeyboardInterrupt):
        check()
    assert target.versions
    assert not live_keys(target)


def test_a_hinted_write_does_not_outlive_the_cleanup_of_an_aborted_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    target, hints = MemoryTarget(keeps_siblings=True), [b"written on the minority side"]

    def deliver_hints(timeout_s: float = 0.0) -> None:
        versions = next(iter(target.versions.values()))
        while hints:
            versions[0] = hints.pop()

    def terminate_after_some_writes() -> bool:
        if target.writes > 20:
            raise Terminated(signal.SIGTERM)
        return False

    target.wait_for_convergence = deliver_hints
    monkeypatch.setattr(run_phases, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(runner, "open_target", lambda url, asked: target)
    plan = Plan(
        workload="set",
        seed=1,
        seconds=600,
        rate_hz=2000,
        faults=(FaultKind.KILL,),
        target="redis://memory.invalid:1",
    )
    with pytest.raises(Terminated):
        run_check(plan, should_stop_load=terminate_after_some_writes)
    deliver_hints()
    assert not live_keys(target)


def test_a_signal_during_the_cleanup_does_not_leave_nodes_or_keys(
    target: MemoryTarget, check: Check
) -> None:
    target.undo_topology_changes = Mock(side_effect=[Terminated(signal.SIGTERM), None])
    with pytest.raises(Terminated):
        check()
    assert target.undo_topology_changes.call_count == 2
    assert not live_keys(target)


def test_a_signal_during_healing_does_not_end_the_wait_for_the_nemesis(
    check: Check, monkeypatch: pytest.MonkeyPatch
) -> None:
    wait = Mock(side_effect=[Terminated(signal.SIGTERM), None])
    monkeypatch.setattr(run_phases, "wait", wait)
    with pytest.raises(Terminated):
        check()
    assert wait.call_count == 2


def test_keys_that_cannot_be_deleted_are_reported_without_changing_the_verdict(
    target: MemoryTarget, check: Check
) -> None:
    refusals = repeat(UnavailableError("connection refused"))
    target.open_auxiliary_store = Mock(side_effect=chain([target.open_store()], refusals))
    warnings: list[str] = []
    assert check(on_warning=warnings.append).result is Result.VALID
    [warning] = warnings
    assert repr(live_keys(target)[0][: len("check-000000-")]) in warning
    assert warning.endswith("connection refused")


def test_rejected_deletes_are_reported(target: MemoryTarget, check: Check) -> None:
    class ReadOnlyStore(MemoryStore):
        def write(self, key: str, value: bytes | None, **_: object) -> None:
            raise UnavailableError("permission denied")

    target.open_auxiliary_store = lambda: ReadOnlyStore(target)
    warnings: list[str] = []
    check(on_warning=warnings.append)
    assert live_keys(target)
    assert [warning.endswith("permission denied") for warning in warnings] == [True]


@pytest.mark.parametrize("rejections", [1, DELETE_ATTEMPTS])
@pytest.mark.parametrize("engine", ["builtin", "external"])
def test_a_rejected_delete_is_repeated_and_then_reported(engine: str, rejections: int) -> None:
    keys = ["k1", "k2", "k3"]
    stored, errors = set(keys), [UnavailableError("no quorum")] * rejections

    def delete(key: str, *_: object) -> None:
        if key == "k2" and errors:
            raise errors.pop()
        stored.discard(key)

    if engine == "builtin":
        batch = Mock(delete=lambda key: Mock(result=partial(delete, key)))
        store = Mock(_client=Mock(batch=lambda **_: nullcontext(batch)))
        store.delete_keys = partial(KvctlStore.delete_keys, store)
    else:
        store = MemoryStore(MemoryTarget())
        store.write = lambda key, *_, **__: delete(key)
    cleanup = KeyCleanup(Mock(open_auxiliary_store=lambda: store), keys, "k")
    cleanup.run()
    if rejections < DELETE_ATTEMPTS:
        assert (stored, cleanup.describe_remaining()) == (set(), "")
    else:
        assert "k2" in stored
        assert cleanup.describe_remaining().endswith("no quorum")


def test_keys_are_deleted_concurrently(target: MemoryTarget) -> None:
    in_flight = threading.Barrier(3, timeout=60)

    class DistantStore(MemoryStore):
        def write(self, key: str, value: bytes | None) -> None:
            in_flight.wait()
            super().write(key, value)

    target.versions = {f"k{number}": {0: b"v"} for number in range(3 * GROUP_KEYS)}
    target.open_auxiliary_store = lambda: DistantStore(target)
    cleanup = KeyCleanup(target, live_keys(target), "k")
    cleanup.run()
    assert (live_keys(target), cleanup.describe_remaining()) == ([], "")


def test_the_cleanup_gives_up_early_on_a_store_that_is_down(target: MemoryTarget) -> None:
    target.is_down = True
    cleanup = KeyCleanup(target, [f"k{number}" for number in range(2000)], "k")
    cleanup.run()
    assert target.writes < 50
    assert "2,000 test keys" in cleanup.describe_remaining()
