"""Tests that the dashboard's prompt, scenarios and the lab split a line as `kvctl batch` does."""

from collections.abc import Callable
from unittest.mock import Mock, patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.dashboard import command_line
from kvctl.demos.step import Step
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl_node.errors import StoreError


def in_prompt(line: str) -> list[str]:
    with patch.object(command_line, "resolve_command") as resolve:
        command_line.parse_command(line, Mock(), ())
    return list(resolve.call_args.args[2:])


def in_scenario(line: str) -> list[str]:
    return Step(run=f"kvctl {line}").arguments[1:]


def in_lab(line: str) -> list[str]:
    return parse_step(line)[1].positional


SPLITTERS = pytest.mark.parametrize("split", [in_prompt, in_scenario, in_lab])


@SPLITTERS
@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("http://x/#frag", "http://x/#frag"),
        (r"$'a\tb\''", "a\tb'"),
        (r'"\`a\`"', "`a`"),
        ("$$'a'", "$$a"),
        ("n1>n2", "n1>n2"),
    ],
)
def test_values_arrive_as_typed(split: Callable[[str], list[str]], text: str, value: str) -> None:
    assert split(f"put k {text}") == ["k", value]


@pytest.mark.parametrize("split", [in_scenario, in_lab])
def test_a_file_keeps_its_comments(split: Callable[[str], list[str]]) -> None:
    assert split("put k v  # it's $5") == ["k", "v"]


@SPLITTERS
@pytest.mark.parametrize("text", ['{"a":1}', "O'Brien", "rock'n'roll"])
def test_quotes_that_are_data_are_rejected(split: Callable[[str], list[str]], text: str) -> None:
    with pytest.raises(StoreError):
        split(f"put k {text}")


@given(st.text("a {[:$#'\"\\\n\x0c\u2028"))
def test_the_lab_quotes_any_value_on_one_line(value: str) -> None:
    (line,) = f"put -- k {quote_arg(value)}".splitlines()
    assert in_lab(line) == ["k", value]
