"""Checks on the output of `bench`, in which a zero may only mean that nothing was tested."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from msgspec import to_builtins
from msgspec.structs import replace

from kvctl.bench.interval_table import describe_waiting
from kvctl.demos.assertions import Check, evaluate_check
from kvctl.demos.bench_sample import Sample
from kvctl.demos.step import Step
from kvctl.demos.variables import Variables
from kvctl.schemas.demos import CheckResult, Verdict
from kvctl.text.plural import pluralize

_OLDEST_WAITING = "oldest_waiting_ms"
_STALL_FIELDS = ("ops", "ops_per_s", "waiting", _OLDEST_WAITING)
_UPPER_LIMITS = ("at_most", "less_than")


class Evaluation(NamedTuple):
    """The result of a check, and whether it is final."""

    result: CheckResult
    is_waiting: bool = False
    """Whether the check is undecided only until a sample's waiting requests complete."""


def evaluate_bench_check(
    check: Check, document: Any, variables: Variables, *, step: int, refutes: bool
) -> CheckResult:
    """Evaluate a check, but leave one on `lost` undecided if unchecked keys could change it."""

    def evaluate(summary: Any) -> CheckResult:
        return _evaluate_metrics(check, summary, variables, step=step, refutes=refutes)

    result = evaluate(document)
    if _field(check) != "lost" or result.verdict is Verdict.UNDECIDED or not document:
        return result
    is_json_lines = isinstance(document, list)
    *intervals, summary = document if is_json_lines else [document]
    if not all(isinstance(summary.get(name, ""), int | None) for name in ("lost", "unchecked")):
        return result  # `extract` has defined the fields.
    if summary["lost"] is None:
        reason = "the keys were not read back; run `bench` with --verify"
        return CheckResult(step, result.claim, Verdict.UNDECIDED, None, reason)
    for also_lost in range(summary["unchecked"], 0, -1):
        possible = summary | {"lost": summary["lost"] + also_lost}
        verdict = evaluate([*intervals, possible] if is_json_lines else possible).verdict
        if verdict is not result.verdict:
            reason = f"{pluralize(summary['unchecked'], 'key')} could not be checked"
            return CheckResult(step, result.claim, Verdict.UNDECIDED, None, reason)
    return result


def evaluate_sample_check(
    check: Check, sample: Sample, variables: Variables, *, step: int, refutes: bool, waits: bool
) -> Evaluation:
    """Evaluate a check, but fail a latency limit that the waiting requests already exceed.

    If `waits`, any other check that those requests could change is undecided.
    """

    def evaluate(metrics: Any) -> CheckResult:
        return _evaluate_metrics(check, metrics, variables, step=step, refutes=refutes)

    result = evaluate(to_builtins(sample.interval))
    comparison, operand = check.comparison
    reached = evaluate(sample.with_current_ages())
    is_exceeded = comparison in _UPPER_LIMITS and reached.verdict is not Verdict.HOLDS
    if is_exceeded and reached.found != result.found:
        problem = f"{describe_waiting(sample.interval)}; {reached.problem}"
        return Evaluation(replace(reached, problem=problem))
    if waits and not sample.is_complete:
        for metrics in sample.possible_metrics(variables.expand_value(operand)):
            if evaluate(metrics).verdict is not result.verdict:
                reason = f"{describe_waiting(sample.interval)}, could change the result"
                undecided = CheckResult(step, result.claim, Verdict.UNDECIDED, None, reason)
                return Evaluation(undecided, is_waiting=True)
    return Evaluation(result)


def _evaluate_metrics(
    check: Check, document: Any, variables: Variables, *, step: int, refutes: bool
) -> CheckResult:
    """Evaluate a check, in which `oldest_waiting_ms` counts as 0 if no request is waiting."""
    result = evaluate_check(check, _with_zero_wait(document), variables, step=step, refutes=refutes)
    if _field(check) != _OLDEST_WAITING or result.found != 0:
        return result
    problem = result.problem and f"{result.problem}, but no request is waiting"
    return replace(result, found=None, problem=problem)


def _with_zero_wait(document: Any) -> Any:
    if isinstance(document, list):
        return [_with_zero_wait(line) for line in document]
    if isinstance(document, dict) and document.get("waiting") == 0:
        return document | {_OLDEST_WAITING: 0}
    return document


def expects_stall(checks: Sequence[Check], sample: Sample, variables: Variables) -> bool:
    """Return True if a check, such as `ops = 0`, holds only because requests are waiting.

    Such a step describes the stall, so waiting for its end would change the experiment.
    """

    def holds(check: Check, metrics: Any) -> bool:
        result = _evaluate_metrics(check, metrics, variables, step=0, refutes=True)
        return result.verdict is Verdict.HOLDS

    actual, unstalled = to_builtins(sample.interval), sample.without_stall()
    return any(holds(check, actual) and not holds(check, unstalled) for check in checks)


def data_warnings(metrics: Any) -> list[str]:
    """Describe the lost writes and wrong responses in a summary or a sample."""
    descriptions = {
        "lost": ("key", "lost: no replica has the last acknowledged write"),
        "unchecked": ("key", "could not be checked for lost writes"),
        "wrong": ("response", "wrong: incorrect, or staler than the quorums permit"),
    }
    return [
        f"warning: {pluralize(count, noun)} {problem}"
        for field, (noun, problem) in descriptions.items()
        if (count := _count(metrics, field))
    ]


def _count(metrics: Any, field: str) -> int:
    count = metrics.get(field) if isinstance(metrics, dict) else None
    return count if isinstance(count, int) else 0


def is_vacuous(step: Step, metrics: dict[str, Any] | None) -> bool:
    """Return True if a step makes a claim, but no request completed and no check expects that."""
    checks = (*step.require, *step.check)
    if step.sample and not checks:
        return False  # The step only displays the metrics.
    if metrics is None or metrics.get("ops") or metrics.get("errors"):
        return False
    return not any(_field(check) in _STALL_FIELDS for check in checks)


def _field(check: Check) -> str:
    """Return the last field name in a check's selector."""
    return check.value.strip(" )").rpartition(".")[2]
