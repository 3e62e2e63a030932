"""Tests for evaluating a scenario check as passed, failed or inconclusive."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from kvctl.demos.assertions import Check, evaluate_check
from kvctl.demos.variables import Variables
from kvctl.schemas.demos import Verdict
from kvctl_node.errors import ConfigError

DOCUMENT: dict[str, Any] = {
    "acked": ["n1", "n5"],
    "hits": 3,
    "stdout": "12 keys",
    "state": "suspect",
    "bytes": 10,
    "full": 20,
    "degraded": True,
}


def check(value: str, **comparison: Any) -> Check:
    return Check(claim="it is so", value=value, **comparison)


def verdict(assertion: Check, *, refutes: bool = True) -> Verdict:
    return evaluate_check(
        assertion, DOCUMENT, Variables({"owner": "n5"}), step=1, refutes=refutes
    ).verdict


@pytest.mark.parametrize(
    ("holding", "failing"),
    [
        (check("state", equals="suspect"), check("state", equals="down")),
        (check("degraded", equals=True), check("degraded", equals=False)),
        (check("state", differs_from="up"), check("state", differs_from="suspect")),
        (check("acked", any_order=["n5", "n1"]), check("acked", any_order=["n5"])),
        (check("acked", any_order=["$owner", "n1"]), check("acked", any_order=["n1", "n1"])),
        (check("acked", any_order=["n5", "n1"]), check("acked", any_order=["n1", "n5", "n5"])),
        (check("acked", contains="$owner"), check("acked", contains="n2")),
        (check("state", contains="susp"), check("state", contains="down")),
        (check("acked", lacks="n2"), check("acked", lacks="$owner")),
        (check("stdout", contains=12), check("stdout", contains=3)),
        (check("stdout", lacks=3), check("stdout", lacks=12)),
        (check("hits", at_least=3), check("hits", at_least=4)),
        (check("hits", at_most=3), check("hits", at_most=2)),
        (check("bytes", less_than="full"), check("full", less_than="bytes")),
    ],
    ids=str,
)
def test_each_comparison_passes_and_fails_correctly(holding: Check, failing: Check) -> None:
    assert verdict(holding) is Verdict.HOLDS
    assert verdict(failing) is Verdict.NO
    assert verdict(failing, refutes=False) is Verdict.UNDECIDED


@pytest.mark.parametrize("one", [check("state", at_least=1), check("degraded", at_least=1)])
def test_at_least_fails_for_a_non_number(one: Check) -> None:
    assert verdict(one) is Verdict.NO


def test_list_equality_depends_on_order() -> None:
    assert verdict(check("acked", equals=["n1", "n5"])) is Verdict.HOLDS
    assert verdict(check("acked", equals=["n5", "n1"])) is Verdict.NO


@pytest.mark.parametrize(
    "one", [check("nothing", equals=1), check("hits", less_than="nothing")], ids=str
)
def test_missing_field_is_inconclusive(one: Check) -> None:
    assert verdict(one) is Verdict.UNDECIDED


def test_failed_check_reports_expected_and_actual_values() -> None:
    finding = evaluate_check(
        check("acked", contains="n2"), DOCUMENT, Variables({}), step=4, refutes=True
    )
    assert finding.step == 4
    assert finding.found == ["n1", "n5"]
    assert finding.problem == 'expected a value containing "n2"'


@pytest.mark.parametrize(
    ("one", "words"),
    [
        (check("a"), "exactly one comparison, but has 0"),
        (check("a", equals=1, at_least=1), "exactly one comparison, but has 2"),
        (msgspec.structs.replace(check("a", equals=1), claim=" "), "empty `claim`"),
    ],
)
def test_invalid_check_is_rejected(one: Check, words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        one.validate()
