"""The phases of a run: the workload with faults, convergence, and the final reads.

    clients   ├ workload ─────────────────────────┤
    sentinels ├ writes that are not overwritten ──┤
    nemesis   ├ … fault … fault … ────────────────┤ all healed
    target                                          ├ converges ┤
    final reads of every key from every node                     ├──┤

A write that the final reads miss is lost, and final reads that disagree reveal divergent replicas.
If reads trigger read repair on the target, its replicas are compared before the final reads
instead.
"""

import random
import secrets
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing, suppress
from functools import partial
from itertools import count, product
from typing import Any, NamedTuple

from kvctl.cluster.processes.foreground import finish_cleanup
from kvctl.errors import NodeStartError, WaitTimeoutError
from kvctl.extensions.check.checkers.reads import SETTLE
from kvctl.extensions.check.history.operation import NEMESIS
from kvctl.extensions.check.history.recorder import HistoryRecorder
from kvctl.extensions.check_runner.key_cleanup import KeyCleanup
from kvctl.extensions.check_runner.nemesis import Nemesis
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.check_runner.sentinels import SentinelWriter, sentinel_rate_hz
from kvctl.extensions.check_runner.workloads import (
    WORKLOADS,
    ClientSession,
    Workload,
    WorkloadStep,
    only_value,
)
from kvctl.extensions.targets.base import ChangedError, Store
from kvctl.extensions.targets.fault_schedule import generate_schedule
from kvctl.extensions.targets.target import Target
from kvctl.schemas.history import LineType
from kvctl.text.plural import pluralize
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError

POLL_INTERVAL_S = 0.25
OPERATIONS_PER_KEY = 200
"""The operations per key before clients move to new keys, which keeps lists and searches short."""
BACKOFF_S = 0.05
"""The pause after a failed operation, so that fast rejections do not flood the history."""
CLEANUP_WAIT_S = 15.0
"""The longest time that an aborted run waits for convergence before it deletes its keys."""


class TrialProgress(NamedTuple):
    """A snapshot of a run's progress."""

    phase: str
    remaining_s: float
    operations: int
    faults: Sequence[str]
    """A description of each active fault of this run. The target can have others."""
    hits: int
    """The hits of the faults that have ended. A fault reports its own only when it is healed."""

    def describe_faults(self) -> str:
        active = f"injecting: {', '.join(self.faults) or 'nothing'}"
        return f"{active}; hits of ended faults: {self.hits:,}" if self.hits else active


class Trial:
    """One execution of a plan against a target, recorded as a history."""

    def __init__(self, plan: Plan, target: Target, recorder: HistoryRecorder) -> None:
        """Prepare a trial.

        Raise `InvalidRequestError` if the target does not support the workload or one of the
        faults.
        """
        self._workload = select_workload(plan, target)
        self._plan = plan
        self._target = target
        self._recorder = recorder
        self._stop = threading.Event()
        self._has_awaited_convergence = False
        # Use fresh keys, because the same plan may run twice on one cluster.
        self._prefix = f"{target.key_prefix}{secrets.token_hex(3)}-"
        schedule = generate_schedule(plan.seed, plan.faults, target.nodes, plan.seconds)
        self._sentinels = SentinelWriter(plan, self._workload, self._prefix, self._stop)
        self._nemesis = Nemesis(
            target, schedule, recorder, self._stop, self._sentinels.write_before_fault
        )

    def run(
        self,
        on_progress: Callable[[TrialProgress], None],
        should_stop_load: Callable[[], bool] = lambda: False,
    ) -> None:
        """Run all phases, calling `on_progress` a few times per second.

        `should_stop_load` is polled at the same rate. If it returns True, the workload ends early,
        and convergence and the final reads follow as usual.
        """
        futures: list[Future[None]] = []
        with ThreadPoolExecutor(self._plan.clients + 2) as threads:
            try:
                futures += [threads.submit(self._nemesis.run), threads.submit(self._run_sentinels)]
                futures += [
                    threads.submit(self._run_client, number) for number in range(self._plan.clients)
                ]
                for future in futures:
                    future.add_done_callback(self._stop_after_failure)
                self._wait_for_workload(on_progress, should_stop_load, futures[0])
            finally:
                self._stop.set()
                self._sentinels.wake()
                finish_cleanup(lambda: wait(futures))  # The nemesis is healing its faults.
        for future in futures:
            future.result()  # Propagate a thread's exception.
        on_progress(self._progress("converging", self._plan.settle_s))
        is_readable = self._wait_for_convergence()
        self._has_awaited_convergence = True
        if is_readable:
            on_progress(self._progress("final reads", 0.0))
            self._run_final_reads()

    def clean_up(self, on_warning: Callable[[str], None]) -> None:
        """Remove the run's temporary nodes and keys from the target, and warn if any remain."""
        keys = KeyCleanup(self._target, self._keys(), self._prefix)
        try:
            finish_cleanup(partial(self._remove_nodes_and_keys, keys, on_warning))
        finally:
            if warning := keys.describe_remaining():
                on_warning(warning)

    def _remove_nodes_and_keys(self, keys: KeyCleanup, on_warning: Callable[[str], None]) -> None:
        try:
            self._target.undo_topology_changes(self._plan.settle_s)
        except StoreError as error:
            on_warning(f"could not decommission the check's temporary nodes: {error.message}")
        if self._plan.faults and self._target.keeps_siblings and not self._has_awaited_convergence:
            # A write that a fault confined to one node would survive the delete as a sibling.
            with suppress(StoreError):
                self._target.wait_for_keys(self._keys(), min(CLEANUP_WAIT_S, self._plan.settle_s))
        keys.run()

    def _keys(self) -> list[str]:
        """Return every key that a client has used."""
        return list(
            dict.fromkeys(line.key for line in self._recorder.lines if line.key is not None)
        )

    def _run_client(self, client_id: int) -> None:
        """Run one client, numbered from 0, until the stop event is set."""
        plan = self._plan
        rng = random.Random(f"client {client_id} {plan.seed}")
        session = ClientSession(client_id)
        keys = plan.clients if plan.own_keys else plan.keys
        interval_s = plan.clients / (plan.rate_hz - sentinel_rate_hz(plan)) if plan.rate_hz else 0.0
        due_s = time.monotonic() + interval_s * rng.random()
        with closing(self._target.open_store()) as store:
            for iteration in count():
                if interval_s:
                    self._stop.wait(max(0.0, due_s - time.monotonic()))
                    due_s = max(due_s + interval_s, time.monotonic() - interval_s)
                if self._stop.is_set():
                    return
                number = client_id if plan.own_keys else rng.randrange(keys)
                rotation = iteration * plan.clients // (keys * OPERATIONS_PER_KEY)
                key = session.next_key or f"{self._prefix}{number}.{rotation}"
                outcome = self._execute(
                    store, session, key, self._workload.choose(rng, session, key)
                )
                if outcome is LineType.INFO:
                    # An indeterminate operation may still take effect, so the client continues as a
                    # new process. A process number modulo `clients + 1` identifies its client, and
                    # the highest remainder is reserved for the sentinels and the final reads.
                    session = ClientSession(session.process + plan.clients + 1)

    def _run_sentinels(self) -> None:
        with closing(self._target.open_auxiliary_store()) as store:
            self._sentinels.run(partial(self._execute, store))

    def _execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
        final: bool = False,
    ) -> LineType:
        """Execute one operation, record its invocation and completion, and return the outcome.

        Pause after a failure, unless the operation only lost a race.
        """
        record, value = partial(self._recorder.record, session.process), step.value
        fields: dict[str, Any] = {"saw": step.saw, "node": node}
        record(LineType.INVOKE, step.f, key, value, final=final, **fields)
        outcome, should_pause = LineType.OK, False
        try:
            fields |= self._workload.execute(store, session, key, step, node=node)
            fields |= {"node": node or store.coordinator, "replicas": store.responders}
        except ChangedError as error:
            outcome, fields["error"] = LineType.FAIL, error.message
            if step.f == "cas" and error.current is not None:
                fields["found"] = (only_value(error.current),)
        except StoreError as error:
            should_pause = True
            outcome = LineType.INFO if isinstance(error, IndeterminateError) else LineType.FAIL
            fields["error"] = error.message
        record(outcome, step.f, key, fields.pop("value", value), **fields)
        if should_pause:
            self._stop.wait(BACKOFF_S)
        return outcome

    def _stop_after_failure(self, done: Future[None]) -> None:
        if done.exception() is not None:
            self._stop.set()

    def _wait_for_workload(
        self,
        on_progress: Callable[[TrialProgress], None],
        should_stop_load: Callable[[], bool],
        nemesis: Future[None],
    ) -> None:
        """Wait until the workload's time is up and the nemesis has finished.

        On a busy host, the nemesis can finish after the time is up.
        """
        deadline_s = time.monotonic() + self._plan.seconds
        while not should_stop_load():
            remaining_s = max(0.0, deadline_s - time.monotonic())
            if not remaining_s and nemesis.done():
                return
            on_progress(self._progress("running", remaining_s))
            if self._stop.wait(min(remaining_s or POLL_INTERVAL_S, POLL_INTERVAL_S)):
                return

    def _progress(self, phase: str, remaining_s: float) -> TrialProgress:
        operations = len(self._recorder.lines) // 2
        return TrialProgress(
            phase, remaining_s, operations, self._nemesis.active, self._nemesis.hits
        )

    def _wait_for_convergence(self) -> bool:
        """Wait for convergence and record the outcome. Return whether final reads can follow."""
        began_s = time.monotonic()
        error, disturbed = None, False
        try:
            self._target.wait_for_keys(self._keys(), self._plan.settle_s)
        except (WaitTimeoutError, NodeStartError) as failure:
            error = failure.message
        except StoreError as failure:
            error, disturbed = failure.message, True
        is_readable = error is None
        if is_readable:
            try:
                error = self._divergence(began_s + self._plan.settle_s - time.monotonic())
            except StoreError as failure:
                error, disturbed = f"the replicas were not compared: {failure.message}", True
        value = {"settled": error is None, "seconds": round(time.monotonic() - began_s, 3)}
        if disturbed:
            value["disturbed"] = True
        self._recorder.record(NEMESIS, LineType.INFO, SETTLE, None, value, error=error)
        return is_readable

    def _divergence(self, timeout_s: float) -> str | None:
        """Describe the keys whose replicas differ, or return None if there are none."""
        compared = self._keys()
        if not self._target.repairs_idle_keys:
            compared = [key for key in compared if not key.startswith(self._sentinels.key_prefix)]
        keys = self._target.divergent_keys(compared, timeout_s)
        if not keys:
            return None
        others = f" and {pluralize(len(keys) - 1, 'other key')}" if len(keys) > 1 else ""
        return f"the replicas of {keys[0]}{others} differ"

    def _run_final_reads(self) -> None:
        """Read every used key from each of the target's `readers`."""
        reader, read = ClientSession(self._plan.clients), WorkloadStep("read")
        with closing(self._target.open_store()) as store:
            for key, node in product(self._keys(), self._target.readers):
                self._execute(store, reader, key, read, node=node, final=True)


def select_workload(plan: Plan, target: Target) -> Workload:
    """Return the plan's workload. Raise `InvalidRequestError` if `target` cannot run the plan."""
    workload = WORKLOADS[plan.workload]
    workload.check_target(target)
    unsupported = [kind for kind in plan.faults if kind not in target.fault_kinds]
    if unsupported:
        supported = ", ".join(sorted(target.fault_kinds)) or "none"
        raise InvalidRequestError(
            f"this target does not support {unsupported[0]} faults",
            hint=f"choose from: {supported}",
        )
    return workload
