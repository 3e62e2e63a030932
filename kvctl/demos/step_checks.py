"""Evaluation of one attempt at a step: its exit code, variables, requirements and checks."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from msgspec.structs import replace

from kvctl.demos.assertions import Check, evaluate_check
from kvctl.demos.bench_checks import (
    Evaluation,
    evaluate_bench_check,
    evaluate_sample_check,
    expects_stall,
    is_vacuous,
)
from kvctl.demos.bench_sample import Sample
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.exit_codes import check_exit_code, path_advice
from kvctl.demos.output_selectors import ValueNotFoundError, extract_fields, first_segment, select
from kvctl.demos.step import Step
from kvctl.demos.step_commands import injects_fault
from kvctl.demos.variables import Variables
from kvctl.schemas.demos import CheckResult, Verdict

_STREAMS = ("stdout", "stderr", "[*]")
"""The selectors of a whole stream, as text or as JSON Lines."""
_NEED_ALL_OUTPUT = ("lacks", "equals", "any_order", "at_most")
"""The comparisons that hold of a stream only because some output is absent."""
_NEED_SOME_OUTPUT = ("contains", "differs_from", "at_least", "exceeds")
"""The comparisons that fail on a stream only because some output is absent."""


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
    cut_off: str = ""
    """Why the output of a stopped program may be incomplete, or else ""."""
    undisturbed: CommandResult | None = None
    """The output of a stopped program up to a signal that may have caused errors, if any did."""
    sample: Sample | None = None


class Attempt(NamedTuple):
    """The results of a step's checks on one observation, and the variables that it sets."""

    observation: Observation
    results: list[CheckResult]
    variables: dict[str, Any]
    is_waiting: bool = False
    """Whether the verdict depends on a sample's requests that have not completed."""

    @property
    def passed(self) -> bool:
        return _all_hold(self.results)

    @property
    def is_final(self) -> bool:
        """Whether `within` must not retry the command."""
        return self.passed or self.is_waiting or bool(self.observation.result.problem)


def check_step(
    number: int, step: Step, observation: Observation, variables: Variables, directory: str
) -> Attempt:
    """Evaluate step `number`. `directory` is that of the scenario file.

    A workload's output is checked even after an unexpected exit code, because the failures that the
    checks look for also change that code.
    """
    arguments, outcome = observation.arguments, observation.result
    if step.extract:
        observation = observation._replace(document=_extract(step, arguments, outcome))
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
    evaluations, bindings = _check_output(number, step, observation, variables)
    results = [evaluation.result for evaluation in evaluations]
    if _are_waiting(evaluations):
        return Attempt(observation, results, bindings, is_waiting=True)
    if not (step.sample or (observation.is_stopped and step.exit is None)):
        results.insert(0, exit_check)
    if step.workload and (reason := _why_untested(step, observation)):
        claim = f"`{step.workload}` was active until this step"
        results.append(CheckResult(number, claim, Verdict.UNDECIDED, None, reason))
    return Attempt(observation, results, bindings)


def _extract(step: Step, arguments: Sequence[str], outcome: CommandResult) -> Any:
    """Return the document of a command's output, with any fields that `extract` defines."""
    document = outcome.document(arguments)
    if not step.extract:
        return document
    text = outcome.stdout.decode("utf-8", "replace") + outcome.stderr
    return document | extract_fields(text, step.extract)


def _check_output(
    number: int, step: Step, observation: Observation, variables: Variables
) -> tuple[list[Evaluation], dict[str, Any]]:
    """Return the results of `require` and `check`, and the variables that `let` sets."""
    document = observation.document
    bindings: dict[str, Any] = {}
    for name, selector in step.selectors.items():
        try:
            bindings[name] = select(document, variables.expand(selector))
        except ValueNotFoundError as error:
            claim = f"the output has a value for ${name}"
            reason = f"cannot set variable {name!r}: {error.message}"
            undecided = CheckResult(number, claim, Verdict.UNDECIDED, None, reason)
            return [Evaluation(undecided)], bindings
    variables = Variables(variables | bindings)
    evaluate = partial(_evaluate, number, step, observation, variables)
    evaluations = [evaluate(check, refutes=False) for check in step.require]
    if _all_hold([evaluation.result for evaluation in evaluations]):
        evaluations += [evaluate(check, refutes=True) for check in step.check]
    return evaluations, bindings


def _evaluate(
    number: int,
    step: Step,
    observation: Observation,
    variables: Variables,
    check: Check,
    *,
    refutes: bool,
) -> Evaluation:
    """Evaluate a check, but leave it undecided if what was not observed could change it."""
    if (sample := observation.sample) is not None:
        waits = not expects_stall((*step.require, *step.check), sample, variables)
        return evaluate_sample_check(
            check, sample, variables, step=number, refutes=refutes, waits=waits
        )
    evaluate = evaluate_bench_check if observation.arguments[0] == "bench" else evaluate_check
    result = evaluate(check, observation.document, variables, step=number, refutes=refutes)
    reason = ""
    if observation.cut_off and _depends_on_missing_output(check, result, variables):
        reason = f"the output may be incomplete: {observation.cut_off}"
    elif result.verdict is Verdict.NO and observation.undisturbed is not None:
        document = _extract(step, observation.arguments, observation.undisturbed)
        earlier = evaluate(check, document, variables, step=number, refutes=refutes)
        if earlier.verdict is not Verdict.NO:
            reason = (
                "it failed only on output that `stop` may have caused by interrupting a command"
            )
    if reason:
        result = CheckResult(number, result.claim, Verdict.UNDECIDED, None, reason)
    return Evaluation(result)


def _depends_on_missing_output(check: Check, result: CheckResult, variables: Variables) -> bool:
    """Return True if more output at the end of a stream could reverse the check's verdict."""
    if first_segment(variables.expand(check.value)) not in _STREAMS:
        return False
    comparison, expected = check.comparison
    if result.verdict is not Verdict.NO:
        return result.verdict is Verdict.HOLDS and comparison in _NEED_ALL_OUTPUT
    if comparison in ("equals", "any_order"):
        return _could_grow_into(result.found, variables.expand_value(expected))
    return comparison in _NEED_SOME_OUTPUT


def _could_grow_into(found: Any, expected: Any) -> bool:
    """Return True if the text, list or count that was `found` may be the start of `expected`."""
    match found, expected:
        case str(), _:
            return str(expected).startswith(found)
        case list(), list():
            return len(found) < len(expected)
        case int() | float(), int() | float():
            return bool(found < expected)
    return False


def _are_waiting(evaluations: Sequence[Evaluation]) -> bool:
    """Return True if only a sample's waiting requests keep the checks from passing."""
    unmet = [item for item in evaluations if item.result.verdict is not Verdict.HOLDS]
    return bool(unmet) and all(item.is_waiting for item in unmet)


def _why_untested(step: Step, observation: Observation) -> str:
    """Return why passing the checks would prove nothing about a workload, or else ""."""
    if observation.arguments[0] == "bench" and is_vacuous(step, observation.document):
        return "no request completed, so nothing was tested"
    return observation.ended_early


def _all_hold(results: Sequence[CheckResult]) -> bool:
    return all(result.verdict is Verdict.HOLDS for result in results)
