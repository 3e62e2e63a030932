"""Tests that text which is inserted into a command becomes part of one argument, unchanged."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.text.literal_insertion import append_literal
from kvctl.text.typed_commands import split_typed_command

PLACES = [
    ("", "", ""),
    ("a", "a", ""),
    ("X", "X", ""),
    ("{", "{", ""),
    ("a$", "a$", ""),
    ("$$", "$$", ""),
    (r"\$", "$", ""),
    ("a\\ ", "a ", ""),
    ("C:\\", "C:\\", ""),
    ("\\\\", "\\", ""),
    ("'a'", "a", ""),
    ("'", "", "'"),
    ("'a\\", "a\\", "'"),
    ('"', "", '"'),
    ('"C:\\', "C:\\", '"'),
    ('$"\\"', '"', '"'),
    ("$'", "", "'"),
    ("$'\\", "\\", "'"),
    (r"$'\x9", "\t", "'"),
    (r"$'\11", "\t", "'"),
    (r"$'\u9", "\t", "'"),
]
"""The typed start of an argument, the text that it stands for, and the quote that closes it."""
PASTES = st.lists(
    st.text("a1nx '\"\\$#`{:\n\r\t\0é", min_size=1, max_size=8), min_size=1, max_size=2
)


@pytest.mark.parametrize(("typed", "meaning", "closing"), PLACES)
@given(pastes=PASTES, after=st.sampled_from(["", "z"]))
def test_inserted_text_is_literal(
    typed: str, meaning: str, closing: str, pastes: list[str], after: str
) -> None:
    command = f"put 'a key' {typed}"
    for text in pastes:
        command = append_literal(command, text)
    words = split_typed_command(f"{command}{after}{closing} --blind")
    assert words == ["put", "a key", meaning + "".join(pastes) + after, "--blind"]


@pytest.mark.parametrize(
    ("command", "text", "expected"),
    [
        ('put k "', 'print("a")', r'put k "print(\"a\")'),
        ("put k ", "two words", "put k 'two words'"),
        ("put k ", "one\ntwo", r"put k $'one\ntwo'"),
        ("get user:", "é1", "get user:é1"),
        ("put k \\", "", "put k \\"),
    ],
)
def test_only_the_necessary_quoting_is_added(command: str, text: str, expected: str) -> None:
    assert append_literal(command, text) == expected
