"""Tests for the verdict of a sample whose requests have not all completed."""

from typing import Any

import msgspec
import pytest

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.progress import Phase, Snapshot
from kvctl.demos.bench_sample import Sample
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.step import Step
from kvctl.demos.step_checks import Attempt, Observation, check_step
from kvctl.demos.variables import Variables

TAKEN_S = 10.0


def histogram(count: int, seconds: float) -> dict[int, int]:
    buckets = LatencyHistogram()
    buckets.record(seconds, count)
    return dict(+buckets)


def sample(ops: int, waiting: int, age_s: float, *, waited_s: float = 0, **counts: int) -> Sample:
    end = Snapshot(
        Phase.MEASURING,
        TAKEN_S + waited_s,
        writes=ops,
        histogram=histogram(ops, 0.002),
        waiting_ages=histogram(waiting, age_s),
        **counts,
    )
    return Sample(Snapshot(), end, TAKEN_S, "the measurement began")


HEALTHY = sample(1000, 2, 0.001)
IDLE = sample(1000, 0, 0)
FROZEN = sample(50, 600, 3)
STALLED = sample(0, 600, 3)


def attempt_on(taken: Sample, *checks: str, kind: str = "check") -> Attempt:
    """Evaluate checks such as `errors equals 0`."""
    tables: list[dict[str, Any]] = [
        {"claim": value, "value": value, comparison: msgspec.json.decode(operand)}
        for value, comparison, operand in map(str.split, checks)
    ]
    step = msgspec.convert({"sample": "load", kind: tables}, Step)
    document = msgspec.to_builtins(taken.interval)
    observation = Observation(["bench"], CommandResult(0, b"", ""), document, sample=taken)
    return check_step(1, step, observation, Variables(seven=7), "")


def outcome(taken: Sample, *checks: str, kind: str = "check") -> str:
    """Return `waits` or the step's verdict."""
    attempt = attempt_on(taken, *checks, kind=kind)
    verdicts = {result.verdict.value for result in attempt.results}
    if attempt.is_waiting:
        assert "undecided" in verdicts and attempt.is_final
        return "waits"
    return next(verdict for verdict in ("no", "undecided", "holds") if verdict in verdicts)


@pytest.mark.parametrize(
    ("taken", "checks", "expected"),
    [
        (FROZEN, ["errors equals 0"], "waits"),
        (FROZEN, ["errors equals 0", "ops at_least 1"], "waits"),
        (FROZEN, ["wrong at_most 599"], "waits"),
        (FROZEN, ["errors equals 0", "reads at_most 0"], "holds"),
        (FROZEN, ["errors equals 0", "reads at_least 0"], "waits"),
        (FROZEN, ["errors at_most 600"], "holds"),
        (FROZEN, ["errors differs_from 7"], "waits"),
        (sample(50, 600, 3, rejected=5), ["errors differs_from 601"], "waits"),
        (sample(50, 1, 3), ["errors equals 0"], "waits"),
        (FROZEN, ["max_ms equals 3500"], "no"),
        (FROZEN, ["max_ms at_least 3500"], "waits"),
        (sample(1, 600, 0.0001), ["p50_ms at_least 1"], "waits"),
        (sample(0, 1, 0.0001, rejected=1), ["max_ms at_most 0.5"], "waits"),
        (FROZEN, ['errors differs_from "$seven"'], "waits"),
        (FROZEN, ["indeterminate at_least 1"], "waits"),
        (FROZEN, ["max_ms at_most 1000"], "no"),
        (FROZEN, ["p50_ms at_most 1000"], "no"),
        (FROZEN, ["max_ms at_most 4000"], "waits"),
        (FROZEN, ["errors equals 0", "max_ms at_most 1000"], "no"),
        (FROZEN, ["ops at_least 100"], "no"),
        (sample(50, 600, 3, rejected=1), ["errors equals 0"], "no"),
        (sample(1000, 2, 3), ["p99_ms at_most 1000"], "holds"),
        (sample(1000, 2, 3), ["max_ms at_most 1000"], "no"),
        (HEALTHY, ["errors equals 0"], "waits"),
        (HEALTHY, ["errors equals 0", "oldest_waiting_ms at_most 100"], "waits"),
        (HEALTHY, ["ops at_least 1", "p99_ms at_most 100"], "holds"),
        (sample(1000, 2, 0.001, waited_s=0.01), ["errors equals 0", "max_ms at_most 9"], "holds"),
        (sample(1000, 2, 0.011, waited_s=0.01), ["errors equals 0"], "waits"),
        (sample(1000, 2, 1, waited_s=1), ["errors equals 0"], "waits"),
        (IDLE, ["errors equals 0"], "holds"),
    ],
)
def test_a_check_is_decided_only_if_the_waiting_requests_cannot_change_it(
    taken: Sample, checks: list[str], expected: str
) -> None:
    assert outcome(taken, *checks) == expected


@pytest.mark.parametrize("stall", ["ops equals 0", "ops_per_s at_most 1", "waiting at_least 100"])
def test_a_step_that_expects_a_stall_does_not_wait_for_its_end(stall: str) -> None:
    assert outcome(STALLED, stall, "errors equals 0") == "holds"
    assert outcome(STALLED, stall, "max_ms at_most 1000") == "no"


@pytest.mark.parametrize(
    ("taken", "check", "expected"),
    [
        (IDLE, "oldest_waiting_ms at_most 100", "holds"),
        (IDLE, "oldest_waiting_ms at_least 100", "no"),
        (FROZEN, "oldest_waiting_ms at_most 100", "no"),
        (sample(0, 0, 0, rejected=9), "p99_ms at_most 100", "no"),
    ],
)
def test_only_the_age_of_no_waiting_request_counts_as_zero(
    taken: Sample, check: str, expected: str
) -> None:
    assert outcome(taken, check) == expected


@pytest.mark.parametrize(
    ("taken", "check", "found", "mentions_waiting"),
    [
        (FROZEN, "max_ms at_most 1000", pytest.approx(3000, 0.01), True),
        (FROZEN, "oldest_waiting_ms at_most 1000", pytest.approx(3000, 0.01), False),
        (FROZEN, "errors equals 0", None, True),
        (sample(1, 600, 0.001), "p50_ms at_most 0.1", pytest.approx(2, 0.01), False),
    ],
)
def test_a_result_reports_the_value_that_decided_it(
    taken: Sample, check: str, found: object, mentions_waiting: bool
) -> None:
    [result] = attempt_on(taken, check).results
    assert (result.claim, result.found) == (check.partition(" ")[0], found)
    assert ("600 requests still waiting" in result.problem) == mentions_waiting


def test_a_requirement_waits_too_but_never_fails_the_run() -> None:
    assert outcome(FROZEN, "errors equals 0", kind="require") == "waits"
    assert outcome(FROZEN, "max_ms at_most 1000", kind="require") == "undecided"
