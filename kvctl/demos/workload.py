"""A workload: a `bench` or `exec` command that runs in the background while other steps run.

A thread owns each workload's process and reads its output, so that a full pipe cannot stall the
workload while the scenario is busy or waits for the user.
"""

import math
import re
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any

import msgspec

from kvctl.bench.control import BenchControl
from kvctl.bench.interval_table import HEADER, format_interval
from kvctl.bench.progress import Phase, Snapshot
from kvctl.demos.bench_sample import Sample
from kvctl.demos.child_process import STOPPED_CODES, ChildProcess, describe_timeout
from kvctl.demos.command_executor import CommandResult, RecordedCommand, recorded_document
from kvctl.demos.exit_codes import NOT_STARTED, failed_to_start
from kvctl.demos.step_checks import Observation
from kvctl.demos.step_commands import given_options
from kvctl.errors import ExitCode, KvctlError
from kvctl.processes.job import GRACE_S, POLL_INTERVAL_S
from kvctl.processes.polling import poll
from kvctl.text.durations import format_duration

Pause = Callable[[float], None]
"""A function that sleeps, and raises `KeyboardInterrupt` if the user quits."""
_FIRST_POLL_S = 0.005
"""The requests that are in flight on a healthy cluster complete within this time."""


class Workload(ABC):
    """A command in the background. Call `abort` and then `join` when the scenario ends."""

    _abort_grace_s = 0.0
    """The time that an aborted command has to exit before it is interrupted."""

    def __init__(
        self,
        cluster: str,
        arguments: Sequence[str],
        stdin: bytes,
        *,
        environment: Mapping[str, str],
        pass_fds: Sequence[int] = (),
    ) -> None:
        """Start the command, or raise `OSError` or `ValueError`."""
        self.arguments = arguments
        self._command = command = RecordedCommand(cluster, arguments)
        try:
            self._child = ChildProcess(
                command.argv,
                {**command.environment, **environment},
                stdin,
                command.limits,
                pass_fds,
            )
        except BaseException:
            command.close()
            raise
        self._recorded: list[bytes] = []
        self._result: CommandResult | None = None
        self._was_interrupted = False
        self._aborted = threading.Event()
        self._thread = threading.Thread(target=self._supervise, daemon=True)
        self._thread.start()

    def wait_until_ready(self, timeout_s: float | None, pause: Pause) -> str:
        """Wait until the workload is ready and return "", or else return the reason."""
        _wait_until(lambda: self._has_ended() or self._is_ready(), timeout_s, pause)
        if self._is_ready():
            return ""
        if timeout_s and not self._has_ended():
            return self._explain_late_start(f"it was not ready within {format_duration(timeout_s)}")
        result = self.join()
        if failed_to_start(self.arguments, result):
            return NOT_STARTED
        return result.problem or f"it exited with code {result.code} before it was ready"

    def wait(self, timeout_s: float | None, pause: Pause) -> Observation:
        """Wait for the command to exit, and abort it at the timeout."""
        _wait_until(self._has_ended, timeout_s, pause)
        if timeout_s and not self._has_ended():
            return self._give_up(describe_timeout(timeout_s))
        return self._observe(self.join())

    @abstractmethod
    def stop(self, timeout_s: float | None, pause: Pause) -> Observation:
        """End the workload in an orderly way, and then wait as `wait` does."""

    def abort(self) -> None:
        """Begin to stop the command and everything that it has started."""
        self._aborted.set()

    def join(self) -> CommandResult:
        """Wait until no process of the workload is left, and return the command's result."""
        self._thread.join()
        assert self._result is not None
        return self._result

    def cleanup_arguments(self) -> list[str]:
        """Return the command that deletes what the workload may have left, or an empty list."""
        return []

    @abstractmethod
    def _is_ready(self) -> bool:
        """Return True if the next step may begin."""

    @abstractmethod
    def _observe(self, result: CommandResult) -> Observation:
        """Pair the command's result with the document that selectors use."""

    def _explain_late_start(self, problem: str) -> str:
        """Add any known cause to the description of a timeout. This may stop the workload."""
        return problem

    def _stop_child(self) -> None:
        self._child.stop()

    def _has_ended(self) -> bool:
        return not self._thread.is_alive()

    def _give_up(self, problem: str) -> Observation:
        self.abort()
        return self._observe(self.join()._replace(problem=problem))

    def _supervise(self) -> None:
        child = self._child
        with closing(self._command):
            try:
                with suppress(KeyboardInterrupt):  # `wait` reports an abort in this way.
                    child.wait(self._aborted.is_set)
                child.wait_until(child.has_exited, self._abort_grace_s)
                self._was_interrupted = not child.has_exited()
            finally:
                self._stop_child()
            self._recorded = self._command.recorded()
            self._result = self._command.result(child.result(""))


class ProgramWorkload(Workload):
    """The user's program, which is ready once it has started and its output matches a pattern."""

    def __init__(self, cluster: str, arguments: Sequence[str], stdin: bytes, ready: str) -> None:
        self._ready = re.compile(ready, re.MULTILINE)
        self._has_started = False
        self._needs_output = False
        """Whether a step will examine the output of the stopped program."""
        super().__init__(cluster, arguments, stdin, environment={})

    def stop(self, timeout_s: float | None, pause: Pause) -> Observation:
        had_stderr = bool(self._child.stderr)
        self._needs_output = True
        self.abort()
        observation = self.wait(timeout_s, pause)
        if not self._was_interrupted:
            return observation._replace(ended_early="it had already exited")
        is_stopped, cut_off = observation.result.code in STOPPED_CODES, self._child.cut_off
        # A program that handles the signal has started. A pipeline hides whether it did.
        may_not_have_started = is_stopped or self._child.had_pipeline
        # What a program prints to stderr after the signal may only be a traceback.
        if may_not_have_started and not (had_stderr or observation.result.stdout):
            cut_off = "the program was stopped before it had printed anything; set `ready`"
        if self._child.undisturbed_output is not None:
            stdout, stderr = self._child.undisturbed_output
            undisturbed = observation.result._replace(
                stdout=stdout, stderr=stderr.decode("utf-8", "replace")
            )
            observation = observation._replace(undisturbed=undisturbed)
        return observation._replace(is_stopped=is_stopped, cut_off=cut_off)

    def _explain_late_start(self, problem: str) -> str:
        if not self._ready.pattern:
            return problem
        self._needs_output = True
        self.abort()
        result = self.join()
        advice = "flush the line, as with `print(..., flush=True)` or `python -u`"
        if self._ready.search(result.stdout.decode("utf-8", "replace")):
            return (
                f"{problem}; the line arrived only when the program was stopped, because output "
                f"to a pipe is buffered; {advice}"
            )
        if not result.stdout:
            return f"{problem}; nothing arrived on stdout; if the program buffers it, {advice}"
        return problem

    def _stop_child(self) -> None:
        if self._needs_output and self._was_interrupted:
            self._child.stop_and_drain()
        else:
            self._child.stop()

    def _is_ready(self) -> bool:
        if self._has_ended():
            self._has_started = self.join().is_from_program
        elif not self._has_started:
            self._has_started = self._command.is_replaced(self._child.pid)
        streams = bytes(self._child.stdout), bytes(self._child.stderr)
        return self._has_started and any(
            self._ready.search(stream.decode("utf-8", "replace")) for stream in streams
        )

    def _observe(self, result: CommandResult) -> Observation:
        return Observation(self.arguments, result, result.document(self.arguments))


class BenchWorkload(Workload):
    """`kvctl bench`, which is ready once it has begun to measure."""

    _abort_grace_s = GRACE_S
    ENDED = "its measurement had already ended; give `bench` a longer --time"

    def __init__(self, cluster: str, arguments: Sequence[str]) -> None:
        self._control = control = BenchControl()
        try:
            super().__init__(
                cluster, arguments, b"", environment=control.environment, pass_fds=control.pass_fds
            )
        except BaseException:
            control.close()
            raise
        self._has_measured = False
        self._sample_start, self._start_event = Snapshot(), "the measurement began"
        self._sample_problem = ""
        """Why the start of the next sample is unknown, or else ""."""

    def wait_until_ready(self, timeout_s: float | None, pause: Pause) -> str:
        try:
            return super().wait_until_ready(timeout_s, pause)
        except KvctlError as error:
            return error.message

    def begin_sample(self, event: str) -> None:
        """Exclude the requests that have completed before `event` from the next sample."""
        try:
            self._sample_start, self._start_event = self._control.snapshot(), event
        except KvctlError as error:
            self._sample_problem = error.message

    def sample(
        self,
        must_wait: Callable[[Observation], bool],
        timeout_s: float,
        pause: Pause,
        *,
        with_header: bool,
    ) -> Observation:
        """Return the metrics since the previous sample, or since the measurement began.

        The sample is extended for as long as `must_wait` is true of it, up to the timeout.
        """
        if self._sample_problem:
            return self._give_up(self._sample_problem)
        try:
            end = self._control.snapshot()
            if end.phase is not Phase.MEASURING:
                return self._give_up(self.ENDED)
            sample = Sample(self._sample_start, end, end.elapsed_s, self._start_event)
            for _ in poll(timeout_s, every_s=POLL_INTERVAL_S, first_s=_FIRST_POLL_S, sleep=pause):
                sample = sample._replace(end=self._control.snapshot())
                observation = self._observe_sample(sample, with_header)
                if sample.end.phase is Phase.ENDED or not must_wait(observation):
                    break
        except KvctlError as error:
            return self._give_up(error.message)
        self._sample_start, self._start_event = sample.end, "the previous sample"
        return observation

    def _observe_sample(self, sample: Sample, with_header: bool) -> Observation:
        interval = sample.interval
        row = format_interval(interval)
        table = f"{HEADER}\n{row}" if with_header else row
        result = CommandResult(ExitCode.DONE, table.encode(), "")
        return Observation(self.arguments, result, msgspec.to_builtins(interval), sample=sample)

    def summary(self) -> Any:
        """Return the JSON summary of a benchmark that has exited, or None if it printed none."""
        return recorded_document(self._recorded, self.arguments)

    def stop(self, timeout_s: float | None, pause: Pause) -> Observation:
        try:
            was_measuring = self._control.stop()
        except KvctlError as error:
            return self._give_up(error.message)
        observation = self.wait(timeout_s, pause)
        return observation if was_measuring else observation._replace(ended_early=self.ENDED)

    def abort(self) -> None:
        if not self._aborted.is_set():
            self._control.close()  # The benchmark skips its verification, and deletes its keys.
        super().abort()

    def cleanup_arguments(self) -> list[str]:
        run_id = self._control.run_id
        if run_id is None or "keep" in given_options(self.arguments) or self._has_deleted_keys():
            return []
        return ["bench", "--cleanup", "--run-id", f"{run_id:x}", *self.arguments[1:]]

    def _has_deleted_keys(self) -> bool:
        """Return True if the benchmark has reached its cleanup, and reported no error in it."""
        has_finished = self.join().code in (ExitCode.DONE, ExitCode.NO, ExitCode.UNDECIDED)
        summary = self.summary()
        return has_finished and summary is not None and not summary.get("cleanup_error")

    def _is_ready(self) -> bool:
        # A short run can end between two polls.
        self._has_measured |= self._control.is_measuring() or bool(self._recorded)
        return self._has_measured

    def _observe(self, result: CommandResult) -> Observation:
        return Observation(self.arguments, result, self.summary())


def start_workload(cluster: str, arguments: Sequence[str], stdin: bytes, ready: str) -> Workload:
    """Start `bench` or `exec` in the background, or raise `OSError` or `ValueError`."""
    if arguments[0] == "bench":
        return BenchWorkload(cluster, arguments)
    return ProgramWorkload(cluster, arguments, stdin, ready)


def _wait_until(condition: Callable[[], bool], timeout_s: float | None, pause: Pause) -> None:
    for _ in poll(timeout_s or math.inf, every_s=POLL_INTERVAL_S, sleep=pause):
        if condition():
            return
