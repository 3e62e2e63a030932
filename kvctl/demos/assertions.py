"""Assertions about a command's output, and their verdicts.

A step has two kinds of assertions. If a `check` fails, the scenario fails. A `require` is a
precondition that makes the checks meaningful, such as a fault having actually dropped messages; if
it fails, the scenario is undecided. The scenario is also undecided if the output lacks the value
that an assertion selects.
"""

from typing import Any

import msgspec
from msgspec import UNSET, UnsetType

from kvctl.demos.comparisons import COMPARISONS
from kvctl.demos.output_selectors import ValueNotFoundError, select, validate_selector
from kvctl.demos.variables import NAME, Variables
from kvctl.schemas.demos import CheckResult, Verdict
from kvctl_node.errors import ConfigError


class Check(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An assertion about a command's output: a `claim`, a `value` and exactly one comparison."""

    claim: str
    """Statement that the check verifies, shown in the transcript."""
    value: str
    """Selector for the value to check, such as `siblings[0].value`."""
    equals: Any = UNSET
    """The value must equal this."""
    differs_from: Any = UNSET
    """The value must not equal this."""
    any_order: list[Any] | UnsetType = UNSET
    """The value must be a list of exactly these elements, in any order."""
    contains: Any = UNSET
    """The value must be a list with this element or a string with this substring."""
    lacks: Any = UNSET
    """The value must be a list without this element or a string without this substring."""
    at_least: int | float | UnsetType = UNSET
    """Inclusive lower bound for the value."""
    at_most: int | float | UnsetType = UNSET
    """Inclusive upper bound for the value."""
    exceeds: int | float | str | UnsetType = UNSET
    """Exclusive lower bound for the value: a number, or a variable such as `"$first"`."""
    less_than: str | UnsetType = UNSET
    """Selector for another number in the same output, which must be greater than the value."""

    @property
    def comparison(self) -> tuple[str, Any]:
        """The comparison's name and operand. Raises `ConfigError` unless exactly one is set."""
        operands = {name: getattr(self, name) for name in COMPARISONS}
        given = [(name, expected) for name, expected in operands.items() if expected is not UNSET]
        if len(given) != 1:
            raise ConfigError(
                f"check {self.claim!r} must have exactly one comparison, but has {len(given)}",
                hint=f"use one of: {', '.join(COMPARISONS)}",
            )
        return given[0]

    def validate(self) -> None:
        """Raise `ConfigError` or `SelectionSyntaxError` if the check is malformed."""
        if not self.claim.strip():
            raise ConfigError(
                "check has an empty `claim`",
                hint="describe what the check verifies in one sentence",
            )
        if isinstance(self.exceeds, str) and not (
            self.exceeds[:1] == "$" and NAME.match(self.exceeds[1:])
        ):
            raise ConfigError(
                f"`exceeds` must be a number or a variable, not {self.exceeds!r}",
                hint='write it as in `exceeds = 3` or `exceeds = "$first"`',
            )
        for selector in self.selectors():
            validate_selector(selector.replace("$", ""))

    def selectors(self) -> list[str]:
        """Return the check's selectors. Raises `ConfigError` unless it has one comparison."""
        name, expected = self.comparison
        return [self.value, expected] if name == "less_than" else [self.value]

    def templates(self) -> list[str]:
        """Return every string in the check that can contain variables."""
        return [self.claim, self.value, *_strings(self.comparison[1])]


def evaluate_check(
    check: Check, document: Any, variables: Variables, *, step: int, refutes: bool
) -> CheckResult:
    """Evaluate a check against a command's output.

    A mismatch has the verdict `NO` if `refutes` is True, and `UNDECIDED` otherwise.
    """
    claim = variables.expand(check.claim)
    try:
        actual = select(document, variables.expand(check.value))
        comparison, expected = check.comparison
        expected = variables.expand_value(expected)
        if comparison == "less_than":
            expected = select(document, expected)
    except ValueNotFoundError as error:
        return CheckResult(
            step, claim, Verdict.UNDECIDED, None, f"cannot evaluate the check: {error.message}"
        )
    template, holds, type_mismatch = COMPARISONS[comparison]
    if holds(actual, expected):
        return CheckResult(step, claim, Verdict.HOLDS, actual)
    problem = f"expected {template.format(msgspec.json.encode(expected).decode())}"
    if types := type_mismatch(actual, expected):
        problem += f" ({types})"
    return CheckResult(step, claim, Verdict.NO if refutes else Verdict.UNDECIDED, actual, problem)


def _strings(value: Any) -> list[str]:
    if isinstance(value, str):
        return [value]
    if isinstance(value, list):
        return [text for item in value for text in _strings(item)]
    return []
