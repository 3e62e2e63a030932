"""Findings, and the verdict that combines them: valid, invalid or unknown.

A run is invalid if it violated a required guarantee. Other guarantees are checked and reported, but
do not affect the verdict. A run that proves nothing is unknown, never valid: it had no operations,
none was acknowledged, a kind of operation kept failing, a fault had no effect, or a required
guarantee was not checked in full.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NamedTuple

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.operation import Fault, Operation, Outcome

VIOLATIONS_MAX = 20
"""The maximum number of violations stored for each guarantee. All violations are counted."""
SUMMARY_VIOLATIONS_MAX = 3
FUTILE_ATTEMPTS_MIN = 20
"""A kind of operation was not tested if it failed this often, and never succeeded."""


class Result(StrEnum):
    """The result of a `Verdict` or of a single `Finding`.

    `VALID` means that the guarantees held, and `INVALID` that at least one was violated. `UNKNOWN`
    means that no violation was found but the check is inconclusive.
    """

    VALID = "valid"
    INVALID = "invalid"
    UNKNOWN = "unknown"


class Violation(NamedTuple):
    """One violation of a guarantee, with the operations that demonstrate it."""

    guarantee: Guarantee
    key: str | None
    """The affected key, or None for a store-wide violation or a single-key history."""
    what: str
    """A one-sentence description of the violation."""
    operations: tuple[Operation, ...]
    """The operations that demonstrate the violation. Empty if the store failed to converge."""

    def to_json(self) -> dict[str, Any]:
        """Return the violation as a JSON-serializable dictionary.

        The keys are `guarantee`, `key`, `what` and `operations`. Each operation is represented by
        the history index of its invocation.
        """
        return {
            "guarantee": str(self.guarantee),
            "key": self.key,
            "what": self.what,
            "operations": [op.invoked for op in self.operations],
        }


@dataclass
class Finding:
    """The result of checking one guarantee."""

    guarantee: Guarantee
    looked_at: int = 0
    """The number of operations that the checker examined."""
    violations: list[Violation] = field(default_factory=list)
    """The first 20 violations."""
    violated: int = 0
    """The total number of violations, including those omitted from `violations`."""
    gave_up: str = ""
    """The reason that the checker could not examine every operation, or "" if it could."""

    def add(self, key: str | None, what: str, *operations: Operation) -> None:
        """Count a violation, and store it unless `violations` is full.

        Args:
            key: The affected key, or None if the violation is not about a named key.
            what: A one-sentence description.
            *operations: The operations that demonstrate the violation.
        """
        self.violated += 1
        if len(self.violations) < VIOLATIONS_MAX:
            self.violations.append(Violation(self.guarantee, key, what, operations))

    @property
    def result(self) -> Result:
        """The result for this guarantee.

        It is `INVALID` if there is a violation. Otherwise, it is `UNKNOWN` if the checker gave up
        or examined no operations, and `VALID` if it finished.
        """
        if self.violations:
            return Result.INVALID
        return Result.UNKNOWN if self.gave_up or not self.looked_at else Result.VALID


class Verdict(NamedTuple):
    """The outcome of checking a history, as `check` returns it."""

    result: Result
    """`INVALID` if a required guarantee was violated, and `VALID` if all of them held.

    The result is `UNKNOWN` if the history proves nothing: no operation was acknowledged, a kind of
    operation kept failing, a kind of fault had no effect, or a required guarantee was not exercised
    or could not be fully checked.
    """
    why: str
    """A one-sentence explanation of the result."""
    findings: tuple[Finding, ...]
    """A finding for each guarantee that was checked, whether or not it was required."""
    promised: frozenset[Guarantee]
    """The required guarantees, which determine the result."""
    operations: dict[str, int]
    """The number of operations with each outcome, under the keys `ok`, `fail` and `info`."""
    faults: tuple[Fault, ...]
    """The faults in the history, in the order in which they began."""

    @property
    def unchecked(self) -> tuple[Guarantee, ...]:
        """The required guarantees that do not apply to the history, which cannot then be valid."""
        checked = {finding.guarantee for finding in self.findings}
        return tuple(name for name in Guarantee if name in self.promised - checked)

    @property
    def violations(self) -> tuple[Violation, ...]:
        """The `Finding.violations` of the required guarantees. See `findings` for the others."""
        return tuple(
            violation
            for finding in self.findings
            if finding.guarantee in self.promised
            for violation in finding.violations
        )

    def to_json(self) -> dict[str, Any]:
        """Return the dict that `kvctl check -o json` prints (see `kvctl help json check`)."""
        return {
            "verdict": str(self.result),
            "why": self.why,
            "operations": self.operations,
            "faults": [
                {"kind": kind, "hits": hits} for kind, hits in hits_by_kind(self.faults).items()
            ],
            "violations": [violation.to_json() for violation in self.violations],
            "guarantees": [
                {
                    "name": str(finding.guarantee),
                    "promised": finding.guarantee in self.promised,
                    "result": str(finding.result),
                    "looked_at": finding.looked_at,
                    "violations": finding.violated,
                    "example": finding.violations[0].what if finding.violations else None,
                    "gave_up": finding.gave_up or None,
                }
                for finding in self.findings
            ],
            "unchecked": [str(guarantee) for guarantee in self.unchecked],
        }


def summary_lines(verdict: Verdict) -> Iterator[str]:
    """Yield the lines of a text summary: the result, the counts and the first violations."""
    yield f"{verdict.result}: {verdict.why}"
    counts = ", ".join(f"{number:,} {name}" for name, number in verdict.operations.items())
    hits = ", ".join(f"{kind} {number:,}" for kind, number in hits_by_kind(verdict.faults).items())
    yield f"operations: {counts}"
    yield f"messages or processes affected by faults: {hits}" if hits else "no injected faults"
    for violation in verdict.violations[1:SUMMARY_VIOLATIONS_MAX]:
        yield f"another {violation.guarantee} violation: {violation.what}"
    violated = sum(
        finding.violated for finding in verdict.findings if finding.guarantee in verdict.promised
    )
    if violated > SUMMARY_VIOLATIONS_MAX:
        yield f"violations not shown: {violated - SUMMARY_VIOLATIONS_MAX:,}"


def unknown_reasons(verdict: Verdict) -> Iterator[str]:
    """Explain the guarantees whose result is unknown, whether or not they are required."""
    names_by_reason: defaultdict[str, list[str]] = defaultdict(list)
    for finding in verdict.findings:
        if finding.result is Result.UNKNOWN:
            reason = finding.gave_up or "the history has no operations to check"
            names_by_reason[reason].append(finding.guarantee)
    for reason, names in names_by_reason.items():
        yield f"{_join_names(names)} {'is' if len(names) == 1 else 'are'} unknown: {reason}"


def fault_errors(history: History) -> Iterator[str]:
    """Describe the faults that a run could not inject or heal as planned."""
    yield from dict.fromkeys(
        f"{fault.kind} fault: {fault.error}" for fault in history.faults if fault.error
    )


def result_labels(verdict: Verdict) -> dict[str, str]:
    """Map each guarantee to its displayed result, marking violations that the verdict ignores."""
    tolerated = _tolerated(verdict)
    labels: dict[str, str] = {}
    for finding in verdict.findings:
        suffix = " (not required)" if finding.guarantee in tolerated else ""
        labels[finding.guarantee] = finding.result + suffix
    return labels


def tolerated_note(verdict: Verdict) -> str:
    """Explain the violations that the verdict ignores. Return "" if there are none."""
    names = _tolerated(verdict)
    if not names:
        return ""
    return (
        f"Violations of {_join_names(names)} do not affect the verdict. "
        "They are expected when a store does not offer the guarantee."
    )


def _join_names(names: Sequence[str]) -> str:
    """Join one or more names: `a, b and c`."""
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else names[0]


def _tolerated(verdict: Verdict) -> list[Guarantee]:
    """Return the guarantees that were violated but not required."""
    return [
        finding.guarantee
        for finding in verdict.findings
        if finding.result is Result.INVALID and finding.guarantee not in verdict.promised
    ]


def hits_by_kind(faults: Sequence[Fault]) -> dict[str, int]:
    hits: dict[str, int] = {}
    for fault in faults:
        hits[fault.kind] = hits.get(fault.kind, 0) + fault.hits
    return hits


def build_verdict(
    history: History,
    findings: Sequence[Finding],
    *,
    demanded: Collection[Guarantee] = (),
    offered: Collection[Guarantee] = (),
) -> Verdict:
    """Return the verdict on all `demanded` guarantees, and the `offered` ones with a finding."""
    checked = {finding.guarantee for finding in findings}
    promised = frozenset({*demanded, *checked.intersection(offered)})
    required = [finding for finding in findings if finding.guarantee in promised]
    required += [Finding(name) for name in Guarantee if name in promised - checked]
    result, why = _decide(history, required)
    return Verdict(
        result=result,
        why=why,
        findings=tuple(findings),
        promised=promised,
        operations={str(outcome): history.count(outcome) for outcome in Outcome},
        faults=history.faults,
    )


def _decide(history: History, findings: Sequence[Finding]) -> tuple[Result, str]:
    violated = [finding for finding in findings if finding.result is Result.INVALID]
    if violated:
        return (
            Result.INVALID,
            f"{violated[0].guarantee} was violated: {violated[0].violations[0].what}",
        )
    if not history.operations:
        return Result.UNKNOWN, "The history contains no operations."
    if all(op.final or op.outcome is not Outcome.OK for op in history.operations):
        return Result.UNKNOWN, "No operation was acknowledged."
    if futile := _describe_futile_operations(history):
        return Result.UNKNOWN, futile
    ineffective = [kind for kind, hits in hits_by_kind(history.faults).items() if not hits]
    if ineffective:
        errors = [
            fault.error for fault in history.faults if fault.kind in ineffective and fault.error
        ]
        reason = f": {errors[0].rstrip('.')}" if errors else ""
        faults = "fault" if len(ineffective) == 1 else "faults"
        return Result.UNKNOWN, f"The {_join_names(ineffective)} {faults} had no effect{reason}."
    gave_up = [finding for finding in findings if finding.gave_up]
    if gave_up:
        first = gave_up[0]
        return Result.UNKNOWN, f"The {first.guarantee} check is inconclusive: {first.gave_up}."
    unexercised = [str(finding.guarantee) for finding in findings if not finding.looked_at]
    if unexercised or not findings:
        untested = ", ".join(unexercised) or "a required guarantee"
        return Result.UNKNOWN, f"The history contains no operations that test {untested}."
    held = ", ".join(str(finding.guarantee) for finding in findings)
    return Result.VALID, f"All required guarantees held: {held}."


def _describe_futile_operations(history: History) -> str:
    """Return a sentence about a kind of operation that the store never executed, or ""."""
    workload = [op for op in history.operations if not op.final]
    # A compare-and-set that reports the current value has been executed, even if it failed.
    executed = {op.f for op in workload if op.outcome is Outcome.OK or op.found is not None}
    errors_by_kind: defaultdict[str, Counter[str | None]] = defaultdict(Counter)
    for op in workload:
        if op.f not in executed:
            errors_by_kind[op.f][op.error] += 1
    for kind, errors in errors_by_kind.items():
        if errors.total() >= FUTILE_ATTEMPTS_MIN:
            [(error, _)] = errors.most_common(1)
            reason = f"; most common error: {error.rstrip('.')}" if error else ""
            return f"No {kind} operation succeeded ({errors.total():,} attempted){reason}."
    return ""
