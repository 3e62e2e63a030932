"""Tests for the reading of commands at a prompt."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.text.typed_commands import split_pasted_script, split_typed_command
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join


@pytest.mark.parametrize(
    ("line", "quoted"),
    [
        ("set add tags python #django and #web", "'#django' '#web'"),
        ("put k issue # it's 5", "'#'"),
        (r"put dir C:\temp", r"'C:\temp'"),
        (r"put \\host\share ^\d+\.\d$", r"'\\host\share' '^\d+\.\d$'"),
        (r"put k a\é", r"'a\é'"),
    ],
)
def test_text_that_would_vanish_is_refused_with_its_quoted_form(line: str, quoted: str) -> None:
    with pytest.raises(InvalidRequestError) as refused:
        split_typed_command(line)
    assert f" {quoted}" in refused.value.hint


@pytest.mark.parametrize(
    ("word", "value"),
    [
        *((r"O\'Brien", "O'Brien"), (r"a\ b", "a b"), (r"\#web", "#web"), (r"n1\>n2", "n1>n2")),
        *((r"C:\\temp", r"C:\temp"), (r'"C:\temp"', r"C:\temp"), ("C#", "C#"), ("\\\na", "a")),
    ],
)
def test_deliberate_quoting_is_accepted(word: str, value: str) -> None:
    assert split_typed_command(f"put {word}") == ["put", value]


def test_a_line_break_does_not_separate_arguments() -> None:
    with pytest.raises(InvalidRequestError, match="line break"):
        split_typed_command("set add tags a\nb")


@given(st.lists(st.text("a #\\'\"$\n\r\u00a0\u2028"), max_size=3))
def test_a_quoted_command_is_never_refused(words: list[str]) -> None:
    assert split_typed_command(shell_join(*words)) == words


def test_a_script_keeps_its_comments_continuations_and_quoted_lines() -> None:
    script = "#setup\n  kill n1  # it's down\n\nput a \\\n  1\nput b 'x\n\n#y' #\nget b\u00a0"
    commands = ["kill n1", "put a \\\n  1", "put b 'x\n\n#y'", "get b\u00a0"]
    assert split_pasted_script(script) == commands


@pytest.mark.parametrize("line", ["set add tags a #b", r"put dir C:\temp # ok", "put k 'v"])
def test_a_script_is_refused_whole_if_a_line_would_lose_text(line: str) -> None:
    with pytest.raises(InvalidRequestError, match="line 3"):
        split_pasted_script(f"kill n1\n\n{line}\nheal")
