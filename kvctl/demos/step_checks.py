"""Evaluation of one attempt at a step: its exit code, variables, requirements and checks."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from msgspec.structs import replace

from kvctl.demos.assertions import evaluate_check
from kvctl.demos.bench_checks import evaluate_bench_check, is_vacuous
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.exit_codes import check_exit_code, implicit_assertion, path_advice
from kvctl.demos.output_selectors import ValueNotFoundError, extract_fields, select
from kvctl.demos.step import Step
from kvctl.demos.step_commands import injects_fault
from kvctl.demos.variables import Variables
from kvctl.schemas.demos import CheckResult, Verdict


class Observation(NamedTuple):
    """What a step has observed of a command, in the foreground or in the background."""

    arguments: Sequence[str]
    result: CommandResult
    document: Any
    """What selectors are evaluated against."""
    is_stopped: bool = False
    """Whether the exit code only reflects the signal with which the step stopped the command."""
    ended_early: str = ""
    """How a workload had ended before the step could stop it, or "" if it had not."""


class Attempt(NamedTuple):
    """The results of a step's checks on one observation, and the variables that it sets."""

    observation: Observation
    results: list[CheckResult]
    variables: dict[str, Any]

    @property
    def passed(self) -> bool:
        return _all_hold(self.results)

    @property
    def is_final(self) -> bool:
        """Whether `within` must not retry the command."""
        return self.passed or bool(self.observation.result.problem)


def check_step(
    number: int, step: Step, observation: Observation, variables: Variables, directory: str
) -> Attempt:
    """Evaluate step `number`. `directory` is that of the scenario file.

    A workload's output is checked even after an unexpected exit code, because the failures that the
    checks look for also change that code.
    """
    arguments, outcome = observation.arguments, observation.result
    if step.extract:
        text = outcome.stdout.decode("utf-8", "replace") + outcome.stderr
        fields = extract_fields(text, step.extract)
        observation = observation._replace(document=observation.document | fields)
    exit_check = check_exit_code(number, step, arguments, outcome)
    if exit_check.verdict is not Verdict.HOLDS:
        advice = path_advice(directory, arguments, outcome.stderr)
        exit_check = replace(exit_check, problem=exit_check.problem + advice)
    if outcome.problem or not (exit_check.verdict is Verdict.HOLDS or step.workload):
        bindings = {}
        if outcome.problem and injects_fault(arguments):
            for name, selector in step.selectors.items():
                with suppress(ValueNotFoundError):  # Cleanup needs the ID of a late fault too.
                    bindings[name] = select(observation.document, variables.expand(selector))
        return Attempt(observation, [exit_check], bindings)
    results, bindings = _check_output(number, step, observation, variables)
    if not (step.sample or (observation.is_stopped and step.exit is None)):
        results.insert(0, exit_check)
    if step.workload and (reason := _why_untested(step, observation)):
        claim = f"`{step.workload}` was active until this step"
        results.append(CheckResult(number, claim, Verdict.UNDECIDED, None, reason))
    return Attempt(observation, results, bindings)


def _check_output(
    number: int, step: Step, observation: Observation, variables: Variables
) -> tuple[list[CheckResult], dict[str, Any]]:
    """Return the results of `require` and `check`, and the variables that `let` sets."""
    arguments, document = observation.arguments, observation.document
    bindings: dict[str, Any] = {}
    for name, selector in step.selectors.items():
        try:
            bindings[name] = select(document, variables.expand(selector))
        except ValueNotFoundError as error:
            claim = implicit_assertion(arguments)
            reason = f"cannot set variable {name!r}: {error.message}"
            return [CheckResult(number, claim, Verdict.UNDECIDED, None, reason)], bindings
    variables = Variables(variables | bindings)
    evaluate = evaluate_bench_check if arguments[0] == "bench" else evaluate_check
    results = [
        evaluate(check, document, variables, step=number, refutes=False) for check in step.require
    ]
    if _all_hold(results):
        results += [
            evaluate(check, document, variables, step=number, refutes=True) for check in step.check
        ]
    return results, bindings


def _why_untested(step: Step, observation: Observation) -> str:
    """Return why passing the checks would prove nothing about a workload, or else ""."""
    if observation.arguments[0] == "bench" and is_vacuous(step, observation.document):
        return "no request completed, so nothing was tested"
    return observation.ended_early


def _all_hold(results: Sequence[CheckResult]) -> bool:
    return all(result.verdict is Verdict.HOLDS for result in results)
