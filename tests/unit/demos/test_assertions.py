"""Tests for evaluating a scenario check as passed, failed or inconclusive."""

from typing import Any

import msgspec
import pytest

from kvctl.demos.assertions import Check, evaluate_check
from kvctl.demos.variables import Variables
from kvctl.schemas.demos import CheckResult, Verdict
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


def evaluate(actual: Any, **comparison: Any) -> CheckResult:
    document, variables = {"it": actual, "ten": "10"}, Variables({"nine": "9"})
    return evaluate_check(check("it", **comparison), document, variables, step=1, refutes=True)


@pytest.mark.parametrize(
    ("actual", "comparison", "holding", "failing"),
    [
        ("5", "equals", 5, 6),
        (5, "equals", "5", "6"),
        ("-0.10", "equals", -0.1, "-0.1"),
        ("9007199254740993", "equals", 9007199254740993, 9007199254740992),
        ("1", "equals", 1.0, True),
        ("5", "differs_from", "5.0", 5),
        (["5", "a"], "equals", [5, "a"], [5]),
        ({"n": "5"}, "differs_from", {"m": 5}, {"n": 5}),
        (["7", "5"], "any_order", [5, 7], [5, 5]),
        (["5", "5.0"], "any_order", [5, "5"], ["5", "5"]),
        ([5, "5"], "any_order", ["5", "5.0"], [5]),
        ([True, "5"], "any_order", [5, True], [5, 1]),
        (["5"], "contains", 5, "05"),
        (["5"], "lacks", 6, 5),
        ("5", "at_least", 5, 6),
        ("5", "at_most", 5, 4),
        ("10", "exceeds", "$nine", 10),
        ("9", "less_than", "ten", "it"),
    ],
    ids=str,
)
def test_a_number_is_compared_with_numeric_text_by_value(
    actual: Any, comparison: str, holding: Any, failing: Any
) -> None:
    assert evaluate(actual, **{comparison: holding}).verdict is Verdict.HOLDS
    assert evaluate(actual, **{comparison: failing}).verdict is Verdict.NO


def sibling(value: str | None, **fields: Any) -> dict[str, Any]:
    return {"value": value, "enc": "utf-8", "version": [["n1", 1]], "dot": ["n1", 1], **fields}


@pytest.mark.parametrize(
    ("actual", "comparison", "holding", "failing"),
    [
        (["milk"], "differs_from", "eggs", "milk"),
        ([["milk"]], "differs_from", "eggs", "milk"),
        (["milk", "eggs"], "differs_from", "milk", ["milk", "eggs"]),
        (sibling("milk"), "differs_from", "eggs", "milk"),
        ([sibling("milk")], "differs_from", "n1", "milk"),
        ([sibling("a"), sibling("b")], "differs_from", ["a", "c"], ["a", "b"]),
        ([sibling(None, elements=["a", "b"])], "differs_from", "a", ["a", "b"]),
        ([sibling("milk")], "lacks", "eggs", "milk"),
        ([sibling("milk")], "lacks", "mil", sibling("milk")),
        ([sibling("5")], "lacks", 1, 5),
        ([sibling("tea"), sibling("milk")], "lacks", "n1", "milk"),
        ([sibling(None, elements=["tea", "milk"])], "lacks", "utf-8", "milk"),
        ([["tea"], ["jam", "milk"]], "lacks", "eggs", "milk"),
        ("5\n", "differs_from", 6, 5),
        ("5\n", "differs_from", "5", "5\n"),
        ("5\n", "equals", 5, 6),
        ("5\n", "at_least", 5, 6),
    ],
    ids=str,
)
def test_a_difference_in_shape_alone_does_not_decide_a_check(
    actual: Any, comparison: str, holding: Any, failing: Any
) -> None:
    assert evaluate(actual, **{comparison: holding}).verdict is Verdict.HOLDS
    assert evaluate(actual, **{comparison: failing}).verdict is Verdict.NO


@pytest.mark.parametrize("text", ["", " 5", "1_0", "nan", "inf", "\u0665"])
def test_other_text_is_not_a_number(text: str) -> None:
    assert evaluate(text, at_least=0).verdict is Verdict.NO


@pytest.mark.parametrize(
    ("actual", "comparison", "problem"),
    [
        ("true", {"equals": True}, "expected true (a boolean, not a string)"),
        (["a"], {"equals": "a"}, 'expected "a" (a string, not a list)'),
        (None, {"equals": 5}, "expected 5 (a number, not null)"),
        ("many", {"at_least": 1}, "expected at least 1 (a number, not a string)"),
        (["true"], {"any_order": [True]}, "expected [true] in any order (a boolean, not a string)"),
        (
            ["true"],
            {"contains": True},
            "expected a value containing true (a boolean, not a string)",
        ),
        (5, {"lacks": 6}, "expected a value not containing 6 (a list or a string, not a number)"),
        ([sibling("milk")], {"lacks": "milk"}, 'expected a value not containing "milk"'),
        ("6", {"equals": 5}, "expected 5"),
        (["a", 1], {"any_order": [2, "a"]}, 'expected [2,"a"] in any order'),
    ],
    ids=str,
)
def test_a_failure_names_the_types_if_they_are_its_cause(
    actual: Any, comparison: dict[str, Any], problem: str
) -> None:
    assert evaluate(actual, **comparison).problem == problem
