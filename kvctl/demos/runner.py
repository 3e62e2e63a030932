"""The scenario runner, which executes steps in order and reaches a verdict.

    every check passed and every requirement was met          holds
    a check failed                                            no         (stops the run)
    a requirement was not met, a command could not run,
    a timeout was reached, or a selected value was missing    undecided  (stops the run)

`undecided` is a separate verdict because some runs prove nothing, such as one in which a partition
dropped no messages or a read found no value. A step with `within` retries its command until all of
its checks pass, and fails when that time is up.
"""

import math
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from itertools import takewhile

from msgspec.structs import replace

from kvctl.demos.bench_checks import data_warnings
from kvctl.demos.child_process import describe_timeout
from kvctl.demos.command_executor import (
    CommandResult,
    Execute,
    describe_spawn_error,
    recorded_document,
)
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.exit_codes import NOT_STARTED, failed_to_start, implicit_assertion, path_advice
from kvctl.demos.scenario import DIRECTORY, Scenario
from kvctl.demos.step import Step
from kvctl.demos.step_checks import Attempt, Observation, check_step
from kvctl.demos.step_commands import injects_fault, is_endless, runs_program
from kvctl.demos.transcript import (
    Transcript,
    bench_transcript,
    build_transcript,
    format_brief,
    input_note,
)
from kvctl.demos.variables import Variables
from kvctl.demos.workload import BenchWorkload, Workload, start_workload
from kvctl.engine.faults import UNKNOWN_FAULT
from kvctl.errors import ExitCode
from kvctl.processes.polling import poll
from kvctl.processes.signal_deferral import defer_signals
from kvctl.schemas.demos import CheckResult, CleanupFailure, Result, Verdict
from kvctl.terminal.output import recording
from kvctl.text.command_hints import CLUSTERLESS_COMMANDS
from kvctl.text.durations import format_duration
from kvctl_node.advice import cluster_arguments
from kvctl_node.shell_quoting import shell_join, shell_quote

RETRY_DELAY_S = 0.1
SIMULATED_RETRY_DELAY_S = 0.5
RECOVERY_TIMEOUT_S = 10.0
"""How long cleanup waits for a quorum to return, to delete the keys of a workload."""
FALLBACK_TIMEOUT_S = 60.0
"""The default timeout of a command that might otherwise block the run forever."""
_UNDO_COMMANDS = (
    ("start",),
    ("resume",),
    ("hints", "release"),
    ("config", "set"),
    ("autoscale", "off"),
    ("exec",),  # A program may undo anything.
)
_FAULT_ID = re.compile(r"f[0-9]+")
_CHECK_LABELS = {Verdict.HOLDS: "passed", Verdict.NO: "failed", Verdict.UNDECIDED: "inconclusive"}


class ScenarioReporter:
    """A receiver of a scenario's progress events. This base class ignores them all."""

    def on_step(self, number: int, total: int, narration: str) -> None:
        """Report the start of a step. An implementation may block to wait for the user."""

    def on_view(self, view: str, node: str) -> None:
        """Report the dashboard view that a step names, and the node to select in it, or ""."""

    def on_pace(self, *, slow_motion: bool) -> None:
        """Report whether the step that has just begun asks for slow motion."""

    def on_command(self, line: str, waits_s: float) -> None:
        """Report a command that is about to run and may be retried for up to `waits_s` seconds."""

    def on_action(self, description: str) -> None:
        """Report an action that is not a command, such as sleeping or stopping a workload."""

    def on_output(self, lines: Sequence[str]) -> None:
        """Show lines that the command printed on its last attempt."""

    def on_notes(self, notes: Sequence[str]) -> None:
        """Show commentary on the command, marked so that it cannot be mistaken for output."""

    def on_result(self, result: CheckResult) -> None:
        """Report the result of a check."""


class ScenarioRunner:
    """A single-use executor of one scenario."""

    def __init__(
        self,
        scenario: Scenario,
        execute: Execute,
        reporter: ScenarioReporter,
        *,
        keys: dict[str, str],
        cluster: str = "",
        clock: Callable[[], float] = time.monotonic,
        pause: Callable[[float], None] = time.sleep,
        simulated: bool = False,
        by_engine: Mapping[str, Execute] | None = None,
    ) -> None:
        """Create a runner.

        `keys` maps the scenario's key variables to actual keys. `clock` returns monotonic seconds,
        and `pause` sleeps. Set `simulated` if the lab executes the commands.
        `by_engine` executes the steps that name an engine, and workloads run on `cluster`.
        """
        self._scenario = scenario
        self._execute = execute
        self._cluster = cluster
        self._by_engine = by_engine or {}
        self._reporter = reporter
        self._variables = Variables({DIRECTORY: scenario.directory} | keys)
        self._clock = clock
        self._pause = pause
        self._simulated = simulated
        self._results: list[CheckResult] = []
        self._done: set[tuple[str, bytes]] = set()
        """The command line and standard input of each step that passed."""
        self._workloads: list[tuple[str, Workload]] = []
        """Every workload that has been started, with its name."""
        self._unfinished: dict[str, Workload] = {}
        """The workloads that no step has stopped or waited for, by name."""

    def run(self) -> Result:
        """Execute steps until one fails, and return the result.

        `KeyboardInterrupt` propagates. No workload is left running in either case.
        """
        began_s = self._clock()
        steps_run = 0
        try:
            for steps_run, step in enumerate(self._scenario.steps, start=1):
                if not self._run_step(steps_run, step):
                    break
        finally:
            self._abort_workloads()
        self._report_unfinished_workloads()
        verdict, reason = self._verdict()
        return Result(
            scenario=self._scenario.name,
            verdict=verdict,
            reason=reason,
            steps=steps_run,
            checks=self._results,
            seconds=round(self._clock() - began_s, 3),
        )

    def conclusion(self) -> str:
        """Return the conclusion with its variables expanded, or "" unless every check passed."""
        holds = self._verdict()[0] is Verdict.HOLDS
        return self._variables.expand(self._scenario.conclusion) if holds else ""

    def clean_up(self) -> list[CleanupFailure]:
        """Run the `[[finally]]` steps, delete the keys of workloads, and return the failures.

        All steps run before any is reported, so neither a signal nor a closed terminal stops them.
        A program therefore always has a timeout.
        """
        executed = []
        with defer_signals():
            for step, arguments, stdin in self._cleanup_steps():
                timeout_s = step.timeout_s
                if timeout_s is None and runs_program(arguments):
                    timeout_s = FALLBACK_TIMEOUT_S
                result = self._run_command(self._execute, arguments, stdin, timeout_s)
                executed.append((step, arguments, stdin, result))
            for _, workload in self._workloads:
                if arguments := workload.cleanup_arguments():
                    executed.append((Step(), arguments, b"", self._delete_keys(arguments)))
        failures = []
        for step, arguments, stdin, result in executed:
            self._reporter.on_command(shell_join("kvctl", *arguments), 0.0)
            if stdin:
                self._reporter.on_notes([input_note(stdin)])
            if _has_nothing_to_heal(arguments, result):
                self._reporter.on_notes(["that fault has already ended"])
                continue
            self._show(result, arguments, None)
            if problem := _cleanup_problem(step, arguments, result):
                failures.append(CleanupFailure(self._shell_command(arguments), problem))
        return failures

    def _shell_command(self, arguments: Sequence[str]) -> str:
        """Return the command that repeats a step on the same cluster from any shell."""
        cluster = "" if arguments[0] in CLUSTERLESS_COMMANDS else self._cluster
        return shell_join("kvctl", *cluster_arguments(cluster), *arguments)

    def _delete_keys(self, arguments: Sequence[str]) -> CommandResult:
        """Run a workload's cleanup command, retrying while the nodes recover from a fault."""
        for _ in poll(RECOVERY_TIMEOUT_S, every_s=RETRY_DELAY_S):
            result = self._execute(arguments, b"", FALLBACK_TIMEOUT_S)
            if result.code not in (ExitCode.UNAVAILABLE, ExitCode.INDETERMINATE):
                break
        return result

    def _cleanup_steps(self) -> Iterator[tuple[Step, list[str], bytes]]:
        """Yield each `[[finally]]` step that is still needed, with its arguments and input.

        A step that uses an unset variable has nothing to undo. A command that has already passed
        with the same input runs again only if it undoes a change that may have been made since.
        """
        for step in self._scenario.finally_:
            if not step.run:
                continue
            try:
                arguments = [self._variables.expand(word) for word in step.arguments]
                stdin = self._render_input(step)
            except KeyError:
                continue
            has_passed = (shell_join("kvctl", *arguments), stdin) in self._done
            if not has_passed or _is_undo(arguments):
                yield step, arguments, stdin

    def _render_input(self, step: Step) -> bytes:
        return b"" if step.input is None else step.input.render(self._variables)

    def _run_step(self, number: int, step: Step) -> bool:
        """Run a step, and return True if it passed."""
        total = len(self._scenario.steps)
        self._reporter.on_step(number, total, self._variables.expand(step.say))
        self._reporter.on_pace(slow_motion=step.slow_motion)
        if step.dashboard:
            view, node = parse_view(step.dashboard)
            self._reporter.on_view(view, self._variables.expand(node))
        if step.sleep or step.workload:
            self._reporter.on_action(_describe_action(step))
        if step.since == "step":
            self._begin_sample(step.sample, "this step began")
        if step.sleep:
            self._pause(step.sleep_s)
        if step.sample:
            return self._check_sample(number, step)
        if step.workload:
            return self._finish_workload(number, step)
        if not step.run:
            return True
        arguments = [self._variables.expand(word) for word in step.arguments]
        self._reporter.on_command(self._typed_line(step), step.within_s)
        stdin = self._render_input(step)
        if stdin:
            self._reporter.on_notes([input_note(stdin)])
        for name, sample in _next_samples(self._scenario.steps[number:]).items():
            if sample.since == "command":
                self._begin_sample(name, "the last command began")
        if step.background:
            return self._start_workload(number, step, arguments, stdin)
        return self._check_command(number, step, arguments, stdin)

    def _check_command(self, number: int, step: Step, arguments: list[str], stdin: bytes) -> bool:
        observe = partial(self._observe, step, arguments, stdin)
        with defer_signals() if injects_fault(arguments) else nullcontext():
            attempt, elapsed_s = self._retry(number, step, observe)
        if attempt.passed:
            self._done.add((shell_join("kvctl", *arguments), stdin))
        if not (step.save_context and attempt.passed):  # The shell variable takes the output.
            self._show(attempt.observation.result, arguments, self._shown_fields(step))
        return self._conclude(step, attempt, elapsed_s)

    def _start_workload(self, number: int, step: Step, arguments: list[str], stdin: bytes) -> bool:
        try:
            with defer_signals():
                workload = start_workload(self._cluster, arguments, stdin, step.ready)
                self._workloads.append((step.background, workload))
                self._unfinished[step.background] = workload
        except (OSError, ValueError) as error:
            problem = describe_spawn_error(error)
        else:
            timeout_s = step.timeout_s or (FALLBACK_TIMEOUT_S if step.ready else None)
            problem = workload.wait_until_ready(timeout_s, self._pause)
            if not problem:
                self._reporter.on_notes([f"running in the background as `{step.background}`"])
                return True
            workload.abort()
            result = workload.join()
            self._show(result, arguments, None)
            problem += path_advice(self._scenario.directory, arguments, result.stderr)
        claim = f"`{step.background}` starts"
        self._record(CheckResult(number, claim, Verdict.UNDECIDED, None, problem))
        return False

    def _begin_sample(self, name: str, event: str) -> None:
        """Begin a workload's next sample now, unless the workload has yet to start."""
        if isinstance(workload := self._unfinished.get(name), BenchWorkload):
            workload.begin_sample(event)

    def _check_sample(self, number: int, step: Step) -> bool:
        workload = self._unfinished[step.sample]
        show = self._shown_fields(step)
        is_first = True

        def must_wait(observation: Observation) -> bool:
            directory = self._scenario.directory
            return check_step(number, step, observation, self._variables, directory).is_waiting

        def sample() -> Observation:
            """Show every attempt, because each sample covers other requests."""
            nonlocal is_first
            assert isinstance(workload, BenchWorkload)
            timeout_s = step.timeout_s or FALLBACK_TIMEOUT_S
            observation = workload.sample(must_wait, timeout_s, self._pause, with_header=is_first)
            is_first = False
            self._report(bench_transcript(observation.result, observation.document, show))
            if observation.sample is not None:
                self._reporter.on_notes([observation.sample.describe_period()])
            return observation

        return self._conclude(step, *self._retry(number, step, sample))

    def _finish_workload(self, number: int, step: Step) -> bool:
        workload = self._unfinished.pop(step.workload)
        show = self._shown_fields(step)
        finish = partial(workload.stop if step.stop else workload.wait, step.timeout_s, self._pause)
        attempt, elapsed_s = self._retry(number, step, finish)
        result = attempt.observation.result
        if isinstance(workload, BenchWorkload):
            if show is not None and attempt.passed:  # Omit the warnings about expected errors.
                result = result._replace(stderr="")
            self._report(bench_transcript(result, attempt.observation.document, show))
        else:
            self._show(result, workload.arguments, show)
        return self._conclude(step, attempt, elapsed_s)

    def _abort_workloads(self) -> None:
        with defer_signals():
            for _, workload in self._workloads:
                workload.abort()
            for _, workload in self._workloads:
                workload.join()

    def _report_unfinished_workloads(self) -> None:
        """Report the wrong responses of the benchmarks that a failed step has cut short."""
        for name, workload in self._unfinished.items():
            if isinstance(workload, BenchWorkload) and (summary := workload.summary()):
                # An aborted benchmark checks no key, which is not worth a warning.
                warnings = data_warnings(summary | {"unchecked": None})
                self._reporter.on_notes([f"{warning} (in `{name}`)" for warning in warnings])

    def _retry(
        self, number: int, step: Step, observe: Callable[[], Observation]
    ) -> tuple[Attempt, float]:
        """Check a step as often as `within` allows. Return the last attempt and its duration."""
        delay_s = step.sleep_s or (SIMULATED_RETRY_DELAY_S if self._simulated else RETRY_DELAY_S)
        deadline_s = math.inf
        while True:
            began_s = self._clock()
            attempt = check_step(number, step, observe(), self._variables, self._scenario.directory)
            now_s = self._clock()
            deadline_s = min(deadline_s, now_s + step.within_s)
            if attempt.is_final or now_s >= deadline_s:
                self._variables.update(attempt.variables)
                return attempt, now_s - began_s
            self._pause(delay_s)

    def _conclude(self, step: Step, attempt: Attempt, elapsed_s: float) -> bool:
        """Report the results of a step's last attempt, and return True if it passed."""
        if step.timed:
            self._reporter.on_notes([f"took {format_duration(elapsed_s)}"])
        implicit = implicit_assertion(attempt.observation.arguments)
        for result in attempt.results:
            if not attempt.passed or result.claim != implicit:
                self._record(result)
        return attempt.passed

    def _record(self, result: CheckResult) -> None:
        self._results.append(result)
        self._reporter.on_result(result)

    def _shown_fields(self, step: Step) -> list[str] | None:
        return None if step.show is None else [self._variables.expand(item) for item in step.show]

    def _typed_line(self, step: Step) -> str:
        """Return a step's command as a user would type it, with contexts in shell variables."""
        contexts = {f"${item.save_context}" for item in self._scenario.steps if item.save_context}
        words = (
            f'"{word}"' if word in contexts else shell_quote(self._variables.expand(word))
            for word in step.arguments
        )
        line = " ".join(("kvctl", *words))
        return f"{step.save_context}=$({line} | jq -r .context)" if step.save_context else line

    def _show(
        self, result: CommandResult, arguments: Sequence[str], show: Sequence[str] | None
    ) -> None:
        self._report(build_transcript(result, arguments, show, simulated=self._simulated))

    def _report(self, transcript: Transcript) -> None:
        self._reporter.on_output(transcript.output)
        self._reporter.on_notes(transcript.notes)

    def _run_command(
        self, execute: Execute, arguments: Sequence[str], stdin: bytes, timeout_s: float | None
    ) -> CommandResult:
        """Run a command once. One that cannot be stopped at its timeout is timed instead."""
        if timeout_s is None and is_endless(arguments):
            timeout_s = FALLBACK_TIMEOUT_S
        if timeout_s is None or not (self._simulated or injects_fault(arguments)):
            return execute(arguments, stdin, timeout_s)
        began_s = self._clock()
        result = execute(arguments, stdin, None)
        if self._clock() - began_s > timeout_s:
            return result._replace(problem=describe_timeout(timeout_s))
        return result

    def _observe(self, step: Step, arguments: Sequence[str], stdin: bytes) -> Observation:
        """Run a step's command once."""
        execute = self._execute if step.engine is None else self._by_engine[step.engine]
        if step.check_json:
            with recording() as recorded:
                result = self._run_command(execute, arguments, stdin, step.timeout_s)
            return Observation(arguments, result, recorded_document(recorded, arguments))
        result = self._run_command(execute, arguments, stdin, step.timeout_s)
        return Observation(arguments, result, result.document(arguments))

    def _verdict(self) -> tuple[Verdict, str]:
        for verdict in (Verdict.NO, Verdict.UNDECIDED):
            for result in self._results:
                if result.verdict is verdict:
                    where = f"{check_label(result)} in step {result.step}"
                    return verdict, f"{where}: {result.claim}; {explain_failure(result)}"
        if not any(step.check or step.exit is not None for step in self._scenario.steps):
            return Verdict.UNDECIDED, "the scenario has no checks, so nothing was tested"
        count = len(self._results)
        return Verdict.HOLDS, "1 check passed" if count == 1 else f"all {count} checks passed"


def _next_samples(steps: Sequence[Step]) -> dict[str, Step]:
    """Return the first step that samples each workload, among those before the next command."""
    samples: dict[str, Step] = {}
    for step in takewhile(lambda step: not step.run, steps):
        if step.sample:
            samples.setdefault(step.sample, step)
    return samples


def _describe_action(step: Step) -> str:
    """Describe a step's pause, and what it does with a workload."""
    pause = format_duration(step.sleep_s)
    if step.sample and step.within:
        return f"sampling `{step.sample}` every {pause}, for up to {format_duration(step.within_s)}"
    if not step.workload:
        return f"sleeping for {pause}"
    verb = "sampling" if step.sample else "stopping" if step.stop else "waiting for"
    return f"{verb} `{step.workload}`" + (f" after {pause}" if step.sleep else "")


def with_cleanup(result: Result, failures: list[CleanupFailure]) -> Result:
    """Add the failures of the cleanup to a result. They fail a run that has otherwise passed."""
    if failures and result.verdict is Verdict.HOLDS:
        reason = f"{result.reason}, but the {failures[0].message}"
        result = replace(result, verdict=Verdict.NO, reason=reason)
    return replace(result, cleanup_failures=failures)


def _has_nothing_to_heal(arguments: Sequence[str], result: CommandResult) -> bool:
    """Return True if `heal ID` was rejected because that fault is no longer active."""
    names_a_fault = arguments[0] == "heal" and any(map(_FAULT_ID.fullmatch, arguments))
    return names_a_fault and result.code == ExitCode.USAGE and UNKNOWN_FAULT in result.stderr


def _cleanup_problem(step: Step, arguments: Sequence[str], result: CommandResult) -> str:
    """Describe how a `[[finally]]` step failed, or return "" if it succeeded."""
    if result.problem:
        return f"failed: {result.problem}"
    if failed_to_start(arguments, result):
        return f"failed: {NOT_STARTED}"
    return "" if result.code == (step.exit or ExitCode.DONE) else f"exited with code {result.code}"


def _is_undo(arguments: Sequence[str]) -> bool:
    """Return True if a command clears faults or restores settings, and is safe to repeat.

    `heal ID` is not: that fault cannot come back, and healing it again is an error.
    """
    if arguments[0] == "heal":
        return not any(_FAULT_ID.fullmatch(word) for word in arguments)
    return any(tuple(arguments[: len(command)]) == command for command in _UNDO_COMMANDS)


def check_label(result: CheckResult) -> str:
    """Return `check passed`, `check failed` or `check inconclusive`."""
    return f"check {_CHECK_LABELS[result.verdict]}"


def explain_failure(result: CheckResult) -> str:
    """Describe the expected and actual values of a check that did not pass."""
    return result.problem + ("" if result.found is None else f", got {format_brief(result.found)}")
