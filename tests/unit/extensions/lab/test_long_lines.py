"""Tests that long lines are parsed in linear time. In quadratic time, each test times out."""

from kvctl.extensions.lab.assertions.parser import parse_assertion
from kvctl.extensions.lab.puzzles.rules import resembles_rules
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.script import split_words


def test_long_word() -> None:
    value = "v" * 10_000_000
    assert split_words(f"put k '{value}' # comment") == ["put", "k", value]
    _, arguments = parse_step.__wrapped__(f"put k {value}")
    assert arguments.positional[1] == value


def test_long_space_in_an_assertion() -> None:
    assert parse_assertion(f"siblings(k){' ' * 1_000_000}> 1") == parse_assertion("siblings(k) > 1")


def test_many_open_parentheses_in_a_comment() -> None:
    assert not resembles_rules("(" * 2_000_000)
