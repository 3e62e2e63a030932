"""The scenario runner, which executes steps in order and reaches a verdict.

    every check passed and every requirement was met          holds
    a check failed                                            no         (stops the run)
    a requirement was not met, a command could not run,
    a timeout was reached, or a selected value was missing    undecided  (stops the run)

`undecided` is a separate verdict because some runs prove nothing, such as one in which a partition
dropped no messages or a read found no value. A step with `within` retries its command until all of
its checks pass, and fails when that time is up.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from typing import Any, NamedTuple

from msgspec.structs import replace

from kvctl.demos.assertions import evaluate_check
from kvctl.demos.child_process import describe_timeout
from kvctl.demos.command_executor import CommandResult, Execute, recorded_document
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.exit_codes import (
    NOT_STARTED,
    check_exit_code,
    failed_to_start,
    implicit_assertion,
    path_advice,
)
from kvctl.demos.output_selectors import ValueNotFoundError, extract_fields, select
from kvctl.demos.scenario import DIRECTORY, Scenario
from kvctl.demos.step import Step
from kvctl.demos.step_commands import injects_fault, is_endless, runs_program
from kvctl.demos.transcript import build_transcript, format_brief, input_note
from kvctl.demos.variables import Variables
from kvctl.errors import ExitCode
from kvctl.processes.signal_deferral import defer_signals
from kvctl.schemas.demos import CheckResult, CleanupFailure, Result, Verdict
from kvctl.terminal.output import recording
from kvctl.text.durations import format_duration
from kvctl.text.escaping import shell_join, shell_quote

RETRY_DELAY_S = 0.1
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

    def on_output(self, lines: Sequence[str]) -> None:
        """Show lines that the command printed on its last attempt."""

    def on_notes(self, notes: Sequence[str]) -> None:
        """Show commentary on the command, marked so that it cannot be mistaken for output."""

    def on_result(self, result: CheckResult) -> None:
        """Report the result of a check."""


class _Attempt(NamedTuple):
    """The result of running a step's command once."""

    command_result: CommandResult
    results: list[CheckResult]
    variables: dict[str, Any]

    @property
    def passed(self) -> bool:
        return all(result.verdict is Verdict.HOLDS for result in self.results)

    @property
    def is_final(self) -> bool:
        """Whether `within` must not retry the command."""
        return self.passed or bool(self.command_result.problem)


class ScenarioRunner:
    """A single-use executor of one scenario."""

    def __init__(
        self,
        scenario: Scenario,
        execute: Execute,
        reporter: ScenarioReporter,
        *,
        keys: dict[str, str],
        clock: Callable[[], float] = time.monotonic,
        pause: Callable[[float], None] = time.sleep,
        simulated: bool = False,
        by_engine: Mapping[str, Execute] | None = None,
    ) -> None:
        """Create a runner.

        `keys` maps the scenario's key variables to actual keys. `clock` returns monotonic seconds,
        and `pause` sleeps between retries. Set `simulated` if the lab executes the commands.
        `by_engine` executes the steps that name an engine.
        """
        self._scenario = scenario
        self._execute = execute
        self._by_engine = by_engine or {}
        self._reporter = reporter
        self._variables = Variables({DIRECTORY: scenario.directory} | keys)
        self._clock = clock
        self._pause = pause
        self._simulated = simulated
        self._results: list[CheckResult] = []
        self._done: set[tuple[str, bytes]] = set()
        """The command line and standard input of each step that passed."""

    def run(self) -> Result:
        """Execute steps until one fails, and return the result. `KeyboardInterrupt` propagates."""
        began_s = self._clock()
        steps = self._scenario.steps
        steps_run = 0
        for number, step in enumerate(steps, start=1):
            steps_run = number
            self._reporter.on_step(number, len(steps), self._variables.expand(step.say))
            self._reporter.on_pace(slow_motion=step.slow_motion)
            if step.dashboard:
                view, node = parse_view(step.dashboard)
                self._reporter.on_view(view, self._variables.expand(node))
            if step.run and not self._run_step(number, step):
                break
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
        """Return the conclusion with its variables expanded, or "" if the scenario did not pass."""
        holds = self._verdict()[0] is Verdict.HOLDS
        return self._variables.expand(self._scenario.conclusion) if holds else ""

    def clean_up(self) -> list[CleanupFailure]:
        """Run the `[[finally]]` steps, and return those that failed.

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
        failures = []
        for step, arguments, stdin, result in executed:
            line = shell_join("kvctl", *arguments)
            self._reporter.on_command(line, 0.0)
            if stdin:
                self._reporter.on_notes([input_note(stdin)])
            self._show(result, arguments, None)
            if problem := _cleanup_problem(step, arguments, result):
                failures.append(CleanupFailure(line, problem))
        return failures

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
        """Run a step's command, retrying if allowed. Return True if all of its checks passed."""
        arguments = [self._variables.expand(word) for word in step.arguments]
        line = shell_join("kvctl", *arguments)
        self._reporter.on_command(self._typed_line(step), step.within_s)
        stdin = self._render_input(step)
        if stdin:
            self._reporter.on_notes([input_note(stdin)])
        with defer_signals() if injects_fault(arguments) else nullcontext():
            began_s = self._clock()
            attempt = self._attempt(number, step, arguments, stdin)
            deadline_s = self._clock() + step.within_s
            while not attempt.is_final and self._clock() < deadline_s:
                self._pause(RETRY_DELAY_S)
                began_s = self._clock()
                attempt = self._attempt(number, step, arguments, stdin)
            elapsed_s = self._clock() - began_s
            self._variables.update(attempt.variables)
        if attempt.passed:
            self._done.add((line, stdin))
        show = None if step.show is None else [self._variables.expand(item) for item in step.show]
        if not (step.save_context and attempt.passed):  # The shell variable takes the output.
            self._show(attempt.command_result, arguments, show)
        if step.timed:
            self._reporter.on_notes([f"took {format_duration(elapsed_s)}"])
        explicit = [item for item in attempt.results if item.claim != implicit_assertion(arguments)]
        for result in explicit if attempt.passed else attempt.results:
            self._results.append(result)
            self._reporter.on_result(result)
        return attempt.passed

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
        output, notes = build_transcript(result, arguments, show, simulated=self._simulated)
        self._reporter.on_output(output)
        self._reporter.on_notes(notes)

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

    def _attempt(self, number: int, step: Step, arguments: Sequence[str], stdin: bytes) -> _Attempt:
        """Run the command once and check its output."""
        execute = self._execute if step.engine is None else self._by_engine[step.engine]
        if step.check_json:
            with recording() as recorded:
                outcome = self._run_command(execute, arguments, stdin, step.timeout_s)
            document = recorded_document(recorded, arguments)
        else:
            outcome = self._run_command(execute, arguments, stdin, step.timeout_s)
            document = outcome.document(arguments)
        if step.extract:
            text = outcome.stdout.decode("utf-8", "replace") + outcome.stderr
            document |= extract_fields(text, step.extract)
        results = [check_exit_code(number, step, arguments, outcome)]
        bindings: dict[str, Any] = {}
        if outcome.problem and injects_fault(arguments):
            for name, selector in step.selectors.items():
                with suppress(ValueNotFoundError):  # Cleanup needs the ID of a late fault too.
                    bindings[name] = select(document, self._variables.expand(selector))
            return _Attempt(outcome, results, bindings)
        if results[0].verdict is not Verdict.HOLDS:
            advice = path_advice(self._scenario.directory, arguments, outcome.stderr)
            results[0] = replace(results[0], problem=results[0].problem + advice)
            return _Attempt(outcome, results, bindings)
        for name, selector in step.selectors.items():
            try:
                bindings[name] = select(document, self._variables.expand(selector))
            except ValueNotFoundError as error:
                reason = f"cannot set variable {name!r}: {error.message}"
                results.append(
                    CheckResult(
                        number, implicit_assertion(arguments), Verdict.UNDECIDED, None, reason
                    )
                )
                return _Attempt(outcome, results, bindings)
        variables = Variables(self._variables | bindings)
        for check in step.require:
            results.append(evaluate_check(check, document, variables, step=number, refutes=False))
        if all(result.verdict is Verdict.HOLDS for result in results):
            for check in step.check:
                results.append(
                    evaluate_check(check, document, variables, step=number, refutes=True)
                )
        return _Attempt(outcome, results, bindings)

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
