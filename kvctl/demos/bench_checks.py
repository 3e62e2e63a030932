"""Checks on the output of `bench`, in which a zero may only mean that nothing was tested."""

from __future__ import annotations

from typing import Any

from kvctl.demos.assertions import Check, evaluate_check
from kvctl.demos.step import Step
from kvctl.demos.variables import Variables
from kvctl.schemas.demos import CheckResult, Verdict
from kvctl.text.plural import pluralize


def evaluate_bench_check(
    check: Check, document: Any, variables: Variables, *, step: int, refutes: bool
) -> CheckResult:
    """Evaluate a check, but leave one on `lost` undecided if unchecked keys could change it."""

    def evaluate(summary: Any) -> CheckResult:
        return evaluate_check(check, summary, variables, step=step, refutes=refutes)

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


def is_vacuous(step: Step, metrics: dict[str, Any] | None) -> bool:
    """Return True if a step makes a claim, but no request completed and no check expects that."""
    checks = (*step.require, *step.check)
    if step.sample and not checks:
        return False  # The step only displays the metrics.
    if metrics is None or metrics.get("ops") or metrics.get("errors"):
        return False
    return not any(_field(check) in ("ops", "ops_per_s") for check in checks)


def _field(check: Check) -> str:
    """Return the last field name in a check's selector."""
    return check.value.strip(" )").rpartition(".")[2]
