"""Tests for splitting a command line by shell quoting rules."""

from __future__ import annotations

import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.text.escaping import shell_join
from kvctl.text.shell_split import split_command_line, split_posix


@given(st.lists(st.text(st.characters(codec="utf-8")), min_size=1))
def test_split_reverses_shell_join(words: list[str]) -> None:
    assert split_command_line(shell_join(*words)) == words


@given(st.lists(st.text("ab \\'\"$()`\n*~", max_size=6), min_size=1))
def test_split_reverses_shlex_join(words: list[str]) -> None:
    assert split_command_line(shlex.join(words)) == words


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("kill  n1 ", ["kill", "n1"]),
        ("put k $(id)", ["put", "k", "$(id)"]),
        ("put k 'it'\"'\"'s'", ["put", "k", "it's"]),
        (r'put k "a \"b\" \n"', ["put", "k", r'a "b" \n']),
        (r"put k $'a\033\x41\n'", ["put", "k", "a\x1bA\n"]),
        (r"put a\ b ''", ["put", "a b", ""]),
        ("", []),
    ],
)
def test_quotes_and_escapes_follow_shell_rules(line: str, words: list[str]) -> None:
    assert split_command_line(line) == words


@pytest.mark.parametrize("line", ["put 'a", 'put "a', "put $'a", "put a\\"])
def test_unterminated_quote_is_rejected(line: str) -> None:
    with pytest.raises(ValueError, match="No "):
        split_command_line(line)


@given(st.text("ab #\\'\"\n\r\t\x0b", max_size=12), st.booleans())
def test_split_agrees_with_shlex(line: str, comments: bool) -> None:
    try:
        expected = shlex.split(line, comments=comments)
    except ValueError:
        with pytest.raises(ValueError, match="No "):
            split_posix(line, comments=comments)
    else:
        assert split_posix(line, comments=comments) == expected
