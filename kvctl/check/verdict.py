"""From findings to a verdict: valid, invalid or unknown, with the reason.

A run is invalid if a promised guarantee was violated. Guarantees that are not promised are checked
and reported, but do not change the verdict. A run that proves nothing is unknown, never valid: it
had no operation, none was acknowledged, a fault hit nothing, or a checker gave up.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NamedTuple

from kvctl.check.guarantees import Guarantee
from kvctl.check.history.history import History
from kvctl.check.history.operation import Fault, Operation, Outcome

VIOLATIONS_MAX = 20
"""Maximum violations kept for each guarantee; all are counted."""
VIOLATIONS_TOLD = 3


class Result(StrEnum):
    """The result of a run, or of one finding."""

    VALID = "valid"
    INVALID = "invalid"
    UNKNOWN = "unknown"


class Violation(NamedTuple):
    """A violated guarantee, with the operations that show it."""

    guarantee: Guarantee
    key: str | None
    what: str
    """One sentence."""
    operations: tuple[Operation, ...]

    def to_json(self) -> dict[str, Any]:
        """An item of the verdict's `violations`; operations by the index at which they began."""
        return {
            "guarantee": str(self.guarantee),
            "key": self.key,
            "what": self.what,
            "operations": [one.invoked for one in self.operations],
        }


@dataclass
class Finding:
    """The result of one checker, which counts here while it works."""

    guarantee: Guarantee
    looked_at: int = 0
    """Number of operations that it could judge."""
    violations: list[Violation] = field(default_factory=list)
    violated: int = 0
    """Number of violations, also those not kept."""
    gave_up: str = ""
    """Why it could not judge all operations, as a clause."""

    def add(self, key: str | None, what: str, *operations: Operation) -> None:
        """Count a violation; the first few are kept."""
        self.violated += 1
        if len(self.violations) < VIOLATIONS_MAX:
            self.violations.append(Violation(self.guarantee, key, what, operations))

    @property
    def result(self) -> Result:
        """Invalid with any violation; unknown if not all operations could be judged."""
        if self.violations:
            return Result.INVALID
        return Result.UNKNOWN if self.gave_up or not self.looked_at else Result.VALID


class Verdict(NamedTuple):
    """The verdict on a history."""

    result: Result
    why: str
    findings: tuple[Finding, ...]
    promised: frozenset[Guarantee]
    operations: dict[str, int]
    """The number of operations with `ok`, `fail` and `info`."""
    faults: tuple[Fault, ...]

    @property
    def violations(self) -> tuple[Violation, ...]:
        """The violations of promised guarantees."""
        return tuple(
            violation
            for finding in self.findings
            if finding.guarantee in self.promised
            for violation in finding.violations
        )

    def to_json(self) -> dict[str, Any]:
        """What `kvctl check -o json` prints."""
        return {
            "verdict": str(self.result),
            "why": self.why,
            "operations": self.operations,
            "faults": [{"kind": kind, "hits": hits} for kind, hits in hits_of(self.faults).items()],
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
        }


def summary_lines(verdict: Verdict) -> Iterator[str]:
    """For people: the verdict, then its figures and violations."""
    yield f"{verdict.result}: {verdict.why}"
    counts = ", ".join(f"{number:,} {name}" for name, number in verdict.operations.items())
    hits = ", ".join(f"{kind} {number:,}" for kind, number in hits_of(verdict.faults).items())
    yield f"operations: {counts}"
    yield f"messages or processes affected by faults: {hits}" if hits else "faults: none"
    for violation in verdict.violations[1:VIOLATIONS_TOLD]:
        yield f"another {violation.guarantee} violation: {violation.what}"
    violated = sum(one.violated for one in verdict.findings if one.guarantee in verdict.promised)
    if violated > VIOLATIONS_TOLD:
        yield f"violations not shown: {violated - VIOLATIONS_TOLD:,}"


def result_labels(verdict: Verdict) -> dict[str, str]:
    """Map each guarantee to its displayed result, marking violations that the verdict ignores."""
    tolerated = _tolerated(verdict)
    return {
        finding.guarantee: finding.result + " (not required)" * (finding.guarantee in tolerated)
        for finding in verdict.findings
    }


def tolerated_note(verdict: Verdict) -> str:
    """Explain the violations that the verdict ignores. Return "" if there are none."""
    names = _tolerated(verdict)
    if not names:
        return ""
    return (
        f"Violations of {_listed(names)} do not affect the verdict. "
        "They are expected when a store does not offer the guarantee."
    )


def _listed(names: Sequence[str]) -> str:
    """Join one or more names: `a, b and c`."""
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else names[0]


def _tolerated(verdict: Verdict) -> list[Guarantee]:
    """Return the guarantees that were violated but not required."""
    return [
        finding.guarantee
        for finding in verdict.findings
        if finding.result is Result.INVALID and finding.guarantee not in verdict.promised
    ]


def hits_of(faults: Sequence[Fault]) -> dict[str, int]:
    hits: dict[str, int] = {}
    for fault in faults:
        hits[fault.kind] = hits.get(fault.kind, 0) + fault.hits
    return hits


def conclude(
    history: History, findings: Sequence[Finding], promised: frozenset[Guarantee]
) -> Verdict:
    result, why = _conclusion(history, [one for one in findings if one.guarantee in promised])
    return Verdict(
        result=result,
        why=why,
        findings=tuple(findings),
        promised=promised,
        operations={str(outcome): history.count(outcome) for outcome in Outcome},
        faults=history.faults,
    )


def _conclusion(history: History, findings: Sequence[Finding]) -> tuple[Result, str]:
    broken = [finding for finding in findings if finding.result is Result.INVALID]
    if broken:
        return Result.INVALID, f"{broken[0].guarantee} was violated: {broken[0].violations[0].what}"
    if not history.operations:
        return Result.UNKNOWN, "The history contains no operations."
    if all(one.final or one.outcome is not Outcome.OK for one in history.operations):
        return Result.UNKNOWN, "No operation was acknowledged."
    missed = [kind for kind, hits in hits_of(history.faults).items() if not hits]
    if missed:
        errors = [fault.error for fault in history.faults if fault.kind in missed and fault.error]
        reason = f": {errors[0].rstrip('.')}" if errors else ""
        faults = "fault" if len(missed) == 1 else "faults"
        return Result.UNKNOWN, f"The {_listed(missed)} {faults} had no effect{reason}."
    gave_up = [finding for finding in findings if finding.gave_up]
    if gave_up:
        first = gave_up[0]
        return Result.UNKNOWN, f"The {first.guarantee} check is inconclusive: {first.gave_up}."
    unseen = [str(finding.guarantee) for finding in findings if not finding.looked_at]
    if unseen or not findings:
        untested = ", ".join(unseen) or "a required guarantee"
        return Result.UNKNOWN, f"The history contains no operations that test {untested}."
    held = ", ".join(str(finding.guarantee) for finding in findings)
    return Result.VALID, f"All required guarantees held: {held}."
